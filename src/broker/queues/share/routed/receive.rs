//! The fetch of a routed member.
//!
//! Records are acquired from one leader at a time and without a wait, so none are acquired beyond
//! the limits of the request. To wait, the fetch watches all leaders, which acquires nothing.
//!
//! A request to another broker cannot be withdrawn, so a watch usually outlives the fetch that has
//! started it. All fetches of a group for the same partitions therefore share one.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use highwater_env::{self as env, Shutdown, Sleep};
use highwater_metadata::leaders::NO_LEADER;
use highwater_types::BrokerId;
use parking_lot::Mutex;

use super::Relay;
use super::messages::{PartitionRequest, ServeMember, ServedMember, WatchRecords};
use crate::share::sessions::ShareSession;
use crate::share::{
    Resolver, ShareFetchLimits, SharePartitionError, ShareResponse, TopicIdPartition,
};

/// The delay before a partition is tried again after a transient error, in real time.
const RETRY_BACKOFF: Duration = Duration::from_millis(200);

/// The delay after a watch has led to no records, in real time. Usually another member was faster,
/// but this also keeps a record that cannot be acquired from causing a busy loop.
const MISS_BACKOFF: Duration = Duration::from_millis(10);

type Routes = BTreeMap<BrokerId, Vec<TopicIdPartition>>;

pub(super) struct Receive {
    relay: Arc<Relay>,
    session: Arc<ShareSession>,
    limits: ShareFetchLimits,
    deadline: std::pin::Pin<Box<Sleep>>,
    partitions: Vec<TopicIdPartition>,
    /// The version of the session that has these partitions.
    version: u64,
    /// The partitions that are not used. Each round tries those with a transient error again.
    errors: BTreeMap<TopicIdPartition, SharePartitionError>,
}

/// Why a wait has ended.
enum Wakeup {
    /// This leader may have records.
    Watch(BrokerId),
    Retry,
    End,
}

impl Receive {
    /// The wait counts from this call.
    pub(super) fn new(
        relay: &Arc<Relay>,
        session: Arc<ShareSession>,
        limits: ShareFetchLimits,
        resolver: &Resolver<'_>,
    ) -> Self {
        let state = session.lock();
        let partitions: Vec<_> = state.partitions.keys().copied().collect();
        let version = state.version;
        drop(state);
        let errors = partitions.iter().filter_map(|id| Some((*id, resolver.leader(*id).err()?)));
        let errors = errors.collect();
        let deadline = Box::pin(session.group.delivery.env.clock.sleep(limits.wait));
        Self { relay: Arc::clone(relay), session, limits, deadline, partitions, version, errors }
    }

    /// Adds the records and the errors to `response`.
    pub(super) async fn run(mut self, response: &mut ShareResponse) {
        let served = self.fetch().await;
        // The records may have been acquired after the session had released its others.
        if served.is_some() && self.session.has_ended() {
            return self.relay.release(&self.session);
        }
        for (id, error) in self.errors {
            response.partitions.entry(id).or_default().fetch_error = Some(error);
        }
        let Some(served) = served else { return };
        response.lock_duration_ms = served.lock_duration_ms;
        for partition in served.partitions {
            let entry = response.partitions.entry(partition.id).or_default();
            (entry.records, entry.acquired) = partition.into_records(&self.relay.memory);
        }
    }

    async fn fetch(&mut self) -> Option<ServedMember> {
        let relay = Arc::clone(&self.relay);
        let mut woken_by = None;
        loop {
            let topics_changed = relay.topics_changed.notified();
            self.errors.retain(|_, error| !error.is_transient());
            if let Some(served) = self.round(woken_by).await {
                return Some(served);
            }
            if self.limits.wait.is_zero() {
                return None;
            }
            if woken_by.is_some() {
                self.relay.router.clock().sleep(MISS_BACKOFF).await;
            }
            woken_by = match self.wait(topics_changed).await {
                Wakeup::Watch(leader) => Some(leader),
                Wakeup::Retry => None,
                Wakeup::End => return None,
            };
        }
    }

    /// Tries one leader, and then those of the others that report records. The first is a random
    /// one by default, so that a busy broker cannot starve the others.
    async fn round(&mut self, first: Option<BrokerId>) -> Option<ServedMember> {
        let mut routes = self.routes();
        let random = self.session.group.delivery.env.random.next_u64() as usize;
        let first = first.or_else(|| routes.keys().nth(random.checked_rem(routes.len())?).copied());
        if let Some((leader, partitions)) = first.and_then(|first| routes.remove_entry(&first))
            && let Some(served) = self.acquire(leader, &partitions).await
        {
            return Some(served);
        }
        let mut probes = FuturesUnordered::new();
        for (leader, partitions) in routes {
            let group = self.session.group.name.to_string();
            let request = WatchRecords { group, partitions: partitions.clone(), wait_ms: 0 };
            let call = self.relay.router.call(leader, request);
            probes.push(async move { (leader, partitions, call.await) });
        }
        while let Some((leader, partitions, probed)) = probes.next().await {
            match probed {
                Ok(probed) if probed.has_records => {
                    if let Some(served) = self.acquire(leader, &partitions).await {
                        return Some(served);
                    }
                }
                Ok(probed) => {
                    let failures = probed.failures.iter();
                    self.errors
                        .extend(failures.filter_map(|failed| Some((failed.id, failed.error?))));
                }
                Err(_) => self.set_unavailable(&partitions),
            }
        }
        None
    }

