//! Typed requests, and the table that finds their handlers.

use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::Step;
use highwater_types::BrokerId;
use highwater_types::wire::{self, Wire};

use super::frame::Frame;
use super::{PeerError, VERSION};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

pub trait PeerRequest: Wire + 'static {
    /// Identifies the request on the wire, and so never changes. See `broker/peer_routes.rs`.
    const KEY: i16;

    type Response: Wire + Send + 'static;

    /// How long the caller waits. A long poll adds its own wait.
    fn timeout(&self) -> Duration {
        DEFAULT_TIMEOUT
    }
}

/// Implements [`PeerRequest`] for each row of the form `key Request -> Response, timeout;`. The
/// timeout is optional, and a row's doc comment describes the response.
#[macro_export]
macro_rules! peer_requests {
    ($($(#[$doc:meta])* $key:literal $request:ident -> $response:ty $(, $timeout:expr)?;)*) => {$(
        impl $crate::PeerRequest for $request {
            const KEY: i16 = $key;

            $(#[$doc])*
            type Response = $response;

            $(fn timeout(&self) -> ::std::time::Duration {
                $timeout
            })?
        }
    )*};
}

/// Gets the sender's id. Returns `None` if the component that serves the request is gone.
type Handler<R> =
    Arc<dyn Fn(BrokerId, R) -> Option<Step<<R as PeerRequest>::Response>> + Send + Sync>;

/// The body of the response, or `None` as for a [`Handler`].
type Started = Result<Option<Step<Vec<u8>>>, PeerError>;

type FrameHandler = Box<dyn Fn(BrokerId, &Frame) -> Started + Send + Sync>;

struct Route {
    /// A [`Handler`].
    typed: Box<dyn Any + Send + Sync>,
    encoded: FrameHandler,
}

/// The handlers, by the key of their request.
#[derive(Default)]
pub struct Routes(HashMap<i16, Route>);

impl Routes {
    /// The handler gets `component` and the sender's id. It runs on the async runtime, and must not
    /// block. The route does not keep the component alive.
    ///
    /// - [`Step::Later`] runs concurrently with other requests. It is dropped when the request's
    ///   timeout passes or the link fails, so work that must complete needs a task of its own.
    /// - [`Step::Serial`] is never cancelled, and delays *all* later requests of that sender. It
    ///   must be short, and must not call a broker.
    pub fn add<C: Send + Sync + 'static, R: PeerRequest>(
        &mut self,
        component: &Arc<C>,
        handler: fn(&Arc<C>, BrokerId, R) -> Step<R::Response>,
    ) {
        let component = Arc::downgrade(component);
        let typed: Handler<R> =
            Arc::new(move |sender, request| Some(handler(&component.upgrade()?, sender, request)));
        let handler = Arc::clone(&typed);
        let encoded: FrameHandler = Box::new(move |sender, frame| {
            let version = frame.header.version;
            let step = handler(sender, decode(&frame.body, version)?);
            Ok(step.map(|step| step.map(move |response| wire::encode(&response, version))))
        });
        let route = Route { typed: Box::new(typed), encoded };
        assert!(self.0.insert(R::KEY, route).is_none(), "two requests have the key {}", R::KEY);
    }

    /// For a broker's requests to itself.
    pub(crate) fn handler<R: PeerRequest>(&self) -> &Handler<R> {
        let handler = self.0.get(&R::KEY).and_then(|route| route.typed.downcast_ref());
        handler.expect("every request has a route")
    }

    /// Calls the handler of a request from another broker.
    pub(super) fn start(&self, sender: BrokerId, request: &Frame) -> Started {
        match self.0.get(&request.header.key) {
            Some(route) if request.header.version <= VERSION => (route.encoded)(sender, request),
            _ => Err(PeerError::Unsupported),
        }
    }
}

impl fmt::Debug for Routes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

pub(super) fn decode<T: Wire>(body: &[u8], version: i16) -> Result<T, PeerError> {
    wire::decode(body, version).ok_or(PeerError::Malformed)
}
