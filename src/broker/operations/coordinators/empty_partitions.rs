//! Finds the partitions that have never had a record, and starts a group at their beginning.

use std::sync::Arc;

use highwater_broker_peers::router::Reach;
use highwater_coordinator::GroupId;
use highwater_coordinator::groups::GroupCommand;
use highwater_coordinator::share::TopicIdPartition;
use highwater_env::off_thread;
use highwater_metadata::{Image, Topic};
use highwater_types::{Offset, PartitionIndex, TopicId};

use super::Coordinators;
use super::backlog::{BacklogReader, Position, RemoteBacklogs};

/// What the ends of the partitions of some topics have shown.
#[derive(Debug, Default)]
struct Survey {
    empty: Vec<TopicIdPartition>,
    has_unknown_end: bool,
}

impl Coordinators {
    /// Commits offset 0 for `group` in the empty partitions of `topics` in which it has no offset.
    /// Returns false if the end of a partition is unknown, or the coordinator has failed.
    pub async fn start_empty_partitions(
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
            let topics = topics.iter().filter_map(|id| image.topic_by_id(*id));
            let responses = self.request_backlogs(&image, topics.flat_map(|topic| ends_of(topic)));
            remote = responses.await;
        }
        let this = Arc::clone(self);
        let Survey { empty, has_unknown_end } =
            off_thread(move || survey(&image, &topics, BacklogReader::new(&this, remote))).await;
        if empty.is_empty() {
            return !has_unknown_end;
        }
        let command = GroupCommand::StartAtBeginning { group: group.clone(), partitions: empty };
        let reply = self.group_call(Reach::Local, group.as_str(), command).await;
        reply.is_ok() && !has_unknown_end
    }
}

fn ends_of(topic: &Topic) -> impl Iterator<Item = Position> {
    (0..).zip(&topic.partitions).map(|(index, _)| Position {
        topic: topic.id,
        index: PartitionIndex::new(index),
        offset: Position::WITHOUT_AGE,
    })
}

/// Leaves out a topic without any record, from which the group cannot have consumed. Blocks.
fn survey(image: &Image, topics: &[TopicId], mut reader: BacklogReader<'_>) -> Survey {
    let mut survey = Survey::default();
    for topic in topics.iter().filter_map(|id| image.topic_by_id(*id)) {
        let mut empty = Vec::new();
        for Position { index, offset, .. } in ends_of(topic) {
            match reader.read(topic, index, offset) {
                Some(backlog) if backlog.end == Offset::ZERO => {
                    empty.push(TopicIdPartition { topic: topic.id, partition: index });
                }
                Some(_) => {}
                None => survey.has_unknown_end = true,
            }
        }
        if empty.len() < topic.partitions.len() {
            survey.empty.append(&mut empty);
        }
    }
    survey
}
