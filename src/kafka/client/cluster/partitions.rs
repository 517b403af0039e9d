//! Requests for partition leaders.

use std::collections::BTreeMap;

use futures_util::future::{LocalBoxFuture, join_all};
use highwater_kafka::ErrorCode;
use highwater_log::Isolation;
use highwater_types::{Offset, PartitionIndex};

use super::routing::take_open;
use super::{Cluster, Route};
use crate::{Client, ClientError, FetchFrom, FetchedPartition, ListedPartition, OffsetAt};

/// A result for each of several partitions.
pub(super) type PerPartition<T> = Vec<(PartitionIndex, Result<T, ClientError>)>;

/// Whether a request may be repeated if it is unknown whether it took effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Repeat {
    Safe,
    /// A repeated request would take effect twice.
    OnlyIfRejected,
}

impl Cluster {
    /// Looks up an offset in each of several partitions of a topic. The results are sorted by
    /// partition.
    pub fn list_offsets<'a>(
        &'a mut self,
        topic: &'a str,
        partitions: &'a [PartitionIndex],
        at: OffsetAt,
        isolation: Isolation,
    ) -> LocalBoxFuture<'a, Vec<ListedPartition>> {
        Box::pin(async move {
            self.on_leaders(topic, partitions, Repeat::Safe, async |client, led| {
                client.list_offsets(topic, led, at, isolation).await
            })
            .await
        })
    }

    /// Like [`Cluster::list_offsets`], but fails unless every partition has an offset.
    pub async fn offsets(
        &mut self,
        topic: &str,
        partitions: &[PartitionIndex],
        at: OffsetAt,
        isolation: Isolation,
    ) -> Result<BTreeMap<PartitionIndex, Offset>, ClientError> {
        let mut offsets = BTreeMap::new();
        for (partition, result) in self.list_offsets(topic, partitions, at, isolation).await {
            offsets.insert(partition, result?.offset);
        }
        Ok(offsets)
    }

    pub async fn fetch(&mut self, from: FetchFrom<'_>) -> Result<FetchedPartition, ClientError> {
        let route = Route::Leader(from.topic, from.partition);
        self.on(route, async |client| client.fetch_partition(from).await).await
    }

    /// Runs `call` concurrently on each leader with the partitions that it leads, and repeats it
    /// until the timeout for those whose leader has moved. The results are sorted by partition.
    pub(crate) async fn on_leaders<T>(
        &mut self,
        topic: &str,
        partitions: &[PartitionIndex],
        repeat: Repeat,
        call: impl AsyncFn(&mut Client, &[PartitionIndex]) -> Result<PerPartition<T>, ClientError>,
    ) -> PerPartition<T> {
        let mut deadline = self.deadline();
        let mut results = BTreeMap::new();
        let mut pending = partitions.to_vec();
        loop {
            let (by_leader, unroutable) = self.group_by_leader(topic, &pending).await;
            pending.clear();
            for (partition, error) in unroutable {
                pending.extend(self.is_retriable(&error).then_some(partition));
                results.insert(partition, Err(error));
            }
            for (partition, result) in self.call_leaders(by_leader, &call).await {
                if result.as_ref().is_err_and(|error| self.may_repeat(error, repeat)) {
                    pending.push(partition);
                }
                results.insert(partition, result);
            }
            if !pending.is_empty() {
                self.leaders.remove(topic);
            }
            if pending.is_empty() || !deadline.wait_for_retry().await {
                return results.into_iter().collect();
            }
        }
    }

    /// Groups partitions by the address of their leader, and lists those that have none.
    pub(super) async fn group_by_leader(
        &mut self,
        topic: &str,
        partitions: &[PartitionIndex],
    ) -> (BTreeMap<String, Vec<PartitionIndex>>, Vec<(PartitionIndex, ClientError)>) {
        let loaded = self.load_leaders(topic, partitions).await;
        let mut by_leader = BTreeMap::<_, Vec<_>>::new();
        let mut unroutable = Vec::new();
        for &partition in partitions {
            match loaded.clone().and_then(|()| self.leader_address(topic, partition)) {
                Ok(address) => by_leader.entry(address).or_default().push(partition),
                Err(error) => unroutable.push((partition, error)),
            }
        }
        (by_leader, unroutable)
    }

    /// Returns exactly one result for each partition.
    async fn call_leaders<T>(
        &mut self,
        by_leader: BTreeMap<String, Vec<PartitionIndex>>,
        call: &impl AsyncFn(&mut Client, &[PartitionIndex]) -> Result<PerPartition<T>, ClientError>,
    ) -> PerPartition<T> {
        let options = &self.options;
        let calls = by_leader.iter().map(|(address, led)| {
            let pooled = take_open(&mut self.connections, address);
            async move {
                let mut client = match pooled {
                    Some(client) => client,
                    None => options.open(address).await?,
                };
                let results = call(&mut client, led).await?;
                client.check_complete(led, results.iter().map(|(partition, _)| *partition))?;
                Ok::<_, ClientError>((client, results))
            }
        });
        let mut all = Vec::new();
        for (led, outcome) in by_leader.values().zip(join_all(calls).await) {
            match outcome {
                Ok((client, results)) => {
                    self.release(client, None);
                    all.extend(results);
                }
                Err(error) => all.extend(led.iter().map(|index| (*index, Err(error.clone())))),
            }
        }
        all
    }

    /// Whether to repeat a request that a supposed leader has failed.
    pub(super) fn may_repeat(&self, error: &ClientError, repeat: Repeat) -> bool {
        const MAY_HAVE_TAKEN_EFFECT: [ErrorCode; 3] = [
            ErrorCode::RequestTimedOut,
            ErrorCode::NetworkException,
            ErrorCode::NotEnoughReplicasAfterAppend,
        ];
        let is_rejected = match error.code() {
            Some(code) => !MAY_HAVE_TAKEN_EFFECT.contains(&code),
            None => matches!(error, ClientError::Connect { .. }),
        };
        // A new leader may learn of its partition later than the broker that named it. If the
        // topic is really gone, the next metadata response says so.
        let is_unknown = error.code() == Some(ErrorCode::UnknownTopicOrPartition);
        (is_unknown || self.is_retriable(error)) && (is_rejected || repeat == Repeat::Safe)
    }
}
