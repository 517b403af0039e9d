//! Health, metrics and statistics. Nothing here opens a log, and ACLs hide nothing.

pub(super) mod inventory;

use std::collections::{BTreeMap, HashMap};
use std::path::PathBuf;
use std::sync::Arc;

use highwater_broker_partitions::log_dir::SpaceReport;
use highwater_metadata::PartitionState;
use highwater_metadata::leaders::NO_LEADER;
use highwater_observe::{DeliveryMetrics, GatewayMetrics, Health, Metrics, StoreMetrics};
use highwater_security::tls::TlsListener;
use highwater_storage::backup_series::Series;
use highwater_storage::journal::JournalStats;
use highwater_types::{BrokerId, Offset, PartitionIndex, Timestamp, TopicPartition};

use super::{MetadataView, Session, SessionFactory};
use crate::cluster::LeaderState;
use crate::{BoxFuture, DeadLetterCounts, GroupScrape, OpenTransactions};

/// Broker-wide values that are computed when they are requested.
#[derive(Debug)]
pub struct BrokerStats {
    /// The advertised `host:port` of each Kafka listener.
    pub advertised_addresses: Vec<String>,
    pub live_brokers: usize,
    pub is_controller: bool,
    pub offline_log_dirs: usize,
    pub offline_partitions: usize,
    pub partitions_with_late_transactions: usize,
    /// Idle producers removed from producer state for lack of memory, since startup.
    pub producers_evicted: u64,
    /// Batches rejected because producer state was at its memory limit, since startup.
    pub producer_batches_rejected: u64,
    /// Idle transactional ids expired early for lack of memory, since startup.
    pub transactional_ids_evicted: u64,
}

/// The use of the memory budget, in bytes.
#[derive(Clone, Copy, Debug)]
pub struct MemoryStats {
    pub limit: usize,
    pub tail_cache: usize,
    /// Includes state that the coordinators have loaded beyond their share of the budget.
    pub coordinators: usize,
    /// Everything else in the budget, except for large responses.
    pub requests: usize,
}

/// The state of tiered storage; all zero without an object store.
#[derive(Debug, Default)]
pub struct TieringStats {
    pub store: Arc<StoreMetrics>,
    pub remote_bytes: u64,
    pub untiered_bytes: u64,
    pub is_superseded: bool,
}

/// The offsets and size of a partition whose log is open.
#[derive(Debug)]
pub struct PartitionStats {
    pub partition: TopicPartition,
    pub log_start_offset: Offset,
    pub last_stable_offset: Offset,
    pub high_watermark: Offset,
    pub size_bytes: u64,
}

#[derive(Debug)]
pub struct ClusterStats {
    /// Sorted by id.
    pub brokers: Vec<MemberStats>,
    pub store: String,
    pub etcd_endpoints: Vec<String>,
    /// Of this broker's write-ahead log.
    pub replay_bytes: i64,
}

#[derive(Debug)]
pub struct MemberStats {
    pub id: BrokerId,
    /// The advertised `host:port` of the caller's listener.
    pub address: String,
    pub rack: Option<String>,
    pub is_fenced: bool,
    pub is_controller: bool,
    pub partitions_led: usize,
}

impl SessionFactory {
    /// Only the first call counts.
    pub fn export_gateway_metrics(&self, metrics: Arc<GatewayMetrics>) {
        let _ = self.broker.gateway_metrics.set(metrics);
    }
}

impl Session {
    /// The dead letters of each share group since the start.
    pub fn dead_letter_counts(&self) -> Vec<(Arc<str>, DeadLetterCounts)> {
        self.broker().dead_letters.counts()
    }

    pub fn health(&self) -> &Health {
        &self.broker().health
    }

    pub fn metrics(&self) -> &Metrics {
        &self.broker().metrics
    }

    pub fn delivery_metrics(&self) -> &DeliveryMetrics {
        &self.broker().partitions.delivery_context.metrics
    }

