//! Calls on all coordinators, and on those of many groups in one round trip to each.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use highwater_kafka::ErrorCode;

use super::routing::coordinator_key;
use super::{Cluster, Route};
use crate::{Client, ClientError, Coordinated, Topics};

const GROUPS_PER_REQUEST: usize = 100;
/// The groups whose coordinator is missing must not hold up the others for long.
const RETRY_TIME_MAX: Duration = Duration::from_secs(2);

/// Gets the result of one group.
type Visit<'v, 'a, T> = &'v mut dyn FnMut(&'a str, Result<T, ClientError>);

/// Whether every coordinator has contributed to a listing.
#[derive(Debug)]
pub enum Completeness {
    Complete,
    /// A partition of the coordinators' topic has no leader.
    Partial(ClientError),
    /// The caller may not describe the coordinators' topic.
    Unknown,
}

impl Cluster {
    /// Returns the node id and the advertised address of a coordinator.
    pub async fn coordinator(&mut self, of: Coordinated<'_>) -> Result<(i32, String), ClientError> {
        self.on(Route::Any, async |client| client.coordinator(of).await).await
    }

    /// As [`Self::on_every_broker`], but fails unless each partition of `topic` has had the same
    /// leader throughout. A broker has no error for the partitions that it does not lead.
    pub async fn on_every_coordinator<T>(
        &mut self,
        topic: &str,
        mut call: impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<Vec<(i32, T)>, ClientError> {
        let mut deadline = self.deadline();
        loop {
            match self.on_live_coordinators(topic, &mut call).await? {
                (results, Completeness::Complete | Completeness::Unknown) => return Ok(results),
                (_, Completeness::Partial(_)) if deadline.wait_for_retry().await => {}
                (_, Completeness::Partial(error)) => return Err(error),
            }
        }
    }

    /// Starts over if a partition of `topic` has moved meanwhile. It may have gone to a broker that
    /// had responded already.
    pub(crate) async fn on_live_coordinators<T>(
        &mut self,
        topic: &str,
        call: &mut impl AsyncFnMut(&mut Client) -> Result<T, ClientError>,
    ) -> Result<(Vec<(i32, T)>, Completeness), ClientError> {
        let mut deadline = self.deadline();
        loop {
            let before = self.leaders_of(topic).await?;
            let results = self.on_every_broker(&mut *call).await?;
            if self.leaders_of(topic).await? == before {
                return Ok((results, self.completeness(topic, before)));
            }
            if !deadline.wait_for_retry().await {
                let what = format!("the partitions of {topic} keep moving");
                return Err(ClientError::refused(what, ErrorCode::CoordinatorLoadInProgress));
            }
        }
    }

    /// The leader and its epoch for each partition of `topic`; `None` if the topic is hidden.
    async fn leaders_of(&mut self, topic: &str) -> Result<Option<Vec<(i32, i32)>>, ClientError> {
        let topics = match self.describe(Topics::Named(&[topic])).await {
            Ok(described) => described.topics,
            Err(error) => match error.code() {
                Some(ErrorCode::UnknownTopicOrPartition) => Vec::new(),
                Some(ErrorCode::TopicAuthorizationFailed) => return Ok(None),
                _ => return Err(error),
            },
        };
        let partitions = topics.into_iter().flat_map(|topic| topic.partitions);
        Ok(Some(partitions.map(|partition| (partition.leader, partition.leader_epoch)).collect()))
    }

    fn completeness(&self, topic: &str, leaders: Option<Vec<(i32, i32)>>) -> Completeness {
        let Some(leaders) = leaders else { return Completeness::Unknown };
        match leaders.iter().position(|(leader, _)| !self.brokers.contains_key(leader)) {
            Some(index) => {
                let what = format!("the list would be incomplete: {topic}-{index} has no leader");
                Completeness::Partial(ClientError::refused(
                    what,
                    ErrorCode::CoordinatorNotAvailable,
                ))
            }
            None => Completeness::Complete,
        }
    }

    /// Caches the coordinator of each group, given by node id, in place of all others.
    pub(crate) fn replace_group_coordinators<'a>(
        &mut self,
        groups: impl Iterator<Item = (&'a str, i32)>,
    ) {
        self.coordinators.clear();
        for (group, id) in groups {
            if let Some(address) = self.brokers.get(&id) {
                self.coordinators
                    .insert(coordinator_key(Coordinated::Group(group)), address.clone());
            }
        }
    }

    /// Runs `read` with the groups of each coordinator, and again with those that have moved.
    pub(crate) async fn on_coordinators<'a, T>(
        &mut self,
        mut pending: BTreeSet<&'a str>,
        visit: Visit<'_, 'a, T>,
        read: impl AsyncFn(&mut Client, &[&'a str], usize, Visit<'_, 'a, T>) -> Result<(), ClientError>,
    ) {
        let mut deadline = self.deadline().at_most(RETRY_TIME_MAX);
        let mut batch_size = GROUPS_PER_REQUEST;
        while !pending.is_empty() {
            let mut failed = Vec::new();
            let mut is_batch_too_large = false;
            for (address, groups) in self.by_coordinator(&pending, &mut failed).await {
                let mut unread = BTreeSet::from_iter(groups.iter().copied());
                let mut settle = |group: &'a str, result: Result<T, ClientError>| {
                    unread.remove(group);
                    match result {
                        Ok(value) => visit(group, Ok(value)),
                        Err(error) => failed.push((group, error)),
                    }
                };
                let outcome = match self.acquire_at(&address).await {
                    Ok(mut client) => {
                        let outcome = read(&mut client, &groups, batch_size, &mut settle).await;
                        self.release(client, outcome.as_ref().err());
                        outcome
                    }
                    Err(error) => Err(error),
                };
                if let Err(error) = outcome {
                    is_batch_too_large |= batch_size > 1 && !error.is_transient();
                    failed.extend(unread.into_iter().map(|group| (group, error.clone())));
                }
            }
            pending.clear();
            let may_retry = !deadline.has_passed();
            for (group, error) in failed {
                self.forget(Route::group(group));
                if is_batch_too_large || (may_retry && self.is_retriable(&error)) {
                    pending.insert(group);
                } else {
                    visit(group, Err(error));
                }
            }
            if is_batch_too_large {
                batch_size = 1;
            } else if !pending.is_empty() {
                deadline.wait_for_retry().await;
            }
        }
    }

    /// Sorts groups by the address of their coordinator. Adds those without one to `failed`.
    async fn by_coordinator<'a>(
        &mut self,
        groups: &BTreeSet<&'a str>,
        failed: &mut Vec<(&'a str, ClientError)>,
    ) -> BTreeMap<String, Vec<&'a str>> {
        let mut by_address = BTreeMap::<String, Vec<&'a str>>::new();
        let mut unknown = Vec::new();
        for &group in groups {
            match self.coordinators.get(&coordinator_key(Coordinated::Group(group))) {
                Some(address) => by_address.entry(address.clone()).or_default().push(group),
                None => unknown.push(group),
            }
        }
        if unknown.is_empty() {
            return by_address;
        }
        let keys: Vec<_> = unknown.iter().map(|group| Coordinated::Group(group)).collect();
        let mut find = async |client: &mut Client| client.coordinators(&keys).await;
        let found = match self.once(Route::Any, &mut find).await {
            Ok(found) => found,
            Err(error) => keys.iter().map(|_| Err(error.clone())).collect(),
        };
        for (&group, found) in unknown.iter().zip(found) {
            match found {
                Ok((id, advertised)) => {
                    by_address.entry(self.address_of(id, advertised)).or_default().push(group);
                }
                Err(error) => failed.push((group, error)),
            }
        }
        by_address
    }
}

/// Merges the brokers' lists. While a coordinator moves, two brokers can list the same id.
pub(crate) fn merge<T>(lists: Vec<(i32, Vec<T>)>, id: impl Fn(&T) -> &String) -> Vec<T> {
    let mut all: Vec<T> = lists.into_iter().flat_map(|(_, list)| list).collect();
    all.sort_by(|a, b| id(a).cmp(id(b)));
    all.dedup_by(|a, b| id(a) == id(b));
    all
}
