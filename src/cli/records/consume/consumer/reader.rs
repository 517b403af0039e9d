//! Fetches the assigned partitions, hands their records to the command, and tracks what it has
//! confirmed.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, ready};

use highwater_cli_base::CommandError;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, Deadline, Fetcher, PartitionKey};
use highwater_log::Isolation;
use highwater_types::Offset;
use tokio::sync::{mpsc, oneshot};

use super::{DecodedFetch, Delivery, decode};

pub(super) type Offsets = BTreeMap<PartitionKey, Offset>;

#[derive(Debug)]
pub(super) enum ReadError {
    Client(ClientError),
    Unreadable(String),
}

impl From<ReadError> for CommandError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::Client(error) => error.into(),
            ReadError::Unreadable(text) => Self::Failed(text),
        }
    }
}

/// Shared by the futures that read and that commit, which run on one thread.
#[derive(Debug)]
pub(super) struct Reader {
    deliveries: mpsc::Sender<Delivery>,
    pub isolation: Isolation,
    /// The offset of the first record of each partition that has not been written out.
    positions: RefCell<Offsets>,
    /// The delivery that the command is writing.
    unconfirmed: RefCell<Option<(PartitionKey, oneshot::Receiver<Offset>)>>,
}

impl Reader {
    pub fn new(deliveries: mpsc::Sender<Delivery>, isolation: Isolation) -> Self {
        Self {
            deliveries,
            isolation,
            positions: RefCell::default(),
            unconfirmed: RefCell::default(),
        }
    }

    /// Replaces the partitions, and withdraws an unconfirmed delivery.
    pub fn assign(&self, positions: Offsets) {
        self.positions.replace(positions);
        self.unconfirmed.take();
    }

    pub fn positions(&self) -> Offsets {
        self.positions.borrow().clone()
    }

    /// Delivers records until each partition has reached its offset in `ends`. Without `ends` it
    /// never completes, and outlasts an unavailable broker. Cancel safe.
    pub async fn read(&self, cluster: Cluster, ends: Option<&Offsets>) -> Result<(), ReadError> {
        let end = |key: &PartitionKey| ends.map_or(Offset::new(i64::MAX), |ends| ends[key]);
        let mut positions = self.positions();
        positions.retain(|key, position| *position < end(key));
        let mut outage = Outage::default();
        let mut fetcher = Fetcher::new(cluster.fork(), positions, self.isolation);
        if ends.is_none() {
            // A power failure can shorten a log without `fsync`, which new records then refill.
            fetcher.detect_truncation();
        }
        while let Some((key, result)) = fetcher.next().await {
            let fetched = match result {
                Ok(fetched) => fetched,
                Err(error) => {
                    let is_over_limit = outage.begin(key, &error, &cluster) && ends.is_some();
                    if is_over_limit || !fetcher.is_transient(&error) {
                        return Err(ReadError::Client(error));
                    }
                    continue;
                }
            };
            outage.end(&key);
            if fetched.offset < self.positions.borrow()[&key] {
                let name = format!("{}-{}", printable(&key.0), key.1);
                let offset = fetched.offset;
                note(&format!("warning: {name} has lost the records from offset {offset} on"));
            }
            let decoded = decode(fetched, end(&key)).map_err(ReadError::Unreadable)?;
            self.deliver(&key, decoded).await;
            match self.positions.borrow()[&key] {
                position if position >= end(&key) => fetcher.remove(&key),
                position => fetcher.seek(&key, position),
            }
        }
        if ends.is_none() {
            std::future::pending::<()>().await;
        }
        Ok(())
    }

    /// Waits until the command has confirmed or dropped the delivery that it holds. Cancel safe.
    pub async fn settle(&self) {
        poll_fn(|context| {
            let mut unconfirmed = self.unconfirmed.borrow_mut();
            if let Some((key, receipt)) = unconfirmed.as_mut() {
                if let Ok(next) = ready!(Pin::new(receipt).poll(context)) {
                    self.positions.borrow_mut().insert(key.clone(), next);
                }
                *unconfirmed = None;
            }
            Poll::Ready(())
        })
        .await;
    }

    async fn deliver(&self, key: &PartitionKey, decoded: DecodedFetch) {
        let DecodedFetch { records, bytes, next_offset } = decoded;
        if records.is_empty() {
            self.positions.borrow_mut().insert(key.clone(), next_offset);
            return;
        }
        // The command closes the channel only after it has asked the consumer to stop.
        let Ok(permit) = self.deliveries.reserve().await else {
            return std::future::pending().await;
        };
        let (receipt, confirmation) = oneshot::channel();
        self.unconfirmed.replace(Some((key.clone(), confirmation)));
        permit.send(Delivery { partition: key.clone(), records, bytes, next_offset, receipt });
        self.settle().await;
    }
}

/// The partitions that cannot be fetched at present.
#[derive(Debug, Default)]
struct Outage {
    deadlines: BTreeMap<PartitionKey, Deadline>,
    /// Those for which the user has been told.
    reported: BTreeSet<PartitionKey>,
}

impl Outage {
    /// Records a failure, and returns whether the partition has been failing for the timeout. A
    /// leader change is reported only if it takes that long.
    fn begin(&mut self, key: PartitionKey, error: &ClientError, cluster: &Cluster) -> bool {
        let deadline = self.deadlines.entry(key.clone()).or_insert_with(|| cluster.deadline());
        let has_passed = deadline.has_passed();
        if has_passed || error.is_disconnect() || error.code() == Some(ErrorCode::KafkaStorageError)
        {
            if self.reported.is_empty() {
                note(&format!("{}; reconnecting", printable(&error.to_string())));
            }
            self.reported.insert(key);
        }
        has_passed
    }

    fn end(&mut self, key: &PartitionKey) {
        self.deadlines.remove(key);
        if self.reported.remove(key) && self.reported.is_empty() {
            note("reconnected");
        }
    }
}
