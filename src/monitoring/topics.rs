//! Cluster, topic and partition metrics. They use the names of kafka_exporter and the JMX exporter,
//! so existing dashboards and alerts work unchanged.
//!
//! Offsets are reported only for partitions whose log is open. A scrape never opens a log, so a
//! partition that has not been used since startup has no offset series. In a cluster, each
//! partition has series on one broker only.

use highwater_broker::session::{
    BrokerStats, MetadataView, PartitionStats, PartitionView, Session,
};
use highwater_metadata::PartitionState;
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::TopicPartition;

/// The name, help text and value of a per-partition gauge.
type PartitionGauge = (&'static str, &'static str, fn(&PartitionStats) -> i64);

/// As [`PartitionGauge`], from the stored state and from what clients see of it.
type StateGauge = (&'static str, &'static str, fn(&PartitionState, &PartitionView<'_>) -> i64);

pub(crate) fn expose(
    out: &mut dyn MetricSink,
    session: &Session,
    stats: &BrokerStats,
    partitions: &[PartitionStats],
) {
    let metadata = session.monitored_metadata();
    cluster(out, session, stats, &metadata);
    partitions_of_topics(out, session, &metadata);
    offsets(out, partitions);
}

fn cluster(
    out: &mut dyn MetricSink,
    session: &Session,
    stats: &BrokerStats,
    metadata: &MetadataView,
) {
    let id = session.node_id();
    out.gauge("kafka_brokers", "Brokers in the cluster.", stats.live_brokers);
    out.family("kafka_broker_info", MetricKind::Gauge, "The broker and its address.");
    for address in &stats.advertised_addresses {
        out.sample(&[("id", &id), ("address", address)], 1_u64);
    }
    let states = metadata.topics().flat_map(|topic| topic.partitions.iter());
    let partitions =
        states.filter(|state| !session.leaders_can_move() || state.leader == id).count();
    let offline = stats.offline_log_dirs;
    for (name, help, value) in [
        (
            "kafka_controller_kafkacontroller_activecontrollercount",
            "1 if this broker is the controller, as a single node always is.",
            usize::from(stats.is_controller),
        ),
        (
            "kafka_controller_kafkacontroller_offlinepartitionscount",
            "Partitions that have no leader, or whose log cannot be opened or written.",
            stats.offline_partitions,
        ),
        ("kafka_server_replicamanager_partitioncount", "Partitions on this broker.", partitions),
        ("kafka_server_replicamanager_leadercount", "Partitions led by this broker.", partitions),
        (
            "kafka_server_replicamanager_underreplicatedpartitions",
            "Partitions with replicas out of sync.",
            0,
        ),
        (
            "kafka_server_replicamanager_underminisrpartitioncount",
            "Partitions below min.insync.replicas.",
            0,
        ),
        ("kafka_log_logmanager_offlinelogdirectorycount", "Offline log directories.", offline),
        (
            "kafka_server_replicamanager_partitionswithlatetransactionscount",
            "Partitions with a transaction that is open well past transaction.max.timeout.ms.",
            stats.partitions_with_late_transactions,
        ),
    ] {
        out.gauge(name, help, value);
    }
}

fn partitions_of_topics(out: &mut dyn MetricSink, session: &Session, metadata: &MetadataView) {
    out.family("kafka_topic_partitions", MetricKind::Gauge, "Partitions of the topic.");
    let topics = metadata.sorted_topics();
    for topic in &topics {
        out.sample(&[("topic", &topic.name)], topic.partitions.len());
    }
    let states: [StateGauge; 5] = [
        ("kafka_topic_partition_leader", "Id of the partition's leader.", |state, _| {
            i64::from(state.leader.get())
        }),
        (
            "kafka_topic_partition_leader_is_preferred",
            "1 if the preferred replica is the leader.",
            |state, view| i64::from(view.replicas.first() == Some(&state.leader)),
        ),
        ("kafka_topic_partition_replicas", "Replicas of the partition.", |_, view| {
            view.replicas.len() as i64
        }),
        ("kafka_topic_partition_in_sync_replica", "In-sync replicas.", |_, view| {
            view.isr.len() as i64
        }),
        (
            "kafka_topic_partition_under_replicated_partition",
            "1 if replicas are out of sync.",
            |_, view| i64::from(view.isr.len() < view.replicas.len()),
        ),
    ];
    let topology = session.topology(metadata);
    for (name, help, value) in states {
        out.family(name, MetricKind::Gauge, help);
        for topic in &topics {
            let states = topic.partitions.iter().enumerate();
            for (index, state) in states.filter(|(_, state)| session.monitors(state)) {
                let value = value(state, &topology.partition(topic, state));
                out.sample(&[("topic", &topic.name), ("partition", &index)], value);
            }
        }
    }
}

fn offsets(out: &mut dyn MetricSink, partitions: &[PartitionStats]) {
    let values: [PartitionGauge; 4] = [
        ("kafka_topic_partition_current_offset", "High watermark.", |partition| {
            partition.high_watermark.get()
        }),
        ("kafka_topic_partition_oldest_offset", "Log start offset.", |partition| {
            partition.log_start_offset.get()
        }),
        (
            "kafka_cluster_partition_laststableoffsetlag",
            "Offsets below the high watermark that read_committed consumers cannot see yet.",
            |partition| partition.high_watermark.get() - partition.last_stable_offset.get(),
        ),
        ("kafka_log_log_size", "Bytes on disk.", |partition| {
            i64::try_from(partition.size_bytes).unwrap_or(i64::MAX)
        }),
    ];
    for (name, help, value) in values {
        out.family(name, MetricKind::Gauge, help);
        for partition in partitions {
            let TopicPartition { topic, partition: index } = &partition.partition;
            out.sample(&[("topic", topic), ("partition", index)], value(partition));
        }
    }
}
