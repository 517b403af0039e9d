//! What a group has yet to read in a partition, which may be on another broker, and the start of a
//! group in the partitions that have never had a record.
//!
//! A log that has not been used since startup stays closed: its high watermark comes from the
//! checkpoint of the clean shutdown, and the age of its unread records is unknown. In a cluster,
//! each leader gets one request, and what it does not report in time is unknown.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::Lookup;
use highwater_broker_peers::peer_requests;
use highwater_broker_peers::router::{PartitionRef, Reach};
use highwater_coordinator::GroupId;
use highwater_coordinator::groups::GroupCommand;
use highwater_coordinator::share::TopicIdPartition;
use highwater_env::{BoxFuture, Clock, Step, SystemClock, off_thread};
use highwater_metadata::{Image, Topic};
use highwater_observe::debug;
use highwater_types::lag::between;
use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicId};

use super::Coordinators;

/// The most record timestamps looked up per call. Further partitions report a lag without an age.
const TIMESTAMP_LOOKUPS_MAX: usize = 4_096;
/// The most positions in the request to one broker. The lag of further ones is unknown.
const REMOTE_POSITIONS_MAX: usize = 200_000;
/// Well below Prometheus's default scrape timeout.
const REMOTE_TIMEOUT: Duration = Duration::from_secs(3);
/// After this time, a leader responds without further timestamps.
const REMOTE_TIMESTAMPS_TIMEOUT: Duration = Duration::from_secs(1);

wire_structs! {
    struct ReadBacklogs {
        positions: Vec<Position>,
    }

    /// Where a group is in a partition.
    #[derive(Copy, Hash, PartialOrd, Ord)]
    struct Position {
        topic: TopicId,
        index: PartitionIndex,
        /// The next offset that it reads, or [`Position::WITHOUT_AGE`].
        offset: Offset,
    }

    #[derive(Copy)]
    struct Backlog {
        /// The high watermark, less the number of records from the position on that are deleted.
        end: Offset,
        has_timestamp: bool,
        /// That of the first unread record.
        timestamp: Timestamp,
    }
}

peer_requests! {
    /// One for each position, in order.
    2 ReadBacklogs -> Vec<Option<Backlog>>, REMOTE_TIMEOUT;
}

impl Position {
    /// An offset beyond every log, so that only the high watermark is read.
    const WITHOUT_AGE: Offset = Offset::new(i64::MAX);
}

impl Backlog {
    pub(super) fn waiting_since(self) -> Option<Timestamp> {
        self.has_timestamp.then_some(self.timestamp)
    }
}

/// The responses of the other brokers.
pub(super) type RemoteBacklogs = HashMap<Position, Backlog>;

impl Coordinators {
    /// Asks the other brokers for those of the positions that are in their partitions.
    pub(super) fn request_backlogs(
        &self,
        image: &Image,
        positions: impl Iterator<Item = Position>,
    ) -> BoxFuture<RemoteBacklogs> {
        let positions = positions.map(|at| (PartitionRef::new(at.topic, at.index), at));
        let leaders: BTreeMap<_, BTreeSet<_>> = self.router.by_remote_leader(image, positions);
        let calls = leaders.into_iter().map(|(leader, positions)| {
            let positions: Vec<_> = positions.into_iter().take(REMOTE_POSITIONS_MAX).collect();
            let request = ReadBacklogs { positions: positions.clone() };
            let response = self.router.call(leader, request);
            async move { positions.into_iter().zip(response.await.unwrap_or_default()) }
        });
        let responses = join_all(calls.collect::<Vec<_>>());
        Box::pin(async move {
            let reported = responses.await.into_iter().flatten();
            reported.filter_map(|(position, backlog)| Some((position, backlog?))).collect()
        })
    }

    pub(super) fn serve_backlogs(
        self: &Arc<Self>,
        request: ReadBacklogs,
    ) -> Step<Vec<Option<Backlog>>> {
        let coordinators = Arc::clone(self);
        let clock = SystemClock::default();
        Step::later(off_thread(move || {
            let image = coordinators.metadata.image();
            let mut reader = BacklogReader::new(&coordinators, RemoteBacklogs::new());
            let read = |Position { topic, index, offset }| {
                if clock.monotonic() >= REMOTE_TIMESTAMPS_TIMEOUT {
                    reader.stop_reading_timestamps();
                }
                reader.read(image.topic_by_id(topic)?, index, offset)
            };
            request.positions.into_iter().map(read).collect()
        }))
    }
}

/// The state of one lag computation over all groups.
pub(super) struct BacklogReader<'a> {
    coordinators: &'a Coordinators,
    remote: RemoteBacklogs,
    timestamp_lookups: usize,
}

impl<'a> BacklogReader<'a> {
    pub(super) fn new(coordinators: &'a Coordinators, remote: RemoteBacklogs) -> Self {
        Self { coordinators, remote, timestamp_lookups: 0 }
    }

    pub(super) fn stop_reading_timestamps(&mut self) {
        self.timestamp_lookups = TIMESTAMP_LOOKUPS_MAX;
    }

    /// `None` if the high watermark is unknown. Blocks.
    pub(super) fn read(
        &mut self,
        topic: &Topic,
        index: PartitionIndex,
        offset: Offset,
    ) -> Option<Backlog> {
        let partitions = &self.coordinators.partitions;
        let lookup = partitions.find(topic, index);
        if lookup.lacks_leader() && partitions.deployment.leaders_can_move() {
            return self.remote.get(&Position { topic: topic.id, index, offset }).copied();
        }
        let (log_start, high_watermark) = lookup.known_range()?;
        let end = high_watermark.plus(-between(offset, log_start));
        let timestamp = match lookup {
            Lookup::Open(open) if end > offset => self.timestamp_of(&open, offset),
            _ => None,
        };
        let has_timestamp = timestamp.is_some();
        Some(Backlog { end, has_timestamp, timestamp: timestamp.unwrap_or_default() })
    }

    fn timestamp_of(&mut self, partition: &Partition, offset: Offset) -> Option<Timestamp> {
        if self.timestamp_lookups == TIMESTAMP_LOOKUPS_MAX || partition.directory().is_offline() {
            return None;
        }
        self.timestamp_lookups += 1;
        let found = partition.offsets().view.time_of(offset);
        // Retention may have deleted the segment concurrently. A real disk failure is detected by
        // the requests that need the data.
        found.inspect_err(|error| {
            debug!(partition = %partition.name(), %error, "failed to read a record timestamp; reporting the lag without an age");
        })
        .unwrap_or_default()
    }
}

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
