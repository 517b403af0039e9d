//! The key that says who may write, and where the cluster's data starts. Its value is JSON with
//! `format` (1), `clusterId`, `storeId`, `wal` and `summary`.

use serde_json::{Value, json};

use super::client::{Etcd, EtcdError};
use crate::storage::remote::wal::{SummaryId, WalId};

pub(super) const KEY: &str = "state";
const FORMAT: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ClusterState {
    pub(crate) cluster_id: String,
    /// The id in the marker of the object store.
    pub(crate) store_id: String,
    /// The only write-ahead log whose objects may be acknowledged.
    pub(crate) wal: WalId,
    /// Where a replay starts. `None` until a broker has served for the first time.
    pub(crate) summary: Option<SummaryId>,
}

/// A state with the bytes that a compare-and-swap must match.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StoredState {
    pub(crate) state: ClusterState,
    pub(super) bytes: Vec<u8>,
}

impl StoredState {
    pub(super) fn encode(state: ClusterState) -> Self {
        let value = json!({
            "format": FORMAT,
            "clusterId": state.cluster_id,
            "storeId": state.store_id,
            "wal": state.wal.to_string(),
            "summary": state.summary.map(|summary| summary.to_string()),
        });
        Self { state, bytes: value.to_string().into() }
    }

    pub(super) fn decode(bytes: Vec<u8>) -> Option<Self> {
        let value: Value = serde_json::from_slice(&bytes).ok()?;
        let state = ClusterState {
            cluster_id: value["clusterId"].as_str()?.to_owned(),
            store_id: value["storeId"].as_str()?.to_owned(),
            wal: WalId::parse(value["wal"].as_str()?)?,
            summary: match value.get("summary")? {
                Value::Null => None,
                name => Some(SummaryId::parse(name.as_str()?)?),
            },
        };
        (value["format"] == FORMAT).then_some(Self { state, bytes })
    }
}

impl Etcd {
    /// Returns `None` if the prefix has no cluster. Tries each endpoint once. Blocks.
    pub(crate) fn read_state(&self) -> Result<Option<StoredState>, EtcdError> {
        let read = || self.runtime.block_on(self.get(KEY));
        let mut found = read();
        for _ in 0..self.settings.endpoints.len() {
            found = found.or_else(|_| read());
        }
        let unknown = || {
            EtcdError::Rejected(format!(
                "the key `{KEY}` is from another program or a newer release"
            ))
        };
        found?.value.map(|bytes| StoredState::decode(bytes).ok_or_else(unknown)).transpose()
    }

    /// Makes one attempt, and returns false if the state is no longer `found`. Blocks.
    #[cfg(feature = "cli")]
    pub(crate) fn replace_state(
        &self,
        found: Option<&StoredState>,
        new: ClusterState,
    ) -> Result<bool, EtcdError> {
        let new = StoredState::encode(new).bytes;
        let values = (found.map(|it| it.bytes.as_slice()), new.as_slice());
        Ok(self.runtime.block_on(self.compare_and_swap(KEY, values, 0))?.as_ref() == Some(&new))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const EXAMPLE: &str = r#"{"format":1,"clusterId":"c","storeId":"s","wal":"wal/0000000000000002-00000000000000aa","summary":"wal/0000000000000001-00000000000000bb/summary-0000000000000003"}"#;

    #[test]
    fn version_1_is_read_and_other_versions_are_not() {
        let summary = SummaryId { wal: WalId { term: 1, random: 0xbb }, sequence: 3 };
        let expected = ClusterState {
            cluster_id: "c".to_owned(),
            store_id: "s".to_owned(),
            wal: WalId { term: 2, random: 0xaa },
            summary: Some(summary),
        };
        assert_eq!(StoredState::decode(EXAMPLE.into()).unwrap().state, expected);
        assert_eq!(StoredState::decode(EXAMPLE.replace(":1,", ":2,").into()), None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: proptest::test_runner::RngSeed::Fixed(27),
            ..ProptestConfig::default()
        })]

        #[test]
        fn a_changed_state_is_rejected_or_written_as_it_was_read(
            changes in prop::collection::vec((0..EXAMPLE.len(), b' '..=b'~'), 1..3),
        ) {
            let mut bytes = EXAMPLE.as_bytes().to_vec();
            changes.into_iter().for_each(|(at, byte)| bytes[at] = byte);
            if let Some(read) = StoredState::decode(bytes) {
                let json = |bytes: &[u8]| serde_json::from_slice::<Value>(bytes).unwrap();
                prop_assert_eq!(json(&StoredState::encode(read.state).bytes), json(&read.bytes));
            }
        }
    }
}
