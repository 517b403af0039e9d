//! Starts the leader of a cluster on a directory that was restored from the store, and stops it
//! when its term ends.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use super::OpenBroker;
use crate::broker::Broker;
use crate::broker::peers::{PeerListener, Peers};
use crate::broker::registry::Lookup;
use crate::broker::wal::Wal;
use crate::env::{self, Pool};
use crate::metadata::etcd::Incarnation;
use crate::storage::OpenDirectoryError;
use crate::storage::remote::RemoteStorage;
use crate::storage::remote::wal::LogId;
use crate::types::Offset;

/// What a broker needs to lead a cluster, besides its directory.
#[derive(Debug)]
pub(crate) struct Term {
    /// The predecessor must be fenced.
    pub(crate) incarnation: Arc<Incarnation>,
    pub(crate) storage: Arc<RemoteStorage>,
    /// The log end offset of each restored log.
    pub(crate) log_ends: HashMap<LogId, Offset>,
    pub(crate) peers: PeerListener,
}

impl Broker {
    /// As [`Broker::open`]. Returns once the cluster's data no longer depends on an earlier term.
    pub(crate) fn open_in_cluster(
        args: OpenBroker,
        Term { incarnation, storage, log_ends, peers }: Term,
    ) -> Result<Arc<Self>, OpenDirectoryError> {
        let path = args.settings.metadata_log_dir.clone();
        let (store, memory) = (Arc::clone(&storage.store), args.budget.pool(Pool::Journal));
        let peers = Peers::new(peers, incarnation.clone(), args.metadata.clone(), &args.budget);
        let wal = Wal::new(incarnation, store, args.settings.wal(), memory);
        let (broker, _) = Self::open_with_interrupted_moves(
            args,
            Some(storage),
            Some((Arc::clone(&wal), peers)),
        )?;
        broker.stop_when_deposed(wal);
        // A log that is not open would be missing from the first summary.
        let begun = broker.open_restored(log_ends).and_then(|()| broker.background.begin_term());
        if let Err(source) = begun {
            // The directory is a cache, and the cause is already known.
            let _ = broker.close();
            return Err(OpenDirectoryError::Io { path, source });
        }
        Ok(broker)
    }

    /// Opens the restored logs, and checks that recovery has kept all their records. Blocks.
    pub(crate) fn open_restored(&self, log_ends: HashMap<LogId, Offset>) -> io::Result<()> {
        let open = |((topic, index), log_end): (LogId, Offset)| {
            let image = self.metadata.image();
            let found = image.topic_by_id(topic).map(|it| self.partitions.find_replica(it, index));
            let partition = match found.unwrap_or(Lookup::Unknown) {
                Lookup::Open(partition) => partition,
                Lookup::Closed(closed) => closed.open().map_err(io::Error::other)?,
                Lookup::Unknown => return Err(io::Error::other("a restored log has no topic")),
            };
            // A leader has confirmed nothing yet, so this is where recovery has ended.
            let recovered = partition.synced_offset();
            if recovered < log_end {
                let name = partition.name();
                let text =
                    format!("{name} was restored to offset {log_end}, but ends at {recovered}");
                return Err(io::Error::other(text));
            }
            Ok(())
        };
        let (threads, logs) = (self.partitions.open_parallelism(), log_ends.into_iter().collect());
        let opened = env::map_parallel("restore", threads, logs, open);
        opened.unwrap_or_else(|panic| std::panic::resume_unwind(panic)).into_iter().collect()
    }

    /// Fails the requests that wait for the write-ahead log with a retriable error.
    fn stop_when_deposed(self: &Arc<Self>, wal: Arc<Wal>) {
        let broker = Arc::downgrade(self);
        // Detached: closing or dropping the broker ends the term.
        drop(env::spawn(async move {
            wal.incarnation.ended().requested().await;
            if let Some(broker) = broker.upgrade().filter(|it| !it.shutdown.is_requested()) {
                broker.partitions.directories().iter().for_each(|it| it.abandon());
                broker.partitions.open_partitions().iter().for_each(|it| it.release_waiters());
                broker.shutdown.request();
            }
            wal.stop();
        }));
    }
}
