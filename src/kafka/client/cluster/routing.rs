//! Finds the broker for a request, and maintains the metadata cache and the connection pool.

use std::collections::HashMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use highwater_kafka::ErrorCode;
use highwater_types::PartitionIndex;

use super::Cluster;
use crate::{Call, Client, ClientError, ClusterDescription, Coordinated, Topics};

/// After this long without a response, another broker is asked for the metadata.
const METADATA_SILENCE_MAX: Duration = Duration::from_secs(5);

/// The broker that must handle a request.
#[derive(Clone, Copy, Debug)]
pub enum Route<'a> {
    Any,
    /// The broker that the metadata names as the controller.
    Controller,
    /// The broker with this node id.
    Broker(i32),
    /// The leader of a partition.
    Leader(&'a str, PartitionIndex),
    Coordinator(Coordinated<'a>),
}

impl<'a> Route<'a> {
    /// The coordinator of a group.
    pub(crate) fn group(id: &'a str) -> Self {
        Self::Coordinator(Coordinated::Group(id))
    }
}

impl Cluster {
    /// Describes the cluster and the requested topics, without creating any. A topic that does not
    /// exist is an error.
    pub fn describe<'a>(&'a mut self, topics: Topics<'a>) -> Call<'a, ClusterDescription> {
        Box::pin(async move {
            // Later attempts get the whole timeout, since all brokers may be that slow.
            let mut has_alternative = self.brokers.len() > 1;
            let describe = async |client: &mut Client| {
                if std::mem::take(&mut has_alternative) {
                    client.connection.limit_next_timeout(METADATA_SILENCE_MAX);
                }
                client.describe(topics).await
            };
            let described = self.on(Route::Any, describe).await?;
            self.learn(&described);
            Ok(described)
        })
    }

    /// Describes a topic, and lets the broker create it if `auto.create.topics.enable` allows.
    pub async fn auto_create_topic(
        &mut self,
        topic: &str,
    ) -> Result<ClusterDescription, ClientError> {
        let described =
            self.on(Route::Any, async |client| client.auto_create_topic(topic).await).await?;
        self.learn(&described);
        Ok(described)
    }

    /// Takes a connection out of the pool, or opens one. Makes one attempt.
    pub(crate) fn acquire<'a>(
        &'a mut self,
        route: Route<'a>,
    ) -> BoxFuture<'a, Result<Client, ClientError>> {
        Box::pin(async move {
            let address = match route {
                Route::Any => return self.acquire_any().await,
                Route::Controller => match self.controller_address().await? {
                    Some(address) => address,
                    None => return self.acquire_any().await,
                },
                Route::Broker(id) => self.broker_address(id)?,
                Route::Leader(topic, partition) => {
                    self.load_leaders(topic, &[partition]).await?;
                    self.leader_address(topic, partition)?
                }
                Route::Coordinator(of) => self.coordinator_address(of).await?,
            };
            self.acquire_at(&address).await
        })
    }

    pub(super) async fn acquire_at(&mut self, address: &str) -> Result<Client, ClientError> {
        match take_open(&mut self.connections, address) {
            Some(client) => Ok(client),
            None => self.options.open(address).await,
        }
    }

    /// Returns a connection to the pool, unless its last request left it unusable.
    pub(crate) fn release(&mut self, client: Client, error: Option<&ClientError>) {
        if error.is_none_or(|error| error.code().is_some()) {
            self.connections.insert(client.address().to_owned(), client);
        }
    }

    /// Drops the cached metadata that `route` depends on.
    pub(super) fn forget(&mut self, route: Route<'_>) {
        match route {
            Route::Any | Route::Broker(_) => {}
            Route::Controller => self.controller = -1,
            Route::Leader(topic, _) => self.forget_leaders(topic),
            Route::Coordinator(of) => drop(self.coordinators.remove(&coordinator_key(of))),
        }
    }

    pub(crate) fn forget_leaders(&mut self, topic: &str) {
        self.leaders.remove(topic);
    }

    /// Requests the leaders of a topic unless those of `partitions` are cached. Makes one attempt.
    pub(super) async fn load_leaders(
        &mut self,
        topic: &str,
        partitions: &[PartitionIndex],
    ) -> Result<(), ClientError> {
        let known = self.leaders.get(topic);
        if known.is_some_and(|known| partitions.iter().all(|index| known.contains_key(index))) {
            return Ok(());
        }
        match self.refresh(Topics::Named(&[topic])).await {
            // `leader_address` reports this for each partition.
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => {
                self.leaders.remove(topic);
                Ok(())
            }
            result => result,
        }
    }

    /// The address of a partition's leader according to the cache.
    pub(super) fn leader_address(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<String, ClientError> {
        let error = |code| ClientError::refused(format!("{topic}-{partition}"), code);
        let leader = self.leaders.get(topic).and_then(|leaders| leaders.get(&partition));
        let leader = leader.ok_or_else(|| error(ErrorCode::UnknownTopicOrPartition))?;
        self.brokers.get(leader).cloned().ok_or_else(|| error(ErrorCode::LeaderNotAvailable))
    }

    async fn acquire_any(&mut self) -> Result<Client, ClientError> {
        if let Some(client) = take_open(&mut self.connections, &self.preferred) {
            return Ok(client);
        }
        // The preferred broker has probably failed, so it is tried last.
        let mut addresses: Vec<&str> = self.brokers.values().map(String::as_str).collect();
        for address in crate::bootstrap_addresses(&self.options.bootstrap) {
            if !addresses.contains(&address) {
                addresses.push(address);
            }
        }
        addresses.sort_by_key(|address| *address == self.preferred);
        let client = self.options.open(&addresses.join(",")).await?;
        self.preferred = client.address().to_owned();
        Ok(client)
    }

    fn refresh<'a>(&'a mut self, topics: Topics<'a>) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let mut client = self.acquire_any().await?;
            let described = client.describe(topics).await;
            self.release(client, described.as_ref().err());
            self.learn(&described?);
            Ok(())
        })
    }

    /// Caches metadata that came from the preferred broker.
    fn learn(&mut self, described: &ClusterDescription) {
        self.controller = described.controller;
        self.has_several_brokers |= described.brokers.len() > 1;
        match &described.brokers[..] {
            // A Kafka broker that is starting lists no brokers.
            [] => {}
            // The only broker is the one that responded. The address that reached it also works
            // where the advertised one does not, as behind a container's port mapping.
            [only] if !self.has_several_brokers => {
                self.brokers.clear();
                self.brokers.insert(only.id, self.preferred.clone());
            }
            all => {
                let addresses =
                    all.iter().map(|one| (one.id, format!("{}:{}", one.host, one.port)));
                self.brokers.clear();
                self.brokers.extend(addresses);
            }
        }
        for topic in &described.topics {
            let leaders = topic.partitions.iter();
            let leaders = leaders.map(|one| (PartitionIndex::new(one.index), one.leader));
            self.leaders.insert(topic.name.clone(), leaders.collect());
        }
    }

    fn broker_address(&self, id: i32) -> Result<String, ClientError> {
        self.brokers.get(&id).cloned().ok_or_else(|| {
            let ids: Vec<String> = self.brokers.keys().map(i32::to_string).collect();
            ClientError::Broker {
                what: format!("broker {id}"),
                code: ErrorCode::BrokerNotAvailable,
                message: Some(format!("not among the live brokers ({})", ids.join(", "))),
            }
        })
    }

    async fn controller_address(&mut self) -> Result<Option<String>, ClientError> {
        if self.controller < 0 {
            self.refresh(Topics::None).await?;
        }
        Ok(self.brokers.get(&self.controller).cloned())
    }

    async fn coordinator_address(&mut self, of: Coordinated<'_>) -> Result<String, ClientError> {
        let key = coordinator_key(of);
        if let Some(address) = self.coordinators.get(&key) {
            return Ok(address.clone());
        }
        let mut client = self.acquire_any().await?;
        let found = client.coordinator(of).await;
        self.release(client, found.as_ref().err());
        let (id, advertised) = found?;
        let address = self.address_of(id, advertised);
        self.coordinators.insert(key, address.clone());
        Ok(address)
    }

    /// The only broker of a cluster keeps the address that has reached it.
    pub(super) fn address_of(&self, id: i32, advertised: String) -> String {
        match self.brokers.get(&id) {
            Some(address) if !self.has_several_brokers => address.clone(),
            _ => advertised,
        }
    }
}

/// Takes an idle connection, unless the broker has closed it in the meantime. A request on a closed
/// connection would have an unknown outcome, and not every request can be repeated.
pub(super) fn take_open(
    connections: &mut HashMap<String, Client>,
    address: &str,
) -> Option<Client> {
    connections.remove(address).filter(|client| client.connection.is_open())
}

pub(super) fn coordinator_key(of: Coordinated<'_>) -> (i8, String) {
    (of.key_type(), of.key().to_owned())
}
