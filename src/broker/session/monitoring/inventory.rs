//! The offsets, sizes and configs of many topics at once, for listings. Nothing here opens a log.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_config::{DescribedConfig, Overrides};
use highwater_metadata::{ConfigResource, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::lag::ConsumerPosition;
use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex, TopicId};
use parking_lot::Mutex;

use crate::Lookup;
use crate::configs::BrokerConfigs;
use crate::session::{MetadataView, Session, TopicRef};

wire_structs! {
    /// A log as its leader reports it. What is unknown is -1.
    struct LogSummary {
        log_start_offset: Offset,
        high_watermark: Offset,
        size_bytes: i64,
        /// Never set. The error of a fetch now tells.
        has_corrupt_batch: bool [0..1],
    }
}

/// A partition that the caller may describe.
#[derive(Debug)]
pub struct DescribableLog(Source);

#[derive(Debug)]
enum Source {
    Local(Lookup),
    /// `None` if the partition has no leader that responds.
    Leader(Option<LogSummary>),
}

type Summaries = HashMap<(TopicId, PartitionIndex), LogSummary>;

#[derive(Debug)]
pub struct DescribableLogs {
    session: Session,
    /// `None` on a single node, where each log is examined on demand.
    summaries: Option<Summaries>,
    /// The partitions that hide lag from a group without an offset there.
    unread: Mutex<HashMap<TopicId, Vec<(PartitionIndex, ConsumerPosition)>>>,
}

/// Whether the caller needs [`DescribableLogs::size_bytes`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sizes {
    With,
    Without,
}

impl Session {
    pub fn enforces_acls(&self) -> bool {
        self.subject().is_some()
    }

    /// The configs of a topic without overrides.
    pub fn topic_defaults(&self, metadata: &MetadataView) -> Vec<DescribedConfig> {
        BrokerConfigs::at(&self.broker().settings, &metadata.image).of_topic(&Overrides::new())
    }

    /// The configs that are set on `topic`; `None` if the caller may not describe them.
    pub fn topic_overrides(
        &self,
        metadata: &MetadataView,
        topic: &Topic,
    ) -> Option<Arc<Overrides>> {
        self.allows(Operation::DescribeConfigs, Resource::topic(topic.name.as_str()))
            .then(|| metadata.image.overrides(&ConfigResource::Topic(topic.name.clone())))
    }
}

impl DescribableLogs {
    pub(crate) fn new(session: Session, summaries: Option<Summaries>) -> Self {
        Self { session, summaries, unread: Mutex::default() }
    }

    /// Where a consumer group is in the partitions of `topic` in which it has committed, and in one
    /// other that hides lag, if there is any. Only the first call for a topic visits all its logs.
    pub fn positions(
        &self,
        topic: &Topic,
        committed: &BTreeMap<PartitionIndex, Offset>,
    ) -> Vec<ConsumerPosition> {
        let existing = committed.iter().filter(|(index, _)| topic.partition(**index).is_some());
        let mut positions = Vec::from_iter(existing.map(|(index, offset)| ConsumerPosition {
            committed: Some(*offset),
            log: self.get(topic, *index).offsets(),
        }));
        if positions.len() < topic.partitions.len() {
            let mut unread = self.unread.lock();
            let unread = unread.entry(topic.id).or_insert_with(|| self.find_unread(topic));
            let hidden = unread.iter().find(|(index, _)| !committed.contains_key(index));
            positions.extend(hidden.map(|(_, position)| *position));
        }
        positions
    }

    fn find_unread(&self, topic: &Topic) -> Vec<(PartitionIndex, ConsumerPosition)> {
        let indexes = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
        let logs = indexes.map(|index| (index, self.get(topic, index).offsets()));
        let positions = logs.map(|(index, log)| (index, ConsumerPosition { committed: None, log }));
        positions.filter(|(_, position)| position.hides_lag()).collect()
    }

    /// The total size of a log's segments. As in DescribeLogDirs, it needs `Describe` on the
    /// cluster. Blocks on the file system.
    pub fn size_bytes(&self, topic: &Topic, partition: PartitionIndex) -> Option<u64> {
        let is_allowed = self.session.allows(Operation::Describe, Resource::CLUSTER);
        is_allowed.then(|| self.get(topic, partition).size_bytes())?
    }

    pub fn get(&self, topic: &Topic, partition: PartitionIndex) -> DescribableLog {
        DescribableLog(match &self.summaries {
            None => Source::Local(self.session.find(TopicRef::Id(topic.id), partition)),
            Some(summaries) => Source::Leader(summaries.get(&(topic.id, partition)).cloned()),
        })
    }
}

impl DescribableLog {
    pub(crate) fn local(lookup: Lookup) -> Self {
        Self(Source::Local(lookup))
    }

    /// The log start offset and the high watermark; `None` if the log is unavailable or has not
    /// been recovered yet.
    pub fn offsets(&self) -> Option<(Offset, Offset)> {
        match &self.0 {
            Source::Local(Lookup::Open(open))
                if !open.is_retired() && !open.directory().is_offline() =>
            {
                let offsets = open.offsets();
                Some((offsets.view.log_start, offsets.high_watermark))
            }
            Source::Local(Lookup::Closed(closed)) => {
                let end = closed.checkpointed_high_watermark()?;
                Some((closed.checkpointed_log_start_offset().min(end), end))
            }
            Source::Local(Lookup::Open(_) | Lookup::Unknown) => None,
            Source::Leader(summary) => {
                let known =
                    summary.as_ref().filter(|summary| summary.high_watermark != Offset::NONE)?;
                Some((known.log_start_offset, known.high_watermark))
            }
        }
    }

    /// The total size of the segments. Blocks on the file system.
    pub(crate) fn size_bytes(&self) -> Option<u64> {
        match &self.0 {
            Source::Local(Lookup::Open(open)) => Some(open.offsets().view.size_bytes()),
            Source::Local(Lookup::Closed(closed)) => closed.size_bytes(),
            Source::Local(Lookup::Unknown) => None,
            Source::Leader(summary) => u64::try_from(summary.as_ref()?.size_bytes).ok(),
        }
    }
}
