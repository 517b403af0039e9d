//! All keys of a cluster at one revision, and the blocking calls of those who are not members.

use std::collections::BTreeMap;

use highwater_storage::remote::Marker;
use highwater_storage::remote::wal::{EntryId, WalId};
use highwater_types::BrokerId;

use super::client::{Etcd, EtcdError};
use super::export::{self, CutState};
use super::state::{self, ClusterState, Json, Members, Stored, WalState};

#[derive(Clone, Debug, Default)]
pub struct View {
    /// `None` if the prefix has no cluster.
    pub state: Option<Stored<ClusterState>>,
    pub wals: BTreeMap<WalId, Stored<WalState>>,
    pub members: Members,
    pub(super) export: Option<Vec<u8>>,
    pub(super) cuts: BTreeMap<WalId, CutState>,
    pub(super) revision: i64,
}

impl View {
    pub fn wal(&self, id: WalId) -> WalState {
        self.wals.get(&id).map(|stored| stored.value).unwrap_or_default()
    }

    /// Returns the marker that a store with `entries` should have, if it is the cluster's own. The
    /// name of an entry is random, so no other store has the head.
    pub fn marker_proven_by(&self, entries: &[EntryId]) -> Option<Marker> {
        let state = &self.state.as_ref()?.value;
        entries.contains(&state.head()?).then(|| state.marker())
    }

    /// True unless a write-ahead log has been added, closed, summarized or deleted.
    pub fn has_same_wals_as(&self, other: &Self) -> bool {
        self.wals.keys().eq(other.wals.keys())
            && self.wals.keys().all(|id| self.wal(*id).is_read_like(other.wal(*id)))
    }

    /// The open logs whose brokers have lost their leases.
    pub fn abandoned_wals(&self) -> impl Iterator<Item = WalId> {
        let is_live = |id: &WalId| self.members.values().any(|member| member.wal == *id);
        self.wals.keys().copied().filter(move |id| self.wal(*id).is_open && !is_live(id))
    }
}

impl Etcd {
    /// Blocks.
    pub fn read_view(&self) -> Result<View, EtcdError> {
        self.call_patiently(|| self.view())
    }

    /// Returns `None` if the state is no longer `found`. Blocks.
    pub fn replace_state(
        &self,
        found: Option<&Stored<ClusterState>>,
        new: ClusterState,
    ) -> Result<Option<Stored<ClusterState>>, EtcdError> {
        self.call_patiently(|| self.replace(state::KEY, found, new.clone()))
    }

    /// Closes a write-ahead log for good. Whoever finds it closed may then read it to its end.
    pub(super) async fn close(&self, id: WalId) -> Result<(), EtcdError> {
        self.change_if_open(id, |state| WalState { is_open: false, ..state }).await.map(drop)
    }

    /// Raises the recorded end of a write-ahead log, unless that has been closed.
    pub(super) async fn raise_end(&self, id: WalId, end: u64) -> Result<(), EtcdError> {
        let raise =
            |state: WalState| WalState { confirmed_end: state.confirmed_end.max(end), ..state };
        self.change_if_open(id, raise).await.map(drop)
    }

    /// Returns false if the write-ahead log is closed. `change` must be idempotent.
    pub(super) async fn change_if_open(
        &self,
        id: WalId,
        change: impl Fn(WalState) -> WalState,
    ) -> Result<bool, EtcdError> {
        let key = id.to_string();
        while let Some(found) = decode::<WalState>(&key, self.get(&key).await?.value)?
            && found.value.is_open
        {
            let new = change(found.value);
            if new == found.value || self.replace(&key, Some(&found), new).await?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// As `Self::close`. Blocks.
    pub fn close_blocking(&self, id: WalId) -> Result<(), EtcdError> {
        self.call_patiently(|| self.close(id))
    }

    pub(super) async fn view(&self) -> Result<View, EtcdError> {
        let (pairs, revision) = self.get_all().await?;
        let mut view = View { revision, ..View::default() };
        for (key, bytes) in pairs {
            let node = key.strip_prefix(state::MEMBER_FOLDER).and_then(|id| id.parse().ok());
            if key == state::KEY {
                view.state = decode(&key, Some(bytes))?;
            } else if key == export::KEY {
                view.export = Some(bytes);
            } else if let Some(id) = key.strip_prefix(export::CUT_FOLDER).and_then(WalId::parse) {
                view.cuts.extend(Stored::decode(bytes).map(|cut| (id, cut.value)));
            } else if let Some(id) = WalId::parse(&key) {
                view.wals.extend(decode(&key, Some(bytes))?.map(|decoded| (id, decoded)));
            } else if let Some(id) = node.map(BrokerId::new) {
                view.members.extend(decode(&key, Some(bytes))?.map(|decoded| (id, decoded.value)));
            }
        }
        Ok(view)
    }

    /// Returns `None` if the key has neither the value `found` nor the new one.
    pub(super) async fn replace<T: Json>(
        &self,
        key: &str,
        found: Option<&Stored<T>>,
        new: T,
    ) -> Result<Option<Stored<T>>, EtcdError> {
        let new = Stored::encode(new);
        let old = found.map(|entry| entry.bytes.as_slice());
        let now = self.compare_and_swap(key, old, Some(new.bytes.as_slice()), 0).await?;
        Ok((now.as_ref() == Some(&new.bytes)).then_some(new))
    }
}

pub(super) fn decode<T: Json>(
    key: &str,
    bytes: Option<Vec<u8>>,
) -> Result<Option<Stored<T>>, EtcdError> {
    let unknown = || {
        EtcdError::Rejected(format!("the key `{key}` is from another program or a newer release"))
    };
    bytes.map(|bytes| Stored::decode(bytes).ok_or_else(unknown)).transpose()
}
