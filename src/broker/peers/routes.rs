//! Typed requests, and the table that finds their handlers.

use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_types::BrokerId;
use highwater_types::wire::{self, Wire};

use super::VERSION;
use super::error::PeerError;
use super::frame::Frame;
use crate::Broker;
use crate::step::Step;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// A request from one broker to another.
pub(crate) trait PeerRequest: Wire + 'static {
    /// Identifies the request on the wire, and so never changes. See `broker/peer_routes.rs`.
    const KEY: i16;

    type Response: Wire + Send + 'static;

    /// How long the caller waits. A long poll adds its own wait.
    fn timeout(&self) -> Duration {
        DEFAULT_TIMEOUT
    }
}

/// Gets the sender's id.
type Handler<R> = fn(&Arc<Broker>, BrokerId, R) -> Step<<R as PeerRequest>::Response>;

type FrameHandler =
    Box<dyn Fn(&Arc<Broker>, BrokerId, &Frame) -> Result<Step<Vec<u8>>, PeerError> + Send + Sync>;

struct Route {
    /// A [`Handler`].
    typed: Box<dyn Any + Send + Sync>,
    encoded: FrameHandler,
}

/// The handlers, by the key of their request.
#[derive(Default)]
pub(crate) struct Routes(HashMap<i16, Route>);

impl Routes {
    /// The handler runs on the async runtime, and must not block.
    ///
    /// - [`Step::Later`] runs concurrently with other requests. It is dropped when the request's
    ///   timeout passes or the link fails, so work that must complete needs a task of its own.
    /// - [`Step::Serial`] is never cancelled, and delays *all* later requests of that sender. It
    ///   must be short, and must not call a broker.
    pub(crate) fn add<R: PeerRequest>(&mut self, handler: Handler<R>) {
        let encoded: FrameHandler = Box::new(move |broker, sender, frame| {
            let version = frame.header.version;
            let step = handler(broker, sender, decode(&frame.body, version)?);
            Ok(step.map(move |response| wire::encode(&response, version)))
        });
        let route = Route { typed: Box::new(handler), encoded };
        assert!(self.0.insert(R::KEY, route).is_none(), "two requests have the key {}", R::KEY);
    }

    /// For a broker's requests to itself.
    pub(crate) fn handler<R: PeerRequest>(&self) -> Handler<R> {
        let handler = self.0.get(&R::KEY).and_then(|route| route.typed.downcast_ref());
        *handler.expect("every request has a route")
    }

    /// Calls the handler. The step yields the body of the response.
    pub(super) fn start(
        &self,
        broker: &Arc<Broker>,
        sender: BrokerId,
        request: &Frame,
    ) -> Result<Step<Vec<u8>>, PeerError> {
        let route = self.0.get(&request.header.key).filter(|_| request.header.version <= VERSION);
        (route.ok_or(PeerError::Unsupported)?.encoded)(broker, sender, request)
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
