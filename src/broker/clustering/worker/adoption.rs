//! Takes over partitions that have no leader.
//!
//! Their logs go from their source WALs into a summary of this broker, and into directories that
//! nothing uses yet. Only the change of the metadata makes them this broker's. Until then another
//! broker may win, and opening a log would let tiering delete that broker's segments.
//!
//! A log that is not proven whole stays without a leader, until its objects are restored or an
//! operator gives up what it has lost. So do the logs of a source WAL that the store cannot serve,
//! while the others are adopted.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_env::{self as env, Mistake};
use highwater_log::tiering::{LogImport, LogImports, salvage};
use highwater_metadata::{Image, Topic, transitions};
use highwater_observe::{error, info};
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, SummaryWriter, WalId};
use highwater_storage::remote::{Marker, Store, is_store_error};
use highwater_types::PartitionIndex;

use super::plan::Partitions;
use super::{DAMAGE_INTERVAL, UNREADABLE_BACKOFF, WorkError, Worker};
use crate::registry::{ClosedPartition, Lookup};

/// The subdirectory in which logs are written before they are adopted.
const STAGING_DIRECTORY: &str = "adopting";
const LOGGED_PARTITIONS_MAX: usize = 50;

/// For each log that cannot be adopted, the first cause.
type Obstacles = HashMap<LogId, Obstacle>;

#[derive(Clone, Debug)]
enum Obstacle {
    Damage(String),
    /// The store works, but has failed to serve the source WAL.
    Unreadable(String),
}

impl Worker {
    /// After an error nothing has changed, or the incarnation has ended.
    pub(super) fn adopt(
        &mut self,
        source_wals: &BTreeMap<WalId, Partitions>,
    ) -> Result<(), WorkError> {
        let clock = Arc::clone(self.wal.incarnation.clock());
        let staging = self.metadata.directory().join(STAGING_DIRECTORY);
        let started = clock.monotonic();
        let files = Arc::clone(&self.env.files);
        files.create_dir_all(&staging)?;
        let imports = self.summarize(|this, writer| {
            let mut imports = LogImports::new(files.as_ref(), staging.clone());
            let mut obstacles = Obstacles::new();
            for (source_wal, partitions) in source_wals {
                obstacles.extend(this.copy_source_wal(
                    *source_wal,
                    partitions,
                    writer,
                    &mut imports,
                )?);
            }
            Ok((imports.finish(), obstacles))
        });
        let adopted = imports.and_then(|(imports, obstacles)| {
            let (blocked, whole): (Vec<_>, Vec<_>) = (source_wals.values().flatten())
                .partition(|(topic, index)| obstacles.contains_key(&(topic.id, *index)));
            report_obstacles(&blocked, &obstacles);
            self.postpone(&obstacles);
            // The next summary would lack a log that is not open.
            let won = self.take_lead(&whole, &imports);
            Ok(won.inspect_err(|error| self.wal.incarnation.step_down(error))?)
        });
        files.remove_dir_all(&staging)?;
        // The summary has every log, also one that was deleted meanwhile or that another has won.
        let is_open = |(topic, index): &(Arc<Topic>, _)| {
            matches!(self.registry.find_by_id(topic.id, *index), Lookup::Open(_))
        };
        if !source_wals.values().flatten().all(is_open) {
            self.storage.note_deleted_records();
        }
        let partitions = adopted?;
        let elapsed = clock.monotonic().saturating_sub(started);
        self.storage.store.metrics.wal.adoptions.observe(elapsed);
        info!(partitions, ?elapsed, "adopted partitions");
        Ok(())
    }

    fn postpone(&mut self, obstacles: &Obstacles) {
        let now = self.wal.incarnation.clock().monotonic();
        let pause = |obstacle: &Obstacle| match obstacle {
            Obstacle::Damage(_) => DAMAGE_INTERVAL,
            Obstacle::Unreadable(_) => self.unreadable_backoff.delay(),
        };
        self.postponed
            .extend(obstacles.iter().map(|(log, obstacle)| (*log, now + pause(obstacle))));
        if obstacles.values().any(|obstacle| matches!(obstacle, Obstacle::Unreadable(_))) {
            self.unreadable_backoff.double();
        } else {
            self.unreadable_backoff = UNREADABLE_BACKOFF;
        }
    }