    /// Returns `None` unless records were acquired.
    async fn acquire(
        &mut self,
        leader: BrokerId,
        partitions: &[TopicIdPartition],
    ) -> Option<ServedMember> {
        if self.session.has_ended() {
            return None;
        }
        let request = ServeMember {
            group: self.session.group.name.to_string(),
            member: self.session.member.to_string(),
            partitions: partitions.iter().map(|id| PartitionRequest::new(*id, &[])).collect(),
            records_max: self.limits.records_max,
            bytes_max: self.limits.bytes_max.try_into().unwrap_or(i32::MAX),
        };
        let Ok(served) = self.relay.router.call(leader, request).await else {
            self.set_unavailable(partitions);
            return None;
        };
        let partitions = served.partitions.iter();
        self.errors.extend(partitions.filter_map(|served| Some((served.id, served.fetch_error?))));
        served.partitions.iter().any(|partition| !partition.acquired.is_empty()).then_some(served)
    }

    async fn wait(&mut self, topics_changed: impl Future<Output = ()>) -> Wakeup {
        let routes = self.routes();
        let must_retry = self.errors.values().copied().any(SharePartitionError::is_transient);
        if routes.is_empty() && !must_retry {
            return Wakeup::End;
        }
        let mut watches = FuturesUnordered::new();
        for (leader, partitions) in routes {
            let ended = self.relay.watch(leader, &self.session.group.name, partitions);
            watches.push(async move {
                ended.requested().await;
                leader
            });
        }
        let backoff = self.relay.router.clock().sleep(RETRY_BACKOFF);
        tokio::select! {
            biased;
            () = self.session.changed_since(self.version) => Wakeup::End,
            () = &mut self.deadline => Wakeup::End,
            Some(leader) = watches.next() => Wakeup::Watch(leader),
            () = topics_changed => Wakeup::Retry,
            () = backoff, if must_retry => Wakeup::Retry,
        }
    }

    /// Finds the leaders of the partitions that have no error, and records an error for the rest.
    fn routes(&mut self) -> Routes {
        let image = self.session.group.delivery.metadata.image();
        let mut routes = Routes::new();
        for &id in &self.partitions {
            match id.state(&image).map(|state| state.leader) {
                _ if self.errors.contains_key(&id) => {}
                None => drop(self.errors.insert(id, SharePartitionError::UnknownTopicId)),
                Some(NO_LEADER) => drop(self.errors.insert(id, SharePartitionError::NotLeader)),
                Some(leader) => routes.entry(leader).or_default().push(id),
            }
        }
        routes
    }

    fn set_unavailable(&mut self, partitions: &[TopicIdPartition]) {
        let error = SharePartitionError::LeaderUnavailable;
        self.errors.extend(partitions.iter().map(|id| (*id, error)));
    }
}

/// The wait of one watch. A fetch that waits longer starts another.
const WAIT_MS: i32 = 10_000;

/// Leaves most of a link's requests to other features. Further fetches poll instead.
const WATCHES_MAX: usize = 2_048;
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// A leader, a group and its partitions there.
type Key = (BrokerId, Arc<str>, Vec<TopicIdPartition>);

/// The watches in progress, each with the signal of its end.
#[derive(Debug, Default)]
pub(super) struct Watches(Mutex<HashMap<Key, Shutdown>>);

impl Relay {
    /// Returns a signal that is requested at the latest when one of the partitions has a record to
    /// acquire, or fails.
    pub(super) fn watch(
        self: &Arc<Self>,
        leader: BrokerId,
        group: &Arc<str>,
        partitions: Vec<TopicIdPartition>,
    ) -> Shutdown {
        let key = (leader, Arc::clone(group), partitions);
        let mut watches = self.watches.0.lock();
        if let Some(ended) = watches.get(&key) {
            return ended.clone();
        }
        let this = Arc::clone(self);
        let ended = Shutdown::default();
        let is_admitted = watches.len() < WATCHES_MAX;
        if is_admitted {
            watches.insert(key.clone(), ended.clone());
        }
        let signal = ended.clone();
        // Detached: it ends with the response, or with the timeout of the call.
        drop(env::spawn(async move {
            if is_admitted {
                this.run_watch(key).await;
            } else {
                this.router.clock().sleep(POLL_INTERVAL).await;
            }
            signal.request();
        }));
        ended
    }

    /// The result does not matter: the fetches try all their partitions again.
    async fn run_watch(&self, key: Key) {
        let (leader, group, partitions) = key.clone();
        let request = WatchRecords { group: group.to_string(), partitions, wait_ms: WAIT_MS };
        drop(self.router.call(leader, request).await);
        self.watches.0.lock().remove(&key);
    }
}
