//! The seam at which a test broker sees and disturbs requests. An ordinary broker has no
//! [`Interception`], and pays one branch for each request.

use std::fmt::Debug;
use std::sync::Arc;

use bytes::Bytes;
use highwater_broker::Broker;
use highwater_broker::session::Session;
use highwater_env::ByteBudget;

use crate::admission;
pub use crate::admission::Admitted;
use crate::api_table::{Api, Route};
use crate::request::RequestContext;

pub type Interception = Arc<dyn InterceptorSource>;

/// Gives each new connection its interceptor.
pub trait InterceptorSource: Debug + Send + Sync {
    fn connect(&self, broker: &Arc<Broker>) -> Arc<dyn Interceptor>;
}

/// Stands between one connection and the handlers.
pub trait Interceptor: Debug + Send + Sync {
    /// Runs on an async thread, in place of [`Call::start`].
    fn start(self: Arc<Self>, call: Call) -> Admitted;

    /// The client has closed its end. Its pending requests may still get responses.
    fn client_closed(&self);
}

/// A request that has not been validated or passed to its handler.
#[derive(Clone, Debug)]
pub struct Call {
    pub(crate) route: Route,
    pub(crate) request: RequestContext,
    pub(crate) pool: Arc<ByteBudget>,
}

impl Call {
    pub fn api(&self) -> &'static Api {
        self.route.api
    }

    pub fn version(&self) -> i16 {
        self.request.version
    }

    pub fn client_id(&self) -> &Arc<str> {
        &self.request.client_id
    }

    pub fn body(&self) -> &Bytes {
        &self.request.body
    }

    pub fn session(&self) -> &Session {
        &self.request.session
    }

    pub fn with_body(&self, body: Bytes) -> Self {
        let mut call = self.clone();
        call.request.body = body;
        call
    }

    pub fn start(&self) -> Admitted {
        admission::start(self.route, self.request.clone(), &self.pool)
    }
}
