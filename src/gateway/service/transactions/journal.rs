//! Stores the open transactions in partition 0 of the compacted topic `__gateway_transactions`.
//!
//! The key is the transactional id, and the value a [`Stored`] as JSON. A tombstone follows when
//! the transaction has ended. The outcome is not stored, so the topic cannot contradict the
//! coordinator.

use std::collections::{BTreeMap, HashMap};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{Caller, ListenerId, OverQuota, Session, TopicRef};
use highwater_broker::topics::{CreateTopics, Mode, TopicSpec};
use highwater_broker::{Acks, GATEWAY_TRANSACTIONS as TOPIC, OffsetQuery, off_thread};
use highwater_config::Source;
use highwater_env::Shutdown;
use highwater_log::{Isolation, OwnedRecord};
use highwater_observe::warn;
use highwater_security::Principal;
use highwater_types::{PartitionIndex, ProducerId, ProducerIdAndEpoch, Timestamp};
use serde::{Deserialize, Serialize};

use super::outcome::FIRST_EPOCH;
use super::{Locked, Transactions};
use crate::admin::configs::{self, ConfigOwner};
use crate::error::ApiError;
use crate::produce::{NewRecord, produce};
use crate::read::{Position, ReadOptions, Skipped, find_offset, read};

pub(super) const PARTITION: PartitionIndex = PartitionIndex::new(0);

const VERSION: u32 = 1;

const SYNC_EACH_RECORD: (&str, &str) = ("flush.messages", "1");

/// Small segments and short-lived tombstones keep the log quick to load. `flush.messages` makes it
/// at least as durable as the topics of its transactions.
const CONFIGS: [(&str, &str); 6] = [
    ("cleanup.policy", "compact"),
    ("delete.retention.ms", "60000"),
    SYNC_EACH_RECORD,
    ("max.message.bytes", "1048588"),
    ("min.compaction.lag.ms", "0"),
    ("segment.bytes", "16777216"),
];

/// The memory of an entry and its task, apart from what grows with its stored form.
const ENTRY_BYTES: usize = 8 * 1024;

type Sequences = HashMap<(String, PartitionIndex), i32>;

/// An open transaction after its last successful send. Times are in milliseconds since the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Stored {
    version: u32,
    owner_type: String,
    owner_name: String,
    /// Where the owner began it, for ACLs that name a host.
    address: SocketAddr,
    producer_id: i64,
    pub(super) deadline: i64,
    pub(super) records: u64,
    /// The next sequence number by topic and partition.
    pub(super) sequences: BTreeMap<String, BTreeMap<i32, i32>>,
    pub(super) check: Option<StoredCheck>,
}

#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct StoredCheck {
    pub(super) url: String,
    pub(super) interval_ms: u32,
    pub(super) count_max: u32,
    /// The check-backs since the last send.
    pub(super) count: u32,
    /// The time of the next one.
    pub(super) due: i64,
}

impl Stored {
    pub(super) fn new(
        owner: &Caller,
        producer_id: ProducerId,
        deadline: i64,
        check: Option<StoredCheck>,
    ) -> Self {
        Self {
            version: VERSION,
            owner_type: owner.principal.principal_type().to_owned(),
            owner_name: owner.principal.name().to_owned(),
            address: owner.address,
            producer_id: producer_id.get(),
            deadline,
            records: 0,
            sequences: BTreeMap::new(),
            check,
        }
    }

    pub(super) fn owner(&self) -> Caller {
        let principal = Principal::new(&self.owner_type, &self.owner_name);
        Caller { principal, ..Caller::anonymous(self.address, ListenerId::Http) }
    }

    pub(super) fn producer(&self) -> ProducerIdAndEpoch {
        ProducerIdAndEpoch { id: ProducerId::new(self.producer_id), epoch: FIRST_EPOCH }
    }

    pub(super) fn next_sequences(&self) -> Sequences {
        let of_topics = self.sequences.iter().flat_map(|(topic, partitions)| {
            partitions
                .iter()
                .map(|(index, next)| ((topic.clone(), PartitionIndex::new(*index)), *next))
        });
        of_topics.collect()
    }

    pub(super) fn record_send(&mut self, records: usize, sequences: Sequences, now: Timestamp) {
        self.records += records as u64;
        for ((topic, partition), next) in sequences {
            self.sequences.entry(topic).or_default().insert(partition.get(), next);
        }
        if let Some(check) = &mut self.check {
            check.count = 0;
            check.due = now.get() + i64::from(check.interval_ms);
        }
    }

    /// After a restart: if the transaction has less than `time` left, it gets that much, and its
    /// next check-back is due. The downtime is not its producer's fault.
    pub(super) fn allow_one_check(&mut self, now: Timestamp, time: Duration) {
        let deadline = now.get() + time.as_millis() as i64;
        if let Some(check) = &mut self.check
            && self.deadline < deadline
        {
            check.due = check.due.min(now.get());
            self.deadline = deadline;
        }
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let topics =
            self.sequences.iter().map(|(name, sequences)| 256 + name.len() + 16 * sequences.len());
        let url = self.check.as_ref().map_or(0, |check| check.url.len());
        ENTRY_BYTES + 2 * self.owner_name.len() + url + topics.sum::<usize>()
    }

    fn encode(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("its keys are strings and numbers")
    }

    fn decode(bytes: &[u8]) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Versioned {
            version: u32,
        }
        match serde_json::from_slice(bytes).map_err(|error| error.to_string())? {
            Versioned { version: VERSION } => {
                serde_json::from_slice(bytes).map_err(|error| error.to_string())
            }
            Versioned { version } => Err(format!("version {version} is not supported")),
        }
    }
}

