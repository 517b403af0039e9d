//! From a frame to its handler: header, table row, admission.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use super::header::{RequestHead, ResponseHead};
use crate::broker::Broker;
use crate::broker::session::Session;
use crate::env::{ByteBudget, Pool};
use crate::kafka::admission::{self, Admitted};
use crate::kafka::api_table::{self, API_VERSIONS, Api, Route};
use crate::kafka::handler::{Disconnect, Outcome, Peer};
use crate::kafka::request::RequestContext;
use crate::types::wire::Malformed;

/// The table of APIs.
pub type FindApi = fn(i16) -> Option<Route>;

/// A request whose handler has returned.
#[derive(Debug)]
pub struct Started {
    /// Its row, if there is one.
    pub api: Option<&'static Api>,
    /// That the request is in, of its API; -1 if there is no row.
    pub version: i16,
    /// What goes before the response.
    pub head: ResponseHead,
    /// When the handler was called, on the monotonic clock.
    pub read_at: Duration,
    /// What the handler said.
    pub outcome: Outcome,
    /// Memory that the request holds outside the budget until it is answered.
    pub uncounted_bytes: usize,
}

/// Starts the requests of one connection.
#[derive(Debug)]
pub struct Dispatch {
    session: Session,
    find: FindApi,
    decoded_requests: Arc<ByteBudget>,
    /// The client id of the last request, as on the wire and as text: it hardly ever changes within a connection.
    client_id: (Vec<u8>, Arc<str>),
}

impl Dispatch {
    /// For requests of `peer`.
    pub fn new(broker: Arc<Broker>, peer: Arc<Peer>, find: FindApi) -> Self {
        let session = Session::new(broker, (&*peer).into());
        let decoded_requests = session.memory_pool(Pool::DecodedRequests);
        Self { session, find, decoded_requests, client_id: (Vec::new(), Arc::from("")) }
    }

    /// Finds the row of a request, checks the body and calls the handler. What Kafka answers by closing the connection is
    /// `Outcome::Close`.
    pub fn start(&mut self, frame: Bytes) -> Started {
        let read_at = self.session.clock().monotonic();
        let head = match RequestHead::parse(&frame) {
            Ok(head) => head,
            Err(malformed) => return refused(read_at, format!("malformed header: {malformed}")),
        };
        let Some(route) = (self.find)(head.key) else {
            return refused(read_at, format!("API key {} is not served", head.key));
        };
        let api = route.api;
        let response_head = ResponseHead {
            correlation_id: head.correlation_id,
            tagged: api.has_tagged_response_header(head.version),
        };
        let version = head.version;
        let Admitted { outcome, uncounted_bytes } = if api.versions.contains(&version) {
            self.call(route, version, frame)
        } else if api.key == API_VERSIONS {
            // The one API that answers for versions that it does not know (KIP-511).
            Admitted { outcome: api_table::unsupported_api_versions(), uncounted_bytes: 0 }
        } else {
            return refused(read_at, format!("{} v{version} is not served", api.name));
        };
        Started { api: Some(api), version, head: response_head, read_at, outcome, uncounted_bytes }
    }

    fn call(&mut self, route: Route, version: i16, frame: Bytes) -> Admitted {
        let api = route.api;
        match self.request(api, version, frame) {
            Ok(request) => admission::start(route, request, &self.decoded_requests),
            Err(malformed) => {
                let text = format!("malformed {} v{version} request: {malformed}", api.name);
                Admitted { outcome: Outcome::Close(Disconnect(text)), uncounted_bytes: 0 }
            }
        }
    }

    fn request(
        &mut self,
        api: &Api,
        version: i16,
        mut frame: Bytes,
    ) -> Result<RequestContext, Malformed> {
        let flexible = api.is_flexible(version);
        let (client_id, body_at) = RequestHead::parse_rest(&frame, flexible)?;
        let client_id = self.client_id(client_id);
        Ok(RequestContext {
            version,
            client_id,
            body: frame.split_off(body_at),
            session: self.session.clone(),
        })
    }

    /// The client id as shared text. Bytes that are not UTF-8 are replaced, as Kafka's decoder does.
    fn client_id(&mut self, bytes: &[u8]) -> Arc<str> {
        if self.client_id.0 != bytes {
            self.client_id = (bytes.to_vec(), String::from_utf8_lossy(bytes).into());
        }
        Arc::clone(&self.client_id.1)
    }
}

fn refused(read_at: Duration, why: String) -> Started {
    let head = ResponseHead { correlation_id: 0, tagged: false };
    let outcome = Outcome::Close(Disconnect(why));
    Started { api: None, version: -1, head, read_at, outcome, uncounted_bytes: 0 }
}
