//! Takes over partitions that have no leader.
//!
//! Their logs go from their source WALs into a summary of this broker, and into directories that
//! nothing uses yet. Only the change of the metadata makes them this broker's. Until then another
//! broker may win, and opening a log would let tiering delete that broker's segments.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::sync::Arc;

use highwater_env::{self as env, Clock, SystemClock};
use highwater_log::tiering::{LogImport, LogImports};
use highwater_metadata::{Image, Topic, transitions};
use highwater_observe::info;
use highwater_storage::remote::wal::{Extent, LogId, Section, SourceWal, SummaryWriter, WalId};

use super::plan::Partitions;
use super::{WorkError, Worker};
use crate::registry::ClosedPartition;

/// The subdirectory in which logs are written before they are adopted.
const STAGING_DIRECTORY: &str = "adopting";

impl Worker {
    /// After an error nothing has changed, or the incarnation has ended.
    pub(super) fn adopt(
        &mut self,
        source_wals: &BTreeMap<WalId, Partitions>,
    ) -> Result<(), WorkError> {
        let clock = SystemClock::default();
        let staging = self.metadata.directory().join(STAGING_DIRECTORY);
        let started = clock.monotonic();
        let files = Arc::clone(&self.env.files);
        files.create_dir_all(&staging)?;
        let imports = self.summarize(|this, writer| {
            let mut imports = LogImports::new(files.as_ref(), staging.clone());
            for (source_wal, partitions) in source_wals {
                this.copy_source_wal(*source_wal, partitions, writer, &mut imports)?;
            }
            Ok(imports.finish())
        });
        let adopted = imports.and_then(|imports| {
            // The next summary would lack a log that is not open.
            let won = self.take_lead(source_wals, &imports);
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
    ) -> Result<(), WorkError> {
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
        let copy =
            |section: &Section<'_>| imports.add(section).and_then(|()| Ok(writer.add(section)?));
        let copied = SourceWal::find(store, source_wal, key.summary)
            .and_then(|found| found.read(store, extent, |log| wanted.contains(&log), copy));
        match copied {
            Err(cause) if cause.kind() != io::ErrorKind::InvalidData => Err(cause.into()),
            // The objects that were being read are deleted after either of these.
            Err(_) if !read_key()?.is_read_like(key) || self.has_any_moved(partitions) => {
                Err(WorkError::Overtaken)
            }
            Err(cause) => Err(WorkError::DamagedSource { source_wal, cause }),
            Ok(()) => Ok(()),
        }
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
        source_wals: &BTreeMap<WalId, Partitions>,
        imports: &HashMap<LogId, LogImport>,
    ) -> io::Result<usize> {
        let wanted = source_wals.values().flatten();
        let withheld: Vec<_> =
            wanted.filter_map(|(topic, index)| self.registry.withhold(topic, *index)).collect();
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
                .filter(|state| state.leader == node);
            if let (Some(state), Some(import)) = (won, imports.get(&(topic, index))) {
                partition.adopt(state.leader_epoch, import)?;
            }
            partition.stop_withholding();
            Ok(usize::from(won.is_some()))
        };
        let opened = env::map_parallel("adopt", self.registry.open_parallelism(), withheld, open);
        opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).into_iter().sum()
    }
}
