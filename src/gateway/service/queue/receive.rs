//! Acquires records, with a long poll.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::off_thread;
use highwater_broker::session::Session;
use highwater_broker::share::{
    ShareFetch, ShareFetchLimits, SharePartitionError, ShareRequestError, ShareResponse,
};
use highwater_env::{Backoff, BytePermit, Pool};
use highwater_log::OwnedRecord;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{PartitionIndex, Timestamp};

use super::decode::{Decoded, Decoder};
use super::receiver::{Layout, NO_RECORDS, Partitions, PrepareError, Receiver, ReceiverKey};
use super::{Receipt, Receivers, check_group_id};
use crate::error::ApiError;
use crate::{quotas, reserve, topic_for};

/// Larger values of [`Receive`] are lowered to these.
pub(super) const RECORDS_MAX: usize = 1000;
const BYTES_MAX: usize = 16 << 20;
const WAIT_MAX: Duration = Duration::from_secs(60);

/// One receive returns at most this fraction (1/n) of its memory pool, or else a single record.
const POOL_SHARE: usize = 8;

/// How long a receive without records waits for a partition that is between brokers.
const LEADER_WAIT_MAX: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

const TOPICS_MAX: usize = 100;
const NAME_BYTES_MAX: usize = 255;

/// A request for records.
#[derive(Clone, Debug)]
pub struct Receive {
    pub group: String,
    pub topics: Vec<String>,
    /// Gives the caller a member of its own, which it can close without affecting other workers.
    pub receiver: Option<String>,
    pub records_max: usize,
    /// The limit on the stored batches that contain the records. A larger first one is used alone.
    pub bytes_max: usize,
    /// How long to wait for a first record.
    pub wait: Duration,
}

#[derive(Debug)]
pub struct Received {
    pub deliveries: Vec<Delivery>,
    /// Memory reserved for the records; drop it after them.
    pub memory: BytePermit,
}

/// A record that is locked for the caller.
#[derive(Debug)]
pub struct Delivery {
    pub receipt: Receipt,
    pub topic: Arc<str>,
    pub partition: PartitionIndex,
    pub record: OwnedRecord,
    /// 1 for the first delivery.
    pub delivery_count: i16,
    pub lock_expires_at: Timestamp,
}

impl Receivers {
    /// Locks and returns available records. The wait also ends at shutdown, or if the receiver is
    /// closed. If this is cancelled, the locks that it has taken expire.
    pub async fn receive(
        self: &Arc<Self>,
        session: &Session,
        request: Receive,
    ) -> Result<Received, ApiError> {
        let pool = session.memory_pool(Pool::DecodedRequests);
        let mut limits = request.limits(pool.limit_bytes() / POOL_SHARE);
        let key = request.into_key(session)?;
        let mut layout = authorize(session, &key)?;
        let receiver = self.open(session, key)?;
        let clock = session.clock();
        let deadline = clock.monotonic().saturating_add(limits.wait);
        let mut leader_deadline = None;
        let mut backoff = BACKOFF;
        loop {
            let fetched = tokio::select! {
                biased;
                () = self.stopping.requested() => None,
                fetched = self.fetch(session, &receiver, &layout, limits) => fetched?,
                never = add_new_partitions(session, &receiver, &layout) => match never {},
            };
            let Some(response) = fetched else {
                return Ok(Received { deliveries: Vec::new(), memory: pool.empty_permit() });
            };
            let is_empty = response.partitions.values().all(|result| result.acquired.is_empty());
            let now = clock.monotonic();
            let awaits_leader = session.leaders_can_move()
                && lacks_leader(&response)
                && now < *leader_deadline.get_or_insert(now + LEADER_WAIT_MAX);
            match is_empty.then(|| authorize(session, &receiver.key)) {
                Some(Ok(current)) if current != layout => layout = current,
                Some(Ok(_)) if awaits_leader => backoff.wait(&**clock).await,
                _ => return deliver(session, &receiver, &layout, response).await,
            }
            limits.wait = deadline.saturating_sub(clock.monotonic());
        }
    }

    /// Returns `None` if another request has closed the receiver.
    async fn fetch(
        &self,
        session: &Session,
        receiver: &Receiver,
        layout: &Layout,
        limits: ShareFetchLimits,
    ) -> Result<Option<ShareResponse>, ApiError> {
        if !receiver.has_joined().await {
            self.remove_orphans(session, &receiver.key.group).await;
        }
        let session = quotas::metered(session, 0);
        let fetch = ShareFetch { limits, forgotten: Vec::new() };
        let fetched = match receiver.prepare(layout).await {
            Ok(()) => receiver.request(&session, Partitions::new(), Some(fetch)).finish().await,
            Err(PrepareError::Group(error)) => return Err(error),
            Err(PrepareError::Session(error)) => Err(error),
        };
        match fetched {
            Ok(response) => Ok(Some(response)),
            Err(_) if receiver.closed.is_requested() => Ok(None),
            Err(error) => {
                if error != ShareRequestError::Denied {
                    self.discard(receiver);
                }
                Err(error.into())
            }
        }
    }
}

