//! The values of the keys. Safety depends on the first two, which change only by compare-and-swap.
//!
//! - `state` has `format`, `clusterId` and `storeId`. Format 1 adds `wal` and `summary`, and the
//!   later ones add `metadata`. Their number is the cluster version, which keeps out the brokers of
//!   a release without it.
//! - `wal/TERM-RANDOM` has `open` and `summary`. Its format 2 adds `format` and `confirmedEnd`.
//!   Earlier releases ignore both, and write format 1.
//! - `live/NODE_ID` has `wal`, `lease`, `peer` and perhaps `walStore`, under its broker's lease.

use std::collections::BTreeMap;

use highwater_storage::remote::Marker;
use highwater_storage::remote::wal::{EntryId, SummaryId, WalId};
use highwater_types::BrokerId;
use serde_json::{Value, json};

use super::client::{Etcd, EtcdError};
use crate::cluster_version::{NEWEST, UNRECORDED};

pub(super) const KEY: &str = "state";

pub trait Json: Sized {
    fn to_json(&self) -> Value;

    fn from_json(value: &Value) -> Option<Self>;
}

/// A value with the bytes that a compare-and-swap must match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored<T> {
    pub value: T,
    pub(super) bytes: Vec<u8>,
}

impl<T: Json> Stored<T> {
    pub(super) fn encode(value: T) -> Self {
        Self { bytes: value.to_json().to_string().into(), value }
    }

    pub(super) fn decode(bytes: Vec<u8>) -> Option<Self> {
        Some(Self { value: T::from_json(&serde_json::from_slice(&bytes).ok()?)?, bytes })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterState {
    pub cluster_id: String,
    /// The id in the marker of the object store.
    pub store_id: String,
    pub metadata: MetadataRoot,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MetadataRoot {
    /// The newest entry of the metadata log, and the cluster version as of that entry.
    Entry { head: EntryId, version: i16 },
    /// Format 1: one summary and its write-ahead log hold the metadata and all logs. Only `wal` may
    /// be written. A new cluster starts here, without a summary.
    Summary { wal: WalId, summary: Option<SummaryId> },
}

/// No broker has this write-ahead log, so a state that names it fences a leader of format 1.
const UNOWNED_WAL: WalId = WalId { term: u64::MAX, random: 0 };

impl ClusterState {
    /// A state of format 1.
    pub fn unconverted(marker: Marker, summary: Option<SummaryId>) -> Self {
        let Marker { cluster_id, store_id, .. } = marker;
        Self { cluster_id, store_id, metadata: MetadataRoot::Summary { wal: UNOWNED_WAL, summary } }
    }

    pub fn marker(&self) -> Marker {
        let Self { cluster_id, store_id, .. } = self.clone();
        Marker { cluster_id, store_id, is_of_cluster: true }
    }

    /// `None` in format 1.
    pub fn head(&self) -> Option<EntryId> {
        match self.metadata {
            MetadataRoot::Entry { head, .. } => Some(head),
            MetadataRoot::Summary { .. } => None,
        }
    }
}

impl Json for ClusterState {
    fn to_json(&self) -> Value {
        let mut value = match self.metadata {
            MetadataRoot::Entry { head, version } => {
                json!({ "format": version, "metadata": head.to_string() })
            }
            MetadataRoot::Summary { wal, summary } => {
                let summary = summary.map(|summary| summary.to_string());
                json!({ "format": 1, "wal": wal.to_string(), "summary": summary })
            }
        };
        value["clusterId"] = self.cluster_id.as_str().into();
        value["storeId"] = self.store_id.as_str().into();
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        let metadata = match i16::try_from(value["format"].as_u64()?).ok()? {
            1 => {
                let wal = WalId::parse(value["wal"].as_str()?)?;
                MetadataRoot::Summary { wal, summary: summary_in(value)? }
            }
            version @ UNRECORDED..=NEWEST => {
                MetadataRoot::Entry { head: EntryId::parse(value["metadata"].as_str()?)?, version }
            }
            _ => return None,
        };
        let text = |name: &str| value[name].as_str().map(str::to_owned);
        Some(Self { cluster_id: text("clusterId")?, store_id: text("storeId")?, metadata })
    }
}

/// The state of one write-ahead log. A log without a key is closed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct WalState {
    /// Its objects may be acknowledged. A closed log is never opened again.
    pub is_open: bool,
    /// The committed summary.
    pub summary: Option<SummaryId>,
    /// The objects below this number were confirmed. It trails a running broker's log.
    pub confirmed_end: u64,
}

impl WalState {
    /// True if at most the end differs, so that a reader of the log needs the same objects.
    pub fn is_read_like(self, other: Self) -> bool {
        self.is_open == other.is_open && self.summary == other.summary
    }
}

impl Json for WalState {
    fn to_json(&self) -> Value {
        let summary = self.summary.map(|id| id.to_string());
        let mut value = json!({ "open": self.is_open, "summary": summary });
        if self.confirmed_end > 0 {
            value["format"] = 2.into();
            value["confirmedEnd"] = self.confirmed_end.into();
        }
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        let confirmed_end = match value.get("format").map(Value::as_u64) {
            None if value.get("confirmedEnd").is_none() => 0,
            Some(Some(2)) => value["confirmedEnd"].as_u64().filter(|end| *end > 0)?,
            _ => return None,
        };
        Some(Self { is_open: value["open"].as_bool()?, summary: summary_in(value)?, confirmed_end })
    }
}

/// The outer `None` is for a malformed value.
fn summary_in(value: &Value) -> Option<Option<SummaryId>> {
    match value.get("summary")? {
        Value::Null => Some(None),
        name => SummaryId::parse(name.as_str()?).map(Some),
    }
}

pub(super) const MEMBER_FOLDER: &str = "live/";

/// A broker that is running.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Identifies the incarnation.
    pub wal: WalId,
    /// Random and positive.
    pub lease: i64,
    /// How the other brokers reach and recognize it; see `broker::peers`.
    pub peer: String,
    /// The location of its WAL store.
    pub wal_store: Option<String>,
}

pub type Members = BTreeMap<BrokerId, Member>;

impl Json for Member {
    fn to_json(&self) -> Value {
        let mut value =
            json!({ "wal": self.wal.to_string(), "lease": self.lease, "peer": self.peer });
        if let Some(location) = &self.wal_store {
            value["walStore"] = location.as_str().into();
        }
        value
    }

