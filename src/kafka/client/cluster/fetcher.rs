//! Fetches many partitions continuously, with one request in flight per leader, so that no
//! partition waits for an idle or failed broker that does not lead it.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::future::LocalBoxFuture;
use futures_util::stream::FuturesUnordered;
use highwater_env::{Clock, SystemClock};
use highwater_log::Isolation;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex};

use super::Cluster;
use super::partitions::Repeat;
use super::routing::take_open;
use crate::data::{FetchLimits, FetchPosition, FetchedPartition};
use crate::{Client, ClientError, PartitionKey, Topics};

const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The Java consumer's `fetch.max.wait.ms`.
const WAIT: Duration = Duration::from_millis(500);
const RESPONSE_BYTES_MAX: i32 = 8 * 1024 * 1024;
const PARTITION_BYTES_MAX: i32 = 1024 * 1024;

type Outcome = (PartitionKey, Result<FetchedPartition, ClientError>);

/// Something that the fetcher has waited for.
enum Completed {
    Request {
        address: String,
        client: Option<Box<Client>>,
        positions: Vec<FetchPosition>,
        outcomes: Vec<Outcome>,
    },
    Backoff(PartitionKey),
}

pub struct Fetcher {
    cluster: Cluster,
    isolation: Isolation,
    /// The next offset to fetch from each partition.
    positions: BTreeMap<PartitionKey, Offset>,
    detects_truncation: bool,
    /// The epochs with which the positions are checked.
    last_epochs: BTreeMap<PartitionKey, LeaderEpoch>,
    in_flight: FuturesUnordered<LocalBoxFuture<'static, Completed>>,
    /// The partitions that are being fetched or are backing off.
    busy_partitions: BTreeSet<PartitionKey>,
    /// The addresses with a request in flight.
    busy_brokers: BTreeSet<String>,
    ready: VecDeque<Outcome>,
    /// Rotates the partitions of a request, because the first ones can fill the response.
    requests: usize,
}

impl Fetcher {
    pub fn new(
        cluster: Cluster,
        positions: BTreeMap<PartitionKey, Offset>,
        isolation: Isolation,
    ) -> Self {
        Self {
            cluster,
            isolation,
            positions,
            detects_truncation: false,
            last_epochs: BTreeMap::new(),
            in_flight: FuturesUnordered::new(),
            busy_partitions: BTreeSet::new(),
            busy_brokers: BTreeSet::new(),
            ready: VecDeque::new(),
            requests: 0,
        }
    }

    /// Waits for the next response for a partition, which may hold no records; `None` once all
    /// partitions are removed. The caller then calls [`Fetcher::seek`] or [`Fetcher::remove`]. A
    /// partition that fails is fetched again after a pause, with fresh metadata.
    pub async fn next(&mut self) -> Option<Outcome> {
        while !self.positions.is_empty() {
            if let Some((key, result)) = self.ready.pop_front() {
                if result.is_err() {
                    self.back_off(key.clone());
                }
                return Some((key, result));
            }
            if self.detects_truncation {
                self.learn_missing_epochs().await;
            }
            self.send_requests().await;
            if self.ready.is_empty() {
                let completed = self.in_flight.next().await?;
                self.complete(completed);
            }
        }
        None
    }

    /// Has the brokers check the positions from now on (KIP-320). If a log loses fetched records, a
    /// response without records has the offset from which they are gone.
    pub fn detect_truncation(&mut self) {
        self.detects_truncation = true;
    }

    /// Sets the next offset to fetch from a partition.
    pub fn seek(&mut self, key: &PartitionKey, offset: Offset) {
        if let Some(position) = self.positions.get_mut(key) {
            *position = offset;
        }
    }

    /// Stops fetching the partition that [`Fetcher::next`] has just returned.
    pub fn remove(&mut self, key: &PartitionKey) {
        self.positions.remove(key);
    }

    /// Whether a partition may recover from `error` when it is fetched again.
    pub fn is_transient(&self, error: &ClientError) -> bool {
        error.is_transient() || self.cluster.may_repeat(error, Repeat::Safe)
    }

