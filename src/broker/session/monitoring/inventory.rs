//! The offsets, sizes and configs of many topics at once: for listings, and to complete the lag
//! metrics with the partitions in which a group has no position yet. Nothing here opens a log.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_config::share::ShareOffsetReset;
use highwater_config::{DescribedConfig, Overrides};
use highwater_metadata::{ConfigResource, Image, Topic};
use highwater_security::acl::{Operation, Resource};
use highwater_types::lag::{ConsumerPosition, TotalLag, between};
use highwater_types::wire::wire_structs;
use highwater_types::{Offset, PartitionIndex, TopicId, TopicName};
use parking_lot::Mutex;

use crate::configs::BrokerConfigs;
use crate::session::{MetadataView, Session, TopicRef};
use crate::{GroupLag, GroupScrape, Lookup, PartitionLag, ShareGroupLag};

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
            Source::Local(Lookup::Open(open)) if open.directory().is_offline() => None,
            Source::Local(lookup) => lookup.known_range(),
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

impl Session {
    pub(super) async fn add_partitions_without_position(&self, scrape: &mut GroupScrape) {
        let image = self.broker().metadata.image();
        let topics = topics_to_look_up(&image, scrape);
        if topics.is_empty() {
            return;
        }
        let logs = self.logs_for_describe(topics.into_iter(), Sizes::Without).await;
        for group in &mut scrape.share_lags {
            self.count_whole_logs(&image, &logs, group);
            for (topic, indexes) in added_partitions(&image, group) {
                let lag = |index| {
                    logs.get(topic, index).offsets().map(|(start, end)| between(start, end))
                };
                let key = (group.group.to_string(), topic.name.clone());
                scrape.added_partition_lags.insert(key, TotalLag::of(indexes.into_iter().map(lag)));
            }
        }
        for group in &scrape.shown.groups {
            for (topic, entries) in partly_committed(&image, group) {
                let committed =
                    entries.iter().map(|entry| (entry.partition.partition, entry.committed));
                let positions = logs.positions(topic, &committed.collect());
                if positions.iter().any(|position| position.hides_lag()) {
                    scrape.partial_lags.insert((group.group.to_string(), topic.name.clone()));
                }
            }
        }
    }

    /// A share group that starts at the earliest offset has yet to finish all records of a
    /// partition without a start offset.
    fn count_whole_logs(&self, image: &Image, logs: &DescribableLogs, group: &mut ShareGroupLag) {
        if group.partitions.iter().all(|entry| entry.start_offset.is_some()) {
            return;
        }
        let settings = self.broker().coordinators.share_settings(group.group.as_str());
        if settings.offset_reset != ShareOffsetReset::Earliest {
            return;
        }
        for entry in group.partitions.iter_mut().filter(|entry| entry.start_offset.is_none()) {
            let topic = image.topic(entry.partition.topic.as_str());
            let log = topic.and_then(|topic| logs.get(topic, entry.partition.partition).offsets());
            entry.lag = log.map(|(start, end)| between(start, end));
        }
    }
}

fn topics_to_look_up<'a>(image: &'a Image, scrape: &GroupScrape) -> Vec<&'a Topic> {
    let shared = scrape.share_lags.iter().flat_map(|group| &group.partitions);
    let unstarted = shared.filter(|entry| entry.start_offset.is_none());
    let mut names: BTreeSet<&TopicName> = unstarted.map(|entry| &entry.partition.topic).collect();
    for group in &scrape.share_lags {
        names.extend(added_partitions(image, group).into_iter().map(|(topic, _)| &topic.name));
    }
    for group in &scrape.shown.groups {
        names.extend(partly_committed(image, group).into_iter().map(|(topic, _)| &topic.name));
    }
    names.into_iter().filter_map(|name| image.topic(name.as_str())).map(AsRef::as_ref).collect()
}

/// The partitions of a share group's topics for which it has no state yet. It will start with their
/// first records.
fn added_partitions<'a>(
    image: &'a Image,
    group: &ShareGroupLag,
) -> Vec<(&'a Topic, Vec<PartitionIndex>)> {
    let by_topic = group.partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic);
    let added = by_topic.filter_map(|known| {
        let topic = image.topic(known[0].partition.topic.as_str());
        let topic = topic.filter(|topic| topic.partitions.len() > known.len())?;
        let all = (0..).take(topic.partitions.len()).map(PartitionIndex::new);
        let added = all.filter(|index| {
            known.binary_search_by_key(index, |entry| entry.partition.partition).is_err()
        });
        Some((&**topic, added.collect()))
    });
    added.collect()
}

/// The topics in which a group has committed for some partitions only, with those partitions.
fn partly_committed<'a>(
    image: &'a Image,
    group: &'a GroupLag,
) -> Vec<(&'a Topic, &'a [PartitionLag])> {
    let mut topics: Vec<(&Topic, &[PartitionLag])> = Vec::new();
    for entries in group.partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
        if let Some(topic) = image.topic(entries[0].partition.topic.as_str())
            && entries.len() < topic.partitions.len()
        {
            topics.push((topic, entries));
        }
    }
    topics
}
