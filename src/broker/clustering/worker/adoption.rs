//! Takes over partitions that have no leader.
//!
//! Their logs go from their source WALs into a summary of this broker, and into directories that
//! nothing uses yet. Only the change of the metadata makes them this broker's. Until then another
//! broker may win, and opening a log would let tiering delete that broker's segments.
//!
//! A log that is not proven whole stays without a leader, until its objects are restored or an
//! operator gives up what it has lost. So do the logs of a source WAL that the store cannot serve,
//! while the others are adopted.

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_env::{self as env, Mistake};
use highwater_log::tiering::{LogImport, LogImports, salvage};
use highwater_metadata::{Image, Topic, transitions};
use highwater_observe::info;
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, SummaryWriter, WalId};
use highwater_storage::remote::{Marker, Store, is_store_error};

use super::obstacles::{Obstacle, OtherTakeover};
use super::plan::{Adoptions, Partitions};
use super::{WorkError, Worker};
use crate::registry::{ClosedPartition, Lookup};

/// The subdirectory in which logs are written before they are adopted.
const STAGING_DIRECTORY: &str = "adopting";

impl Worker {
    /// After an error nothing has changed, or the incarnation has ended.
    pub(super) fn adopt(&mut self, source_wals: &Adoptions) -> Result<(), WorkError> {
        let clock = Arc::clone(self.wal.incarnation.clock());
        let staging = self.metadata.directory().join(STAGING_DIRECTORY);
        let started = clock.monotonic();
        let files = Arc::clone(&self.env.files);
        files.create_dir_all(&staging)?;
        let imports = self.summarize(|this, writer| {
            let mut imports = LogImports::new(files.as_ref(), staging.clone());
            let mut obstacles = Vec::new();
            for (wal, partitions) in source_wals {
                let store = this.store_for_reading(*wal, source_wals);
                let obstacle = this.copy_source_wal(&store, *wal, partitions, writer, &mut imports);
                obstacles.push(obstacle?);
            }
            Ok((imports.finish(), obstacles))
        });
        let adopted = imports.and_then(|(imports, obstacles)| {
            let mut whole = Partitions::new();
            for ((wal, partitions), obstacle) in source_wals.iter().zip(&obstacles) {
                whole.extend(self.postponed.record(*wal, partitions, obstacle, clock.monotonic()));
            }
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

    /// Its stalled reads give way to the rest of `attempt`, to any later takeover, and to joining.
    fn store_for_reading(&self, source_wal: WalId, attempt: &Adoptions) -> Store {
        let planned = self.plan().adoptions.into_keys().filter(|_| self.has_joined);
        self.storage.store.with_interruption(Box::new(OtherTakeover {
            members: self.members.clone(),
            metadata: Arc::clone(&self.metadata),
            node: self.wal.incarnation.node_id(),
            known: planned.filter(|wal| *wal == source_wal || !attempt.contains_key(wal)).collect(),
        }))
    }

    fn copy_source_wal(
        &self,
        store: &Store,
        source_wal: WalId,
        partitions: &Partitions,
        writer: &mut SummaryWriter,
        imports: &mut LogImports<'_>,
    ) -> Result<Obstacle, WorkError> {
        let read_key = || {
            self.wal.incarnation.view().map(|view| view.wal(source_wal)).map_err(io::Error::other)
        };
        let key = read_key()?;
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
        let obstacle = match salvaged {
            Ok(found) => {
                let losses = found.losses.into_iter();
                Obstacle::Damage(losses.map(|(log, losses)| (log, losses[0].to_string())).collect())
            }
            Err(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                Obstacle::Damage(wanted.iter().map(|log| (*log, cause.to_string())).collect())
            }
            // A broker that can read nothing must leave, so that another one takes its place.
            Err(cause) if is_store_error(&cause) && !has_failed_to_write && can_read(store) => {
                Obstacle::Unreadable(cause.to_string())
            }
            Err(cause) => return Err(cause.into()),
        };
        // The objects that were being read are deleted after either of these.
        if !obstacle.is_empty()
            && (!read_key()?.is_read_like(key) || self.has_any_moved(partitions))
        {
            return Err(WorkError::Overtaken);
        }
        Ok(obstacle)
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
        wanted: &Partitions,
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
