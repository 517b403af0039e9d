//! Copies records: one fetcher, with one connection and one fetch session, for each leader.
//!
//! A partition waits, is checked against the source (`verify`), and then is part of the session
//! (`append`). Any error makes it wait again, so every reconnect and every new leader is checked.

mod append;
mod schedules;
mod stalls;
mod verify;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use highwater_env::Backoff;
use highwater_kafka_client::mirroring::{FetchLimits, FetchSession};
use highwater_kafka_client::{Client, ClientError, Topics};
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::{LeaderEpoch, Offset, TopicId, TopicPartition};
use tokio::sync::watch;

use self::stalls::Stalls;
use crate::context::{Context, Failure};
use crate::identity::BatchIdentity;
use crate::problem::Problem;
use crate::status::{Following, SourcePartition};

const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_millis(50), Duration::from_secs(2));
/// New partitions wait this long for the fetch in flight.
const WAIT_MAX: Duration = Duration::from_millis(500);
/// Keeps a source that responds at once without any record from occupying the thread.
const EMPTY_ROUND_MIN: Duration = Duration::from_millis(2);
/// After this long without waiting, the commands and the other fetchers get their turn.
const TURN: Duration = Duration::from_millis(10);
const RESPONSE_BYTES_MAX: usize = 8 << 20;

struct Fetcher<'a> {
    context: &'a Context,
    broker: i32,
    assignment: watch::Receiver<()>,
    cursors: HashMap<TopicPartition, Cursor>,
    /// The partitions that are not in the session, and when each is tried again.
    waiting: BTreeMap<TopicPartition, Duration>,
    session: FetchSession,
    /// The next batch of one of these is too large for a response.
    suspects: BTreeSet<TopicPartition>,
    includes_delayed: bool,
    /// The targets of schedules that do not exist here, with the number of the topic listing at
    /// which each was first missed.
    absent_targets: HashMap<TopicId, u64>,
    stalls: Stalls,
    /// The topics in which a log start offset has been raised, and is not durable yet.
    trimmed: BTreeSet<TopicId>,
    turn_began_at: Duration,
}

/// The state of one partition in one leader epoch.
struct Cursor {
    source_id: TopicId,
    leader_epoch: LeaderEpoch,
    following: Following,
    backoff: Backoff,
    /// The last local batch, while it is being fetched again.
    expected: Option<BatchIdentity>,
    /// The source has called this fetch offset out of range.
    out_of_range: Option<Offset>,
    /// The source has done so for an offset within its log, as for an epoch that it does not know.
    omits_last_epoch: bool,
}

/// Why a partition leaves the session.
enum Setback {
    Retry(Problem),
    /// An outcome of a schedule topic waits for its copy.
    Held(Problem),
    Fail(Failure),
}

impl<E: Into<Problem>> From<E> for Setback {
    fn from(error: E) -> Self {
        Self::Retry(error.into())
    }
}

/// Runs a fetcher for each broker while it leads a followed partition. Never returns.
pub(crate) async fn run_all(context: &Context) {
    let mut assignment = context.assignment.subscribe();
    let mut running = FuturesUnordered::new();
    let mut brokers = BTreeSet::new();
    loop {
        let leaders: BTreeSet<_> = {
            let status = context.status.borrow();
            let leaders = status.followed().map(|(_, _, partition)| partition.leader);
            leaders.filter(|leader| status.brokers.contains_key(leader)).collect()
        };
        for broker in leaders.into_iter().filter(|leader| brokers.insert(*leader)) {
            running.push(Fetcher::new(context, broker).run());
        }
        tokio::select! {
            _ = assignment.changed() => {}
            Some(broker) = running.next() => drop(brokers.remove(&broker)),
        }
    }
}

impl<'a> Fetcher<'a> {
    fn new(context: &'a Context, broker: i32) -> Self {
        let mut assignment = context.assignment.subscribe();
        assignment.mark_changed();
        Self {
            context,
            broker,
            assignment,
            cursors: HashMap::new(),
            waiting: BTreeMap::new(),
            session: FetchSession::default(),
            suspects: BTreeSet::new(),
            includes_delayed: false,
            absent_targets: HashMap::new(),
            stalls: Stalls::default(),
            trimmed: BTreeSet::new(),
            turn_began_at: Duration::ZERO,
        }
    }