    fn from_json(value: &Value) -> Option<Self> {
        Some(Self {
            wal: WalId::parse(value["wal"].as_str()?)?,
            lease: value["lease"].as_i64()?,
            peer: value["peer"].as_str()?.to_owned(),
            wal_store: value["walStore"].as_str().map(str::to_owned),
        })
    }
}

impl Member {
    /// Renews the lease, and takes the key of `node` if it is free. Returns false if another broker
    /// has it.
    pub(super) async fn take_key(&self, etcd: &Etcd, node: BrokerId) -> Result<bool, EtcdError> {
        let key = format!("{MEMBER_FOLDER}{node}");
        let value = Stored::encode(self.clone()).bytes;
        let holder = match etcd.renew(self.lease).await? {
            true => etcd.get(&key).await?.value,
            false => None,
        };
        let holder = match holder {
            None => etcd.compare_and_swap(&key, None, Some(&value), self.lease).await?,
            holder => holder,
        };
        Ok(holder == Some(value))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::etcd::Member;
    use crate::etcd::export::{CutState, ExportState};

    const VERSION_1: &str = r#"{"format":1,"clusterId":"c","storeId":"s","wal":"wal/0000000000000002-00000000000000aa","summary":"wal/0000000000000001-00000000000000bb/summary-0000000000000003"}"#;
    const VERSION_2: &str = r#"{"format":2,"clusterId":"c","storeId":"s","metadata":"meta/0000000000000007-00000000000000cc"}"#;
    const WAL: &str = r#"{"open":true,"summary":"wal/0000000000000001-00000000000000bb/summary-0000000000000003"}"#;
    const WAL_2: &str = r#"{"format":2,"open":false,"summary":null,"confirmedEnd":12}"#;
    const EXPORT: &str = r#"{"format":1,"id":5,"hasReadLogs":false}"#;
    const CUT: &str = r#"{"format":1,"export":5,"end":12}"#;
    const MEMBER: &str = r#"{"wal":"wal/0000000000000002-00000000000000aa","lease":5,"peer":"p"}"#;

    #[test]
    fn versions_1_to_3_are_read_and_later_ones_are_not() {
        let read = |text: &str| Some(Stored::<ClusterState>::decode(text.into())?.value.metadata);
        let summary = Some(SummaryId { wal: WalId { term: 1, random: 0xbb }, sequence: 3 });
        let wal = WalId { term: 2, random: 0xaa };
        assert_eq!(read(VERSION_1), Some(MetadataRoot::Summary { wal, summary }));
        let head = EntryId { sequence: 7, random: 0xcc };
        assert_eq!(read(VERSION_2), Some(MetadataRoot::Entry { head, version: 2 }));
        let version_3 = VERSION_2.replace(":2,", ":3,");
        assert_eq!(read(&version_3), Some(MetadataRoot::Entry { head, version: 3 }));
        assert_eq!(read(&VERSION_2.replace(":2,", ":4,")), None);
    }

    #[test]
    fn both_formats_of_a_write_ahead_log_are_read_and_later_ones_are_not() {
        let read = |text: &str| Some(Stored::<WalState>::decode(text.into())?.value.confirmed_end);
        assert_eq!([WAL, WAL_2, &WAL_2.replace(":2,", ":3,")].map(read), [Some(0), Some(12), None]);
    }

    fn assert_rejected_or_kept<T: Json>(example: &str, changes: &[(usize, u8)]) {
        assert!(Stored::<T>::decode(example.into()).is_some());
        let mut bytes = example.as_bytes().to_vec();
        changes.iter().for_each(|(at, byte)| bytes[at % example.len()] = *byte);
        if let Some(read) = Stored::<T>::decode(bytes) {
            assert_eq!(read.value.to_json(), serde_json::from_slice::<Value>(&read.bytes).unwrap());
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(27),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_changed_value_is_rejected_or_written_as_it_was_read(
            changes in prop::collection::vec((any::<usize>(), b' '..=b'~'), 1..3),
        ) {
            assert_rejected_or_kept::<ClusterState>(VERSION_1, &changes);
            assert_rejected_or_kept::<ClusterState>(VERSION_2, &changes);
            assert_rejected_or_kept::<WalState>(WAL, &changes);
            assert_rejected_or_kept::<Member>(MEMBER, &changes);
            assert_rejected_or_kept::<ExportState>(EXPORT, &changes);
            assert_rejected_or_kept::<CutState>(CUT, &changes);
        }
    }
}