    fn copy_source_wal(
        &self,
        source_wal: WalId,
        partitions: &Partitions,
        writer: &mut SummaryWriter,
        imports: &mut LogImports<'_>,
    ) -> Result<Obstacles, WorkError> {
        let read_key = || {
            self.wal.incarnation.view().map(|view| view.wal(source_wal)).map_err(io::Error::other)
        };
        let key = read_key()?;
        let store = &self.storage.store;
        let wanted: HashSet<LogId> =
            partitions.iter().map(|(topic, index)| (topic.id, *index)).collect();
        let whole = Extent::WholeLog {
            confirmed_end: key.confirmed_end,
            memory_bytes: self.download_bytes,
        };
        // The key alone does not tell a release from a fence, because etcd may be from a backup.
        let is_live = self
            .metadata
            .image()
            .brokers
            .values()
            .any(|broker| !broker.fenced && broker.wal() == source_wal);
        if key.is_open && !is_live {
            self.wal.incarnation.close_wal(source_wal).map_err(io::Error::other)?;
        }
        let extent = if key.is_open && is_live { Extent::Summary } else { whole };
        let mut has_failed_to_write = false;
        let mut copy = |section: &Section<'_>| {
            imports.add(section)?;
            if Mistake::AdoptWithoutSummary.is_planted() {
                Ok(())
            } else {
                Ok(writer.add(section).inspect_err(|_| has_failed_to_write = true)?)
            }
        };
        let salvaged = SourceWal::find(store, source_wal, key.summary)
            .and_then(|source| salvage(store, source, extent, &wanted, &mut copy));
        let for_all = |obstacle: Obstacle| wanted.iter().map(move |log| (*log, obstacle.clone()));
        let obstacles: Obstacles = match salvaged {
            Ok(found) => (found.losses.iter())
                .map(|(log, losses)| (*log, Obstacle::Damage(losses[0].to_string())))
                .collect(),
            Err(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                for_all(Obstacle::Damage(cause.to_string())).collect()
            }
            // A broker that can read nothing must leave, so that another one takes its place.
            Err(cause) if is_store_error(&cause) && !has_failed_to_write && can_read(store) => {
                for_all(Obstacle::Unreadable(cause.to_string())).collect()
            }
            Err(cause) => return Err(cause.into()),
        };
        // The objects that were being read are deleted after either of these.
        if !obstacles.is_empty()
            && (!read_key()?.is_read_like(key) || self.has_any_moved(partitions))
        {
            return Err(WorkError::Overtaken);
        }
        Ok(obstacles)
    }

    fn has_any_moved(&self, partitions: &Partitions) -> bool {
        let image = self.metadata.refresh().map(|()| self.metadata.image());
        let epoch = |topic: &Topic, index| topic.partition(index).map(|state| state.leader_epoch);
        let has_moved = |image: &Image, (topic, index): &(Arc<Topic>, _)| {
            image.topic_by_id(topic.id).and_then(|current| epoch(current, *index))
                != epoch(topic, *index)
        };
        image.is_ok_and(|image| partitions.iter().any(|partition| has_moved(&image, partition)))
    }

    /// Returns the number of partitions that this broker has won.
    fn take_lead(
        &self,
        wanted: &[&(Arc<Topic>, PartitionIndex)],
        imports: &HashMap<LogId, LogImport>,
    ) -> io::Result<usize> {
        let withheld: Vec<_> = wanted
            .iter()
            .filter_map(|(topic, index)| self.registry.withhold(topic, *index))
            .collect();
        let epochs =
            withheld.iter().map(|partition| (partition.log_id(), partition.leader_epoch()));
        let wal = self.wal.incarnation.wal();
        let node = self.wal.incarnation.node_id();
        let committed =
            self.metadata.change_leaders(|image| transitions::adopt(image, wal, epochs));
        committed.map_err(io::Error::other)?;
        let image = self.metadata.image();
        // A later incarnation with this node id may have won.
        if !image.broker(node).is_some_and(|broker| !broker.fenced && broker.wal() == wal) {
            return Err(io::Error::other("another broker has fenced this one"));
        }
        let open = |partition: ClosedPartition| -> io::Result<usize> {
            let (topic, index) = partition.log_id();
            let won = image
                .topic_by_id(topic)
                .and_then(|topic| topic.partition(index))
                .filter(|state| state.leader == node || Mistake::OpenLostLog.is_planted());
            if let (Some(state), Some(import)) = (won, imports.get(&(topic, index))) {
                assert!(
                    state.leader_epoch > partition.leader_epoch(),
                    "an adoption raises the epoch"
                );
                partition.adopt(state.leader_epoch, import)?;
            }
            partition.stop_withholding();
            Ok(usize::from(won.is_some()))
        };
        let opened = env::map_parallel("adopt", self.registry.open_parallelism(), withheld, open);
        opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).into_iter().sum()
    }
}

fn can_read(store: &Store) -> bool {
    Marker::read(store).is_ok()
}

fn report_obstacles(blocked: &[&(Arc<Topic>, PartitionIndex)], obstacles: &Obstacles) {
    let Some((topic, index)) = blocked.first() else { return };
    let names = blocked.iter().map(|(topic, index)| format!("{}-{index}", topic.name));
    let partitions = Vec::from_iter(names.take(LOGGED_PARTITIONS_MAX));
    let count = blocked.len();
    match &obstacles[&(topic.id, *index)] {
        Obstacle::Damage(error) => {
            error!(%error, count, ?partitions, "cannot adopt partitions, so they have no leader; run `highwater cluster check`");
        }
        Obstacle::Unreadable(error) => {
            error!(%error, count, ?partitions, "cannot read the write-ahead log of partitions, so they have no leader; retrying");
        }
    }
}
