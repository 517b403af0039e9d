//! UnregisterBroker (64), version 0. KIP-631.
//!
//! A running broker cannot be unregistered; Kafka would allow it.

use super::shared::membership;
use crate::kafka::request::{HandlerResult, RequestContext};
use crate::metadata::membership::NodeRole;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    membership::unregister(request, NodeRole::Broker)
}
