//! The task of a consumer. It runs the commands of the client one at a time, and between them auto
//! commits, hands over revoked partitions and sends heartbeats.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::OffsetQuery;
use highwater_broker::session::{Session, TopicRef};
use highwater_broker::topics::is_internal;
use highwater_coordinator::groups::plain_member::{Assignment, Report, Sender};
use highwater_env::{BytePermit, Pool};
use highwater_observe::debug;
use highwater_types::TopicId;
use tokio::sync::{OwnedSemaphorePermit, mpsc, oneshot};

use super::coordinator::{MemberIds, readable};
use super::positions::{Assigned, Mode};
use super::{Commit, ILLEGAL_STATE, OffsetReset, Partition, Shared, Subscription};
use crate::error::ApiError;

/// The time between rounds of background work. A heartbeat within the process is cheap, and is the
/// only way to learn of a rebalance, so this is far below the interval that the coordinator asks
/// for.
const INTERVAL: Duration = Duration::from_millis(500);

/// The estimated memory of a consumer with its task, and of each of its partitions.
const CONSUMER_BYTES: usize = 8 * 1024;
const PARTITION_BYTES: usize = 256;

/// A rebalance takes several heartbeats, so for some time after a change they are more frequent.
const REBALANCE_INTERVAL: Duration = Duration::from_millis(50);
const REBALANCE_DURATION: Duration = Duration::from_secs(3);

/// The most heartbeats in one round. Each one after the first confirms a change.
const HEARTBEATS_MAX: usize = 4;

#[derive(Debug)]
pub(super) struct Request {
    pub(super) session: Session,
    pub(super) command: Command,
    pub(super) reply: oneshot::Sender<Result<(), ApiError>>,
}

#[derive(Debug)]
pub(super) enum Command {
    Subscribe(Subscription),
    Assign(Vec<Partition>),
    Unsubscribe,
    Commit(Vec<Commit>),
    CommitPositions,
    Close,
}

#[derive(Debug)]
pub(super) struct Member {
    /// The session of the latest command, whose rights the background work uses.
    session: Session,
    shared: Arc<Shared>,
    ids: MemberIds,
    /// `None` without a subscription.
    membership: Option<Membership>,
    /// When the next round of background work is due, on the monotonic clock.
    next_round: Duration,
    memory: BytePermit,
    _slot: OwnedSemaphorePermit,
}

impl Member {
    pub(super) fn new(
        session: &Session,
        shared: Arc<Shared>,
        ids: MemberIds,
        slot: OwnedSemaphorePermit,
    ) -> Result<Self, ApiError> {
        let memory = session.memory_pool(Pool::Coordinators).empty_permit();
        let mut member = Self {
            session: session.clone(),
            shared,
            ids,
            membership: None,
            next_round: Duration::ZERO,
            memory,
            _slot: slot,
        };
        member.reserve(0)?;
        Ok(member)
    }

    pub(super) async fn run(mut self, mut requests: mpsc::Receiver<Request>) {
        let clock = Arc::clone(self.session.clock());
        let stopping = self.shared.stopping.clone();
        let closing = loop {
            let has_work = !matches!(self.mode(), Mode::Unsubscribed);
            let request = tokio::select! {
                biased;
                () = stopping.requested() => None,
                () = clock.sleep_until(self.next_round), if has_work => {
                    self.work_in_background().await;
                    continue;
                }
                request = requests.recv() => request,
            };
            let Some(Request { session, command, reply }) = request else { break None };
            self.session = session;
            let is_last = matches!(command, Command::Close);
            let result = self.execute(command).await;
            if is_last {
                break Some((reply, result));
            }
            // The client may have disconnected.
            let _ = reply.send(result);
        };
        self.give_up_partitions().await;
        // The slot must be free when the client learns that the consumer has ended.
        drop(self);
        if let Some((reply, result)) = closing {
            let _ = reply.send(result);
        }
    }