    async fn learn_missing_epochs(&mut self) {
        let unchecked = self.positions.keys().filter(|key| !self.last_epochs.contains_key(*key));
        let mut topics: Vec<&str> = unchecked.map(|key| key.0.as_str()).collect();
        topics.dedup();
        if topics.is_empty() {
            return;
        }
        // The fetches report the cause, and outlast it if they can.
        let Ok(described) = self.cluster.describe(Topics::Named(&topics)).await else { return };
        for topic in &described.topics {
            for partition in &topic.partitions {
                let key = (topic.name.clone(), PartitionIndex::new(partition.index));
                self.last_epochs.entry(key).or_insert(LeaderEpoch::new(partition.leader_epoch));
            }
        }
    }

    /// Sends a request to every idle broker that leads an idle partition.
    async fn send_requests(&mut self) {
        let idle = self.positions.keys().filter(|key| !self.busy_partitions.contains(*key));
        let idle: Vec<PartitionKey> = idle.cloned().collect();
        let mut by_broker: BTreeMap<String, Vec<FetchPosition>> = BTreeMap::new();
        for of_topic in idle.chunk_by(|a, b| a.0 == b.0) {
            let topic = &of_topic[0].0;
            let partitions: Vec<_> = of_topic.iter().map(|(_, index)| *index).collect();
            let (by_leader, unroutable) = self.cluster.group_by_leader(topic, &partitions).await;
            let failed = unroutable.into_iter();
            self.ready.extend(failed.map(|(index, error)| ((topic.clone(), index), Err(error))));
            for (address, led) in by_leader {
                let keys = led.into_iter().map(|index| (topic.clone(), index));
                let positions = keys.map(|key| FetchPosition {
                    offset: self.positions[&key],
                    last_epoch: self.last_epochs.get(&key).copied().unwrap_or(LeaderEpoch::NONE),
                    key,
                });
                by_broker.entry(address).or_default().extend(positions);
            }
        }
        for (address, positions) in by_broker {
            if self.busy_brokers.insert(address.clone()) {
                self.send_request(address, positions);
            }
        }
    }

    fn send_request(&mut self, address: String, mut positions: Vec<FetchPosition>) {
        self.requests = self.requests.wrapping_add(1);
        let first = self.requests % positions.len();
        positions.rotate_left(first);
        self.busy_partitions.extend(positions.iter().map(|position| position.key.clone()));
        let pooled = take_open(&mut self.cluster.connections, &address);
        let options = self.cluster.options.clone();
        let limits = FetchLimits {
            wait: WAIT,
            bytes_max: RESPONSE_BYTES_MAX,
            partition_bytes_max: PARTITION_BYTES_MAX,
            isolation: self.isolation,
        };
        self.in_flight.push(Box::pin(async move {
            let request = async {
                let mut client = match pooled {
                    Some(client) => client,
                    None => options.open(&address).await?,
                };
                let outcomes = client.fetch_partitions(&mut positions, limits).await?;
                Ok::<_, ClientError>((Some(Box::new(client)), outcomes))
            };
            let (client, outcomes) = request.await.unwrap_or_else(|error| {
                let failed =
                    positions.iter().map(|position| (position.key.clone(), Err(error.clone())));
                (None, failed.collect())
            });
            Completed::Request { address, client, positions, outcomes }
        }));
    }

    fn complete(&mut self, completed: Completed) {
        match completed {
            Completed::Backoff(key) => {
                self.cluster.leaders.remove(&key.0);
                self.busy_partitions.remove(&key);
            }
            Completed::Request { address, client, positions, outcomes } => {
                self.busy_brokers.remove(&address);
                if let Some(client) = client {
                    self.cluster.release(*client, None);
                }
                for (position, (key, result)) in positions.into_iter().zip(outcomes) {
                    self.busy_partitions.remove(&key);
                    let code = result.as_ref().err().and_then(ClientError::code);
                    let was_checked = position.last_epoch != LeaderEpoch::NONE;
                    if was_checked && code == Some(ErrorCode::OffsetOutOfRange) {
                        // A restored log does not know the epoch. The offset alone decides then.
                        self.last_epochs.insert(key, LeaderEpoch::NONE);
                        continue;
                    }
                    if was_checked {
                        self.last_epochs.insert(position.key, position.last_epoch);
                    } else if result.is_ok() {
                        self.last_epochs.remove(&key);
                    }
                    self.ready.push_back((key, result));
                }
            }
        }
    }

    fn back_off(&mut self, key: PartitionKey) {
        self.busy_partitions.insert(key.clone());
        let pause = SystemClock::default().sleep(RETRY_BACKOFF);
        self.in_flight.push(Box::pin(async move {
            pause.await;
            Completed::Backoff(key)
        }));
    }
}
