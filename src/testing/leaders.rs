//! Moves the leader of a partition, for a control or a fault. Both functions block.

use std::sync::Arc;

use highwater_broker::Broker;
use highwater_broker::session::{FactorChange, Reassignment, SessionFactory};
use highwater_metadata::leaders::is_led_by_controller;
use highwater_metadata::{Image, PartitionState};
use highwater_types::{BrokerId, PartitionIndex};

use crate::error::ControlError;

pub(crate) fn partition(
    image: &Image,
    topic: &str,
    index: i32,
) -> Result<PartitionState, ControlError> {
    let found = image.topic(topic).ok_or_else(|| ControlError::UnknownTopic(topic.to_owned()))?;
    let state = found.partition(PartitionIndex::new(index)).cloned();
    state.ok_or_else(|| ControlError::UnknownPartition(topic.to_owned(), index))
}

/// Makes `leader` the first replica. If it has none, it replaces the first one.
pub(crate) fn move_to(
    broker: Arc<Broker>,
    topic: &str,
    index: i32,
    leader: BrokerId,
) -> Result<(), ControlError> {
    let mut replicas = partition(&broker.metadata.image(), topic, index)?.replicas.to_vec();
    if is_led_by_controller(topic) {
        return Err(ControlError::LedByController(topic.to_owned()));
    }
    replicas.remove(replicas.iter().position(|id| *id == leader).unwrap_or(0));
    replicas.insert(0, leader);
    let session = SessionFactory::new(broker).open_internal();
    let partition = PartitionIndex::new(index);
    let request = Reassignment { topic, partition, replicas: Some(replicas) };
    match session.reassign_partitions([request].into_iter(), FactorChange::Allowed).as_deref() {
        Ok([Ok(())]) => Ok(()),
        refused => Err(ControlError::Failed(format!("cannot move the leader: {refused:?}"))),
    }
}

/// Moves a partition to the live broker with the next id, or else the lowest.
pub(crate) fn move_to_next(
    broker: Arc<Broker>,
    topic: &str,
    index: i32,
) -> Result<(), ControlError> {
    let image = broker.metadata.image();
    let leader = partition(&image, topic, index)?.leader;
    let live = image.brokers.values().filter(|member| !member.fenced);
    let next = live.map(|member| member.broker_id).min_by_key(|id| (*id <= leader, *id));
    move_to(broker, topic, index, next.ok_or(ControlError::NoneRunning)?)
}
