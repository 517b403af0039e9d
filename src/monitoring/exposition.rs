//! The content of `/metrics` and of the OTLP export: the metrics of `observe`, plus the state of
//! the broker, its topics and the process.

use std::time::Duration;

use highwater_broker::session::{BrokerStats, MemoryStats, Session};
use highwater_broker::{GroupScrape, OpenTransactions};
use highwater_env::{ByteBudget, Clock, Pool};
use highwater_observe::{MetricKind, MetricSink};
use highwater_types::Timestamp;

use super::process::ClockSteps;
use super::{
    client_metrics, groups, listeners, process, quotas, share_groups, storage, topics, transactions,
};

/// How long a scrape waits for coordinator shards to load. After that, it omits their metrics.
const COORDINATOR_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct ScrapeState {
    started_at: Timestamp,
    clock_steps: ClockSteps,
}

impl ScrapeState {
    pub(crate) fn new(clock: &dyn Clock) -> Self {
        Self { started_at: clock.wall(), clock_steps: ClockSteps::new(clock) }
    }
}

/// The values that come from the coordinators. Each is `None` if its coordinator timed out.
#[derive(Debug)]
pub(crate) struct CoordinatorStats {
    pub(crate) groups: Option<GroupScrape>,
    pub(crate) transactions: Option<OpenTransactions>,
}

impl CoordinatorStats {
    pub(crate) async fn collect(session: &Session) -> Self {
        let groups = session.clock().timeout(COORDINATOR_TIMEOUT, session.group_stats());
        let transactions =
            session.clock().timeout(COORDINATOR_TIMEOUT, session.open_transactions());
        let (groups, transactions) = tokio::join!(groups, transactions);
        Self { groups: groups.ok(), transactions: transactions.ok() }
    }
}

/// Writes all metrics. Blocks on the file system.
pub(crate) fn write(
    out: &mut dyn MetricSink,
    session: &Session,
    state: &ScrapeState,
    coordinator_stats: &CoordinatorStats,
) {
    let stats = session.broker_stats();
    let partitions = session.partition_stats();
    // These expire idle state, so they precede the figures for memory.
    let quota_stats = session.quota_stats();
    let telemetry_stats = session.telemetry_stats();
    out.family("highwater_build_info", MetricKind::Gauge, "The version of the broker.");
    out.sample(&[("version", &env!("CARGO_PKG_VERSION"))], 1_u64);
    session.metrics().write_to(out);
    session.delivery_metrics().write_to(out);
    memory(out, session.memory_stats());
    memory_pools(out, session);
    producer_state(out, &stats);
    out.gauge("highwater_partitions_open", "Partitions whose log is open.", partitions.len());
    out.counter(
        "highwater_authorization_denials_total",
        "Operations denied by the authorizer, including those that the audit log suppressed.",
        session.denials(),
    );
    held_offsets(out, session);
    topics::expose(out, session, &stats, &partitions);
    storage::expose_log_dirs(out, session);
    storage::expose_tiering(out, session);
    session.rack_bytes().write_to(out);
    if let Some(mirror) = session.mirror_metrics() {
        mirror.write_to(out, session.clock().monotonic());
    }
    if let Some(gateway) = session.gateway_metrics() {
        gateway.write_to(out);
    }
    let now = session.clock().wall();
    groups::expose(out, coordinator_stats.groups.as_ref(), now);
    if let Some(scrape) = &coordinator_stats.groups {
        share_groups::expose_lag(out, scrape);
    }
    share_groups::expose_delivery(out, session);
    share_groups::expose_dead_letters(out, session);
    transactions::expose(out, coordinator_stats.transactions.as_ref(), now);
    let help = "Idle transactional ids expired early because coordinator memory was nearly full.";
    out.counter("highwater_transactional_ids_evicted_total", help, stats.transactional_ids_evicted);
    state.clock_steps.expose(out, &**session.clock());
    quotas::expose(out, quota_stats);
    listeners::expose_sasl(out, session.sasl_listeners());
    listeners::expose_tls(out, session.tls_listeners(), now);
    process::expose(out, state.started_at);
    client_metrics::expose(out, telemetry_stats);
}

fn held_offsets(out: &mut dyn MetricSink, session: &Session) {
    out.family(
        "highwater_log_held_offsets",
        MetricKind::Gauge,
        "Offsets that retention and compaction must keep for unfinished work, in all open logs.",
    );
    for (cause, count) in session.held_offsets() {
        out.sample(&[("cause", &cause)], count);
    }
}

/// The memory budget by use. Coordinator state is reported in full, even where it exceeds its share
/// of the budget.
fn memory(out: &mut dyn MetricSink, stats: MemoryStats) {
    let MemoryStats { limit, tail_cache, coordinators, requests } = stats;
    out.family(
        "highwater_memory_used_bytes",
        MetricKind::Gauge,
        "Bytes of highwater.memory.bytes in use.",
    );
    let pools = [("tails", tail_cache), ("coordinators", coordinators), ("requests", requests)];
    for (pool, bytes) in pools {
        out.sample(&[("pool", &pool)], bytes);
    }
    out.gauge("highwater_memory_limit_bytes", "The setting highwater.memory.bytes.", limit);
}

/// Usage, limit and queue length of each pool of the budget.
fn memory_pools(out: &mut dyn MetricSink, session: &Session) {
    let mut per_pool = |name: &str, help: &str, value: fn(&ByteBudget) -> usize| {
        out.family(name, MetricKind::Gauge, help);
        for pool in Pool::ALL {
            out.sample(&[("pool", &pool.name())], value(&session.memory_pool(pool)));
        }
    };
    per_pool("highwater_memory_pool_used_bytes", "Bytes in use, by pool.", ByteBudget::used_bytes);
    per_pool("highwater_memory_pool_limit_bytes", "Limit of each pool.", ByteBudget::limit_bytes);
    per_pool("highwater_memory_pool_waiters", "Requests waiting for memory.", ByteBudget::waiters);
}

fn producer_state(out: &mut dyn MetricSink, stats: &BrokerStats) {
    out.counter(
        "highwater_producers_evicted_total",
        "Idle producers evicted from producer state before they expired, for lack of memory.",
        stats.producers_evicted,
    );
    out.counter(
        "highwater_producer_batches_refused_total",
        "Batches rejected with a retriable error because producer state was at its memory limit.",
        stats.producer_batches_rejected,
    );
}