    async fn work_in_background(&mut self) {
        self.auto_commit().await;
        let result = self.reconcile().await;
        let has_failed = result.is_err();
        self.shared.positions.lock().failure = result.err();
        if has_failed {
            self.shared.changes.send_replace(());
        }
        self.schedule();
    }

    fn schedule(&mut self) {
        let now = self.session.clock().monotonic();
        let interval = self.membership.as_ref().map(|membership| membership.interval(now));
        self.next_round = now + interval.map_or(INTERVAL, |interval| interval.min(INTERVAL));
    }

    async fn execute(&mut self, command: Command) -> Result<(), ApiError> {
        match command {
            Command::Subscribe(Subscription::Topics(topics)) if topics.is_empty() => {}
            Command::Assign(partitions) if partitions.is_empty() => {}
            Command::Unsubscribe | Command::Close => {}
            Command::Subscribe(subscription) => return self.subscribe(subscription).await,
            Command::Assign(partitions) => return self.assign(partitions).await,
            Command::Commit(commits) => return self.commit_for_client(commits).await,
            Command::CommitPositions => {
                let delivered = self.shared.positions.lock().delivered();
                return self.commit_for_client(self.of_existing_topics(delivered)).await;
            }
        }
        self.shared.positions.lock().acknowledge();
        self.give_up_partitions().await;
        Ok(())
    }

    /// After an error, the previous subscription still applies.
    async fn subscribe(&mut self, subscription: Subscription) -> Result<(), ApiError> {
        let previous = self.mode();
        match &previous {
            Mode::Unsubscribed => {}
            Mode::Subscribed(previous) if previous.is_pattern() == subscription.is_pattern() => {}
            Mode::Subscribed(_) | Mode::Manual => return Err(mutually_exclusive()),
        }
        subscription.check()?;
        self.reserve(subscription.memory_bytes())?;
        let subscription = Arc::new(subscription);
        match &mut self.membership {
            Some(membership) => membership.subscribe(Arc::clone(&subscription)),
            None => {
                self.shared.group(&self.session).remove_members_of_previous_runs(self.ids).await;
                let id = self.ids.generate(&self.session);
                self.membership = Some(Membership::new(id, Arc::clone(&subscription)));
            }
        }
        self.shared.positions.lock().mode = Mode::Subscribed(subscription);
        let result = self.reconcile().await;
        match (&result, previous, &mut self.membership) {
            (Ok(()), ..) => self.shared.positions.lock().failure = None,
            (Err(_), Mode::Subscribed(previous), Some(membership)) => {
                membership.subscribe(Arc::clone(&previous));
                self.shared.positions.lock().mode = Mode::Subscribed(previous);
            }
            (Err(_), ..) => self.give_up_partitions().await,
        }
        self.schedule();
        result
    }

    async fn assign(&mut self, partitions: Vec<Partition>) -> Result<(), ApiError> {
        if self.membership.is_some() {
            return Err(mutually_exclusive());
        }
        let metadata = self.session.metadata();
        let mut topic_ids = BTreeMap::new();
        for partition in partitions {
            let topic_id = readable(&metadata, &partition)?.topic_id;
            topic_ids.insert(partition, topic_id);
        }
        self.reserve(
            topic_ids.keys().map(|partition| PARTITION_BYTES + partition.topic.len()).sum(),
        )?;
        // They would keep this consumer from committing.
        self.shared.group(&self.session).remove_members_of_previous_runs(self.ids).await;
        self.shared.positions.lock().acknowledge();
        self.auto_commit().await;
        self.shared.positions.lock().mode = Mode::Manual;
        self.set_assignment(topic_ids).await;
        self.shared.positions.lock().release_revoked();
        Ok(())
    }

