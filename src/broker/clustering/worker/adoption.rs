//! Takes over partitions that have no leader.
//!
//! Their logs go from their source WALs into a summary of this broker, and into directories that
//! nothing uses yet. Only the change of the metadata makes them this broker's. Until then another
//! broker may win, and opening a log would let tiering delete that broker's segments.
//!
//! A log that is not proven whole stays without a leader, until its objects are restored or an
//! operator gives up what it has lost.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_env::{self as env, Mistake};
use highwater_log::tiering::{LogImport, LogImports, salvage};
use highwater_metadata::{Image, Topic, transitions};
use highwater_observe::{error, info};
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, SummaryWriter, WalId};
use highwater_types::PartitionIndex;

use super::plan::Partitions;
use super::{WorkError, Worker};
use crate::registry::ClosedPartition;

/// The subdirectory in which logs are written before they are adopted.
const STAGING_DIRECTORY: &str = "adopting";
const LOGGED_PARTITIONS_MAX: usize = 50;

/// For each log that cannot be adopted, the first cause.
type Damaged = HashMap<LogId, String>;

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
            let mut damaged = Damaged::new();
            for (source_wal, partitions) in source_wals {
                damaged.extend(this.copy_source_wal(
                    *source_wal,
                    partitions,
                    writer,
                    &mut imports,
                )?);
            }
            Ok((imports.finish(), damaged))
        });
        let adopted = imports.and_then(|(imports, damaged)| {
            let (lost, whole): (Vec<_>, Vec<_>) = (source_wals.values().flatten())
                .partition(|(topic, index)| damaged.contains_key(&(topic.id, *index)));
            report_damage(&lost, &damaged);
            self.damaged_logs.extend(damaged.into_keys());
            // The next summary would lack a log that is not open.
            let won = self.take_lead(&whole, &imports);
            Ok(won.inspect_err(|error| self.wal.incarnation.step_down(error))?)
        });
        files.remove_dir_all(&staging)?;
        let partitions = adopted?;
        let elapsed = clock.monotonic().saturating_sub(started);
        self.storage.store.metrics.wal.adoptions.observe(elapsed);
        info!(partitions, ?elapsed, "adopted partitions");
        Ok(())
    }

    fn copy_source_wal(
        &self,
        source_wal: WalId,
        partitions: &Partitions,
        writer: &mut SummaryWriter,
        imports: &mut LogImports<'_>,
    ) -> Result<Damaged, WorkError> {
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
        let mut copy = |section: &Section<'_>| {
            imports.add(section)?;
            if Mistake::AdoptWithoutSummary.is_planted() {
                Ok(())
            } else {
                Ok(writer.add(section)?)
            }
        };
        let source = SourceWal::find(store, source_wal, key.summary)?;
        let damaged: Damaged = match salvage(store, source, extent, &wanted, &mut copy) {
            Ok(found) => {
                found.losses.iter().map(|(log, losses)| (*log, losses[0].to_string())).collect()
            }
            Err(cause) if cause.kind() == io::ErrorKind::InvalidData => {
                wanted.iter().map(|log| (*log, cause.to_string())).collect()
            }
            Err(cause) => return Err(cause.into()),
        };
        // The objects that were being read are deleted after either of these.
        if !damaged.is_empty() && (!read_key()?.is_read_like(key) || self.has_any_moved(partitions))
        {
            return Err(WorkError::Overtaken);
        }
        Ok(damaged)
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
            self.metadata.change_cluster(|image| transitions::adopt(image, wal, epochs));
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

fn report_damage(lost: &[&(Arc<Topic>, PartitionIndex)], damaged: &Damaged) {
    let Some((topic, index)) = lost.first() else { return };
    let error = &damaged[&(topic.id, *index)];
    let names = lost.iter().map(|(topic, index)| format!("{}-{index}", topic.name));
    let partitions = Vec::from_iter(names.take(LOGGED_PARTITIONS_MAX));
    error!(%error, count = lost.len(), ?partitions, "cannot adopt partitions, so they have no leader; run `highwater cluster check`");
}
