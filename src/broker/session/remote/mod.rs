//! Lets the gateway of a cluster use the partitions that other brokers lead.
//!
//! A Kafka client finds the leader itself, so its requests are not sent on. For any other caller,
//! this broker checks the rights and charges the quotas, and the leader only runs the operation.
//!
//! - `route`: sends each partition's part of an operation to its leader, and follows a hand-over.
//! - `produce`, `fetch`, `offsets`, `describe`: the operations. Only the producer state in
//!   `describe` is also requested for a Kafka client.
//! - `codes`: their errors on the wire.
//! - `configs`: the configs of another broker.

mod codes;
mod configs;
mod describe;
mod fetch;
mod offsets;
mod produce;
mod route;

use std::sync::Arc;

use highwater_broker_peers::Routes;
use highwater_broker_peers::router::Reach;

pub use self::configs::RemoteConfigError;
use self::route::LeaderRequest;
use super::Session;
use super::admin::{AwaitMetadata, MetadataApplied};
use crate::{Broker, Step};

pub(crate) fn add_routes(routes: &mut Routes, broker: &Arc<Broker>) {
    routes.add(broker, LeaderRequest::<produce::Append>::handle);
    routes.add(broker, LeaderRequest::<produce::AwaitDurable>::handle);
    routes.add(broker, LeaderRequest::<fetch::ReadRecords>::handle);
    routes.add(broker, LeaderRequest::<offsets::FindOffsets>::handle);
    routes.add(broker, LeaderRequest::<offsets::DeleteBefore>::handle);
    routes.add(broker, LeaderRequest::<describe::ListProducers>::handle);
    routes.add(broker, LeaderRequest::<describe::DescribeLogs>::handle);
    routes.add(broker, LeaderRequest::<describe::FindSequence>::handle);
    routes.add(broker, configs::describe);
    routes.add(broker, configs::alter);
    routes.add(broker, |_, _, AwaitMetadata {}| Step::Now(MetadataApplied {}));
    super::activity::add_routes(routes, broker);
}

impl Session {
    pub(super) fn reach(&self) -> Reach {
        self.caller().reach
    }

    /// True if this session's operations on partitions run on their leaders.
    pub(super) fn routes_to_leaders(&self) -> bool {
        self.reach() == Reach::Cluster && self.leaders_can_move()
    }
}
