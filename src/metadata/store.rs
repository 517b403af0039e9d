//! The metadata store, backed by a local KRaft metadata log, or in a cluster by the shared one.
//!
//! Changes are blocking calls made from the blocking pool, and use group commit. Each caller queues
//! its change and then takes the writer lock. The first to get the lock writes the whole queue with
//! one append and one fsync, and the others find their change done. Readers take the latest image
//! and never wait.

pub(super) mod additions;
mod mirroring;
pub(super) mod shared;

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwap;
use highwater_env::{Env, is_resource_exhausted};
use highwater_observe::{error, warn};
use highwater_security::acl::Authorizer;
use highwater_storage::LogDirectory;
use highwater_types::{DirectoryId, LeaderEpoch, TopicId, TopicPartition, Uuid};
use parking_lot::{Mutex, RwLock};

use self::shared::Sharing;
use super::acls;
use super::apply::{ChangedKeys, ImageBuilder, Spares};
use super::change::{DirectoryAssignment, MetadataError, ProducerIdBlock, TopicRef};
use super::collisions::CollisionIndex;
use super::image::Image;
use super::lifecycle::Node;
use super::log::{AppendError, BatchWriter, MetadataLog};
use super::open::{self, OpenMetadata, OpenMetadataError, ValidatedLog};
use super::own_configs::OwnConfigs;
use super::placement::LogDirectories;
use super::planner::{LocalBroker, Planner};
use super::quotas::QuotaListener;
use super::records::{FeatureLevel, MetadataRecord};
use super::size_limit::SizeLimit;

/// Observes each change; see [`MetadataStore::subscribe`].
pub type ImageListener = Box<dyn Fn(&Arc<Image>, &Arc<Image>) + Send + Sync>;

/// Owns the metadata log. Methods that make a change block until it is durable and visible in the
/// image.
pub struct MetadataStore {
    env: Env,
    node: Node,
    directory: PathBuf,
    local: LocalBroker,
    previous_broker_epoch: Option<i64>,
    leader_epoch: LeaderEpoch,
    /// The online log directories, in which new partitions may be placed.
    directories: Mutex<LogDirectories>,
    /// A dedicated metadata directory, kept locked for the lifetime of the store.
    metadata_directory_lock: Option<LogDirectory>,
    snapshot_after_bytes: u64,
    image: ArcSwap<Image>,
    /// Indexes the topic names of the latest image.
    collisions: CollisionIndex,
    /// Follows the ACLs of the latest image.
    authorizer: OnceLock<Arc<Authorizer>>,
    /// `None` until [`Self::limit_size`].
    size_limit: Mutex<Option<SizeLimit>>,
    queue: Mutex<Vec<QueuedChange>>,
    writer: Mutex<Writer>,
    listeners: RwLock<Vec<ImageListener>>,
    quota_listeners: RwLock<Vec<QuotaListener>>,
    /// Set in a cluster.
    shared: Option<Sharing>,
}

struct Writer {
    /// `None` in a cluster.
    log: Option<MetadataLog>,
    fatal_error: Option<Arc<io::Error>>,
    /// A snapshot is due once this many bytes have been appended since the last one.
    next_snapshot_bytes: u64,
    /// Reusable maps for the next image.
    spares: Spares,
}

/// Validates a change and generates its records.
type Plan = Box<dyn FnOnce(&mut Planner) + Send>;

struct QueuedChange {
    plan: Plan,
    done: Arc<Completion>,
}

/// Set when a change has been synced and published, or has failed.
type Completion = OnceLock<Result<(), Arc<io::Error>>>;

impl MetadataStore {
    /// Reads and opens the metadata log of a node with one log directory; see
    /// [`MetadataStore::become_leader`].
    pub fn open(args: OpenMetadata) -> Result<Self, OpenMetadataError> {
        let files = args.env.files.as_ref();
        let validated = ValidatedLog::read(files, &args.location()?)?;
        Self::become_leader(args, validated)
    }