    async fn set_assignment(&self, partitions: BTreeMap<Partition, TopicId>) {
        let mut assignment = BTreeMap::new();
        for (partition, topic_id) in partitions {
            // Records that arrive before the first poll must not be skipped.
            let needs_end = self.shared.options.offset_reset == OffsetReset::Latest
                && !self.shared.positions.lock().has(&partition, topic_id);
            let initial_end = match needs_end {
                true => self.shared.find(&self.session, &partition, OffsetQuery::Latest).await.ok(),
                false => None,
            };
            assignment.insert(partition, Assigned { topic_id, initial_end });
        }
        self.shared.positions.lock().assign(assignment, self.session.clock().monotonic());
        self.shared.changes.send_replace(());
    }

    async fn give_up_partitions(&mut self) {
        self.auto_commit().await;
        {
            let mut positions = self.shared.positions.lock();
            positions.release_all();
            positions.mode = Mode::Unsubscribed;
            positions.failure = None;
        }
        self.shared.changes.send_replace(());
        if let Some(membership) = self.membership.take() {
            self.shared.group(&self.session).leave(membership.identity().0).await;
        }
        self.memory.resize(self.base_bytes());
    }

    async fn commit_for_client(&mut self, commits: Vec<Commit>) -> Result<(), ApiError> {
        self.commit(&commits).await?;
        let mut positions = self.shared.positions.lock();
        commits.iter().for_each(|commit| positions.committed(commit));
        Ok(())
    }

    /// A commit that can never succeed is given up, as in Kafka's clients.
    async fn auto_commit(&self) {
        let due = self.shared.positions.lock().due();
        if self.shared.options.auto_commit && !due.is_empty() {
            let mut commits = self.of_existing_topics(due.clone());
            let metadata = self.session.metadata();
            commits.retain(|commit| readable(&metadata, &commit.partition).is_ok());
            if let Err(error) = self.commit(&commits).await {
                debug!(%error, "auto commit of a gateway consumer failed");
                if error.is_retriable() {
                    return;
                }
            }
        }
        let mut positions = self.shared.positions.lock();
        due.iter().for_each(|(commit, _)| positions.settle(commit));
    }

    async fn commit(&self, commits: &[Commit]) -> Result<(), ApiError> {
        let member = self.membership.as_ref().map(Membership::identity);
        self.shared.group(&self.session).commit(member, commits).await
    }

    /// A position in a deleted topic must not be committed for a new topic with the same name.
    fn of_existing_topics(&self, commits: Vec<(Commit, TopicId)>) -> Vec<Commit> {
        let metadata = self.session.metadata();
        let existing = commits.into_iter().filter(|(_, id)| metadata.has_topic_id(*id));
        existing.map(|(commit, _)| commit).collect()
    }

    fn mode(&self) -> Mode {
        self.shared.positions.lock().mode.clone()
    }

    /// Makes sure that `bytes` of a subscription or an assignment are charged to the budget.
    fn reserve(&mut self, bytes: usize) -> Result<(), ApiError> {
        let bytes = self.base_bytes() + bytes;
        if self.memory.try_grow(bytes) { Ok(()) } else { Err(ApiError::no_memory()) }
    }

    /// A front end may keep another copy of the group id.
    fn base_bytes(&self) -> usize {
        CONSUMER_BYTES + 2 * self.shared.options.group.len()
    }

    /// Sends heartbeats until one changes nothing. Does nothing without a subscription.
    async fn reconcile(&mut self) -> Result<(), ApiError> {
        let Some(mut membership) = self.membership.take() else { return Ok(()) };
        let mut result = Ok(true);
        for _ in 0..HEARTBEATS_MAX {
            result = self.heartbeat(&mut membership).await;
            if !matches!(result, Ok(true)) {
                break;
            }
        }
        let partition_bytes = membership.target.len() * PARTITION_BYTES;
        let bytes = membership.subscription.memory_bytes() + partition_bytes;
        self.memory.resize(self.base_bytes() + bytes);
        self.membership = Some(membership);
        result.map(drop)
    }

