//! What is known about the source. It is lost at a restart; the durable state of each topic is in
//! its configs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use highwater_config::Delivery;
use highwater_kafka_client::mirroring::Led;
use highwater_types::{
    LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicId, TopicName, TopicPartition,
};

use crate::problem::Problem;

#[derive(Debug, Default)]
pub(crate) struct Status {
    pub(crate) source_cluster_id: Option<String>,
    /// The address of each live broker.
    pub(crate) brokers: BTreeMap<i32, String>,
    /// The selected topics that the source had at the last refresh.
    pub(crate) topics: BTreeMap<TopicName, SourceTopic>,
    /// The monotonic time at which the source last responded.
    pub(crate) contacted_at: Option<Duration>,
    /// The monotonic time at which the committed offsets that were last applied had been read.
    pub(crate) offsets_read_at: Option<Duration>,
    /// The monotonic time until which a quota at the source holds up a fetcher.
    pub(crate) throttled_until: Option<Duration>,
    /// The monotonic time at which the fetch in flight to each broker began.
    pub(crate) fetching_since: BTreeMap<i32, Duration>,
    /// The source lists `__consumer_offsets`.
    pub(crate) has_group_topic: bool,
    /// How often the list of topics has been read.
    pub(crate) listings: u64,
    pub(crate) problems: BTreeMap<Part, Problem>,
    /// What is not copied, by subject.
    pub(crate) notes: BTreeMap<String, String>,
}

/// What a problem holds up, other than one partition.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Part {
    /// Everything.
    Source,
    Acls,
    Groups,
    Promotion,
    /// The records of a topic.
    Topic(TopicName),
    /// The creation of a topic, or its configs.
    Configs(TopicName),
}

#[derive(Debug)]
pub(crate) struct SourceTopic {
    /// Zero before Kafka 2.8.
    pub(crate) id: TopicId,
    /// Set while its records are copied.
    pub(crate) following: Option<Following>,
    pub(crate) partitions: Vec<SourcePartition>,
}

#[derive(Clone, Debug)]
pub(crate) struct Following {
    pub(crate) local_id: TopicId,
    /// Differs each time that the topic is followed again, since its logs may have changed.
    pub(crate) generation: u64,
    pub(crate) delivery: Delivery,
    /// `delete.retention.ms`, if the topic is compacted.
    pub(crate) tombstone_ms: Option<i64>,
}

#[derive(Debug, Default)]
pub(crate) struct SourcePartition {
    /// -1 for none.
    pub(crate) leader: i32,
    pub(crate) leader_epoch: LeaderEpoch,
    /// The last one that the source has reported.
    pub(crate) high_watermark: Option<Offset>,
    /// False from a failure until the next high watermark.
    pub(crate) is_current: bool,
    /// The end of the local log has been compared with the source since the last failure.
    pub(crate) is_verified: bool,
    /// Its topic has been created here since the broker started, and no fetch has shown yet where
    /// the copy begins.
    pub(crate) is_new: bool,
    pub(crate) problem: Option<Problem>,
    pub(crate) catch_up: CatchUp,
    /// The offsets that `mirror copy` takes.
    pub(crate) bounds: Option<Range<Offset>>,
}

/// How long the local log has been behind. The source keeps a tombstone only for a time, and a
/// record that it has deleted would otherwise stay in the copy for ever.
#[derive(Clone, Copy, Debug, Default)]
pub struct CatchUp {
    /// The log has everything that the source had at this time.
    pub(crate) at: Timestamp,
    /// A later time, and the high watermark then.
    next: Option<(Timestamp, Offset)>,
}

impl Status {
    pub(crate) fn partition(&self, name: &TopicPartition) -> Option<&SourcePartition> {
        self.topics.get(&name.topic)?.partitions.get(usize::try_from(name.partition.get()).ok()?)
    }

    pub(crate) fn partition_mut(&mut self, name: &TopicPartition) -> Option<&mut SourcePartition> {
        let index = usize::try_from(name.partition.get()).ok()?;
        self.topics.get_mut(&name.topic)?.partitions.get_mut(index)
    }

    /// The partitions whose records are being copied, in order.
    pub(crate) fn followed(&self) -> impl Iterator<Item = (Led, &Following, &SourcePartition)> {
        let topics = self.topics.iter();
        let topics =
            topics.filter_map(|(name, topic)| Some((name, topic, topic.following.as_ref()?)));
        topics.flat_map(|(name, topic, following)| {
            indexes(topic.partitions.len()).zip(&topic.partitions).map(move |(index, partition)| {
                let name = TopicPartition { topic: name.clone(), partition: index };
                let led = Led { partition: name, leader_epoch: partition.leader_epoch };
                (led, following, partition)
            })
        })
    }

    /// Records the outcome of an attempt, and returns whether it has succeeded.
    pub(crate) fn settle(&mut self, part: Part, outcome: Result<(), Problem>) -> bool {
        let has_succeeded = outcome.is_ok();
        match outcome {
            Ok(()) => self.problems.remove(&part),
            Err(problem) => self.problems.insert(part, problem),
        };
        has_succeeded
    }

    pub(crate) fn set_note(&mut self, subject: &str, note: Option<String>) {
        self.notes.remove(subject);
        self.notes.extend(note.map(|note| (subject.to_owned(), note)));
    }

    /// Why a partition makes no progress.
    pub(crate) fn problem_of(&self, name: &TopicPartition) -> Option<&Problem> {
        let of_part = |part| self.problems.get(&part);
        of_part(Part::Source)
            .or_else(|| of_part(Part::Topic(name.topic.clone())))
            .or_else(|| self.partition(name)?.problem.as_ref())
            .or_else(|| of_part(Part::Configs(name.topic.clone())))
    }
}

impl SourcePartition {
    pub(crate) fn note_high_watermark(&mut self, offset: Offset) {
        self.high_watermark = Some(offset);
        self.is_current = true;
    }

    pub(crate) fn fail(&mut self, problem: Problem) {
        self.is_current = false;
        self.is_verified = false;
        self.problem = Some(problem);
    }
}

impl CatchUp {
    pub fn as_of(at: Timestamp) -> Self {
        Self { at, ..Self::default() }
    }

    /// The source had `high_watermark` at `now`, and the log has reached `end`.
    pub fn observe(&mut self, now: Timestamp, high_watermark: Offset, end: Offset) {
        let mut targets = [self.next, Some((now, high_watermark))].into_iter().flatten();
        if let Some((at, _)) = targets.rfind(|(_, offset)| *offset <= end) {
            *self = Self::as_of(at);
        }
        self.next.get_or_insert((now, high_watermark));
    }

    /// True if the source may have removed a tombstone or a marker that the log lacks.
    pub fn is_too_far_behind(&self, now: Timestamp, tombstone_ms: i64) -> bool {
        now.get().saturating_sub(self.at.get()) > tombstone_ms
    }
}

pub(crate) fn indexes(count: usize) -> impl Iterator<Item = PartitionIndex> {
    (0..).take(count).map(PartitionIndex::new)
}