impl Receive {
    fn limits(&self, memory_bytes: usize) -> ShareFetchLimits {
        ShareFetchLimits {
            wait: self.wait.min(WAIT_MAX),
            bytes_max: self.bytes_max.min(BYTES_MAX).min(memory_bytes).max(1),
            records_max: self.records_max.clamp(1, RECORDS_MAX) as i64,
            ..NO_RECORDS
        }
    }

    fn into_key(self, session: &Session) -> Result<ReceiverKey, ApiError> {
        let Self { group, mut topics, receiver: name, .. } = self;
        check_group_id(&group)?;
        if !(1..=TOPICS_MAX).contains(&topics.len()) {
            return Err(ApiError::new(422, format!("name 1 to {TOPICS_MAX} topics")));
        }
        if name.as_ref().is_some_and(|name| name.len() > NAME_BYTES_MAX) {
            let message = format!("the name of a receiver has at most {NAME_BYTES_MAX} bytes");
            return Err(ApiError::new(422, message));
        }
        topics.sort_unstable();
        topics.dedup();
        Ok(ReceiverKey { principal: session.caller().principal.clone(), group, topics, name })
    }
}

/// Checks the rights on the group and the topics, and looks the topics up.
fn authorize(session: &Session, key: &ReceiverKey) -> Result<Layout, ApiError> {
    session.authorize(Operation::Read, Resource::group(&key.group))?;
    let metadata = session.metadata();
    let find = |name: &String| {
        let topic = topic_for(&metadata, Operation::Read, name)?;
        Ok((topic.id, topic.partitions.len()))
    };
    key.topics.iter().map(find).collect()
}

fn lacks_leader(response: &ShareResponse) -> bool {
    let mut errors = response.partitions.values().filter_map(|result| result.fetch_error);
    errors.any(SharePartitionError::is_transient)
}

/// Gives the share session the partitions that the topics gain, which ends the wait of its fetches.
/// Cancelling such a fetch instead could strand records that it has just locked.
async fn add_new_partitions(session: &Session, receiver: &Receiver, layout: &Layout) -> Infallible {
    let mut known = layout.clone();
    loop {
        session.partitions_added(&known).await;
        let Ok(current) = authorize(session, &receiver.key) else { break };
        // The next fetch prepares again, and reports a lasting cause.
        drop(receiver.prepare(&current).await);
        known = current;
    }
    std::future::pending().await
}

/// Copies the acquired records, and hands back those that cannot be returned. An error is reported
/// only if there is no record to return.
async fn deliver(
    session: &Session,
    receiver: &Receiver,
    layout: &Layout,
    response: ShareResponse,
) -> Result<Received, ApiError> {
    let clock = session.clock();
    let pool = session.memory_pool(Pool::DecodedRequests);
    let bytes = response.record_bytes();
    let lock_ms = response.lock_duration_ms;
    let lock_expires_at = Timestamp::new(clock.wall().get() + i64::from(lock_ms));
    let names = receiver.key.topics.iter().map(|name| Arc::from(name.as_str()));
    let memory = match bytes {
        0 => Ok(pool.empty_permit()),
        // The batches and the copies of their records.
        _ => reserve(session, Pool::DecodedRequests, pool.limit_bytes().min(2 * bytes)).await,
    };
    // A right may have been revoked during the wait.
    let memory = authorize(session, &receiver.key).and(memory);
    let decoder = Decoder {
        member: receiver.id,
        topics: layout.iter().map(|(id, _)| *id).zip(names).collect(),
        lock_expires_at,
        bytes_max: pool.limit_bytes() / POOL_SHARE,
        pool,
    };
    let work = move || decoder.decode(response, memory);
    let Decoded { received, undelivered, error } =
        if bytes == 0 { work() } else { off_thread(work).await };
    if !undelivered.is_empty() {
        // If this fails, their locks expire.
        drop(receiver.request(session, undelivered, None));
    }
    if received.deliveries.is_empty() {
        return error.map_or(Ok(received), Err);
    }
    receiver.add_locks(received.deliveries.len(), lock_ms);
    Ok(received)
}
