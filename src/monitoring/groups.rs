//! Consumer group metrics: state, committed offsets and lag. They use the names of kafka_exporter
//! and the JMX exporter.
//!
//! Only existing groups have series, and only partitions with a committed offset have offset
//! series.

use std::collections::BTreeMap;

use highwater_broker::{GroupLag, GroupLags, GroupScrape, PartitionLag};
use highwater_observe::{MetricKind, MetricSink, SampleLabel, SampleValue};
use highwater_types::lag::TotalLag;
use highwater_types::{Timestamp, TopicName, TopicPartition};

/// The states of a classic group, with the JMX exporter's name for each count in
/// `GroupMetadataManager`.
const CLASSIC_STATES: [(&str, &str); 5] = [
    ("PreparingRebalance", "numgroupspreparingrebalance"),
    ("CompletingRebalance", "numgroupscompletingrebalance"),
    ("Stable", "numgroupsstable"),
    ("Empty", "numgroupsempty"),
    ("Dead", "numgroupsdead"),
];

/// The states of a group that uses the consumer protocol (KIP-848).
const CONSUMER_STATES: [&str; 5] = ["Empty", "Assigning", "Reconciling", "Stable", "Dead"];

const SHARE_STATES: [&str; 3] = ["Empty", "Stable", "Dead"];

const STREAMS_STATES: [&str; 6] =
    ["Empty", "NotReady", "Assigning", "Reconciling", "Stable", "Dead"];

pub(crate) fn expose(out: &mut dyn MetricSink, scrape: Option<&GroupScrape>, now: Timestamp) {
    out.gauge(
        "highwater_consumergroups_complete",
        "1 if every group coordinator shard responded to this scrape.",
        scrape.is_some_and(|scrape| scrape.shown.shards_failed == 0),
    );
    let Some(scrape) = scrape else { return };
    let help = "Groups without series of their own because of highwater.metrics.group.series.max.";
    out.gauge("highwater_consumergroups_omitted", help, scrape.omitted());
    let lags = &scrape.shown;
    shards(out, lags);
    counts(out, scrape);
    members_and_states(out, &lags.groups);
    partitions(out, &lags.groups, now);
    sums(out, &lags.groups);
    partial_sums(out, scrape);
}

fn shards(out: &mut dyn MetricSink, lags: &GroupLags) {
    let name = "kafka_server_group_coordinator_metrics_num_partitions";
    out.family(name, MetricKind::Gauge, "Group coordinator shards that have a log, by state.");
    out.sample(&[("state", &"active")], lags.shards_active);
    out.sample(&[("state", &"failed")], lags.shards_failed);
}

fn counts(out: &mut dyn MetricSink, scrape: &GroupScrape) {
    let count = |group_type: &str, state: Option<&str>| -> usize {
        let is_counted =
            |key: &(&str, &str)| key.0 == group_type && state.is_none_or(|wanted| key.1 == wanted);
        scrape.counts.iter().filter(|(key, _)| is_counted(key)).map(|(_, count)| count).sum()
    };
    let name = "kafka_server_group_coordinator_metrics_group_count";
    out.family(name, MetricKind::Gauge, "Groups, by protocol.");
    for protocol in ["classic", "consumer", "share", "streams"] {
        out.sample(&[("protocol", &protocol)], count(protocol, None));
    }
    let classic_states = CLASSIC_STATES.map(|(state, _)| state);
    for (protocol, states, help) in [
        ("classic", &classic_states[..], "Classic groups, by state."),
        ("consumer", &CONSUMER_STATES[..], "Groups that use the consumer protocol, by state."),
        ("share", &SHARE_STATES[..], "Share groups, by state."),
        ("streams", &STREAMS_STATES[..], "Streams groups, by state."),
    ] {
        let name = format!("kafka_server_group_coordinator_metrics_{protocol}_group_count");
        out.family(&name, MetricKind::Gauge, help);
        for state in states {
            out.sample(&[("state", state)], count(protocol, Some(state)));
        }
    }
    let name = "kafka_server_group_coordinator_metrics_streams_group_rebalance_count";
    out.counter(name, "Group epoch bumps of streams groups.", scrape.streams_rebalances);
    for name in [
        "kafka_server_group_coordinator_metrics_offset_count",
        "kafka_coordinator_group_groupmetadatamanager_numoffsets",
    ] {
        out.gauge(name, "Committed offsets.", scrape.offsets);
    }
    let name = "kafka_coordinator_group_groupmetadatamanager_numgroups";
    out.gauge(name, "Classic groups.", count("classic", None));
    for (state, key) in CLASSIC_STATES {
        let name = format!("kafka_coordinator_group_groupmetadatamanager_{key}");
        let help = format!("Classic groups in the state {state}.");
        out.gauge(&name, &help, count("classic", Some(state)));
    }
}

