//! What the coordinators need to reach the partitions of other brokers.

use std::sync::Arc;

use highwater_metadata::records::RegisterBroker;
use highwater_storage::remote::wal::WalId;
use tokio::sync::watch;

use crate::context::Context;
use crate::peers::Peers;

#[derive(Debug)]
pub(super) struct Cluster {
    pub(super) peers: Arc<Peers>,
    incarnation: WalId,
    metadata_changes: watch::Receiver<()>,
}

impl Cluster {
    /// `None` on a single node.
    pub(super) fn of(context: &Context) -> Option<Self> {
        let peers = context.peers.clone()?;
        let wal = context.persistence.wal()?;
        let (changed, metadata_changes) = watch::channel(());
        context.metadata.subscribe(Box::new(move |_, _| changed.send_replace(())));
        Some(Self { peers, incarnation: wal.incarnation.wal(), metadata_changes })
    }

    pub(super) fn metadata_changes(&self) -> watch::Receiver<()> {
        self.metadata_changes.clone()
    }

    /// False for a later run of this broker, which has the same id.
    pub(super) fn is_own(&self, registration: &RegisterBroker) -> bool {
        registration.wal() == self.incarnation
    }
}
