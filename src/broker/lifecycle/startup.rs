//! Start of the broker's data.

use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::discovery::{FoundPartitions, start_directories};
use super::recovery::Recovering;
use crate::broker::admin::configs::BrokerConfigs;
use crate::broker::background::cleaner::{Cleaner, CleaningTools};
use crate::broker::background::moves::{Move, MoveTools, Moves};
use crate::broker::coordinators::groups;
use crate::broker::coordinators::producer_ids::ProducerIds;
use crate::broker::coordinators::shards::CoordinatorParts;
use crate::broker::coordinators::transactions;
use crate::broker::data::fetch::sessions::FetchSessions;
use crate::broker::dynamic_config::SettingsInForce;
use crate::broker::registry::{FailedDirectory, NewRegistry, PartitionRegistry, Placement};
use crate::broker::response_memory::AnswerMemory;
use crate::broker::scheduler::Agenda;
use crate::broker::{ADMIN_TURNS, Broker};
use crate::config::{BrokerSettings, Layers};
use crate::coordinator::groups::{GroupSettings, Groups};
use crate::coordinator::runtime::{Coordinator, StateMemory};
use crate::coordinator::transactions::{TransactionSettings, Transactions};
use crate::env::{ByteBudget, Env, Shutdown};
use crate::log::{LogStartCheckpoint, TailPool};
use crate::metadata::MetadataStore;
use crate::observe::{Health, Metrics};
use crate::storage::{LogDirectory, OpenDirectoryError};

/// What a broker is made of.
#[derive(Debug)]
pub struct OpenBroker {
    /// Clock, random numbers, files.
    pub env: Env,
    /// The settings in force.
    pub settings: Arc<BrokerSettings>,
    /// The open metadata store.
    pub metadata: Arc<MetadataStore>,
    /// The log directories, locked and open, in the order of `log.dirs`.
    pub directories: Vec<LogDirectory>,
    /// Those that could not be used: their partitions are offline.
    pub failed_directories: Vec<FailedDirectory>,
    /// The one budget of bytes.
    pub budget: Arc<ByteBudget>,
    /// Counters and gauges of everything.
    pub metrics: Arc<Metrics>,
    /// For probes.
    pub health: Arc<Health>,
    /// Requested by the broker itself when no log directory is left.
    pub shutdown: Shutdown,
}

impl Broker {
    /// Finds what lies in the log directories and starts the background work. Logs are opened on first use; after an
    /// unclean stop they are recovered in the background as well. Blocks; called inside the async runtime.
    pub fn open(mut args: OpenBroker) -> Result<Arc<Self>, OpenDirectoryError> {
        let agenda = Agenda::new(
            Arc::clone(&args.env.clock),
            args.settings.log_flush_offset_checkpoint_interval_ms,
        );
        args.metadata.limit_size(args.settings.memory_bytes, crate::broker::topics::is_internal);
        let image = args.metadata.image();
        let FoundPartitions { placement, moves: found_moves, absent } =
            start_directories(&mut args, &image, &agenda)?;
        let in_force = Arc::new(SettingsInForce::new(Arc::clone(&args.settings), &image));
        let partitions = new_registry(&args, placement, &agenda, &in_force);
        partitions.check_at_start(&absent);
        let coordinator_memory = StateMemory::new(Arc::clone(&args.budget));
        let producer_ids = ProducerIds::new(Arc::clone(&args.metadata));
        let tools =
            CleaningTools::new(&args.env, &partitions, &agenda, &args.budget, &args.metrics);
        let cleaner = start_cleaner(tools, &args.settings)?;
        let moves = start_moves(&args, &partitions, &agenda);
        let sessions = args.settings.max_incremental_fetch_session_cache_slots;
        let broker = Arc::new_cyclic(|broker| {
            let parts = CoordinatorParts {
                env: args.env.clone(),
                metadata: Arc::clone(&args.metadata),
                partitions: Arc::clone(&partitions),
                metrics: Arc::clone(&args.metrics),
                memory: Arc::clone(&coordinator_memory),
                broker: Weak::clone(broker),
            };
            let configs = BrokerConfigs::at(&args.settings, &image);
            let transactional = Arc::new(TransactionSettings::of(configs.layers()));
            let transaction_settings = Arc::clone(&transactional);
            let ids = Arc::clone(&producer_ids);
            Self {
                fetch_sessions: FetchSessions::within(sessions, &args.budget),
                groups: start_groups(parts.clone(), &args.settings),
                transactions: transactions::start(parts, transactional, ids),
                transaction_settings,
                errands: transactions::Errands::default(),
                producer_ids,
                stalls: crate::broker::log_dir::stalls::Stalls::default(),
                answer_memory: AnswerMemory::new(
                    Arc::clone(&args.budget),
                    args.settings.memory_limit_bytes,
                ),
                coordinator_memory,
                cleaner,
                moves,
                env: args.env,
                settings: args.settings,
                in_force,
                metadata: args.metadata,
                budget: args.budget,
                metrics: args.metrics,
                health: args.health,
                shutdown: args.shutdown,
                partitions,
                agenda,
                last_expiry: AtomicU64::new(0),
                is_evicting_caches: AtomicBool::new(false),
                changes: Mutex::new(()),
                admin_turns: Arc::new(Semaphore::new(ADMIN_TURNS)),
                housekeeping: Mutex::new(()),
            }
        });
        broker.start_background();
        broker.resume_moves(found_moves);
        Ok(broker)
    }

