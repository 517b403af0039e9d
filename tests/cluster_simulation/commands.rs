//! `highwater cluster recover` and `highwater cluster export`.

use std::collections::BTreeSet;
use std::rc::Rc;

use crate::log;
use crate::metadata::{EntryId, Image};
use crate::mistakes::Mistake;
use crate::oracle::{self, Invariant};
use crate::scheduler::{self, below, sleep};
use crate::world::{Etcd, World};

impl World {
    /// Stops all brokers, and replaces etcd with a recovered one. It has no `wal/` keys, so all
    /// WALs are closed.
    pub fn lose_etcd(&self) {
        self.running().iter().for_each(|broker| scheduler::kill(broker.wal));
        scheduler::kill(self.etcd_process.replace(scheduler::new_process()));
        self.etcd.replace(Etcd { state: self.newest_entry(), ..Etcd::default() });
    }

    /// Of several entries with the highest sequence number, only one can have been committed. The
    /// command refuses, and the operator must keep that one.
    fn newest_entry(&self) -> EntryId {
        let newest = self.store.borrow().entries.keys().next_back().copied().unwrap_or_default();
        let committed = self.etcd.borrow().state;
        if newest.0 == committed.0 && !Mistake::RecoverByName.is_planted() {
            committed
        } else {
            newest
        }
    }

    pub async fn audit_recovery(self: Rc<Self>) {
        while self.has_faults() {
            sleep(below(self.scenario.command_interval)).await;
            let image = Rc::clone(&self.store.borrow().entries[&self.newest_entry()]);
            let ids = Vec::from_iter(self.ledger.borrow().histories.keys().copied());
            if let Err(cause) = self.check_all(&image, ids) {
                self.violate(Invariant::Recovery, format!("{cause:?}"));
            }
        }
    }

    pub async fn audit_exports(self: Rc<Self>) {
        while self.has_faults() {
            sleep(below(self.scenario.command_interval)).await;
            // The etcd that an export talks to may be lost, so it has a task of its own.
            let world = Rc::clone(&self);
            scheduler::spawn(scheduler::OUTSIDE, 0, async move { _ = world.export().await });
            sleep(self.scenario.command_interval).await;
        }
    }

    /// An export of a running cluster may fail. If it succeeds, it has all that was acknowledged
    /// before it began.
    async fn export(self: &Rc<Self>) -> Option<()> {
        let required = Vec::from_iter(
            self.ledger.borrow().histories.iter().map(|(id, it)| (*id, it.bounds())),
        );
        let (image, mut logs) = (self.read_image().await?, Vec::new());
        let wal_of = |id| image.wal_of(&image.partition(id)?);
        for wal in required.iter().filter_map(|(id, _)| wal_of(*id)).collect::<BTreeSet<_>>() {
            let (name, objects) = self.read_wal(wal, usize::MAX).await?;
            self.store(move |store| store.wals.contains_key(&name)).await.then_some(())?;
            for &(id, bounds) in required.iter().filter(|(id, _)| wal_of(*id) == Some(wal)) {
                logs.push((id, bounds, log::replay(id, &objects)?));
            }
        }
        let is_unchanged = self.etcd(|etcd| etcd.state).await == image.id;
        (is_unchanged || Mistake::ExportWithoutSecondRead.is_planted()).then_some(())?;
        for (id, required, log) in logs {
            let records = oracle::read(&self.store.borrow(), id, &log).ok()?;
            if let Err(cause) =
                self.history(id, |it| oracle::check(id, &log, &records, it, required))
            {
                self.violate(Invariant::Export, format!("{cause:?}"));
            }
        }
        Some(())
    }

    async fn read_image(self: &Rc<Self>) -> Option<Rc<Image>> {
        let id = self.etcd(|etcd| etcd.state).await;
        self.store(move |store| store.entries.get(&id).cloned()).await
    }
}
