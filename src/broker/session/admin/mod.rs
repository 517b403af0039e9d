//! The administration of topics, configs and log directories.
//!
//! The response to an admin request waits until every live broker has applied its changes, so that
//! the caller's next request finds the new config, ACL, user or quota wherever it goes.

pub(super) mod configs;
mod log_dirs;
pub(super) mod topics;

use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_peers::peer_requests;
use highwater_metadata::leaders::LiveBrokers;
use highwater_types::wire::wire_structs;

use super::Session;
use crate::Broker;

/// A broker whose image has lacked a change for a second stops serving clients, so a longer wait
/// for one that does not respond gains nothing.
const TIMEOUT: Duration = Duration::from_secs(2);

wire_structs! {
    /// Needs no content: a broker starts a request only once it has the sender's metadata. One that
    /// does not know this request rejects it no earlier.
    struct AwaitMetadata {}

    struct MetadataApplied {}
}

peer_requests! { 410 AwaitMetadata -> MetadataApplied, TIMEOUT; }

impl Session {
    /// Runs `request`. If the metadata changes meanwhile, also waits for the other brokers.
    pub async fn with_propagation<T>(&self, request: impl Future<Output = T>) -> T {
        let Broker { metadata, router, .. } = &**self.broker();
        let before = metadata.image().end_offset;
        let response = request.await;
        let image = metadata.image();
        if image.end_offset == before || !self.leaders_can_move() {
            return response;
        }
        let brokers = LiveBrokers::of(&image);
        let others = brokers.iter().map(|broker| broker.broker_id);
        let others = others.filter(|id| *id != self.node_id());
        let calls: Vec<_> = others.map(|id| router.call(id, AwaitMetadata {})).collect();
        drop(image);
        // The change is committed, so the request has succeeded even if a call fails.
        join_all(calls).await;
        response
    }
}
