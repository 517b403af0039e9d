//! Builds the broker from its components and starts its background work.

use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use highwater_broker_cluster::{Member, Wal};
use highwater_broker_operations::admin::Admin;
use highwater_broker_operations::admin::topics::check_letter_case;
use highwater_broker_operations::coordinators::Coordinators;
use highwater_broker_operations::data::DataPlane;
use highwater_broker_operations::telemetry::Telemetry;
use highwater_broker_partitions::background::Background;
use highwater_broker_partitions::background::moves::Move;
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::delivery_context::DeliveryContext;
use highwater_broker_partitions::dynamic_config::DynamicConfig;
use highwater_broker_partitions::events::PartitionEventHandler;
use highwater_broker_partitions::internal_topics::is_internal;
use highwater_broker_partitions::persistence::Persistence;
use highwater_broker_partitions::registry::{NewRegistry, PartitionRegistry, Placement};
use highwater_broker_partitions::scheduler::Scheduler;
use highwater_broker_partitions::sync::SyncThreads;
use highwater_broker_peers::router::Router;
use highwater_broker_peers::{PeerListener, Peers};
use highwater_broker_queues::dead_letters::DeadLetters;
use highwater_broker_queues::share::ShareDelivery;
use highwater_broker_schedules::Schedules;
use highwater_config::Layers;
use highwater_coordinator::runtime::StateMemory;
use highwater_env::Pool;
use highwater_log::{LogStartCheckpoint, TailPool};
use highwater_metadata::Image;
use highwater_metadata::etcd::Incarnation;
use highwater_metadata::tokens::TokenStore;
use highwater_observe::{error, info};
use highwater_security::acl::Authorizer;
use highwater_security::tls::TlsListeners;
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::RemoteStorage;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::OpenBroker;
use super::discovery::{Discovered, start_directories};
use super::recovery::DirectoryRecovery;
use crate::activity::Activity;
use crate::peer_routes::routes;
use crate::quotas::Quotas;
use crate::response_memory::ResponseMemory;
use crate::session::Revocations;
use crate::{ADMIN_REQUESTS_MAX, Broker};

/// A broker, the services of its components, and the moves that the previous run left unfinished.
type Opened = (Arc<Broker>, Context, Vec<Arc<Move>>);

impl Broker {
    /// Discovers the partitions in the log directories and starts the background work. Logs are
    /// opened on first use; after an unclean shutdown they are also recovered in the background.
    /// Must be called inside the async runtime. Blocks.
    pub fn open(args: OpenBroker) -> Result<Arc<Self>, OpenDirectoryError> {
        Self::open_with_store(args, None)
    }

    /// As [`Broker::open`]. Without `store`, no topic is tiered and remote segments are unreadable.
    pub fn open_with_store(
        args: OpenBroker,
        store: Option<Arc<RemoteStorage>>,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        let (broker, context, moves) = Self::open_with_interrupted_moves(args, store, None)?;
        broker.partitions.open_replacements()?;
        broker.coordinators.start_reconciliation(&context);
        broker.coordinators.start_offset_rewind();
        broker.resume_moves(moves);
        let path = broker.settings.metadata_log_dir.clone();
        broker
            .background
            .start_tiering()
            .map_err(|source| OpenDirectoryError::Io { path, source })?;
        Ok(broker)
    }

    /// As [`Broker::open_with_store`], but resumes no interrupted move and starts no tiering, so
    /// that every segment stays where it is. It also reconciles no transaction.
    pub fn open_for_inspection(
        args: OpenBroker,
        store: Option<Arc<RemoteStorage>>,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        Ok(Self::open_with_interrupted_moves(args, store, None)?.0)
    }

