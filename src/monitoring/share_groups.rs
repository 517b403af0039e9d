//! The start offsets and the lag of share groups. A value that is unknown has no series.

use highwater_broker::{GroupScrape, ShareGroupLag, SharePartitionLag};
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::lag::TotalLag;
use highwater_types::{Offset, TopicPartition};

pub(crate) fn expose(out: &mut dyn MetricSink, scrape: &GroupScrape) {
    let groups = &scrape.share_lags;
    let help = "Offset below which the share group has finished every record.";
    per_partition(out, "highwater_share_start_offset", help, groups, |entry| {
        entry.start_offset.map(Offset::get)
    });
    let help = "Records that the share group has not finished, including those in flight.";
    per_partition(out, "highwater_share_lag", help, groups, |entry| entry.lag);
    per_topic(out, "highwater_share_lag_sum", help, scrape, |total| total.records);
    let help = "1 if highwater_share_lag_sum leaves out partitions whose lag is unknown.";
    per_topic(out, "highwater_share_lag_partial", help, scrape, |total| {
        total.records.map(|_| i64::from(total.is_partial))
    });
}

fn per_topic(
    out: &mut dyn MetricSink,
    name: &str,
    help: &str,
    scrape: &GroupScrape,
    value: fn(TotalLag) -> Option<i64>,
) {
    out.family(name, MetricKind::Gauge, help);
    for group in &scrape.share_lags {
        for topic in group.partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
            let key = (group.group.to_string(), topic[0].partition.topic.clone());
            let added = scrape.added_partition_lags.get(&key);
            let lags = topic.iter().map(|entry| entry.lag).chain(added.map(|added| added.records));
            let mut total = TotalLag::of(lags);
            total.is_partial |= added.is_some_and(|added| added.is_partial);
            let Some(value) = value(total) else { continue };
            out.sample(
                &[("consumergroup", &group.group), ("topic", &topic[0].partition.topic)],
                value,
            );
        }
    }
}

fn per_partition(
    out: &mut dyn MetricSink,
    name: &str,
    help: &str,
    groups: &[ShareGroupLag],
    value: fn(&SharePartitionLag) -> Option<i64>,
) {
    out.family(name, MetricKind::Gauge, help);
    for group in groups {
        for entry in &group.partitions {
            let Some(value) = value(entry) else { continue };
            let TopicPartition { topic, partition } = &entry.partition;
            out.sample(
                &[("consumergroup", &group.group), ("topic", topic), ("partition", partition)],
                value,
            );
        }
    }
}
