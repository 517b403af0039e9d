//! Requests that create, extend, trim and delete topics.
//!
//! Brokers apply a change some time after the controller has accepted it. So that the next command
//! sees the change through any broker, a call of a [`Cluster`] waits until all of them have it.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_kafka::ErrorCode;
use highwater_kafka::codec::{self, topic_name};
use highwater_types::{Offset, PartitionIndex};
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::{
    CreatePartitionsRequest, CreateTopicsRequest, DeleteRecordsRequest, DeleteTopicsRequest,
};

use super::cluster::Repeat;
use super::{Call, Client, ClientError, Cluster, Deadline, Route, Topics};

/// How long to wait for the leaders of a new topic.
const ELECTION_WAIT_MAX: Duration = Duration::from_secs(10);
/// Bounds the wait, because another client can undo the change, as by creating a deleted topic.
const PROPAGATION_WAIT_MAX: Duration = Duration::from_secs(5);

const CREATE_TOPICS_VERSION: i16 = 7;
const DELETE_TOPICS_VERSION: i16 = 6;
/// The first DeleteTopics version that identifies a topic by name or id in a struct.
const DELETE_BY_STATE_FROM: i16 = 6;
const CREATE_PARTITIONS_VERSION: i16 = 3;
const DELETE_RECORDS_VERSION: i16 = 2;

/// The timeout that the broker is given to change a topic.
pub(super) const CHANGE_TIMEOUT_MS: i32 = 30_000;

#[derive(Clone, Debug)]
pub struct NewTopic<'a> {
    pub name: &'a str,
    /// `None` for the broker's default.
    pub partitions: Option<i32>,
    /// `None` for the broker's default.
    pub replication_factor: Option<i16>,
    /// Topic configs that override the defaults.
    pub configs: &'a [(String, String)],
    pub validate_only: bool,
}

impl Cluster {
    pub async fn create_topic(&mut self, topic: &NewTopic<'_>) -> Result<(), ClientError> {
        self.on(Route::Controller, async |client| client.create_topic(topic).await).await?;
        if !topic.validate_only {
            self.await_partition_count(topic.name, |count| count > 0).await;
        }
        Ok(())
    }

    /// Creates a topic whose partitions have the given `replicas`, as node ids.
    pub async fn create_assigned_topic(
        &mut self,
        topic: &NewTopic<'_>,
        replicas: &[Vec<i32>],
    ) -> Result<(), ClientError> {
        self.on(Route::Controller, async |client| client.send_create_topic(topic, replicas).await)
            .await
    }

    pub async fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        self.on(Route::Controller, async |client| client.delete_topic(name).await).await?;
        self.forget_leaders(name);
        self.await_partition_count(name, |count| count == 0).await;
        Ok(())
    }

    /// Raises the partition count of a topic to `total`.
    pub fn create_partitions<'a>(&'a mut self, topic: &'a str, total: i32) -> Call<'a, ()> {
        Box::pin(async move {
            let grown = CreatePartitionsTopic::default()
                .with_name(topic_name(topic))
                .with_count(total)
                .with_assignments(None);
            let request = CreatePartitionsRequest::default()
                .with_topics(vec![grown])
                .with_timeout_ms(CHANGE_TIMEOUT_MS);
            self.on(Route::Controller, async |client| {
                let response = client.connection.call(&request, CREATE_PARTITIONS_VERSION).await?;
                let result = client.connection.require(response.results.first(), "topic")?;
                let message = result.error_message.as_deref();
                ClientError::check(result.error_code, message, || format!("topic {topic}"))
            })
            .await?;
            self.await_partition_count(topic, |count| count >= total.unsigned_abs() as usize).await;
            Ok(())
        })
    }

    /// Deletes the records below an offset in each partition, and returns the new log start
    /// offsets, sorted by partition. [`Offset::NONE`] stands for the high watermark.
    pub async fn delete_records(
        &mut self,
        topic: &str,
        below: &BTreeMap<PartitionIndex, Offset>,
    ) -> Vec<(PartitionIndex, Result<Offset, ClientError>)> {
        let partitions: Vec<PartitionIndex> = below.keys().copied().collect();
        self.on_leaders(topic, &partitions, Repeat::Safe, async |client, led| {
            let offsets: Vec<_> = led.iter().map(|index| (*index, below[index])).collect();
            client.delete_records(topic, &offsets).await
        })
        .await
    }

    /// Waits until every broker reports a partition count that is `expected`; a missing topic has
    /// none. The change has succeeded by now, so a failure only ends the wait.
    async fn await_partition_count(&mut self, topic: &str, expected: impl Fn(usize) -> bool) {
        let count = async |client: &mut Client| match client.describe(Topics::Named(&[topic])).await
        {
            Ok(cluster) => Ok(cluster.partitions().count()),
            Err(error) if error.code() == Some(ErrorCode::UnknownTopicOrPartition) => Ok(0),
            Err(error) => Err(error),
        };
        let mut deadline = self.deadline().at_most(PROPAGATION_WAIT_MAX);
        for id in self.broker_ids() {
            let Ok(mut client) = self.acquire(Route::Broker(id)).await else { continue };
            let mut counted = count(&mut client).await;
            while counted.as_ref().is_ok_and(|count| !expected(*count))
                && deadline.wait_for_retry().await
            {
                counted = count(&mut client).await;
            }
            self.release(client, counted.as_ref().err());
        }
    }
}