    fn open_with_interrupted_moves(
        mut args: OpenBroker,
        store: Option<Arc<RemoteStorage>>,
        cluster: Option<(Arc<dyn Persistence>, Arc<Peers>)>,
    ) -> Result<Opened, OpenDirectoryError> {
        check_letter_case(args.env.files.as_ref(), &args.directories, &args.metadata)?;
        args.metadata.limit_size(&args.budget, is_internal);
        if let Some(authorizer) = Authorizer::configured(&args.settings) {
            args.metadata.publish_acls_to(authorizer);
        }
        let scheduler = Scheduler::new(Arc::clone(&args.env.clock));
        let image = args.metadata.image();
        let Discovered { placement, sync_threads, moves, absent } =
            start_directories(&mut args, &image, &scheduler)?;
        let sync_threads = Arc::new(sync_threads);
        let (persistence, peers) = cluster.unzip();
        let persistence = persistence.unwrap_or_else(|| Arc::clone(&sync_threads) as _);
        let listener = PartitionEventHandler { scheduler, persistence };
        let must_join = peers.is_some();
        let context = new_context(args, &image, placement, listener, store, peers);
        context.partitions.check_at_startup(&absent);
        let failed = |source| OpenDirectoryError::Io {
            path: context.settings.metadata_log_dir.clone(),
            source,
        };
        let schedules = Schedules::new(&context);
        let background = Background::new(&context, &sync_threads, Arc::clone(&schedules) as _)
            .map_err(failed)?;
        let broker = Arc::new(Self::assemble(context.clone(), background, schedules, sync_threads));
        if !must_join {
            broker.router.start(routes(&broker)).map_err(failed)?;
        }
        broker.start_background();
        Ok((broker, context, moves))
    }

    fn assemble(
        context: Context,
        background: Arc<Background>,
        schedules: Arc<Schedules>,
        sync_threads: Arc<SyncThreads>,
    ) -> Self {
        let coordinator_memory = StateMemory::new(Arc::clone(&context.budget));
        let tls = Arc::new(TlsListeners::new(&context.settings, Arc::clone(&context.env.clock)));
        let admin = Admin::new(&context, &background, &tls);
        let coordinators = Coordinators::new(&context, &coordinator_memory, &admin);
        let data_plane = DataPlane::new(&context, Arc::clone(&coordinators));
        let dead_letters = DeadLetters::new(&context, &admin, &coordinators);
        Self {
            share_delivery: ShareDelivery::new(&context, &coordinators, &data_plane, &dead_letters),
            data_plane,
            response_memory: ResponseMemory::new(
                Arc::clone(&context.budget),
                context.settings.memory_limit_bytes,
                Arc::clone(&context.env.clock),
            ),
            dead_letters,
            moves: Arc::clone(background.moves()),
            tls,
            sasl: OnceLock::new(),
            quotas: Quotas::new(&context),
            telemetry: Telemetry::new(&context),
            activity: Activity::configured(&context),
            tokens: TokenStore::configured(&context.env, &context.settings, &context.metadata),
            revocations: Revocations::configured(&context.settings, &context.metadata),
            env: context.env,
            settings: context.settings,
            dynamic_config: context.dynamic_config,
            metadata: context.metadata,
            budget: context.budget,
            metrics: context.metrics,
            health: context.health,
            partitions: context.partitions,
            shutdown: context.shutdown,
            admin,
            schedules,
            bootstrap_loops: Mutex::default(),
            idle_connections: Default::default(),
            admin_permits: Arc::new(Semaphore::new(ADMIN_REQUESTS_MAX)),
            coordinator_memory,
            coordinators,
            background,
            sync_threads,
            router: context.router,
            member: OnceLock::new(),
            gateway_metrics: OnceLock::new(),
            mirror: OnceLock::new(),
            persistence: context.persistence,
        }
    }

    fn start_background(self: &Arc<Self>) {
        self.share_delivery.recover_dead_letter_holds();
        self.background.start();
        self.telemetry.subscriptions().warn_about_invalid();
        if let Some(tokens) = &self.tokens {
            self.background.schedule_token_expiry(Arc::clone(tokens));
        }
        self.start_recovery();
        self.coordinators.load_shards();
    }

    fn resume_moves(&self, found: Vec<Arc<Move>>) {
        for job in found {
            let name = job.name().clone();
            info!(partition = %name, to = %job.to().path().display(), "resuming an interrupted partition move");
            if let Err(error) = self.moves.begin(job) {
                error!(partition = %name, %error, "failed to resume a partition move; retrying at the next startup");
            }
        }
    }

    /// Opens all logs in the directories that were shut down uncleanly, which recovers them, and in
    /// those that have lost their log start offset checkpoint.
    fn start_recovery(self: &Arc<Self>) {
        for directory in self.partitions.directories() {
            let has_log_start_offsets =
                directory.log_start_checkpoint() == LogStartCheckpoint::Read;
            if !directory.needs_recovery() && has_log_start_offsets {
                self.partitions.settle_log_starts(directory);
                continue;
            }
            let threads = self.settings.num_recovery_threads_per_data_dir.max(1);
            DirectoryRecovery::start(self, directory, threads);
        }
    }
}