    /// Opens a validated metadata log for writing: formats it if it is new, registers this node in
    /// a new epoch and elects it leader of every eligible partition. Blocks.
    pub fn become_leader(
        args: OpenMetadata,
        validated: ValidatedLog,
    ) -> Result<Self, OpenMetadataError> {
        let previous = validated.image().broker(args.node_id);
        let previous_broker_epoch = previous.map(|broker| broker.broker_epoch);
        let was_kafka_last = previous.is_some_and(|broker| !broker.is_by_highwater());
        let claimed =
            OwnConfigs::new(args.env.files.as_ref(), &args.directory).claim(was_kafka_last);
        claimed.map_err(OpenMetadataError::Log)?;
        let opened = open::open(&args, validated)?;
        let store = Self::new(
            args,
            opened.node,
            opened.image,
            opened.broker_epoch,
            opened.log.epoch(),
            Some(opened.log),
        );
        let set = |changes| store.alter_configs(changes).map_err(io::Error::other);
        store.own_configs().restore(&store.image(), set).map_err(OpenMetadataError::Log)?;
        Ok(Self { previous_broker_epoch, ..store })
    }

    fn own_configs(&self) -> OwnConfigs<'_> {
        OwnConfigs::new(self.env.files.as_ref(), &self.directory)
    }

    fn new(
        args: OpenMetadata,
        node: Node,
        image: Image,
        broker_epoch: i64,
        leader_epoch: LeaderEpoch,
        log: Option<MetadataLog>,
    ) -> Self {
        let usable = node.log_directories.clone();
        Self {
            directory: args.directory,
            local: LocalBroker { id: args.node_id, epoch: broker_epoch },
            previous_broker_epoch: None,
            leader_epoch,
            directories: Mutex::new(LogDirectories::new(usable, args.node_id, &image)),
            metadata_directory_lock: None,
            node,
            env: args.env,
            snapshot_after_bytes: args.snapshot_after_bytes,
            collisions: CollisionIndex::from_image(&image),
            image: ArcSwap::from_pointee(image),
            authorizer: OnceLock::new(),
            size_limit: Mutex::new(None),
            queue: Mutex::new(Vec::new()),
            writer: Mutex::new(Writer {
                log,
                fatal_error: None,
                next_snapshot_bytes: args.snapshot_after_bytes,
                spares: Spares::default(),
            }),
            listeners: RwLock::new(Vec::new()),
            quota_listeners: RwLock::new(Vec::new()),
            shared: None,
        }
    }

    /// Returns the latest image. Wait-free.
    pub fn image(&self) -> Arc<Image> {
        self.image.load_full()
    }

    /// Gives `authorizer` the ACLs, now and after every change. Only the first call has an effect.
    pub fn publish_acls_to(&self, authorizer: Authorizer) {
        let _writer = self.writer.lock();
        self.authorizer.get_or_init(|| {
            authorizer.publish(acls::index(&self.image()));
            Arc::new(authorizer)
        });
    }

    /// `None` if ACLs are not enforced.
    pub fn authorizer(&self) -> Option<&Arc<Authorizer>> {
        self.authorizer.get()
    }

    /// Deletes ACLs that exist and are distinct, as one atomic change. Blocks.
    pub fn delete_acls(&self, ids: &[Uuid]) -> Result<(), MetadataError> {
        self.append(ids.iter().copied().map(MetadataRecord::remove_acl).collect())
    }

    /// Returns the index used to check new topic names for collisions.
    pub fn collisions(&self) -> &CollisionIndex {
        &self.collisions
    }

    /// Calls `listener` with the old and new image of each change. It runs on the writing thread,
    /// after the change is synced and published and before the change's caller returns. A listener
    /// must not change the store.
    pub fn subscribe(&self, listener: ImageListener) {
        self.listeners.write().push(listener);
    }

    /// As [`Self::subscribe`], with only the quotas that a change has touched.
    pub fn subscribe_to_quotas(&self, listener: QuotaListener) {
        self.quota_listeners.write().push(listener);
    }

    /// Deletes topics in one append to the metadata log. Blocks.
    pub fn delete_topics(&self, topics: Vec<TopicRef>) -> Vec<Result<TopicId, MetadataError>> {
        let count = topics.len();
        let plan = move |planner: &mut Planner| {
            topics.iter().map(|topic| planner.delete_topic(topic)).collect()
        };
        self.change(plan).unwrap_or_else(|e| fail_all(count, &e))
    }

    /// Records the log directories of partitions, which commits a move between directories.
    /// Partitions that no longer exist are skipped, and a cluster records nothing. Blocks.
    pub fn assign_directories(
        &self,
        assignments: Vec<DirectoryAssignment>,
    ) -> Result<(), MetadataError> {
        if self.is_shared() {
            return Ok(());
        }
        let plan = move |planner: &mut Planner| planner.assign_directories(&assignments);
        self.change(plan).map_err(MetadataError::Log)
    }

    /// Finalizes validated feature levels in one append to the metadata log. Blocks.
    pub fn set_feature_levels(&self, levels: &[FeatureLevel]) -> Result<(), MetadataError> {
        let before = Arc::clone(&self.image().features);
        self.append(levels.iter().cloned().map(MetadataRecord::FeatureLevel).collect())?;
        if levels.iter().any(|new| before.get(&new.name) > Some(&new.level)) {
            // An older Kafka fails on replaying the higher level, so a snapshot must replace it.
            self.snapshot_now();
        }
        Ok(())
    }

    /// Writes records that the caller has validated, as one atomic change. Blocks.
    pub fn append(&self, records: Vec<MetadataRecord>) -> Result<(), MetadataError> {
        let plan =
            |planner: &mut Planner| records.into_iter().for_each(|record| planner.emit(record));
        self.change(plan).map_err(MetadataError::Log)
    }

    pub fn leader_epoch(&self) -> LeaderEpoch {
        self.leader_epoch
    }

    pub fn directory_id(&self) -> DirectoryId {
        self.node.metadata_directory
    }

    /// The log directory that holds the metadata log.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Stops placing new partitions in a failed log directory.
    pub fn directory_failed(&self, directory: DirectoryId) {
        self.directories.lock().remove(directory);
    }

    /// Sets the log directory for a partition that may be created later (Kafka's
    /// `LogManager.maybeUpdatePreferredLogDir`).
    pub fn prefer_directory(&self, partition: &TopicPartition, directory: DirectoryId) {
        self.directories.lock().prefer(partition, directory);
    }

    /// Takes ownership of a dedicated metadata directory, to keep it locked.
    pub fn hold(&mut self, directory: LogDirectory) {
        self.metadata_directory_lock = Some(directory);
    }

    /// Allocates a block of producer ids. Blocks.
    pub fn allocate_producer_ids(&self) -> Result<ProducerIdBlock, MetadataError> {
        self.change(Planner::allocate_producer_ids).map_err(MetadataError::Log)?
    }

    /// Epoch of this node's registration, for `.kafka_cleanshutdown`.
    pub fn broker_epoch(&self) -> i64 {
        self.local.epoch
    }

    /// The epoch of the registration that this one has replaced. `None` in a cluster.
    pub fn previous_broker_epoch(&self) -> Option<i64> {
        self.previous_broker_epoch
    }

    /// Writes the auxiliary files that only Kafka needs (`quorum-state`, `partition.metadata`, the
    /// leader epoch checkpoint, the bootstrap checkpoint), and a snapshot if one is due or Kafka
    /// would misread the log. Call this after startup, since the broker does not depend on them.
    /// Blocks.
    pub fn write_auxiliary_files(&self) -> Result<(), MetadataError> {
        let mut writer = self.writer.lock();
        if writer.fatal_error.is_none() {
            // Startups and shutdowns also grow the log.
            self.snapshot_if_due(&mut writer, &self.image());
        }
        self.write_auxiliary_files_locked(&writer)
    }

    /// Writes the records of a clean shutdown and closes the log. Later changes fail. Blocks.
    pub fn close(&self) -> Result<(), MetadataError> {
        let mut writer = self.writer.lock();
        let Writer { log: Some(log), fatal_error, .. } = &mut *writer else {
            return Ok(());
        };
        if let Some(error) = fatal_error {
            return Err(MetadataError::Log(Arc::clone(error)));
        }
        let image = self.image();
        let now = self.env.clock.wall();
        let mut batches = log.writer(now);
        batches.change(
            self.node.resign_leadership(&image, self.local.epoch),
            image.metadata_version(),
        );
        let written = log.append(&batches, now).map_err(|e| Arc::new(e.into()));
        let closed = io::Error::other("the metadata log is closed");
        *fatal_error = Some(written.as_ref().err().cloned().unwrap_or(Arc::new(closed)));
        written.map_err(MetadataError::Log)?;
        log.release_preallocated().map_err(|e| MetadataError::Log(Arc::new(e)))?;
        self.own_configs().save(&image);
        self.write_auxiliary_files_locked(&writer)
    }

    fn write_auxiliary_files_locked(&self, writer: &Writer) -> Result<(), MetadataError> {
        let image = self.image();
        let Some(log) = &writer.log else { return Ok(()) };
        let write = || {
            if image.quorum.kraft_version > 0 && log.starts_at_zero() {
                log.write_bootstrap_checkpoint(&image, self.env.clock.wall())?;
            }
            log.write_auxiliary_files(&image, self.local.id)
        };
        write().map_err(|e| MetadataError::Log(Arc::new(e)))
    }

    /// Queues `plan` and returns its result once it is durable and published.
    fn change<T: Send + 'static>(
        &self,
        plan: impl FnOnce(&mut Planner) -> T + Send + 'static,
    ) -> Result<T, Arc<io::Error>> {
        let _lock = self.lock_shared();
        let done = Arc::new(Completion::new());
        let result = Arc::new(Mutex::new(None));
        let planned = Arc::clone(&result);
        self.queue.lock().push(QueuedChange {
            plan: Box::new(move |planner| *planned.lock() = Some(plan(planner))),
            done: Arc::clone(&done),
        });
        let mut writer = self.writer.lock();
        if done.get().is_none() {
            self.commit(&mut writer);
        }
        drop(writer);
        done.get().cloned().expect("the lock holder commits every queued change")?;
        let result = result.lock().take();
        Ok(result.expect("a committed change has a result"))
    }

    /// Writes all queued changes as one group.
    fn commit(&self, writer: &mut Writer) {
        let group = std::mem::take(&mut *self.queue.lock());
        let (plans, done): (Vec<_>, Vec<_>) = group.into_iter().map(|q| (q.plan, q.done)).unzip();
        let outcome = match &writer.fatal_error {
            Some(end) => Err(Arc::clone(end)),
            // No error of a cluster outlasts its cause, because there is no local file.
            None if self.is_shared() => {
                self.write(writer, plans).map_err(|error| Arc::new(error.into()))
            }
            None => self.write(writer, plans).map_err(|error| handle_append_error(writer, error)),
        };
        for done in done {
            // Only this call sets it, so it cannot already be set.
            let _ = done.set(outcome.clone());
        }
    }

    fn write(&self, writer: &mut Writer, plans: Vec<Plan>) -> Result<(), AppendError> {
        if let Some(shared) = &self.shared {
            shared.log.check_undisturbed().map_err(AppendError::Failed)?;
        }
        let old = self.image();
        let now = self.env.clock.wall();
        let random = Arc::clone(&self.env.random);
        let directories = self.directories.lock().clone();
        // The spares are dropped if the append fails, because they would belong to an unpublished
        // image.
        let spares = std::mem::take(&mut writer.spares);
        let mut builder = ImageBuilder::with_spares(old.as_ref().clone(), spares);
        builder.set_time(now);
        let mut planner = Planner::new(builder, random, self.local, directories);
        planner.is_of_cluster = self.is_shared();
        let mut batches = BatchWriter::new(old.end_offset, self.leader_epoch, now);
        for plan in plans {
            // An earlier change of the group may have changed the level.
            let level = planner.metadata_version();
            plan(&mut planner);
            // One batch per change, so that a torn write keeps or loses each change as a whole.
            batches.change(planner.take_records(), level);
        }
        let builder = planner.into_builder();
        let changed = builder.changed_keys();
        let built = builder.finish_with_spares(batches.next_offset());
        let (new, spares) =
            built.expect("changes are validated before their records are generated");
        if batches.bytes().is_empty() {
            writer.spares = spares;
            return Ok(());
        }
        if let Some(Sharing { log, .. }) = &self.shared {
            let id = log
                .append([&old, &new], &batches)
                .map_err(|ended| AppendError::Failed(io::Error::other(ended)))?;
            writer.spares = spares;
            log.incarnation.begin_publishing(id);
            log.set_applied(id, self.publish(&old, new, changed));
        } else if let Some(log) = &mut writer.log {
            log.append(&batches, now)?;
            writer.spares = spares;
            let new = self.publish(&old, new, changed);
            log.preallocate();
            self.snapshot_if_due(writer, &new);
        }
        Ok(())
    }

    /// Requires the writer lock.
    fn publish(&self, old: &Arc<Image>, new: Image, changed: ChangedKeys) -> Arc<Image> {
        let new = Arc::new(new);
        self.image.store(Arc::clone(&new));
        self.update_indexes(old, &new, &changed.topics);
        if let Some(limit) = &mut *self.size_limit.lock() {
            limit.follow(&new);
        }
        if let Some(authorizer) = self.authorizer()
            && !changed.acls.is_empty()
        {
            let index = authorizer.acls().as_ref().clone();
            authorizer.publish(acls::updated(index, [old, &new], changed.acls));
        }
        if !changed.quotas.is_empty() {
            let updates = old.quota_updates(&new, &changed.quotas);
            self.quota_listeners.read().iter().for_each(|listener| listener(&updates));
        }
        for listener in self.listeners.read().iter() {
            listener(old, &new);
        }
        new
    }

    fn update_indexes(&self, old: &Image, new: &Image, changed: &[TopicId]) {
        let mut directories = self.directories.lock();
        for id in changed {
            let [before, after] = [old, new].map(|image| image.topic_by_id(*id).map(Arc::as_ref));
            directories.replace(before, after);
            self.collisions.replace(before, after);
        }
        directories.prune_preferences(new);
    }

    fn snapshot_now(&self) {
        let mut writer = self.writer.lock();
        if writer.fatal_error.is_none() {
            writer.next_snapshot_bytes = 0;
            self.snapshot_if_due(&mut writer, &self.image());
        }
    }

    /// Writes a snapshot if one is due. Earlier changes are durable even if this fails.
    fn snapshot_if_due(&self, writer: &mut Writer, image: &Image) {
        let Some(log) = &mut writer.log else { return };
        let is_due = log.bytes_since_snapshot() >= writer.next_snapshot_bytes;
        if !is_due && !log.needs_snapshot_for_kafka() {
            return;
        }
        let written = log.write_snapshot(image, self.env.clock.wall());
        // A snapshot for Kafka alone must not shorten the time that a restore can reach.
        let keeps_history = !is_due && log.segment_bytes() < self.snapshot_after_bytes;
        let rolled = written.map(|()| {
            if !keeps_history {
                return log.roll_after_snapshot();
            }
            log.keep_history_after_snapshot();
            Ok(())
        });
        match rolled {
            Ok(Ok(())) => writer.next_snapshot_bytes = self.snapshot_after_bytes,
            // The directory entry of the new segment may not be durable, so appends must stop.
            Ok(Err(error)) if !is_resource_exhausted(&error) => {
                writer.fatal_error = Some(log_fatal_error(error))
            }
            Err(error) | Ok(Err(error)) => {
                warn!(%error, "failed to write a metadata snapshot; will retry later");
                writer.next_snapshot_bytes = log.bytes_since_snapshot() + self.snapshot_after_bytes;
            }
        }
    }
}

/// Handles a failed append. Anything other than resource exhaustion also fails all later changes.
fn handle_append_error(writer: &mut Writer, error: AppendError) -> Arc<io::Error> {
    match error {
        AppendError::NoRoom(error) => {
            error!(%error, "cannot append to the metadata log: disk full or out of file descriptors; rejecting the change");
            Arc::new(error)
        }
        AppendError::Failed(error) => {
            let fatal = log_fatal_error(error);
            writer.fatal_error = Some(Arc::clone(&fatal));
            fatal
        }
    }
}

fn log_fatal_error(error: io::Error) -> Arc<io::Error> {
    error!(%error, "failed to write the metadata log; rejecting all metadata changes until restart");
    Arc::new(error)
}

fn fail_all(count: usize, error: &Arc<io::Error>) -> Vec<Result<TopicId, MetadataError>> {
    (0..count).map(|_| Err(MetadataError::Log(Arc::clone(error)))).collect()
}

impl fmt::Debug for MetadataStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetadataStore").field("local", &self.local).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
