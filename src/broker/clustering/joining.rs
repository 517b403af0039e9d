//! Starts a broker of a cluster on an empty directory, and stops it when its incarnation ends.

use std::io;
use std::sync::Arc;

use highwater_env::{self as env, Pool};
use highwater_metadata::etcd::Incarnation;
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::{RemoteStorage, StoreError};

use super::balancing;
use super::outgoing::{self, Outgoing};
use super::wal::{StopOnDrop, Wal};
use super::worker::{Worker, stand_in};
use crate::Broker;
use crate::context::Context;
use crate::lifecycle::OpenBroker;
use crate::peer_routes::routes;
use crate::peers::{PeerListener, Peers};

/// What a broker needs to join a cluster, besides its directory and the shared metadata.
#[derive(Debug)]
pub struct Joining {
    pub incarnation: Arc<Incarnation>,
    pub storage: Arc<RemoteStorage>,
    pub peers: PeerListener,
}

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
        broker.wal.get_or_init(|| StopOnDrop(Arc::clone(&wal)));
        broker.stop_when_deposed(Arc::clone(&wal));
        // No request is served before that, because the predecessor's partitions would look empty.
        let joined = broker.join(&context, &wal, &storage);
        let mut routes = routes();
        outgoing::add_routes(&mut routes);
        balancing::add_routes(&mut routes);
        stand_in::add_routes(&mut routes);
        if let Err(source) = joined.and_then(|()| broker.router.start(&broker, routes)) {
            // The directory is a cache, and the cause is already known.
            let _ = broker.close();
            return Err(OpenDirectoryError::Io { path, source });
        }
        broker.coordinators.start_reconciliation(&context);
        balancing::start(&broker, &wal);
        Ok(broker)
    }

    /// True if this broker serves the partitions that it should by its image, and no others.
    pub fn is_settled(&self) -> bool {
        self.outgoing.get().is_none_or(|outgoing| outgoing.is_empty())
            && Worker::has_nothing_to_do(
                &self.metadata.image(),
                self.settings.node_id,
                &self.partitions,
            )
    }

    /// Ends every wait for etcd and the store, and tells neither. Does nothing on a single node.
    pub fn abandon_cluster(&self) {
        if let Some(StopOnDrop(wal)) = self.wal.get() {
            wal.abandon();
        }
    }

    /// Makes this broker a member of its cluster, and starts tiering. Blocks.
    fn join(
        &self,
        context: &Context,
        wal: &Arc<Wal>,
        storage: &Arc<RemoteStorage>,
    ) -> io::Result<()> {
        let tiering = self.background.tiering().ok_or(StoreError::NotConfigured)?;
        let background = Arc::downgrade(&self.background);
        self.metadata.on_remote_change(Box::new(move |old, new| {
            background.upgrade().inspect(|background| background.apply_change(old, new));
        }));
        let tiering = tiering.queue();
        let outgoing = self.outgoing.get_or_init(|| Outgoing::new(context, wal, storage, tiering));
        let threads = Worker::start(context, wal, storage, tiering, outgoing)?;
        self.background.join_at_close(threads);
        self.background.start_tiering()
    }

    /// Fails the requests that wait for the write-ahead log with a retriable error.
    fn stop_when_deposed(self: &Arc<Self>, wal: Arc<Wal>) {
        let broker = Arc::downgrade(self);
        // Detached: closing or dropping the broker ends the incarnation.
        drop(env::spawn(async move {
            wal.incarnation.ended().requested().await;
            if let Some(broker) = broker.upgrade().filter(|broker| !broker.shutdown.is_requested())
            {
                broker.partitions.directories().iter().for_each(|directory| directory.abandon());
                broker
                    .partitions
                    .open_partitions()
                    .iter()
                    .for_each(|partition| partition.release_waiters());
                broker.shutdown.request();
            }
            wal.stop();
        }));
    }
}
