//! Reads the offsets of any number of groups, in one round trip to each coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::routing::coordinator_key;
use super::{Cluster, Route};
use crate::{Client, ClientError, CommittedOffsets, Coordinated, ShareOffset};

const GROUPS_PER_REQUEST: usize = 100;
/// The groups whose coordinator is missing must not hold up the others for long.
const RETRY_TIME_MAX: Duration = Duration::from_secs(2);

/// Gets the result of one group.
type Visit<'v, 'a, T> = &'v mut dyn FnMut(&'a str, Result<T, ClientError>);

impl Cluster {
    /// Passes the committed offsets of each group to `visit` once, or why they cannot be read.
    pub async fn committed_of<'a>(
        &mut self,
        groups: BTreeSet<&'a str>,
        mut visit: impl FnMut(&'a str, Result<CommittedOffsets, ClientError>),
    ) {
        self.on_coordinators(groups, &mut visit, async |client, groups, batch_size, visit| {
            client.committed_of(groups, batch_size, visit).await
        })
        .await;
    }

    /// Like [`Self::committed_of`], for share groups.
    pub async fn share_offsets_of<'a>(
        &mut self,
        groups: BTreeSet<&'a str>,
        mut visit: impl FnMut(&'a str, Result<Vec<ShareOffset>, ClientError>),
    ) {
        self.on_coordinators(groups, &mut visit, async |client, groups, batch_size, visit| {
            client.share_offsets_of(groups, batch_size, visit).await
        })
        .await;
    }

    /// Runs `read` with the groups of each coordinator, and again with those that have moved.
    async fn on_coordinators<'a, T>(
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
