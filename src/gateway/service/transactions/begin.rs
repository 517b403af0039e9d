//! Begins a transaction.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{Session, TransactionRequestError, TxnPartitions, TxnRequester};
use highwater_broker::{CoordinatorError, GATEWAY_TRANSACTIONS};
use highwater_coordinator::TransactionalId;
use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::{InitProducer, TransactionState};
use highwater_env::{Pool, Random, SystemRandom};
use highwater_types::{ProducerId, ProducerIdAndEpoch};

use super::check_back::CALL_TIMEOUT;
use super::journal::{self, Stored, StoredCheck};
use super::outcome::{FIRST_EPOCH, describe};
use super::send::{Sent, TopicRecord, check_records};
use super::{Entry, ID_IN_USE, Integrity, Locked, Open, TOO_MANY_OPEN, Transactions};
use crate::error::ApiError;

const ID_BYTES_MAX: usize = 255;

/// The default timeout of Kafka's producer.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(60);

/// The defaults are RocketMQ's.
const INTERVAL_DEFAULT: Duration = Duration::from_secs(30);
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const CHECKS_DEFAULT: u32 = 15;
const CHECKS_MAX: u32 = 1000;

/// The version of InitProducerId that goes with transaction version 2.
const INIT_VERSION: i16 = 5;

/// Each further attempt takes another move or failure of the coordinator.
const INIT_ATTEMPTS_MAX: usize = 5;

#[derive(Clone, Debug, Default)]
pub struct Begin {
    /// The transactional id, which must be new. By default a random one.
    pub id: Option<String>,
    /// By default 60 s, or the time for all check-backs.
    pub timeout: Option<Duration>,
    pub check: Option<CheckBack>,
}

#[derive(Clone, Debug)]
pub struct CheckBack {
    pub url: String,
    pub interval: Option<Duration>,
    pub checks_max: Option<u32>,
}

impl Transactions {
    /// Begins a transaction with `records`, which may be none.
    pub async fn begin(
        self: &Arc<Self>,
        session: &Session,
        begin: Begin,
        records: Vec<TopicRecord>,
    ) -> Result<Sent, ApiError> {
        let id = begin.id.unwrap_or_else(|| SystemRandom.uuid().to_string());
        check_id(&id)?;
        session.authorize_producer(Some(&id))?;
        let check = begin.check.map(|check| self.plan_checks(check)).transpose()?;
        let timeout_ms = self.timeout_ms(begin.timeout, check.as_ref())?;
        check_records(session, &records, [].into_iter())?;
        self.load().await?;

        let mut locked = self.claim(session, &id)?;
        let deadline = self.now().get() + i64::from(timeout_ms);
        let producer_id = init_producer(session, &id, timeout_ms).await;
        let producer_id = producer_id.inspect_err(|_| self.remove(&locked.entry))?;
        *locked.open = Some(Open {
            stored: Stored::new(session.caller(), producer_id, deadline, check),
            integrity: Integrity::Broken,
            memory: session.memory_pool(Pool::Coordinators).empty_permit(),
        });
        // After a crash, the client must be able to roll back whatever has been written.
        self.store(&mut locked).await?;
        let stored = &locked.open().stored;
        if records.is_empty() || stored.check.is_some() {
            self.add_journal_partition(&id, stored.producer()).await?;
        }
        if !records.is_empty() {
            return self.write(session, &mut locked, records).await;
        }
        locked.open().integrity = Integrity::Intact;
        Ok(Sent { status: locked.open_status(), written: Vec::new() })
    }

    fn plan_checks(&self, check: CheckBack) -> Result<StoredCheck, ApiError> {
        self.allowed_urls.admit(&check.url)?;
        let interval = check.interval.unwrap_or(INTERVAL_DEFAULT.min(self.timeout_max));
        let count_max = check.checks_max.unwrap_or(CHECKS_DEFAULT);
        if !(INTERVAL_MIN..=self.timeout_max).contains(&interval) {
            let min = INTERVAL_MIN.as_millis();
            let max = self.timeout_max.as_millis();
            return Err(ApiError::new(422, format!("check_interval_ms must be {min} to {max}")));
        }
        if !(1..=CHECKS_MAX).contains(&count_max) {
            return Err(ApiError::new(422, format!("max_checks must be 1 to {CHECKS_MAX}")));
        }
        let interval_ms = interval.as_millis() as u32;
        let due = self.now().get() + i64::from(interval_ms);
        Ok(StoredCheck { url: check.url, interval_ms, count_max, count: 0, due })
    }

