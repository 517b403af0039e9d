//! Requests that change topics and configs, and that describe brokers.
//!
//! Brokers apply a change some time after the controller has accepted it. So that the next command
//! sees the change through any broker, a call on topics waits until all of them have it.

use std::time::Duration;

use highwater_kafka::ErrorCode;

use super::{Cluster, Route};
use crate::{
    Client, ClientError, ConfigChange, ConfigEntry, ConfigResource, LogDirDescription, NewTopic,
    Topics,
};

/// Bounds the wait, because another client can undo the change, as by creating a deleted topic.
const PROPAGATION_WAIT_MAX: Duration = Duration::from_secs(5);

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

    /// Deletes a topic with all its records.
    pub async fn delete_topic(&mut self, name: &str) -> Result<(), ClientError> {
        self.on(Route::Controller, async |client| client.delete_topic(name).await).await?;
        self.leaders.remove(name);
        self.await_partition_count(name, |count| count == 0).await;
        Ok(())
    }

    /// Raises the partition count of a topic to `total`.
    pub async fn create_partitions(&mut self, topic: &str, total: i32) -> Result<(), ClientError> {
        self.on(Route::Controller, async |client| client.create_partitions(topic, total).await)
            .await?;
        self.await_partition_count(topic, |count| count >= total.unsigned_abs() as usize).await;
        Ok(())
    }

    /// The configs of a resource with their sources and synonyms, sorted by name.
    pub async fn describe_configs(
        &mut self,
        resource: ConfigResource<'_>,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let route = resource.broker().map_or(Route::Any, Route::Broker);
        self.on(route, async |client| client.describe_configs(resource).await).await
    }

    /// Applies all `changes` or none (KIP-339). Does not wait for other brokers to apply them.
    pub async fn alter_configs(
        &mut self,
        resource: ConfigResource<'_>,
        changes: &[ConfigChange],
    ) -> Result<(), ClientError> {
        let route = resource.broker().map_or(Route::Controller, Route::Broker);
        self.on(route, async |client| client.alter_configs(resource, changes).await).await
    }

    /// The largest batch that a topic accepts; `None` if the broker does not report it.
    pub async fn batch_limit(&mut self, topic: &str) -> Result<Option<usize>, ClientError> {
        self.on(Route::Any, async |client| client.batch_limit(topic).await).await
    }

    /// The log directories of each broker, by node id.
    pub async fn describe_log_dirs(
        &mut self,
    ) -> Result<Vec<(i32, Vec<LogDirDescription>)>, ClientError> {
        self.on_every_broker(Client::describe_log_dirs).await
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
