//! Finds what all write-ahead logs had at the revision that creates the key `export`.
//!
//! Each broker reports its *cut*: the objects that it had confirmed before a confirmation first
//! found that key. They were written before that revision, and have every record that was
//! acknowledged before it. That is the state after all brokers have died at once. While the key
//! exists, brokers keep the objects of that state.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{Random, Shutdown};
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Cut, WalId};
use serde_json::{Value, json};

use super::client::{Etcd, EtcdError};
use super::state::{Json, Stored};
use super::view::View;

pub(super) const KEY: &str = "export";
pub(super) const CUT_FOLDER: &str = "cut/";

/// Longer than a broker's lease, because its expiry fails the export, and only delays deletions.
const LEASE: Duration = Duration::from_secs(20);
const RENEWAL_INTERVAL: Duration = Duration::from_secs(2);
/// How long an export tries to get its cuts. That outlasts the lease of one that was killed.
const BEGIN_TIMEOUT: Duration = Duration::from_secs(60);

/// A closed log that could not be listed has the cause, which matters only if it holds a partition.
pub type Cuts = BTreeMap<WalId, Result<Cut, String>>;

/// The objects that brokers must not delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kept {
    Nothing,
    /// The export has read the write-ahead logs.
    Segments,
    Everything,
}

#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error("another export of this cluster is running; wait for it, or end it")]
    Taken,
    #[error("brokers or partitions have kept changing for {BEGIN_TIMEOUT:?}; try again")]
    Changing,
    #[error("broker {0} has not responded to the export; check its log, or stop it")]
    Silent(String),
    #[error(
        "the export has lost its lease in etcd, so brokers may have deleted objects; try again"
    )]
    Lapsed,
    #[error(transparent)]
    Etcd(#[from] EtcdError),
}

/// Holds the key `export`, until it is dropped. Its methods block, and so does dropping it.
#[derive(Debug)]
pub struct Export {
    etcd: Arc<Etcd>,
    /// Its id is also that of the lease.
    state: ExportState,
    ended: Shutdown,
    /// The keys at the moment of the export.
    pub view: View,
    pub cuts: Cuts,
}

/// The value of `export`, with `format`, `id` and `hasReadLogs`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct ExportState {
    pub(super) id: i64,
    has_read_logs: bool,
}

/// The value of `cut/WAL`, with `format`, `export` and `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct CutState {
    pub(super) export: i64,
    pub(super) end: u64,
}

impl Export {
    /// Every broker must have cluster version 3.
    pub fn begin(
        etcd: &Arc<Etcd>,
        store: &Store,
        random: &dyn Random,
    ) -> Result<Self, ExportError> {
        let deadline = etcd.clock.monotonic() + BEGIN_TIMEOUT;
        let mut closed = Cuts::new();
        loop {
            let view = etcd.read_view()?;
            let revision = view.revision;
            for (&wal, key) in view.wals.iter().filter(|(_, key)| !key.value.is_open) {
                if let Entry::Vacant(new) = closed.entry(wal) {
                    let key = key.value;
                    let cut = Cut::of_listing(store, wal, key.summary, key.confirmed_end);
                    new.insert(cut.map_err(|error| error.to_string()));
                }
            }
            let mut export = Self::with_lease(etcd, view, closed.clone(), random)?;
            match export.take_cuts(deadline) {
                Err(ExportError::Taken | ExportError::Changing)
                    if etcd.clock.monotonic() < deadline => {}
                result => return result.map(|()| export),
            }
            drop(export);
            etcd.runtime.block_on(async {
                etcd.watch(revision).await;
                etcd.back_off().await;
            });
        }
    }

    /// Lets the brokers delete their write-ahead logs again. Fails if they may have done so.
    pub fn finish_reading_logs(&mut self) -> Result<(), ExportError> {
        let old = self.state;
        self.state.has_read_logs = true;
        self.swap_from(Some(old))?.then_some(()).ok_or(ExportError::Lapsed)
    }

    fn with_lease(
        etcd: &Arc<Etcd>,
        view: View,
        cuts: Cuts,
        random: &dyn Random,
    ) -> Result<Self, EtcdError> {
        let id = (random.next_u64() >> 1).cast_signed().max(1);
        etcd.call_patiently(|| etcd.renew_for(id, LEASE))?;
        let ended = Shutdown::default();
        let client = Arc::clone(etcd);
        let stop = ended.clone();
        etcd.runtime.spawn(async move {
            while client.clock.timeout(RENEWAL_INTERVAL, stop.requested()).await.is_err() {
                // If this fails for long, the key is gone, and the export fails.
                let _ = client.renew_for(id, LEASE).await;
            }
        });
        let state = ExportState { id, has_read_logs: false };
        Ok(Self { etcd: Arc::clone(etcd), state, ended, view, cuts })
    }

