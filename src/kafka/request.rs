//! What a handler receives and returns.

use std::sync::Arc;

use bytes::Bytes;
use highwater_broker::session::{ApiRights, Session};
use kafka_protocol::protocol::Decodable;

use super::codec;
use super::handler::{Disconnect, Outcome};

/// Handles the requests of one API.
pub(crate) type Handler = fn(RequestContext) -> HandlerResult;

/// An error closes the connection without a response, as Kafka does for a malformed request.
pub(crate) type HandlerResult = Result<Outcome, Disconnect>;

/// A request whose header has been parsed and whose body has passed the guard.
#[derive(Clone, Debug)]
pub(crate) struct RequestContext {
    pub(crate) api_key: i16,
    /// A supported version of the API.
    pub(crate) version: i16,
    /// From the header; empty if null. Shared between the requests of a connection.
    pub(crate) client_id: Arc<str>,
    /// Any slice of the body keeps the whole frame alive, so copy what must outlive the request.
    pub(crate) body: Bytes,
    pub(crate) session: Session,
}

impl RequestContext {
    /// Decodes the body with the generated codec. Strings and bytes are slices of the body.
    pub(crate) fn decode<M: Decodable>(&self) -> Result<M, Disconnect> {
        codec::decode_body(self.body.clone(), self.version)
    }

    /// Tells the session which API it serves.
    pub(crate) fn for_api(self, rights: &'static ApiRights) -> Self {
        Self { session: self.session.for_api(rights), ..self }
    }

    /// Calls `handler` and turns its error into [`Outcome::Close`].
    pub(crate) fn handle_with(self, handler: Handler) -> Outcome {
        handler(self).unwrap_or_else(Outcome::Close)
    }
}
