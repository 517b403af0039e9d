//! Consumer instances: consumers that a client creates, and then addresses by URL.
//!
//! An instance belongs to the principal that created it, and lives in memory until it is deleted,
//! is idle for too long, or the broker stops. In a cluster it lives on the coordinator of its
//! group, and ends when that changes.

mod instances;
mod lifecycle;
mod offsets;
mod records;
mod render;
mod subscription;

use std::sync::Arc;

use highwater_gateway_registry::Registry;
use highwater_gateway_service::consumer::{Consumers, Partition};
use highwater_gateway_service::http::quoted;
use highwater_gateway_service::http::{Context, Routes};
use highwater_types::PartitionIndex;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use self::instances::Instances;

/// The approximate size of a [`TopicAndPartition`] as JSON, without the topic's name.
const PARTITION_BYTES: usize = 32;

/// The state of the routes.
#[derive(Debug)]
struct Proxy {
    consumers: Arc<Consumers>,
    instances: Arc<Instances>,
    registry: Arc<Registry>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct InstancePath {
    group: String,
    instance: String,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct TopicAndPartition {
    topic: String,
    #[serde(deserialize_with = "quoted::integer")]
    partition: i32,
}

#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct ConsumerPartitions {
    partitions: Vec<TopicAndPartition>,
}

pub(super) fn routes(
    context: &Arc<Context>,
    consumers: &Arc<Consumers>,
    registry: &Arc<Registry>,
) -> Routes {
    use self::subscription::*;
    let proxy = Proxy {
        consumers: Arc::clone(consumers),
        instances: Instances::start(context),
        registry: Arc::clone(registry),
    };
    OpenApiRouter::new()
        .routes(routes!(lifecycle::create_consumer))
        .routes(routes!(lifecycle::delete_consumer))
        .routes(routes!(subscribe_consumer, get_consumer_subscription, unsubscribe_consumer))
        .routes(routes!(assign_consumer, get_consumer_assignment))
        .routes(routes!(offsets::commit_consumer_offsets, offsets::get_consumer_offsets))
        .routes(routes!(offsets::seek_consumer))
        .routes(routes!(offsets::seek_consumer_to_beginning))
        .routes(routes!(offsets::seek_consumer_to_end))
        .routes(routes!(records::poll_consumer))
        .with_state(Arc::new(proxy))
}

fn partition(topic: String, index: i32) -> Partition {
    Partition { topic: topic.into(), index: PartitionIndex::new(index) }
}

impl ConsumerPartitions {
    fn into_partitions(self) -> Vec<Partition> {
        self.partitions.into_iter().map(|named| partition(named.topic, named.partition)).collect()
    }
}
