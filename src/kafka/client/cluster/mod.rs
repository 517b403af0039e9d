//! A client for a whole cluster: it sends each request to the broker that must handle it, and
//! retries with fresh metadata while leaders and coordinators move.
//!
//! A [`Cluster`] belongs to one task and keeps at most one connection per broker. Its calls are
//! cancel safe: a connection leaves the pool for the duration of a request, so a cancelled request
//! closes it.

mod coordinators;
mod fetcher;
mod partitions;
mod routing;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_env::ByteBudget;
use highwater_kafka::ErrorCode;
use highwater_security::ClientSecurity;
use highwater_types::PartitionIndex;

pub use self::coordinators::Completeness;
pub(crate) use self::coordinators::merge;
pub use self::fetcher::Fetcher;
pub(crate) use self::partitions::Repeat;
pub use self::routing::Route;
use super::connection::Connection;
use super::retry::Deadline;
use super::{Client, ClientError, Connect, Topics};

/// How to reach a cluster.
#[derive(Clone, Debug)]
pub struct ClusterOptions {
    /// A comma-separated list of `host:port`.
    pub bootstrap: String,
    pub client_id: String,
    /// The timeout for connecting, for a silent broker, and for the retries of one call.
    pub timeout: Duration,
    pub security: Arc<ClientSecurity>,
    /// The pool for the responses of a client inside a broker.
    pub memory: Option<Arc<ByteBudget>>,
}

impl ClusterOptions {
    /// Connects to the first of `addresses` that responds. Every connection is opened here.
    pub async fn open(&self, addresses: &str) -> Result<Client, ClientError> {
        let connect =
            Connect { address: addresses, client_id: &self.client_id, timeout: self.timeout };
        let connection = Connection::open(connect, &self.security, self.memory.as_ref()).await?;
        Ok(Client { connection })
    }
}

/// The connections to a cluster and its cached metadata.
#[derive(Debug)]
pub struct Cluster {
    options: ClusterOptions,
    /// The idle connections by address.
    connections: HashMap<String, Client>,
    /// The broker for requests that any broker can handle.
    preferred: String,
    /// The address of each live broker by node id.
    brokers: BTreeMap<i32, String>,
    /// Whether the metadata has ever listed more than one broker.
    pub(crate) has_several_brokers: bool,
    controller: i32,
    /// The leader of each partition by topic; -1 while there is none.
    leaders: HashMap<String, HashMap<PartitionIndex, i32>>,
    /// The address of each coordinator by key type and key.
    coordinators: HashMap<(i8, String), String>,
}

impl Cluster {
    /// Connects to the first bootstrap address that responds and learns the brokers from it.
    pub async fn connect(options: ClusterOptions) -> Result<Self, ClientError> {
        let client = options.open(&options.bootstrap).await?;
        let mut cluster = Self {
            options,
            connections: HashMap::new(),
            preferred: client.address().to_owned(),
            brokers: BTreeMap::new(),
            has_several_brokers: false,
            controller: -1,
            leaders: HashMap::new(),
            coordinators: HashMap::new(),
        };
        cluster.release(client, None);
        cluster.describe(Topics::None).await?;
        Ok(cluster)
    }

    /// A client with the same metadata and no connections yet, for concurrent requests.
    pub fn fork(&self) -> Self {
        Self {
            options: self.options.clone(),
            connections: HashMap::new(),
            preferred: self.preferred.clone(),
            brokers: self.brokers.clone(),
            leaders: self.leaders.clone(),
            coordinators: self.coordinators.clone(),
            ..*self
        }
    }

    /// The node ids of the brokers that were alive at the last metadata request, in order.
    pub fn broker_ids(&self) -> Vec<i32> {
        self.brokers.keys().copied().collect()
    }

    /// The address of each of those brokers.
    pub fn broker_addresses(&self) -> &BTreeMap<i32, String> {
        &self.brokers
    }

    /// Runs `call` on the broker that `route` names, and repeats it until the timeout while it
    /// fails because a leader, coordinator or controller is moving.
    pub async fn on<T>(
        &mut self,
        route: Route<'_>,
        mut call: impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut deadline = self.deadline();
        loop {
            match self.once(route, &mut call).await {
                Ok(value) => return Ok(value),
                Err(error) => self.wait_for_retry(route, error, &mut deadline).await?,
            }
        }
    }

    /// Drops the metadata that may have caused `error`, and returns it if there is no retry.
    fn wait_for_retry<'a>(
        &mut self,
        route: Route<'_>,
        error: ClientError,
        deadline: &'a mut Deadline,
    ) -> BoxFuture<'a, Result<(), ClientError>> {
        let is_retriable = self.is_retriable(&error);
        if is_retriable || error.is_disconnect() {
            self.forget(route);
        }
        Box::pin(async move {
            if is_retriable && deadline.wait_for_retry().await { Ok(()) } else { Err(error) }
        })
    }

    /// Like [`Cluster::on`], without retries.
    pub async fn once<T>(
        &mut self,
        route: Route<'_>,
        call: &mut impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        let mut client = self.acquire(route).await?;
        let result = call(&mut client).await;
        self.release(client, result.as_ref().err());
        result
    }

    /// Runs `call` on every live broker and returns the results by node id. If a broker fails, the
    /// call starts over with the brokers that are alive then.
    pub async fn on_every_broker<T>(
        &mut self,
        mut call: impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<Vec<(i32, T)>, ClientError> {
        let mut deadline = self.deadline();
        'attempt: loop {
            let mut results = Vec::new();
            for id in self.broker_ids() {
                match self.once(Route::Broker(id), &mut call).await {
                    Ok(value) => results.push((id, value)),
                    Err(error) if self.is_retriable(&error) && deadline.wait_for_retry().await => {
                        self.describe(Topics::None).await?;
                        continue 'attempt;
                    }
                    Err(error) => return Err(error),
                }
            }
            return Ok(results);
        }
    }

    /// The time that the retries of a call starting now may take.
    pub fn deadline(&self) -> Deadline {
        Deadline::after(self.options.timeout)
    }

    /// Whether a retry with fresh metadata may succeed. The failure of a broker or its disk counts
    /// only if another broker can take over.
    fn is_retriable(&self, error: &ClientError) -> bool {
        const MOVING: [ErrorCode; 11] = [
            ErrorCode::LeaderNotAvailable,
            ErrorCode::NotLeaderOrFollower,
            ErrorCode::FencedLeaderEpoch,
            ErrorCode::UnknownLeaderEpoch,
            ErrorCode::OffsetNotAvailable,
            ErrorCode::CoordinatorLoadInProgress,
            ErrorCode::CoordinatorNotAvailable,
            ErrorCode::NotCoordinator,
            ErrorCode::NotController,
            ErrorCode::UnstableOffsetCommit,
            ErrorCode::ConcurrentTransactions,
        ];
        const FAILING: [ErrorCode; 6] = [
            ErrorCode::KafkaStorageError,
            ErrorCode::ReplicaNotAvailable,
            ErrorCode::RequestTimedOut,
            ErrorCode::NetworkException,
            ErrorCode::NotEnoughReplicas,
            ErrorCode::NotEnoughReplicasAfterAppend,
        ];
        let is_among = |codes: &[ErrorCode]| error.code().is_some_and(|code| codes.contains(&code));
        is_among(&MOVING)
            || self.has_several_brokers && (error.is_disconnect() || is_among(&FAILING))
    }
}
