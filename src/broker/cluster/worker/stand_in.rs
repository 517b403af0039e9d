//! A broker that cannot reach the WAL store has another one adopt its partitions from a source WAL.
//! It then gets them by a hand-over, which needs only the bucket.

use std::sync::Arc;

use highwater_broker_peers::Routes;
use highwater_env::{self as env, Step};
use highwater_metadata::leaders::LiveBrokers;
use highwater_observe::info;
use highwater_storage::remote::wal::WalId;

use super::Worker;
use super::plan::{Adoptions, failovers};
use crate::messages::StandIn;
use crate::wal::Wal;

pub(crate) fn add_routes(routes: &mut Routes, wal: &Arc<Wal>) {
    routes.add(wal, |wal, sender, StandIn { source_wal }| {
        let is_attached = wal.attachment.is_attached();
        if is_attached {
            wal.stand_in_requests.lock().insert((sender, source_wal.into()));
            wal.queue.wake();
        }
        Step::Now(is_attached)
    });
}

impl Worker {
    /// Asks the other brokers in turn, until one accepts. Does not block.
    pub(super) fn request_stand_in(&self, source_wal: WalId) {
        if !self.has_joined || self.wal.attachment.is_attached() {
            return;
        }
        let node = self.wal.incarnation.node_id();
        let live = LiveBrokers::of(&self.metadata.image());
        let others = live.iter().filter(|other| other.broker_id != node);
        let staying = others.filter(|other| !other.in_controlled_shutdown);
        let candidates = Vec::from_iter(staying.map(|other| other.broker_id));
        let router = Arc::clone(&self.router);
        let _runtime = self.runtime.enter();
        // Detached: each call has a timeout.
        drop(env::spawn(async move {
            for broker in candidates {
                if router.call(broker, StandIn { source_wal: source_wal.into() }).await == Ok(true)
                {
                    return info!(%broker, %source_wal, "another broker reads the WAL store for this one");
                }
            }
        }));
    }

    /// This broker's adoptions, and those that others have requested since the last call. A request
    /// is repeated for as long as its partitions have no leader.
    pub(super) fn own_and_requested_adoptions(&self) -> Adoptions {
        let image = self.metadata.image();
        let mut adoptions = failovers(&image, self.wal.incarnation.node_id());
        let requests = std::mem::take(&mut *self.wal.stand_in_requests.lock());
        for (broker, source_wal) in requests {
            if let Some(partitions) = failovers(&image, broker).remove(&source_wal) {
                adoptions.entry(source_wal).or_default().extend(partitions);
            }
        }
        adoptions
    }
}
