//! The receivers of the gateway. Each has a task that sends its heartbeats and expires it.
//!
//! Lock order: the registry, then the activity of a receiver.

use std::collections::HashMap;
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_config::Layers;
use highwater_env as env;
use highwater_env::{Clock, Pool, Shutdown};
use highwater_types::Uuid;
use parking_lot::Mutex;

use super::receiver::{self, Receiver, ReceiverKey};
use super::{TOO_MANY_RECEIVERS, share_groups};
use crate::CLIENT_ID;
use crate::error::ApiError;

const LIMIT_SETTING: &str = "highwater.gateway.queue.receivers.max";

/// A receiver without requests and locks leaves after this time. It is short because no other
/// member fetches the partitions that are assigned to it.
const IDLE_TIMEOUT: Duration = Duration::from_secs(10);

/// The longest time between two checks for that.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// The time until the first heartbeat after the join.
const FIRST_INTERVAL: Duration = Duration::from_millis(500);

/// The memory of a receiver with its task, apart from its names.
const RECEIVER_BYTES: usize = 4 << 10;

/// The share group members that the gateway runs for its callers.
#[derive(Debug)]
pub struct Receivers {
    pub(super) stopping: Shutdown,
    clock: Arc<dyn Clock>,
    count_max: usize,
    registry: Mutex<Registry>,
}

#[derive(Debug, Default)]
struct Registry {
    by_id: HashMap<Uuid, Arc<Receiver>>,
    by_key: HashMap<ReceiverKey, Arc<Receiver>>,
}

/// Keeps a receiver from expiring while a request uses it.
pub(super) struct InUse<'a> {
    receiver: Arc<Receiver>,
    clock: &'a dyn Clock,
}

impl Receivers {
    pub(crate) fn new(layers: Layers<'_>, clock: Arc<dyn Clock>, stopping: Shutdown) -> Arc<Self> {
        Arc::new(Self {
            stopping,
            clock,
            count_max: layers.size(LIMIT_SETTING),
            registry: Mutex::default(),
        })
    }

    /// Closes the caller's receivers with this name, which releases their records. That happens in
    /// this call; the result completes when they have left the group.
    pub fn close(&self, session: &Session, group: &str, name: Option<&str>) -> BoxFuture<()> {
        let principal = &session.caller().principal;
        self.close_where(|Receiver { key, .. }| {
            key.principal == *principal && key.group == group && key.name.as_deref() == name
        })
    }

    /// Closes all receivers of `group` that have no request and no lock, whoever owns them.
    pub(super) async fn close_idle(&self, group: &str) {
        let now = self.clock.monotonic();
        self.close_where(|receiver| {
            receiver.key.group == group && receiver.activity.lock().is_idle(now)
        })
        .await;
    }

    /// Removes the members of `group` that were receivers before a restart. Until their session
    /// timeout they would keep their partitions from other members, and prevent a reset.
    pub(super) async fn remove_orphans(&self, session: &Session, group: &str) {
        let Ok((_, members)) = share_groups::members(session, group).await else { return };
        for member in members.iter().filter(|member| member.client_id == CLIENT_ID) {
            let is_gone = |id| !self.registry.lock().by_id.contains_key(&id);
            if member.member_id.parse().is_ok_and(is_gone) {
                receiver::leave(session, group, &member.member_id).await;
            }
        }
    }

