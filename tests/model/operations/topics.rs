//! Admin operations on topics and partitions.

use kafka_protocol::ResponseError;

use crate::client::{Failure, TopicPartition, admin, data};
use crate::ledger::{CleanupPolicy, TopicChange};
use crate::node::LOG_DIRS;
use crate::trace;
use crate::world::World;

const PARTITIONS_MAX: usize = 3;

pub fn change(world: &mut World, name: &'static str, change: TopicChange) -> Option<()> {
    let is_creation = matches!(change, TopicChange::Create(..));
    let ledger = &mut world.ledger;
    if ledger.in_doubt.contains_key(name) || ledger.topics.contains_key(name) == is_creation {
        return None;
    }
    let node = &mut world.node;
    let reply = match change {
        TopicChange::Create(count, config) => {
            admin::create_topic(node, name, count, &config.entries()).map(Some)
        }
        TopicChange::Delete => admin::delete_topic(node, name).map(|()| None),
        TopicChange::Grow(count) => admin::create_partitions(node, name, count).map(|()| None),
        TopicChange::Configure(config) => {
            admin::alter_configs(node, name, &config.entries()).map(|()| None)
        }
    };
    let Some(id) = world.expect((name, change), reply) else {
        world.ledger.in_doubt.insert(name, change);
        world.ledger.restarted_since_doubt = false;
        return None;
    };
    trace::detail(format_args!("{name}: {change:?} acknowledged"));
    world.ledger.change_topic(name, change, id);
    Some(())
}

pub fn add_partition(world: &mut World, name: &'static str) -> Option<()> {
    let count = world.ledger.settled_topic(name)?.partitions.len();
    // After a crash, the broker knows only from their times that commits preceded a partition.
    world.advance_clock(1);
    (count < PARTITIONS_MAX).then(|| change(world, name, TopicChange::Grow(count + 1)))?
}

pub fn shrink_coordinator_segments(world: &mut World, which: usize) {
    let topic = ["__consumer_offsets", "__transaction_state"][which];
    let configs = [("internal.segment.bytes".to_owned(), "1500".to_owned())].into();
    let reply = admin::alter_configs(&mut world.node, topic, &configs);
    // The topic is created on first use.
    if reply != Err(Failure::Error(ResponseError::UnknownTopicOrPartition)) {
        world.expect(("IncrementalAlterConfigs", topic), reply);
    }
}

pub fn delete_records(world: &mut World, at: TopicPartition, percent: i64) -> Option<()> {
    if world.ledger.topics[at.topic].config.policy == CleanupPolicy::Compact {
        // Kafka rejects it with POLICY_VIOLATION.
        return None;
    }
    let partition = world.ledger.partition(at);
    let before = partition.durable_end * percent / 100;
    partition.deleted_below = partition.deleted_below.max(before);
    let start = world.request(("DeleteRecords", at, before), |world| {
        data::delete_records(&mut world.node, at, before)
    })?;
    trace::detail(format_args!("{at:?}: deleted below {before}, starts at {start}"));
    assert!(start >= before, "{at:?}: DeleteRecords to {before} left the log start at {start}");
    let partition = world.ledger.partition(at);
    partition.start_min = partition.start_min.max(before);
    Some(())
}

pub fn move_partition(world: &mut World, at: TopicPartition, log_dir: usize) -> Option<()> {
    world.request(("AlterReplicaLogDirs", at), |world| {
        admin::move_partition(&mut world.node, at, LOG_DIRS[log_dir])
    })
}