fn members_and_states(out: &mut dyn MetricSink, groups: &[GroupLag]) {
    let name = "kafka_consumergroup_members";
    out.family(name, MetricKind::Gauge, "Members of the group.");
    for group in groups {
        out.sample(&[group_label(group)], group.members);
    }
    let name = "highwater_group_state";
    out.family(
        name,
        MetricKind::Gauge,
        "Always 1; the labels give the type and state of the group.",
    );
    for group in groups {
        let GroupLag { group_type, state, .. } = group;
        out.sample(&[group_label(group), ("type", group_type), ("state", state)], 1_u64);
    }
}

fn partitions(out: &mut dyn MetricSink, groups: &[GroupLag], now: Timestamp) {
    let name = "kafka_consumergroup_current_offset";
    let help = "Offset that the group has committed.";
    per_partition(out, name, help, groups, |entry| Some(entry.committed.get()));
    let help = "Records that the group has not consumed.";
    per_partition(out, "kafka_consumergroup_lag", help, groups, |entry| entry.lag);
    let name = "highwater_consumergroup_lag_seconds";
    let help = "Age of the first record that the group has not consumed, or 0 without lag.";
    per_partition(out, name, help, groups, |entry| age_seconds(entry, now));
}

/// A gauge per committed offset. `None` omits the series.
fn per_partition<V: Into<SampleValue>>(
    out: &mut dyn MetricSink,
    name: &str,
    help: &str,
    groups: &[GroupLag],
    value: impl Fn(&PartitionLag) -> Option<V>,
) {
    out.family(name, MetricKind::Gauge, help);
    for group in groups {
        for entry in &group.partitions {
            let Some(value) = value(entry) else { continue };
            let TopicPartition { topic, partition } = &entry.partition;
            out.sample(&[group_label(group), ("topic", topic), ("partition", partition)], value);
        }
    }
}

/// `None` if the lag is unknown, or the age of the first unconsumed record is. A timestamp in the
/// future counts as age zero.
#[expect(clippy::cast_precision_loss, reason = "exact up to 285,000 years")]
fn age_seconds(entry: &PartitionLag, now: Timestamp) -> Option<f64> {
    let age_ms = match (entry.lag?, entry.waiting_since) {
        (0, _) => 0,
        (_, since) => now.get().saturating_sub(since?.get()).max(0),
    };
    Some(age_ms as f64 / 1e3)
}

/// A sum over committed offsets. `None` contributes nothing.
type SumGauge = (&'static str, &'static str, fn(&PartitionLag) -> Option<i64>);

fn sums(out: &mut dyn MetricSink, groups: &[GroupLag]) {
    let gauges: [SumGauge; 2] = [
        (
            "kafka_consumergroup_current_offset_sum",
            "Sum of the offsets that the group has committed.",
            |entry| Some(entry.committed.get()),
        ),
        ("kafka_consumergroup_lag_sum", "Records that the group has not consumed.", |entry| {
            entry.lag
        }),
    ];
    for (name, help, value) in gauges {
        out.family(name, MetricKind::Gauge, help);
        for group in groups {
            let mut topics: BTreeMap<&TopicName, i64> = BTreeMap::new();
            for entry in &group.partitions {
                if let Some(value) = value(entry) {
                    let sum = topics.entry(&entry.partition.topic).or_default();
                    *sum = sum.saturating_add(value);
                }
            }
            for (topic, sum) in topics {
                out.sample(&[group_label(group), ("topic", topic)], sum);
            }
        }
    }
}

fn partial_sums(out: &mut dyn MetricSink, scrape: &GroupScrape) {
    let help = "1 if kafka_consumergroup_lag_sum leaves out partitions whose lag is unknown.";
    out.family("highwater_consumergroup_lag_partial", MetricKind::Gauge, help);
    for group in &scrape.shown.groups {
        for entries in group.partitions.chunk_by(|a, b| a.partition.topic == b.partition.topic) {
            let topic = &entries[0].partition.topic;
            let total = TotalLag::of(entries.iter().map(|entry| entry.lag));
            if total.records.is_some() {
                let key = (group.group.to_string(), topic.clone());
                let is_partial = total.is_partial || scrape.partial_lags.contains(&key);
                out.sample(&[group_label(group), ("topic", topic)], i64::from(is_partial));
            }
        }
    }
}

fn group_label(group: &GroupLag) -> SampleLabel<'_> {
    ("consumergroup", &group.group)
}

#[cfg(test)]
mod tests {
    use highwater_coordinator::GroupId;
    use highwater_observe::TextEncoder;
    use highwater_types::{Offset, PartitionIndex};

    use super::*;