    /// Returns the broker's id once it leads no followed partition.
    async fn run(mut self) -> i32 {
        let mut backoff = RETRY_BACKOFF;
        while self.reassign() {
            let Err(problem) = self.follow(&mut backoff).await else { break };
            self.session = FetchSession::default();
            self.reassign();
            for name in self.cursors.keys() {
                self.waiting.insert(name.clone(), Duration::ZERO);
                self.with_status(name, |partition| partition.fail(problem.clone()));
            }
            self.context.leaders_stale.notify_one();
            backoff.wait(self.context.timers()).await;
        }
        self.broker
    }

    /// Fetches on one connection until that fails, or no partition is left.
    async fn follow(&mut self, backoff: &mut Backoff) -> Result<(), Problem> {
        let mut client = self.connect().await?;
        while self.reassign() {
            self.verify_due(&mut client).await?;
            self.probe_suspects().await?;
            let began_at = self.context.monotonic();
            let next_retry = self.waiting.values().min();
            let wait = next_retry.map_or(WAIT_MAX, |at| at.saturating_sub(began_at).min(WAIT_MAX));
            if self.session.is_empty() {
                self.context.timers().sleep(wait).await;
                continue;
            }
            if self.fetch(&mut client, wait).await? == 0 {
                self.context.timers().sleep_until(began_at + EMPTY_ROUND_MIN).await;
            }
            *backoff = RETRY_BACKOFF;
        }
        Ok(())
    }

    async fn connect(&self) -> Result<Client, Problem> {
        let address = self.context.status.borrow().brokers.get(&self.broker).cloned();
        let mut client = self.context.source()?.open(&address.unwrap_or_default()).await?;
        let cluster_id = client.describe(Topics::None).await?.cluster_id;
        if cluster_id != self.context.status.borrow().source_cluster_id {
            return Err(Problem::other(format!("broker {} is of another cluster", self.broker)));
        }
        Ok(client)
    }

    /// Returns the number of bytes that it has appended.
    async fn fetch(&mut self, client: &mut Client, wait: Duration) -> Result<usize, Problem> {
        let brokers = self.context.status.borrow().brokers.len().max(2);
        let share = self.context.destination.memory().limit_bytes() / (2 * brokers);
        let bytes_max = share.min(RESPONSE_BYTES_MAX);
        let limits = FetchLimits {
            wait,
            bytes_max: bytes_max as i32,
            // The link is idle for a round trip after each response, also with one partition.
            partition_bytes_max: bytes_max as i32,
            includes_delayed: self.includes_delayed,
        };
        let now = self.context.monotonic();
        self.context.status.borrow_mut().fetching_since.insert(self.broker, now);
        let fetched = self.session.fetch(client, limits).await;
        self.context.status.borrow_mut().fetching_since.remove(&self.broker);
        if fetched.as_ref().is_err_and(ClientError::is_oversized) {
            self.suspects = self.cursors.keys().cloned().collect();
        }
        let fetched = fetched?;
        self.turn_began_at = self.context.monotonic();
        self.context.status.borrow_mut().contacted_at = Some(self.turn_began_at);
        if !self.session.throttle_time.is_zero() {
            let until = &mut self.context.status.borrow_mut().throttled_until;
            *until = Some(self.turn_began_at + self.session.throttle_time).max(*until);
        }
        let mut bytes = 0;
        for (name, result) in fetched {
            self.share_thread().await;
            let Some(position) = self.session.position(&name) else { continue };
            match self.apply(&name, position, result) {
                Ok(appended) => bytes += appended,
                Err(setback) => self.set_back(&name, setback),
            }
        }
        self.context.shared.metrics.copied_bytes.add(bytes as u64);
        self.store_log_starts().await;
        if bytes <= bytes_max / 2 && self.session.throttle_time.is_zero() {
            self.skip_gaps(client).await?;
        }
        Ok(bytes)
    }

