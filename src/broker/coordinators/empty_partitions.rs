//! Finds the partitions that have never had a record, and starts a group at their beginning.

use std::sync::Arc;

use bytes::Bytes;
use highwater_coordinator::GroupId;
use highwater_coordinator::groups::GroupCommand;
use highwater_coordinator::share::TopicIdPartition;
use highwater_metadata::Image;
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::Coordinators;
use super::backlog::{BacklogReader, Position, RemoteBacklogs};
use crate::router::Reach;
use crate::step::off_thread;

impl Coordinators {
    /// Commits offset 0 for `group` in the empty partitions of `topics` in which it has no offset.
    /// Returns false if this broker could not do that as the group's coordinator.
    pub(crate) async fn start_empty_partitions(
        self: &Arc<Self>,
        group: &GroupId,
        topics: Vec<TopicId>,
    ) -> bool {
        if !self.starts_new_partitions() {
            return true;
        }
        let image = self.metadata.image();
        let mut remote = RemoteBacklogs::new();
        if self.partitions.deployment.leaders_can_move() {
            remote = self.request_backlogs(&image, ends_of(&image, &topics).into_iter()).await;
        }
        let this = Arc::clone(self);
        let find = move || empty_partitions(&image, &topics, BacklogReader::new(&this, remote));
        let partitions = off_thread(find).await;
        if partitions.is_empty() {
            return true;
        }
        let command = GroupCommand::StartAtBeginning { group: group.clone(), partitions };
        self.group_call(Reach::Local, group.as_str(), command, Bytes::new()).await.is_ok()
    }
}

fn ends_of(image: &Image, topics: &[TopicId]) -> Vec<Position> {
    let mut positions = Vec::new();
    for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
        for (index, _) in (0..).zip(&topic.partitions) {
            let index = PartitionIndex::new(index);
            positions.push(Position { topic: topic.id, index, offset: Position::WITHOUT_AGE });
        }
    }
    positions
}

/// Leaves out a partition whose end is unknown, and a topic without any record, from which the
/// group cannot have consumed. Blocks.
fn empty_partitions(
    image: &Image,
    topics: &[TopicId],
    mut reader: BacklogReader<'_>,
) -> Vec<TopicIdPartition> {
    let mut empty = Vec::new();
    for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
        let mut of_topic = Vec::new();
        for Position { index, offset, .. } in ends_of(image, &[topic.id]) {
            let backlog = reader.read(topic, index, offset);
            if backlog.is_some_and(|backlog| backlog.end == Offset::ZERO) {
                of_topic.push(TopicIdPartition { topic: topic.id, partition: index });
            }
        }
        if of_topic.len() < topic.partitions.len() {
            empty.append(&mut of_topic);
        }
    }
    empty
}