    /// `None` without a gateway.
    pub fn gateway_metrics(&self) -> Option<&Arc<GatewayMetrics>> {
        self.broker().gateway_metrics.get()
    }

    pub fn tls_listeners(&self) -> &[TlsListener] {
        self.broker().tls.all()
    }

    /// The metadata with all topics.
    pub fn monitored_metadata(&self) -> MetadataView {
        self.unfiltered_metadata()
    }

    pub fn broker_stats(&self) -> BrokerStats {
        let broker = self.broker();
        let listeners = broker.settings.listeners.iter();
        let addresses = listeners.map(|l| format!("{}:{}", l.advertised_host, l.advertised_port));
        let late = broker.coordinators.partitions_with_late_transactions();
        BrokerStats {
            advertised_addresses: addresses.collect(),
            live_brokers: self.topology(&self.monitored_metadata()).nodes().len(),
            is_controller: broker.partitions.is_controller(),
            offline_log_dirs: broker.partitions.placement().offline_count(),
            offline_partitions: self.offline_partitions(),
            partitions_with_late_transactions: late,
            producers_evicted: broker.partitions.producer_memory().evicted.get(),
            producer_batches_rejected: broker.partitions.producer_memory().refused.get(),
            transactional_ids_evicted: broker.coordinator_memory.evictions(),
        }
    }

    /// Whether this broker's metrics cover a partition. In a cluster, exactly one broker's do: its
    /// leader's, or else the controller's.
    pub fn monitors(&self, partition: &PartitionState) -> bool {
        !self.leaders_can_move()
            || partition.leader == self.node_id()
            || partition.leader == NO_LEADER && self.broker().partitions.is_controller()
    }

    /// Counts the monitored partitions that have no leader, or whose log has failed. One that a
    /// live broker is handing over does not count.
    fn offline_partitions(&self) -> usize {
        let mut offline = 0;
        let metadata = self.monitored_metadata();
        let moves = self.leader_moves(&metadata);
        for topic in metadata.topics() {
            for (state, partition) in topic.partitions.iter().zip((0..).map(PartitionIndex::new)) {
                let name = TopicPartition { topic: topic.name.clone(), partition };
                let is_served = self.leadership(state).state == LeaderState::Led
                    || moves.as_ref().is_some_and(|moves| moves.is_released(state));
                let is_offline = !is_served || self.health().is_offline(name);
                offline += usize::from(is_offline && self.monitors(state));
            }
        }
        offline
    }

    /// The space on the volume of each online log directory. Blocks on the file system.
    pub fn log_dir_space(&self) -> Vec<(PathBuf, SpaceReport)> {
        let directories = self.broker().partitions.directories();
        let online = directories.iter().filter(|directory| !directory.is_offline());
        online
            .filter_map(|online| Some((online.path().to_owned(), online.check_space()?)))
            .collect()
    }

    /// The snapshot time of the newest complete archive in `highwater.backup.dir`: `None` without
    /// that setting, and 0 if none is found. Blocks on the file system.
    pub fn newest_backup(&self) -> Option<Timestamp> {
        const CLOCK_SKEW_MAX_MS: i64 = 3_600_000;
        let broker = self.broker();
        let times =
            Series::Complete.list(broker.env.files.as_ref(), &broker.settings.backup_dir()?);
        // An archive that a wrong clock has dated in the future must not hide a lack of backups.
        let latest = broker.env.clock.wall().get().saturating_add(CLOCK_SKEW_MAX_MS);
        let newest = times.unwrap_or_default().into_iter().rfind(|time| time.get() <= latest);
        Some(newest.unwrap_or(Timestamp::new(0)))
    }

    /// The totals of the write-ahead journal of each log directory.
    pub fn journal_stats(&self) -> Vec<JournalStats> {
        let directories = self.broker().partitions.directories();
        directories.iter().map(|directory| directory.journal().stats()).collect()
    }

