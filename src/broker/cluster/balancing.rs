//! Balances the leaders by load, if `highwater.cluster.rebalance.interval.ms` is set.
//!
//! The controller requests each broker's totals once per interval, and takes their growth for the
//! traffic. So brokers keep no history, and a new controller first measures for one interval.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_broker_peers::router::PartitionRef;
use highwater_broker_peers::{Routes, peer_requests};
use highwater_env::{self as env, Step, off_thread};
use highwater_metadata::leaders::LiveBrokers;
use highwater_metadata::rebalance::{self, Traffic};
use highwater_observe::{info, warn};
use highwater_storage::remote::wal::LogId;
use highwater_types::LeaderEpoch;
use highwater_types::wire::wire_structs;

use super::Member;
use super::messages::LedPartition;

wire_structs! {
    /// Logs without traffic are left out.
    struct ReportTraffic {}

    struct LogTraffic {
        log: LedPartition,
        /// Written and read since this broker has opened the log.
        bytes: i64,
    }
}

peer_requests! { 502 ReportTraffic -> Vec<LogTraffic>; }

/// The totals of all brokers at one time.
struct Sample {
    time: Duration,
    totals: HashMap<(LogId, LeaderEpoch), u64>,
}

pub(super) fn add_routes(routes: &mut Routes, member: &Arc<Member>) {
    routes.add(member, |member, _, ReportTraffic {}| {
        let partitions = Arc::clone(&member.partitions);
        Step::later(off_thread(move || {
            let logs = partitions.open_partitions().into_iter().map(|log| {
                let partition = PartitionRef { topic_id: log.topic().id, index: log.index() };
                let bytes = log.traffic_bytes().cast_signed();
                LogTraffic {
                    log: LedPartition { partition, leader_epoch: log.leader_epoch() },
                    bytes,
                }
            });
            logs.filter(|traffic| traffic.bytes > 0).collect()
        }))
    });
}

pub(super) fn start(member: &Arc<Member>) {
    let wal = member.wal();
    let Some(interval) = member.settings.rebalance_interval() else { return };
    let ended = wal.incarnation.ended().clone();
    let balancing = run(Arc::downgrade(member), Arc::clone(wal.incarnation.clock()), interval);
    // Detached: it ends with the incarnation.
    drop(env::spawn(async move {
        tokio::select! {
            () = ended.requested() => {}
            () = balancing => {}
        }
    }));
}

async fn run(member: Weak<Member>, clock: Arc<dyn env::Clock>, interval: Duration) {
    let mut previous: Option<Sample> = None;
    loop {
        clock.sleep(interval).await;
        let Some(member) = member.upgrade() else { return };
        if !member.partitions.is_controller() {
            continue;
        }
        let current = sample(&member).await;
        if let (Some(previous), Some(current)) = (&previous, &current) {
            let traffic = current.traffic_since(previous);
            off_thread(move || reassign(&member, &traffic)).await;
        }
        previous = current;
    }
}

/// Returns `None` if a broker does not respond. It would look idle, and get more partitions.
async fn sample(member: &Member) -> Option<Sample> {
    let live = LiveBrokers::of(&member.metadata.image());
    let mut calls = Vec::new();
    for node in live.iter().map(|broker| broker.broker_id) {
        calls.push((node, member.router.call(node, ReportTraffic {})));
    }
    let time = member.router.clock().monotonic();
    let mut totals = HashMap::new();
    for (node, call) in calls {
        let traffic = call.await.inspect_err(|error| {
            warn!(%node, %error, "not balancing by load: a broker has not reported its traffic");
        });
        for LogTraffic { log, bytes } in traffic.ok()? {
            totals.insert((log.log_id(), log.leader_epoch), bytes.max(0).cast_unsigned());
        }
    }
    Some(Sample { time, totals })
}

/// Blocks.
fn reassign(member: &Member, traffic: &Traffic) {
    // The lock of the metadata is taken only if there is something to do.
    if rebalance::by_load(&member.metadata.image(), traffic).is_empty() {
        return;
    }
    let mut partitions = 0;
    let result = member.metadata.change_leaders(|image| {
        let records = rebalance::by_load(image, traffic);
        partitions = records.len();
        records
    });
    match result {
        Ok(()) => info!(partitions, "reassigned partitions of the brokers with the most traffic"),
        Err(error) => {
            warn!(%error, "failed to reassign partitions by load; retrying after the interval")
        }
    }
}

impl Sample {
    /// A log that has moved meanwhile counts from its adoption.
    fn traffic_since(&self, earlier: &Self) -> Traffic {
        let elapsed_ms = self.time.saturating_sub(earlier.time).as_millis().max(1);
        let mut traffic = Traffic::new();
        for (key @ (log, _), total) in &self.totals {
            let bytes = total.saturating_sub(earlier.totals.get(key).copied().unwrap_or(0));
            let rate = u64::try_from(u128::from(bytes) * 1_000 / elapsed_ms).unwrap_or(u64::MAX);
            traffic.entry(*log).and_modify(|known| *known = rate.max(*known)).or_insert(rate);
        }
        traffic
    }
}