    fn entry(topic: &str, index: i32, committed: i64, lag: Option<i64>) -> PartitionLag {
        let topic = TopicName::new(topic).unwrap();
        PartitionLag {
            partition: TopicPartition { topic, partition: PartitionIndex::new(index) },
            committed: Offset::new(committed),
            lag,
            waiting_since: None,
        }
    }

    fn group(name: &str, partitions: Vec<PartitionLag>) -> GroupLag {
        let group = GroupId::new(name);
        GroupLag { group, group_type: "classic", state: "Stable", members: 2, partitions }
    }

    fn text(groups: Vec<GroupLag>) -> String {
        let mut out = String::new();
        let mut scrape = GroupScrape::default();
        for group in &groups {
            *scrape.counts.entry((group.group_type, group.state)).or_default() += 1;
            scrape.offsets += group.partitions.len();
        }
        scrape.shown = GroupLags { groups, shards_active: 3, shards_failed: 0 };
        expose(&mut TextEncoder::new(&mut out), Some(&scrape), Timestamp::new(10_000));
        out
    }

    fn series<'a>(text: &'a str, name: &str) -> Vec<&'a str> {
        let named = |line: &&str| line.starts_with(&format!("{name}{{"));
        text.lines().filter(named).map(|line| &line[name.len()..]).collect()
    }

    #[test]
    fn offsets_and_lag_are_reported_per_partition_and_summed_per_topic() {
        let old = PartitionLag {
            waiting_since: Some(Timestamp::new(8_500)),
            ..entry("t", 0, 5, Some(7))
        };
        let text =
            text(vec![group("g", vec![old, entry("t", 1, 4, Some(0)), entry("u", 0, 1, None)])]);
        let partition = |topic, index| {
            format!("{{consumergroup=\"g\",topic=\"{topic}\",partition=\"{index}\"}}")
        };
        let t0 = partition("t", 0);
        let t1 = partition("t", 1);
        let u0 = partition("u", 0);
        assert_eq!(
            series(&text, "kafka_consumergroup_current_offset"),
            [format!("{t0} 5"), format!("{t1} 4"), format!("{u0} 1")]
        );
        assert_eq!(
            series(&text, "kafka_consumergroup_lag"),
            [format!("{t0} 7"), format!("{t1} 0")]
        );
        assert_eq!(
            series(&text, "highwater_consumergroup_lag_seconds"),
            [format!("{t0} 1.5"), format!("{t1} 0")]
        );
        let topic = |topic, sum| format!("{{consumergroup=\"g\",topic=\"{topic}\"}} {sum}");
        assert_eq!(
            series(&text, "kafka_consumergroup_current_offset_sum"),
            [topic("t", 9), topic("u", 1)]
        );
        assert_eq!(series(&text, "kafka_consumergroup_lag_sum"), [topic("t", 7)]);
    }

    #[test]
    fn groups_are_counted_by_protocol_and_state() {
        let consumer =
            GroupLag { group_type: "consumer", state: "Assigning", ..group("c", Vec::new()) };
        let text = text(vec![group("a", vec![entry("t", 0, 1, None)]), consumer]);
        for line in [
            "highwater_consumergroups_complete 1",
            "kafka_server_group_coordinator_metrics_num_partitions{state=\"active\"} 3",
            "kafka_server_group_coordinator_metrics_group_count{protocol=\"classic\"} 1",
            "kafka_server_group_coordinator_metrics_group_count{protocol=\"consumer\"} 1",
            "kafka_server_group_coordinator_metrics_classic_group_count{state=\"Stable\"} 1",
            "kafka_server_group_coordinator_metrics_classic_group_count{state=\"Empty\"} 0",
            "kafka_server_group_coordinator_metrics_consumer_group_count{state=\"Assigning\"} 1",
            "kafka_server_group_coordinator_metrics_offset_count 1",
            "kafka_coordinator_group_groupmetadatamanager_numgroupsstable 1",
            "kafka_consumergroup_members{consumergroup=\"a\"} 2",
            "highwater_group_state{consumergroup=\"c\",type=\"consumer\",state=\"Assigning\"} 1",
        ] {
            assert!(text.lines().any(|found| found == line), "{line}\n{text}");
        }
    }

    #[test]
    fn group_ids_are_escaped_in_labels() {
        let text = text(vec![group("a\"b\\c\nd", Vec::new())]);
        let expected = "{consumergroup=\"a\\\"b\\\\c\\nd\"} 2";
        assert_eq!(series(&text, "kafka_consumergroup_members"), [expected]);
    }

    #[test]
    fn a_coordinator_timeout_omits_groups_and_marks_the_scrape_incomplete() {
        let mut out = String::new();
        expose(&mut TextEncoder::new(&mut out), None, Timestamp::new(0));
        assert!(out.ends_with("highwater_consumergroups_complete 0\n"), "{out}");
        assert!(!out.contains("kafka_consumergroup"), "{out}");
    }
}
