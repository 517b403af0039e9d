//! The state of the broker in one response, which is cheap enough to poll.

use std::time::Duration;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::off_thread;
use highwater_broker::session::{MemberStats, MemoryStats, Session};
use highwater_env as env;
use highwater_gateway_service::http::reply;
use highwater_observe::{DurationHistogram, Health, Phase};
use highwater_security::acl::{Operation, Resource};
use serde::Serialize;
use utoipa::ToSchema;

const PRODUCE_API_KEY: i16 = 0;
const FETCH_API_KEY: i16 = 1;

/// The most problems, and the most notes, in a response.
const LINES_MAX: usize = 20;

/// The monotonic time at which the gateway started.
#[derive(Clone, Copy, Debug)]
pub(super) struct Started(pub(super) Duration);

#[derive(Debug, Serialize, ToSchema)]
struct Overview {
    version: &'static str,
    cluster_id: String,
    node_id: i32,
    /// The advertised address of the listener whose security the gateway shares.
    address: String,
    /// The broker's clock, in milliseconds since the Unix epoch.
    now_ms: i64,
    uptime_ms: u64,
    /// The caller.
    principal: String,
    acls_enabled: bool,
    /// Counts only what the caller may describe, as does `partitions`.
    topics: usize,
    partitions: usize,
    health: BrokerHealth,
    /// Null without `Describe` on the cluster.
    stats: Option<BrokerStatistics>,
}

/// The lists are empty without `Describe` on the cluster.
#[derive(Debug, Serialize, ToSchema)]
struct BrokerHealth {
    /// `starting`, `ready`, `degraded` or `stopping`.
    status: &'static str,
    /// The log directories and partitions that are offline.
    problems: Vec<String>,
    /// Limits that stop work or soon will, such as the free space of a log directory.
    warnings: Vec<String>,
    /// Events that need no action, such as a rebuilt index.
    notes: Vec<String>,
}

/// Counters are totals since startup.
#[derive(Debug, Serialize, ToSchema)]
struct BrokerStatistics {
    listeners: Vec<String>,
    offline_partitions: usize,
    /// Open Kafka connections.
    connections: i64,
    records_in: u64,
    bytes_in: u64,
    bytes_out: u64,
    /// Counted for each partition, as are `fetch_requests` and `failed_requests`.
    produce_requests: u64,
    fetch_requests: u64,
    failed_requests: u64,
    cpu_seconds: f64,
    disks: Vec<DiskUsage>,
    memory: MemoryUsage,
    latency: Latencies,
    /// Null on a single node.
    cluster: Option<ClusterStatus>,
}

/// The cluster. All other statistics are those of its controller.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterStatus {
    /// Sorted by id.
    brokers: Vec<ClusterBroker>,
    store: String,
    etcd_endpoints: Vec<String>,
    /// What the other brokers would download to take over the controller's partitions.
    replay_bytes: i64,
}

/// A registered broker.
#[derive(Debug, Serialize, ToSchema)]
struct ClusterBroker {
    id: i32,
    address: String,
    rack: Option<String>,
    /// It has stopped or failed, and leads nothing.
    is_fenced: bool,
    is_controller: bool,
    partitions_led: usize,
}

/// The volume of a log directory.
#[derive(Debug, Serialize, ToSchema)]
struct DiskUsage {
    path: String,
    total_bytes: u64,
    available_bytes: u64,
}

/// The use of `highwater.memory.bytes`.
#[derive(Debug, Serialize, ToSchema)]
struct MemoryUsage {
    limit_bytes: usize,
    used_bytes: usize,
    cache_bytes: usize,
    coordinator_bytes: usize,
    /// Requests and responses in progress, and all other state.
    request_bytes: usize,
    /// Of the whole process.
    resident_bytes: Option<u64>,
}

#[derive(Debug, Serialize, ToSchema)]
struct Latencies {
    /// The inclusive upper bounds of the buckets, in microseconds.
    bounds_us: Vec<u64>,
    /// Of the Kafka protocol.
    produce: LatencyHistogram,
    /// Of the Kafka protocol, including the wait for records.
    fetch: LatencyHistogram,
    fsync: LatencyHistogram,
}

#[derive(Debug, Serialize, ToSchema)]
struct LatencyHistogram {
    /// One count for each bound, and one for what is above the last.
    counts: Vec<u64>,
    sum_us: u64,
}

/// Get the broker's identity, health and counters
#[utoipa::path(get, path = "/api/v1/overview",
    responses((status = 200, description = "The overview", body = Overview)))]
pub(super) async fn get_overview(
    Extension(session): Extension<Session>,
    State(started): State<Started>,
) -> Response {
    off_thread(move || reply::json(reply::JSON, &Overview::of(&session, started))).await
}