    fn timeout_ms(
        &self,
        given: Option<Duration>,
        check: Option<&StoredCheck>,
    ) -> Result<i32, ApiError> {
        let interval = check.map(|check| Duration::from_millis(check.interval_ms.into()));
        let for_checks = check
            .zip(interval)
            .map(|(check, interval)| (interval + CALL_TIMEOUT) * (check.count_max + 1));
        let timeout = given.unwrap_or(for_checks.unwrap_or(TIMEOUT_DEFAULT).min(self.timeout_max));
        if !(Duration::from_millis(1)..=self.timeout_max).contains(&timeout) {
            let max = self.timeout_max.as_millis();
            let message = format!("timeout_ms must be 1 to {max} (transaction.max.timeout.ms)");
            return Err(ApiError::new(422, message));
        }
        if interval.is_some_and(|interval| interval >= timeout) {
            let message = "the transaction would time out before its first check-back";
            return Err(ApiError::new(422, message));
        }
        Ok(timeout.as_millis() as i32)
    }

    /// Adds an entry, which its task removes if the transaction does not begin.
    fn claim(self: &Arc<Self>, session: &Session, id: &str) -> Result<Locked, ApiError> {
        let mut entries = self.entries.lock();
        if entries.contains_key(id) {
            return Err(id_in_use(id));
        }
        if entries.len() >= self.open_max {
            let count = entries.len();
            let message =
                format!("{count} transactions are open (highwater.gateway.transactions.max)");
            return Err(ApiError::new(TOO_MANY_OPEN, message));
        }
        let entry = Entry::new(id.to_owned(), session.caller().principal.clone(), None);
        let open = Arc::clone(&entry.open).try_lock_owned().expect("the entry is not shared yet");
        entries.insert(id.to_owned(), Arc::clone(&entry));
        drop(entries);
        self.supervise(Arc::clone(&entry));
        Ok(Locked { entry, open })
    }

    /// For the coordinator, a transaction starts with its first partition, and only then can it be
    /// committed or time out. The journal's partition serves; it gets nothing but a marker. It also
    /// makes the coordinator leave time for a check-back after a restart.
    async fn add_journal_partition(
        &self,
        id: &str,
        producer: ProducerIdAndEpoch,
    ) -> Result<(), ApiError> {
        let metadata = self.internal.metadata();
        let requester = TxnRequester::Broker;
        let partition = metadata
            .partition_for_transaction(GATEWAY_TRANSACTIONS, journal::PARTITION, requester)
            .map_err(|_| ApiError::new(503, format!("{GATEWAY_TRANSACTIONS} was deleted")))?;
        let partitions = TxnPartitions {
            id: TransactionalId::new(id),
            producer,
            partitions: vec![partition],
            requester,
        };
        Ok(self.internal.add_partitions_to_txn(partitions).await?)
    }
}

/// An id must be usable as a path segment without escaping.
fn check_id(id: &str) -> Result<(), ApiError> {
    let is_allowed = |character: char| {
        character.is_ascii_alphanumeric() || matches!(character, '.' | '_' | '-' | ':')
    };
    if id.len() <= ID_BYTES_MAX && id.chars().all(is_allowed) && !matches!(id, "" | "." | "..") {
        return Ok(());
    }
    let message = format!("id must have 1 to {ID_BYTES_MAX} ASCII letters, digits, or . _ - :");
    Err(ApiError::new(422, message))
}

/// Refuses a known id: its producer would be fenced, and the outcome of its transaction lost.
async fn init_producer(
    session: &Session,
    id: &str,
    timeout_ms: i32,
) -> Result<ProducerId, ApiError> {
    let found = session.find_transaction_coordinator().finish().await;
    found.map_err(|error| ApiError::new(503, error))?;
    if describe(session, id).await?.is_some() {
        return Err(id_in_use(id));
    }
    let producer = init_new_producer(session, id, timeout_ms).await?;
    if producer.epoch == FIRST_EPOCH { Ok(producer.id) } else { Err(id_in_use(id)) }
}

/// If the coordinator moves or fails before it responds, the request may have taken effect, and a
/// second one would then bump the epoch. The id was unknown, so its state tells which is the case.
async fn init_new_producer(
    session: &Session,
    id: &str,
    timeout_ms: i32,
) -> Result<ProducerIdAndEpoch, ApiError> {
    for _ in 0..INIT_ATTEMPTS_MAX {
        match session.init_transactional_producer(init_request(id, timeout_ms)).finish().await {
            Err(TransactionRequestError::Unavailable(CoordinatorError::Call(
                CallError::GivenUp,
            ))) => {}
            result => return Ok(result?),
        }
        if let Some(found) = describe(session, id).await? {
            let is_own = found.state == TransactionState::Empty && found.timeout_ms == timeout_ms;
            return if is_own { Ok(found.producer) } else { Err(id_in_use(id)) };
        }
    }
    Err(ApiError::new(503, CallError::GivenUp))
}

pub(crate) fn init_request(id: &str, timeout_ms: i32) -> InitProducer {
    let two_phase = Default::default();
    InitProducer { id: id.into(), timeout_ms, current: None, version: INIT_VERSION, two_phase }
}

fn id_in_use(id: &str) -> ApiError {
    ApiError::new(ID_IN_USE, format!("the id {id} has been used; each transaction needs a new one"))
}