    /// Keeps a crash from bringing back deleted records. The logs are synced first, because one
    /// that recovery restarts in the middle of a batch could never take that batch.
    async fn store_log_starts(&mut self) {
        if self.trimmed.is_empty() {
            return;
        }
        let destination = &self.context.destination;
        let image = destination.image();
        let trimmed = std::mem::take(&mut self.trimmed).into_iter();
        let topics: Vec<_> = trimmed.filter_map(|id| image.topic_by_id(id).cloned()).collect();
        if destination.sync(&topics).await.is_ok() {
            // The periodic checkpoint tries again, and reports the failure.
            let _ = destination.persist_log_start_offsets();
        }
    }

    /// Lets the other futures run if this one has had its turn, and applies what they have changed.
    async fn share_thread(&mut self) {
        if self.context.monotonic() > self.turn_began_at + TURN {
            tokio::task::yield_now().await;
            self.turn_began_at = self.context.monotonic();
        }
        self.reassign();
    }

    /// Takes over a new assignment. Returns false if no partition is left.
    fn reassign(&mut self) -> bool {
        if !self.assignment.borrow_and_update().has_changed() {
            return !self.cursors.is_empty();
        }
        let status = self.context.status.borrow();
        let mut previous = std::mem::take(&mut self.cursors);
        let is_live = status.brokers.contains_key(&self.broker);
        let led =
            status.followed().filter(|(_, _, source)| is_live && source.leader == self.broker);
        for (led, following, _) in led {
            let name = led.partition;
            let is_same = |cursor: &Cursor| {
                cursor.leader_epoch == led.leader_epoch
                    && cursor.following.generation == following.generation
            };
            let cursor = previous.remove(&name).filter(is_same).unwrap_or_else(|| {
                self.session.remove(&name);
                self.waiting.insert(name.clone(), Duration::ZERO);
                Cursor::new(status.topics[&name.topic].id, led.leader_epoch, following)
            });
            self.cursors.insert(name, Cursor { following: following.clone(), ..cursor });
        }
        for name in previous.keys() {
            self.session.remove(name);
            self.waiting.remove(name);
        }
        self.includes_delayed =
            self.cursors.values().any(|cursor| cursor.following.delivery.delay_ms() > 0);
        !self.cursors.is_empty()
    }

    fn set_back(&mut self, name: &TopicPartition, setback: Setback) {
        self.session.remove(name);
        let Some(cursor) = self.cursors.get_mut(name) else { return };
        let delay = cursor.backoff.delay();
        cursor.backoff.double();
        self.waiting.insert(name.clone(), self.context.monotonic() + delay);
        let is_delayed = cursor.following.delivery.delay_ms() > 0;
        let problem = match setback {
            Setback::Retry(problem) if is_delayed && problem.cause == Cause::Authorization => {
                problem.during("a delay topic also needs ClusterAction on the cluster")
            }
            Setback::Retry(problem) => {
                self.context.leaders_stale.notify_one();
                problem
            }
            // Its target is usually a moment behind.
            Setback::Held(_) if delay < WAIT_MAX => return,
            Setback::Held(problem) => problem,
            Setback::Fail(failure) => match self.context.fail_topic(&name.topic, &failure) {
                Ok(()) => return,
                Err(problem) => problem.during(failure.reason),
            },
        };
        self.with_status(name, |partition| partition.fail(problem));
    }

    fn with_status<T>(
        &self,
        name: &TopicPartition,
        visit: impl FnOnce(&mut SourcePartition) -> T,
    ) -> Option<T> {
        self.context.status.borrow_mut().partition_mut(name).map(visit)
    }
}

impl Cursor {
    fn new(source_id: TopicId, leader_epoch: LeaderEpoch, following: &Following) -> Self {
        Self {
            source_id,
            leader_epoch,
            following: following.clone(),
            backoff: RETRY_BACKOFF,
            expected: None,
            out_of_range: None,
            omits_last_epoch: false,
        }
    }
}

fn diverged(name: &TopicPartition, how: impl std::fmt::Display) -> Setback {
    Setback::Fail(Failure::new(format!("{name} has diverged from the source: {how}")))
}