impl Transactions {
    /// Charges an entry to the memory budget, and stores it durably.
    pub(super) async fn store(&self, locked: &mut Locked) -> Result<(), ApiError> {
        let open = locked.open();
        if !open.memory.try_grow(open.stored.memory_bytes()) {
            return Err(ApiError::no_memory());
        }
        let value = open.stored.encode();
        append(&self.internal, &locked.entry.id, Some(value), Acks::All).await
    }
}

pub(super) async fn delete(session: &Session, id: &str) -> Result<(), ApiError> {
    append(session, id, None, Acks::Leader).await
}

pub(super) fn exists(session: &Session) -> bool {
    session.metadata().topic_for_describe(TopicRef::Name(TOPIC)).is_some()
}

/// Reads the transactions that were open. What is unreadable is left to time out.
pub(super) async fn load(
    session: &Session,
    stopping: &Shutdown,
) -> Result<HashMap<String, Stored>, ApiError> {
    let mut open = HashMap::new();
    if !exists(session) {
        return Ok(open);
    }
    if let Err(error) = require_syncs(session).await {
        warn!(%error, "failed to set flush.messages=1 for {TOPIC}; without fsync durability, a power failure can roll back open transactions");
    }
    let isolation = Isolation::ReadUncommitted;
    let find = |query| find_offset(session, TOPIC, PARTITION, query, isolation);
    let mut offset = find(OffsetQuery::Earliest).await?;
    let end = find(OffsetQuery::Latest).await?;
    let options = ReadOptions::immediate(1000, 256 * 1024, isolation);
    while offset < end {
        let at = [Position::new(TOPIC.into(), PARTITION, offset)];
        let mut read = read(session, &at, options.clone(), stopping).await?;
        offset = match read.partitions.remove(0) {
            Ok(read) if read.next_offset == offset => break,
            Ok(read) => {
                read.records.into_iter().for_each(|record| apply(&mut open, record));
                read.next_offset
            }
            Err(error) => {
                let Skipped { offsets, cause, .. } = Skipped::of(PARTITION, offset, error)?;
                warn!(cause, "skipping unreadable state; its transactions will time out");
                offsets.end
            }
        };
    }
    Ok(open)
}

/// Earlier releases created the topic without this config. An operator's own value stays.
async fn require_syncs(session: &Session) -> Result<(), ApiError> {
    let (name, value) = SYNC_EACH_RECORD;
    let topic = ConfigOwner::Topic(TOPIC.to_owned());
    let current = configs::describe(session, &topic)?;
    if current.iter().any(|entry| entry.name == name && entry.source == Source::Topic) {
        return Ok(());
    }
    let change = (name.to_owned(), Some(value.to_owned()));
    configs::alter(session, &topic, vec![change], Mode::Apply).await
}

fn apply(open: &mut HashMap<String, Stored>, record: OwnedRecord) {
    let id = String::from_utf8_lossy(&record.key.unwrap_or_default()).into_owned();
    open.remove(&id);
    match record.value.as_deref().map(Stored::decode) {
        Some(Ok(stored)) => drop(open.insert(id, stored)),
        Some(Err(cause)) => {
            warn!(transactional_id = ?id, ?cause, "skipping invalid state; the transaction will time out");
        }
        None => {}
    }
}

async fn append(
    session: &Session,
    id: &str,
    value: Option<Vec<u8>>,
    acks: Acks,
) -> Result<(), ApiError> {
    let failed = |error: &ApiError| ApiError::new(503, format!("cannot write to {TOPIC}: {error}"));
    if !exists(session) {
        create(session).await.map_err(|error| failed(&error))?;
    }
    let record = NewRecord {
        partition: Some(PARTITION),
        key: Some(id.into()),
        value,
        ..NewRecord::default()
    };
    let results = produce(session, TOPIC, vec![record], acks, None).await;
    let written = results.and_then(|mut results| results.remove(0).map_err(Arc::unwrap_or_clone));
    written.map(drop).map_err(|error| failed(&error))
}

async fn create(session: &Session) -> Result<(), ApiError> {
    let configs = CONFIGS.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
    let topic = TopicSpec {
        partitions: 1,
        replication_factor: 1,
        configs,
        ..TopicSpec::with_defaults(TOPIC)
    };
    let permit = session.admin_permit().await;
    let session = session.clone();
    off_thread(move || {
        let request = CreateTopics { topics: vec![topic], mode: Mode::Apply };
        let created = session.create_topics(request, OverQuota::Throttle);
        drop(permit);
        match created.outcomes.into_iter().find_map(|outcome| outcome.result.err()) {
            Some(error) if !exists(&session) => Err(ApiError::new(503, error)),
            _ => Ok(()),
        }
    })
    .await
}

#[cfg(test)]
mod tests {
    use super::*;

    const FIXTURE: &str = include_str!(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../tests/golden/gateway-transaction-v1.json"
    ));

    #[test]
    fn version_1_is_read_and_written() {
        let stored = Stored::decode(FIXTURE.as_bytes()).unwrap();
        assert_eq!(stored.owner().to_string(), "User:pat@127.0.0.1:50000");
        assert_eq!((stored.producer().id.get(), stored.records), (1000, 3));
        assert_eq!(stored.next_sequences()[&("orders".into(), PartitionIndex::new(2))], 1);
        assert_eq!(stored.check.as_ref().unwrap().count, 2);
        assert_eq!(stored.encode(), FIXTURE.trim_end().as_bytes());
    }

    #[test]
    fn a_later_version_or_a_truncated_value_is_refused() {
        assert_eq!(Stored::decode(br#"{"version":2}"#).unwrap_err(), "version 2 is not supported");
        for len in 0..FIXTURE.trim_end().len() {
            assert!(Stored::decode(&FIXTURE.as_bytes()[..len]).is_err());
        }
    }
}
