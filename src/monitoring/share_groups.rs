//! The metrics of share groups: their start offsets and lag, deliveries and dead letters.

use highwater_broker::session::Session;
use highwater_broker::share::{AcknowledgeType, ShareGroupStats};
use highwater_broker::{DeadLetterCounts, GroupScrape, ShareGroupLag, SharePartitionLag};
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::lag::TotalLag;
use highwater_types::{Offset, TopicPartition};

/// A value that is unknown has no series.
pub(crate) fn expose_lag(out: &mut dyn MetricSink, scrape: &GroupScrape) {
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

type Family = (&'static str, MetricKind, &'static str, fn(&ShareGroupStats) -> i64);

const FAMILIES: [Family; 5] = [
    ("highwater_share_sessions", MetricKind::Gauge, "Open share sessions.", |stats| {
        stats.sessions as i64
    }),
    (
        "highwater_share_records_in_flight",
        MetricKind::Gauge,
        "Records that members have acquired.",
        |stats| stats.acquired_records,
    ),
    ("highwater_share_records_waiting", MetricKind::Gauge, "Records in back-off.", |stats| {
        stats.waiting_records
    }),
    (
        "highwater_share_redeliveries_total",
        MetricKind::Counter,
        "Records delivered with a delivery count above 1.",
        |stats| stats.counts.redelivered,
    ),
    (
        "highwater_share_lock_expirations_total",
        MetricKind::Counter,
        "Records whose acquisition lock expired.",
        |stats| stats.counts.locks_expired,
    ),
];

/// A group has series while it is in use on this broker.
pub(crate) fn expose_delivery(out: &mut dyn MetricSink, session: &Session) {
    let groups = session.share_group_stats(FAMILIES.len() + AcknowledgeType::ALL.len());
    if groups.is_empty() {
        return;
    }
    for (name, kind, help, value) in FAMILIES {
        out.family(name, kind, help);
        for stats in &groups {
            out.sample(&[("consumergroup", &stats.group)], value(stats));
        }
    }
    let name = "highwater_share_acknowledgements_total";
    out.family(name, MetricKind::Counter, "Records acknowledged, by type.");
    for stats in &groups {
        for (kind, count) in AcknowledgeType::ALL.into_iter().zip(stats.counts.acknowledged) {
            out.sample(&[("consumergroup", &stats.group), ("type", &kind.name())], count);
        }
    }
}

/// A group appears with its first dead letter.
pub(crate) fn expose_dead_letters(out: &mut dyn MetricSink, session: &Session) {
    let groups = session.dead_letter_counts();
    let mut family = |name: &str, kind, help: &str, value: fn(&DeadLetterCounts) -> u64| {
        out.family(name, kind, help);
        for (group, counts) in &groups {
            out.sample(&[("consumergroup", group)], value(counts));
        }
    };
    let name = "highwater_share_dead_letters_total";
    family(name, MetricKind::Counter, "Dead letters written.", |counts| counts.written);
    let name = "highwater_share_dead_letters_waiting";
    let help = "Records whose dead letters have not been written yet.";
    family(name, MetricKind::Gauge, help, |counts| counts.waiting);
    let name = "highwater_share_dead_letter_failures_total";
    let help = "Failed attempts to write dead letters; each is retried.";
    family(name, MetricKind::Counter, help, |counts| counts.failures);
}
