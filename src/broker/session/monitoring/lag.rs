//! Completes the lag metrics with the partitions in which a group has no position yet.

use std::collections::{BTreeMap, BTreeSet};

use highwater_config::share::ShareOffsetReset;
use highwater_metadata::{Image, Topic};
use highwater_types::TopicName;
use highwater_types::lag::between;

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
        }
        for group in &scrape.shown.groups {
            for (topic, entries) in partly_committed(&image, group) {
                let committed: BTreeMap<_, _> = entries
                    .iter()
                    .map(|entry| (entry.partition.partition, entry.committed))
                    .collect();
                let positions = logs.positions(topic, |index| committed.get(&index).copied());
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
    for group in &scrape.shown.groups {
        names.extend(partly_committed(image, group).into_iter().map(|(topic, _)| &topic.name));
    }
    let mut topics: Vec<&Topic> = Vec::new();
    for name in names {
        if let Some(topic) = image.topic(name.as_str()) {
            topics.push(topic);
        }
    }
    topics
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