    fn start_background(self: &Arc<Self>) {
        // Before housekeeping removes the `-delete` directories that reveal stale entries.
        self.partitions
            .directories()
            .iter()
            .for_each(|directory| self.purge_checkpoints(directory));
        self.watch_producer_memory();
        self.start_housekeeping();
        self.start_recovery();
        self.load_shards_of::<Groups>();
        self.load_shards_of::<Transactions>();
    }

    fn resume_moves(&self, found: Vec<Arc<Move>>) {
        for job in found {
            let name = job.name().clone();
            tracing::info!(partition = %name, to = %job.to().path().display(), "a move goes on");
            if let Err(error) = self.moves.begin(job) {
                tracing::error!(partition = %name, %error, "a move does not go on before the next start");
            }
        }
    }

    /// Opens every partition of the directories that were not stopped cleanly, which recovers it, and of those that have lost what
    /// says where logs start.
    fn start_recovery(self: &Arc<Self>) {
        for directory in self.partitions.directories() {
            let knows_starts = directory.log_start_checkpoint() == LogStartCheckpoint::Read;
            if !directory.needs_recovery() && knows_starts {
                continue;
            }
            let threads = self.settings.num_recovery_threads_per_data_dir.max(1);
            Recovering::start(self, directory, threads);
        }
    }
}

fn new_registry(
    args: &OpenBroker,
    placement: Placement,
    agenda: &Arc<Agenda>,
    in_force: &Arc<SettingsInForce>,
) -> Arc<PartitionRegistry> {
    PartitionRegistry::new(NewRegistry {
        metadata: Arc::clone(&args.metadata),
        placement,
        agenda: Arc::clone(agenda),
        tail_pool: TailPool::new(Arc::clone(&args.budget)),
        settings: Arc::clone(&args.settings),
        in_force: Arc::clone(in_force),
        budget: Arc::clone(&args.budget),
        health: Arc::clone(&args.health),
    })
}

fn start_groups(parts: CoordinatorParts, settings: &BrokerSettings) -> Arc<Coordinator<Groups>> {
    let metadata = Arc::clone(&parts.metadata);
    let layers = Layers::of_statics(&settings.statics);
    let groups = groups::start(parts, Arc::new(GroupSettings::of(settings.node_id, layers)));
    tell_of_changes(&metadata, &groups);
    groups
}

/// Groups hear of topics and configs that change.
fn tell_of_changes(metadata: &MetadataStore, groups: &Arc<Coordinator<Groups>>) {
    let groups = Arc::downgrade(groups);
    metadata.subscribe(Box::new(move |before, after| {
        let same = Arc::ptr_eq(&before.topics, &after.topics)
            && Arc::ptr_eq(&before.configs, &after.configs);
        if !same && let Some(groups) = groups.upgrade() {
            groups.image_changed();
        }
    }));
}

fn start_moves(
    args: &OpenBroker,
    partitions: &Arc<PartitionRegistry>,
    agenda: &Arc<Agenda>,
) -> Arc<Moves> {
    let tools = MoveTools {
        env: args.env.clone(),
        registry: Arc::clone(partitions),
        metadata: Arc::clone(&args.metadata),
        agenda: Arc::clone(agenda),
        metrics: Arc::clone(&args.metrics),
        shutdown: args.shutdown.clone(),
    };
    Moves::new(tools, partitions.directories().len())
}

fn start_cleaner(
    tools: CleaningTools,
    settings: &BrokerSettings,
) -> Result<Cleaner, OpenDirectoryError> {
    Cleaner::start(tools).map_err(|source| {
        let path = settings.metadata_log_dir.clone();
        OpenDirectoryError::Io { path, source }
    })
}
