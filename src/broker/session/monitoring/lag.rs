//! Completes the lag metrics with the partitions in which a group has no position yet.

use std::collections::BTreeSet;

use highwater_config::share::ShareOffsetReset;
use highwater_metadata::{Image, Topic};
use highwater_types::lag::{TotalLag, between};
use highwater_types::{PartitionIndex, TopicName};

use super::inventory::{DescribableLogs, Sizes};
use crate::session::Session;
use crate::{GroupLag, GroupScrape, PartitionLag, ShareGroupLag};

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