    /// Returns true if the assignment has changed.
    async fn heartbeat(&self, membership: &mut Membership) -> Result<bool, ApiError> {
        let now = self.session.clock().monotonic();
        let mut owned = membership.target.clone();
        {
            let mut positions = self.shared.positions.lock();
            positions.release_finished(now);
            owned.extend(positions.revoked().map(|(at, cursor)| (cursor.topic_id, at.index)));
        }
        // After a failure it is unknown what the coordinator has received.
        let is_news = membership.reported.take().is_none_or(|reported| reported != owned);
        let report = is_news.then(|| membership.report(&owned));
        let group = self.shared.group(&self.session);
        let Some(response) = group.heartbeat(membership.identity(), report).await? else {
            membership.epoch = Sender::JOIN_EPOCH;
            membership.target = Assignment::new();
            self.shared.positions.lock().release_all();
            self.shared.changes.send_replace(());
            return Ok(true);
        };
        membership.epoch = response.member_epoch;
        membership.reported = Some(owned);
        membership.interval_max = Duration::from_millis(response.interval_ms.unsigned_abs().into());
        if is_news {
            membership.changed_at = now;
        }
        let Some(target) = response.assignment else { return Ok(false) };
        let has_changed = target != membership.target;
        membership.target = target;
        if has_changed {
            self.set_assignment(self.partitions_to_read(membership)).await;
        }
        Ok(has_changed)
    }

    /// A pattern can match topics that the caller cannot see, if another member resolved it.
    fn partitions_to_read(&self, membership: &Membership) -> BTreeMap<Partition, TopicId> {
        let is_pattern = membership.subscription.is_pattern();
        let metadata = self.session.metadata();
        let mut names = BTreeMap::new();
        let name_of = |id| {
            let name = metadata.topic_for_describe(TopicRef::Id(id))?.name.as_str();
            (!is_pattern || !is_internal(name)).then(|| Arc::<str>::from(name))
        };
        let partitions = membership.target.iter().filter_map(|&(id, index)| {
            let topic = names.entry(id).or_insert_with(|| name_of(id)).clone()?;
            Some((Partition { topic, index }, id))
        });
        partitions.collect()
    }
}

fn mutually_exclusive() -> ApiError {
    let message = "topics, a pattern and assigned partitions are mutually exclusive; delete the \
                   subscription first";
    ApiError::new(ILLEGAL_STATE, message)
}

/// The member's side of the consumer protocol: it follows the assignment in the responses, and
/// reports a revoked partition as owned until the client has finished with it.
#[derive(Debug)]
struct Membership {
    id: String,
    epoch: i32,
    subscription: Arc<Subscription>,
    /// The coordinator's latest assignment.
    target: Assignment,
    /// The partitions last reported as owned; `None` if the coordinator needs a full report.
    reported: Option<Assignment>,
    /// The longest interval that the coordinator allows.
    interval_max: Duration,
    /// When the member last sent a report, on the monotonic clock.
    changed_at: Duration,
}

impl Membership {
    fn new(id: String, subscription: Arc<Subscription>) -> Self {
        Self {
            id,
            epoch: Sender::JOIN_EPOCH,
            subscription,
            target: Assignment::new(),
            reported: None,
            interval_max: Duration::MAX,
            changed_at: Duration::ZERO,
        }
    }

    /// The member id and the member epoch.
    fn identity(&self) -> (&str, i32) {
        (&self.id, self.epoch)
    }

    fn subscribe(&mut self, subscription: Arc<Subscription>) {
        self.subscription = subscription;
        self.reported = None;
    }

    /// The time until the next heartbeat, at most.
    fn interval(&self, now: Duration) -> Duration {
        match now < self.changed_at + REBALANCE_DURATION {
            true => self.interval_max.min(REBALANCE_INTERVAL),
            false => self.interval_max,
        }
    }

    fn report<'a>(&'a self, owned: &'a Assignment) -> Report<'a> {
        match &*self.subscription {
            Subscription::Topics(topics) => Report { topics, pattern: "", owned },
            Subscription::Pattern(pattern) => Report { topics: &[], pattern, owned },
        }
    }
}