    pub fn tiering_stats(&self) -> TieringStats {
        let partitions = &self.broker().partitions;
        let Some(storage) = partitions.remote_storage() else { return TieringStats::default() };
        let views: Vec<_> =
            partitions.open_partitions().iter().map(|partition| partition.offsets().view).collect();
        TieringStats {
            store: Arc::clone(&storage.store.metrics),
            remote_bytes: views.iter().map(|view| view.remote_bytes()).sum(),
            untiered_bytes: views.iter().map(|view| view.untiered_bytes()).sum(),
            is_superseded: storage.is_superseded(),
        }
    }

    /// For each cause of a hold, the offsets of all open logs that it keeps from being deleted.
    pub fn held_offsets(&self) -> BTreeMap<&'static str, u64> {
        let mut totals = BTreeMap::new();
        let open = self.broker().partitions.open_partitions();
        for (cause, count) in open.iter().flat_map(|partition| partition.held_offsets()) {
            let total: &mut u64 = totals.entry(cause).or_default();
            *total = total.saturating_add(count);
        }
        totals
    }

    pub fn memory_stats(&self) -> MemoryStats {
        let broker = self.broker();
        let tail_cache = broker.partitions.tail_bytes();
        let attributed = tail_cache
            + broker.coordinator_memory.counted_bytes()
            + self.response_memory().used_bytes();
        MemoryStats {
            limit: broker.budget.limit_bytes(),
            tail_cache,
            coordinators: self.coordinator_state_bytes(),
            requests: broker.budget.used_bytes().saturating_sub(attributed),
        }
    }

    /// The partitions whose log is open, sorted by topic and index.
    pub fn partition_stats(&self) -> Vec<PartitionStats> {
        let open = self.broker().partitions.open_partitions();
        let stats = open.iter().map(|partition| {
            let offsets = partition.offsets();
            PartitionStats {
                partition: partition.name(),
                log_start_offset: offsets.view.log_start,
                last_stable_offset: offsets.last_stable_offset,
                high_watermark: offsets.high_watermark,
                size_bytes: offsets.view.size_bytes(),
            }
        });
        let mut stats: Vec<_> = stats.collect();
        stats.sort_by(|a, b| a.partition.cmp(&b.partition));
        stats
    }

    /// The state and lag of groups. Waits while coordinator shards are loading.
    pub async fn group_stats(&self) -> GroupScrape {
        let mut scrape = self.broker().coordinators.scrape_groups().await;
        self.add_partitions_without_position(&mut scrape).await;
        scrape
    }

    /// Waits while coordinator shards are loading.
    pub fn open_transactions(&self) -> BoxFuture<OpenTransactions> {
        self.broker().coordinators.open_transactions()
    }

    /// `None` on a single node. Visits every partition.
    pub fn cluster_stats(&self) -> Option<ClusterStats> {
        let broker = self.broker();
        let storage = broker.partitions.remote_storage()?;
        if !self.disk_is_cache() {
            return None;
        }
        Some(ClusterStats {
            brokers: self.member_stats(),
            store: storage.store.url().to_string(),
            etcd_endpoints: broker.settings.etcd()?.endpoints,
            replay_bytes: storage.store.metrics.wal.replay_bytes.get(),
        })
    }

    fn member_stats(&self) -> Vec<MemberStats> {
        let metadata = self.unfiltered_metadata();
        let mut led = HashMap::<_, usize>::new();
        for state in metadata.topics().flat_map(|topic| topic.partitions.iter()) {
            *led.entry(state.leader).or_default() += 1;
        }
        let topology = self.topology(&metadata);
        let controller = metadata.image.controller();
        let mut nodes = [topology.nodes(), topology.fenced_nodes()].concat();
        nodes.sort_unstable_by_key(|node| node.id);
        let stats = nodes.into_iter().map(|node| MemberStats {
            id: node.id,
            address: format!("{}:{}", node.host, node.port),
            rack: node.rack.map(str::to_owned),
            is_fenced: topology.node(node.id).is_none(),
            is_controller: controller == Some(node.id),
            partitions_led: led.get(&node.id).copied().unwrap_or(0),
        });
        stats.collect()
    }
}