    /// Finds or creates a receiver. At the limit, it replaces the one that has been idle longest.
    pub(super) fn open(
        self: &Arc<Self>,
        session: &Session,
        key: ReceiverKey,
    ) -> Result<InUse<'_>, ApiError> {
        let mut registry = self.registry.lock();
        if let Some(receiver) = registry.by_key.get(&key) {
            return Ok(self.enter(receiver));
        }
        if registry.by_id.len() >= self.count_max {
            let replaced = registry.longest_idle(self.clock.monotonic()).ok_or_else(|| {
                let message = format!("all receivers are in use ({LIMIT_SETTING}); try again");
                ApiError::new(TOO_MANY_RECEIVERS, message)
            })?;
            registry.close(&replaced);
        }
        let names = key.topics.iter().chain([&key.group]).chain(&key.name);
        let bytes = RECEIVER_BYTES + 3 * names.map(String::len).sum::<usize>();
        let memory = session.memory_pool(Pool::ShareDelivery).try_take(bytes);
        let memory = memory.ok_or_else(ApiError::no_memory)?;
        let receiver = Arc::new(Receiver::new(session, key.clone(), memory));
        let in_use = self.enter(&receiver);
        registry.by_id.insert(receiver.id, Arc::clone(&receiver));
        registry.by_key.insert(key, Arc::clone(&receiver));
        // The task is detached. It ends with its receiver or the gateway.
        drop(env::spawn(Arc::clone(self).run(receiver)));
        Ok(in_use)
    }

    /// Finds a receiver of the caller in `group`.
    pub(super) fn find(&self, session: &Session, group: &str, id: Uuid) -> Option<InUse<'_>> {
        let registry = self.registry.lock();
        let receiver = registry.by_id.get(&id)?;
        let ReceiverKey { principal, group: its_group, .. } = &receiver.key;
        (*principal == session.caller().principal && its_group == group)
            .then(|| self.enter(receiver))
    }

    /// Closes a receiver whose share session has failed.
    pub(super) fn discard(&self, receiver: &Receiver) {
        self.registry.lock().close(receiver);
    }

    fn close_where(&self, is_chosen: impl Fn(&Receiver) -> bool) -> BoxFuture<()> {
        let mut registry = self.registry.lock();
        let chosen: Vec<_> =
            registry.by_id.values().filter(|receiver| is_chosen(receiver)).cloned().collect();
        chosen.iter().for_each(|receiver| registry.close(receiver));
        Box::pin(async move {
            for receiver in chosen {
                receiver.left.requested().await;
            }
        })
    }

    /// The caller holds the registry's lock.
    fn enter(&self, receiver: &Arc<Receiver>) -> InUse<'_> {
        receiver.activity.lock().requests += 1;
        InUse { receiver: Arc::clone(receiver), clock: &*self.clock }
    }

    /// At shutdown a receiver stays open, because requests in progress may still acknowledge.
    async fn run(self: Arc<Self>, receiver: Arc<Receiver>) {
        let lifetime = async {
            tokio::select! {
                () = receiver.closed.requested() => {}
                () = self.keep_alive(&receiver) => {}
                // Its receipts now go to the new coordinator, so its locks would only delay
                // records.
                () = receiver.until_group_has_left() => self.discard(&receiver),
            }
            receiver.leave().await;
        };
        tokio::select! {
            () = self.stopping.requested() => {}
            () = lifetime => {}
        }
        receiver.left.request();
    }

    /// Sends heartbeats until the receiver has expired.
    async fn keep_alive(&self, receiver: &Receiver) {
        let mut interval = None;
        loop {
            self.clock.sleep(interval.unwrap_or(FIRST_INTERVAL).min(CHECK_INTERVAL)).await;
            if self.close_if_expired(receiver) {
                return;
            }
            interval = receiver.heartbeat().await;
        }
    }

    fn close_if_expired(&self, receiver: &Receiver) -> bool {
        let mut registry = self.registry.lock();
        let now = self.clock.monotonic();
        let has_expired =
            idle_since(receiver, now).is_some_and(|since| since + IDLE_TIMEOUT <= now);
        if has_expired {
            registry.close(receiver);
        }
        has_expired
    }
}

impl Registry {
    fn close(&mut self, receiver: &Receiver) {
        if self.by_id.remove(&receiver.id).is_some() {
            self.by_key.remove(&receiver.key);
            receiver.close();
        }
    }

    fn longest_idle(&self, now: Duration) -> Option<Arc<Receiver>> {
        let idle =
            self.by_id.values().filter_map(|receiver| Some((idle_since(receiver, now)?, receiver)));
        idle.min_by_key(|(since, _)| *since).map(|(_, receiver)| Arc::clone(receiver))
    }
}

fn idle_since(receiver: &Receiver, now: Duration) -> Option<Duration> {
    let activity = receiver.activity.lock();
    activity.is_idle(now).then_some(activity.last_request)
}

impl Deref for InUse<'_> {
    type Target = Receiver;

    fn deref(&self) -> &Receiver {
        &self.receiver
    }
}

impl Drop for InUse<'_> {
    fn drop(&mut self) {
        let mut activity = self.receiver.activity.lock();
        activity.requests -= 1;
        activity.last_request = self.clock.monotonic();
    }
}
