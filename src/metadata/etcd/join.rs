//! Takes a node id and opens a write-ahead log, which begins an incarnation.

use std::sync::Arc;

use highwater_types::BrokerId;

use super::client::{Etcd, EtcdError};
use super::incarnation::Incarnation;
use super::state::{Member, WalState};

/// A configured node id is refused if its holder outlasts this many lease periods.
const TAKEN_LEASES_MAX: u32 = 3;

#[derive(Clone, Copy, Debug)]
pub enum NodeChoice {
    Configured(BrokerId),
    /// This one if it is free, and otherwise the lowest free one.
    Preferred(Option<BrokerId>),
}

/// One attempt of a broker to join.
#[derive(Clone, Debug)]
pub struct Candidacy {
    pub member: Member,
    pub node: NodeChoice,
    /// The lease of a process that is known to have ended, so that nobody need wait for its expiry.
    pub stale_lease: Option<i64>,
}

impl Candidacy {
    /// Takes a node id, and opens the write-ahead log. Cancel safe.
    pub async fn join(self, etcd: &Arc<Etcd>) -> Result<Incarnation, EtcdError> {
        let client = Arc::clone(etcd);
        let join = async move {
            if let Some(lease) = self.stale_lease {
                client.revoke(lease).await;
            }
            // The lease comes first, because anybody closes a log that no member names.
            let node = self.take_node_id(&client).await?;
            let open = WalState { is_open: true, ..WalState::default() };
            let key = client.replace(&self.member.wal.to_string(), None, open).await?;
            key.ok_or_else(|| EtcdError::Unavailable("the lease has expired".to_owned()))?;
            let view = client.view().await?;
            Ok(Incarnation::begin(client, node, self.member, view))
        };
        etcd.runtime.run(join).await
    }

    async fn take_node_id(&self, etcd: &Etcd) -> Result<BrokerId, EtcdError> {
        let deadline = etcd.clock.monotonic() + etcd.settings.lease * TAKEN_LEASES_MAX;
        loop {
            let view = etcd.view().await?;
            let is_free = |id: &BrokerId| !view.members.contains_key(id);
            let free = match self.node {
                NodeChoice::Preferred(id) => {
                    id.into_iter().chain((1..).map(BrokerId::new)).find(is_free)
                }
                NodeChoice::Configured(id)
                    if !is_free(&id) && etcd.clock.monotonic() >= deadline =>
                {
                    return Err(EtcdError::Rejected(format!(
                        "another running broker has node.id={id}; give each broker its own, or none"
                    )));
                }
                NodeChoice::Configured(id) => Some(id).filter(is_free),
            };
            match free {
                Some(id) if self.member.take_key(etcd, id).await? => return Ok(id),
                Some(_) => {}
                None => etcd.watch(view.revision).await,
            }
        }
    }
}