/// Creates the partition registry, which completes the services that the components share.
fn new_context(
    args: OpenBroker,
    image: &Image,
    placement: Placement,
    listener: PartitionEventHandler,
    remote_storage: Option<Arc<RemoteStorage>>,
    peers: Option<Arc<Peers>>,
) -> Context {
    let OpenBroker { env, settings, metadata, budget, metrics, health, shutdown, .. } = args;
    let dynamic_config = Arc::new(DynamicConfig::new(Arc::clone(&settings), image));
    let scheduler = Arc::clone(&listener.scheduler);
    let persistence = Arc::clone(&listener.persistence);
    let tail_pool = TailPool::new(Arc::clone(&budget));
    let retention_start = Layers::from_statics(&settings.statics).text("highwater.retention.start");
    if retention_start.as_deref() == Some("timestamp") {
        tail_pool.producer_memory().expire_by_timestamp();
    }
    let partitions = PartitionRegistry::new(NewRegistry {
        metadata: Arc::clone(&metadata),
        placement,
        scheduler: Arc::clone(&scheduler),
        listener: Arc::new(listener),
        delivery_context: DeliveryContext::new(Arc::clone(&env.clock), &budget),
        tail_pool,
        settings: Arc::clone(&settings),
        dynamic_config: Arc::clone(&dynamic_config),
        budget: Arc::clone(&budget),
        health: Arc::clone(&health),
        remote_storage,
    });
    Context {
        router: Router::new(settings.node_id, Arc::clone(&metadata), &env.clock, peers),
        env,
        settings,
        dynamic_config,
        metadata,
        partitions,
        scheduler,
        budget,
        metrics,
        health,
        shutdown,
        persistence,
    }
}

/// What a broker needs to join a cluster, besides its directory and the shared metadata.
#[derive(Debug)]
pub struct Joining {
    pub incarnation: Arc<Incarnation>,
    pub storage: Arc<RemoteStorage>,
    pub peers: PeerListener,
}

/// A broker of a cluster starts on an empty directory. On a single node, the other methods here do
/// nothing.
impl Broker {
    /// As [`Broker::open`]. Returns once the broker is registered, and has adopted the partitions
    /// that were waiting for it.
    pub fn open_in_cluster(
        args: OpenBroker,
        Joining { incarnation, storage, peers }: Joining,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        let path = args.settings.metadata_log_dir.clone();
        let store = Arc::clone(&storage.store);
        let memory = args.budget.pool(Pool::Journal);
        let peers = Peers::new(peers, Arc::clone(&incarnation), &args.budget);
        let wal = Wal::new(incarnation, store, args.settings.wal(), memory);
        let (broker, context, _) = Self::open_with_interrupted_moves(
            args,
            Some(Arc::clone(&storage)),
            Some((Arc::clone(&wal) as _, peers)),
        )?;
        let member = broker.member.get_or_init(|| Member::new(&context, wal));
        if let Err(source) = member.join(&context, &broker.background, &storage, routes(&broker)) {
            // The directory is a cache, and the cause is already known.
            let _ = broker.close();
            return Err(OpenDirectoryError::Io { path, source });
        }
        broker.coordinators.start_reconciliation(&context);
        Ok(broker)
    }

    /// True if this broker serves the partitions that it should by its image, and no others.
    pub fn is_settled(&self) -> bool {
        self.member.get().is_none_or(|member| member.is_settled())
    }

    /// Lets the other brokers take the partitions before a planned stop.
    pub async fn prepare_handover(&self) {
        if let Some(member) = self.member.get() {
            member.prepare_handover().await;
        }
    }

    /// Ends every wait for etcd and the store, and tells neither.
    pub fn abandon_cluster(&self) {
        if let Some(member) = self.member.get() {
            member.abandon();
        }
    }

    /// Makes the compactions so far survive a crash. In a cluster, only a summary lists their
    /// segments. Blocks.
    pub fn persist_compactions(&self, limit: Duration) -> io::Result<()> {
        self.member.get().map_or(Ok(()), |member| member.summarize(limit))
    }
}
