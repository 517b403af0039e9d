//! Starts a broker of a cluster on an empty directory. On a single node, the other methods do
//! nothing.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_cluster::{Member, Wal};
use highwater_broker_peers::{PeerListener, Peers};
use highwater_env::Pool;
use highwater_metadata::etcd::Incarnation;
use highwater_storage::OpenDirectoryError;
use highwater_storage::remote::RemoteStorage;

use super::OpenBroker;
use crate::Broker;
use crate::peer_routes::routes;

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