impl Client {
    /// Creates a topic and waits, for a bounded time, until this broker knows a leader for each of
    /// its partitions.
    pub async fn create_topic(&mut self, topic: &NewTopic<'_>) -> Result<(), ClientError> {
        self.send_create_topic(topic, &[]).await?;
        if topic.validate_only {
            return Ok(());
        }
        let mut deadline = Deadline::after(ELECTION_WAIT_MAX);
        while !self.has_leaders(topic.name).await? && deadline.wait_for_retry().await {}
        Ok(())
    }

    async fn has_leaders(&mut self, topic: &str) -> Result<bool, ClientError> {
        match self.describe(Topics::Named(&[topic])).await {
            Ok(cluster) => Ok(cluster.partitions().all(|partition| partition.leader >= 0)),
            // This broker's metadata does not include the topic yet.
            Err(ClientError::Broker { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// `replicas` has the node ids for each partition, or is empty.
    async fn send_create_topic(
        &mut self,
        topic: &NewTopic<'_>,
        replicas: &[Vec<i32>],
    ) -> Result<(), ClientError> {
        let assignments = (0..).zip(replicas).map(|(index, nodes)| {
            CreatableReplicaAssignment::default()
                .with_partition_index(index)
                .with_broker_ids(nodes.iter().map(|node| (*node).into()).collect())
        });
        let configs = topic.configs.iter().map(|(key, value)| {
            CreatableTopicConfig::default()
                .with_name(codec::text(key))
                .with_value(Some(codec::text(value)))
        });
        let new = CreatableTopic::default()
            .with_name(topic_name(topic.name))
            .with_num_partitions(topic.partitions.unwrap_or(-1))
            .with_replication_factor(topic.replication_factor.unwrap_or(-1))
            .with_assignments(assignments.collect())
            .with_configs(configs.collect());
        let request = CreateTopicsRequest::default()
            .with_topics(vec![new])
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_validate_only(topic.validate_only);
        let response = self.connection.call(&request, CREATE_TOPICS_VERSION).await?;
        let result = self.connection.require(response.topics.first(), "topic")?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {}", topic.name))
    }

    pub async fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        let mut request = DeleteTopicsRequest::default().with_timeout_ms(CHANGE_TIMEOUT_MS);
        let version =
            self.connection.negotiate_version::<DeleteTopicsRequest>(DELETE_TOPICS_VERSION)?;
        if version >= DELETE_BY_STATE_FROM {
            request.topics = vec![DeleteTopicState::default().with_name(Some(topic_name(name)))];
        } else {
            request.topic_names = vec![topic_name(name)];
        }
        let response = self.connection.call(&request, version).await?;
        let result = self.connection.require(response.responses.first(), "topic")?;
        let message = result.error_message.as_deref();
        ClientError::check(result.error_code, message, || format!("topic {name}"))
    }

    /// Returns the new log start offset of each partition.
    async fn delete_records(
        &mut self,
        topic: &str,
        below: &[(PartitionIndex, Offset)],
    ) -> Result<Vec<(PartitionIndex, Result<Offset, ClientError>)>, ClientError> {
        let partitions = below.iter().map(|(partition, offset)| {
            DeleteRecordsPartition::default()
                .with_partition_index(partition.get())
                .with_offset(offset.get())
        });
        let trimmed = DeleteRecordsTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(partitions.collect());
        let request = DeleteRecordsRequest::default()
            .with_topics(vec![trimmed])
            .with_timeout_ms(CHANGE_TIMEOUT_MS);
        let response = self.connection.call(&request, DELETE_RECORDS_VERSION).await?;
        let results = response.topics.iter().flat_map(|topic| &topic.partitions).map(|result| {
            let partition = PartitionIndex::new(result.partition_index);
            let checked =
                ClientError::check(result.error_code, None, || format!("{topic}-{partition}"));
            (partition, checked.map(|()| Offset::new(result.low_watermark)))
        });
        Ok(results.collect())
    }
}