    fn take_cuts(&mut self, deadline: Duration) -> Result<(), ExportError> {
        if self.view.abandoned_wals().next().is_some() {
            return Err(ExportError::Changing);
        }
        if self.view.export.is_some() || !self.swap_from(None)? {
            return Err(ExportError::Taken);
        }
        let mut later = self.etcd.read_view()?;
        // Only then is the first view also that at the creation of the key.
        if later.state != self.view.state || !later.has_same_wals_as(&self.view) {
            return Err(ExportError::Changing);
        }
        while let Some(missing) = self.add_cuts(&later) {
            let owner = later.members.iter().find(|(_, member)| member.wal == missing);
            let (node, _) = owner.ok_or(ExportError::Changing)?;
            if self.etcd.clock.monotonic() >= deadline {
                return Err(ExportError::Silent(node.to_string()));
            }
            self.etcd.runtime.block_on(self.etcd.watch(later.revision));
            later = self.etcd.read_view()?;
        }
        Ok(())
    }

    /// Returns a log whose cut is still missing. One without a summary has no partitions.
    fn add_cuts(&mut self, later: &View) -> Option<WalId> {
        let mut missing = None;
        for (&wal, key) in &self.view.wals {
            let Some(summary) = key.value.summary else { continue };
            match later.cuts.get(&wal).filter(|cut| cut.export == self.state.id) {
                _ if self.cuts.contains_key(&wal) => {}
                Some(&CutState { end, .. }) => {
                    self.cuts.insert(wal, Ok(Cut { summary, confirmed_end: end, end }));
                }
                None => missing = Some(wal),
            }
        }
        missing
    }

    /// Returns true if the key has this export's state afterwards.
    fn swap_from(&self, old: Option<ExportState>) -> Result<bool, EtcdError> {
        let old = old.map(|old| Stored::encode(old).bytes);
        let new = Stored::encode(self.state).bytes;
        let swap = || self.etcd.compare_and_swap(KEY, old.as_deref(), Some(&new), self.state.id);
        match self.etcd.call_patiently(swap) {
            Err(EtcdError::Lease(_)) => Ok(false),
            found => Ok(found?.as_ref() == Some(&new)),
        }
    }
}

impl Drop for Export {
    fn drop(&mut self) {
        self.ended.request();
        self.etcd.runtime.block_on(self.etcd.revoke(self.state.id));
    }
}

impl Kept {
    /// A value of a later release keeps everything.
    pub(super) fn of(export: Option<Vec<u8>>) -> Self {
        match export.map(ExportState::decode) {
            None => Self::Nothing,
            Some(Some(ExportState { has_read_logs: true, .. })) => Self::Segments,
            Some(_) => Self::Everything,
        }
    }
}

impl ExportState {
    pub(super) fn decode(bytes: Vec<u8>) -> Option<Self> {
        Some(Stored::<Self>::decode(bytes)?.value)
    }
}

impl Json for ExportState {
    fn to_json(&self) -> Value {
        json!({ "format": 1, "id": self.id, "hasReadLogs": self.has_read_logs })
    }

    fn from_json(value: &Value) -> Option<Self> {
        (value["format"] == 1).then_some(())?;
        Some(Self { id: value["id"].as_i64()?, has_read_logs: value["hasReadLogs"].as_bool()? })
    }
}

impl Json for CutState {
    fn to_json(&self) -> Value {
        json!({ "format": 1, "export": self.export, "end": self.end })
    }

    fn from_json(value: &Value) -> Option<Self> {
        (value["format"] == 1).then_some(())?;
        Some(Self { export: value["export"].as_i64()?, end: value["end"].as_u64()? })
    }
}

impl Etcd {
    /// Sets a broker's cut, under its lease.
    pub(super) async fn report_cut(
        &self,
        wal: WalId,
        cut: CutState,
        lease: i64,
    ) -> Result<(), EtcdError> {
        let key = format!("{CUT_FOLDER}{wal}");
        let new = Stored::encode(cut).bytes;
        let mut found = None;
        while found.as_ref() != Some(&new) {
            found = self.compare_and_swap(&key, found.as_deref(), Some(&new), lease).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_known_value_lets_brokers_delete_anything() {
        let kept = |text: &str| Kept::of(Some(text.into()));
        assert_eq!(Kept::of(None), Kept::Nothing);
        assert_eq!(kept(r#"{"format":1,"id":5,"hasReadLogs":true}"#), Kept::Segments);
        for other in [r#"{"format":1,"id":5,"hasReadLogs":false}"#, r#"{"format":2}"#, "[]", ""] {
            assert_eq!(kept(other), Kept::Everything, "{other}");
        }
    }
}