impl Overview {
    /// Blocks on the file system.
    fn of(session: &Session, Started(started): Started) -> Self {
        let metadata = session.metadata();
        let node = session.node();
        let clock = session.clock();
        let (topics, partitions) = metadata.topics().fold((0, 0), |(topics, partitions), topic| {
            (topics + 1, partitions + topic.partitions.len())
        });
        let may_monitor = session.allows(Operation::Describe, Resource::CLUSTER);
        let mut health = BrokerHealth::of(session.health());
        if !may_monitor {
            health.problems.clear();
            health.notes.clear();
        }
        Self {
            version: env!("CARGO_PKG_VERSION"),
            cluster_id: metadata.cluster_id().to_owned(),
            node_id: node.id.get(),
            address: format!("{}:{}", node.host, node.port),
            now_ms: clock.wall().get(),
            uptime_ms: clock.monotonic().saturating_sub(started).as_millis() as u64,
            principal: session.caller().principal.to_string(),
            acls_enabled: session.enforces_acls(),
            topics,
            partitions,
            health,
            stats: may_monitor.then(|| BrokerStatistics::of(session)),
        }
    }
}

impl BrokerHealth {
    fn of(health: &Health) -> Self {
        let directories = health.offline().into_iter();
        let directories = directories.map(|directory| {
            (format!("log directory {}", directory.path.display()), directory.reason)
        });
        let problems = lines(directories.chain(health.problems()).collect(), " is offline: ");
        let status = match health.phase() {
            Phase::Starting => "starting",
            Phase::Ready if problems.is_empty() => "ready",
            Phase::Ready => "degraded",
            Phase::Stopping => "stopping",
        };
        let warnings = lines(health.warnings(), ": ");
        Self { status, problems, warnings, notes: lines(health.notes(), ": ") }
    }
}

fn lines(entries: Vec<(String, String)>, separator: &str) -> Vec<String> {
    let omitted = entries.len().saturating_sub(LINES_MAX);
    let shown = entries.iter().take(LINES_MAX);
    let lines = shown.map(|(subject, text)| format!("{subject}{separator}{text}"));
    lines.chain((omitted > 0).then(|| format!("and {omitted} more"))).collect()
}

impl BrokerStatistics {
    fn of(session: &Session) -> Self {
        let metrics = session.metrics();
        let stats = session.broker_stats();
        let process = env::process_usage();
        let disks = session.log_dir_space().into_iter().map(|(path, report)| DiskUsage {
            path: path.display().to_string(),
            total_bytes: report.space.total_bytes,
            available_bytes: report.space.usable_bytes,
        });
        let MemoryStats { limit, tail_cache, coordinators, requests } = session.memory_stats();
        let request_bytes = requests + session.response_memory().used_bytes();
        Self {
            listeners: stats.advertised_addresses,
            offline_partitions: stats.offline_partitions,
            connections: metrics.connections.get(),
            records_in: metrics.messages_in.get(),
            bytes_in: metrics.bytes_in.get(),
            bytes_out: metrics.bytes_out.get(),
            produce_requests: metrics.produce_requests.get(),
            fetch_requests: metrics.fetch_requests.get(),
            failed_requests: metrics.produce_failed.get() + metrics.fetch_failed.get(),
            cpu_seconds: process.cpu.as_secs_f64(),
            disks: disks.collect(),
            memory: MemoryUsage {
                limit_bytes: limit,
                used_bytes: tail_cache + coordinators + request_bytes,
                cache_bytes: tail_cache,
                coordinator_bytes: coordinators,
                request_bytes,
                resident_bytes: process.resident_bytes,
            },
            latency: Latencies {
                bounds_us: DurationHistogram::BOUNDS_MICROS.to_vec(),
                produce: LatencyHistogram::of(metrics.request_seconds.of(PRODUCE_API_KEY)),
                fetch: LatencyHistogram::of(metrics.request_seconds.of(FETCH_API_KEY)),
                fsync: LatencyHistogram::of(&metrics.sync_seconds),
            },
            cluster: session.cluster_stats().map(|stats| ClusterStatus {
                brokers: stats.brokers.into_iter().map(ClusterBroker::of).collect(),
                store: stats.store,
                etcd_endpoints: stats.etcd_endpoints,
                replay_bytes: stats.replay_bytes,
            }),
        }
    }
}

impl ClusterBroker {
    fn of(member: MemberStats) -> Self {
        let MemberStats { id, address, rack, is_fenced, is_controller, partitions_led } = member;
        Self { id: id.get(), address, rack, is_fenced, is_controller, partitions_led }
    }
}

impl LatencyHistogram {
    fn of(histogram: &DurationHistogram) -> Self {
        Self { counts: histogram.bucket_counts(), sum_us: histogram.sum_micros() }
    }
}
