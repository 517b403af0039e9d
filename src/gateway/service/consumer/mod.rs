//! A Kafka consumer inside the broker: a member of a consumer group, or a reader of partitions that
//! were assigned by hand.
//!
//! It uses the consumer protocol (KIP-848). The coordinator then computes the assignment, so the
//! member fits into a group of classic consumers whatever assignors they have in common.
//!
//! A task (`member`) owns the membership and sends every heartbeat and commit, so they never race.
//! It shares the `positions` with the callers, who read in `poll`. A record is first *delivered*,
//! which moves the position, and later *acknowledged*, which lets auto commit save the position.

mod coordinator;
mod member;
mod poll;
mod positions;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_broker::session::{MetadataView, Session};
use highwater_broker::topics::is_internal;
use highwater_broker::{OffsetQuery, off_thread};
use highwater_config::Layers;
use highwater_coordinator::groups::plain_member::FetchedOffset;
use highwater_coordinator::pattern::Pattern;
use highwater_env::Shutdown;
use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::{Offset, PartitionIndex, TopicName};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, mpsc, oneshot, watch};

use self::coordinator::{Group, MemberIds};
use self::member::{Command, Member, Request};
pub use self::poll::{Delivery, PollOptions, Polled, PolledPartition};
use self::positions::Positions;
use super::BackgroundTasks;
use super::error::ApiError;
use super::read::{NextOffset, Position, add_epochs, find_offset};

/// Confluent's code for an operation that the state of the consumer does not allow.
pub const ILLEGAL_STATE: u32 = 40903;

const TOO_MANY_CONSUMERS: u32 = 42902;
const CONSUMERS_MAX: &str = "highwater.gateway.consumers.max";

/// The longest string in a record of the coordinator.
const GROUP_BYTES_MAX: usize = i16::MAX as usize;

/// Opens the consumers of all APIs, up to a limit.
#[derive(Debug)]
pub struct Consumers {
    slots: Arc<Semaphore>,
    limit: usize,
    member_ids: MemberIds,
    tasks: BackgroundTasks,
    stopping: Shutdown,
}

#[derive(Clone, Debug)]
pub struct ConsumerOptions {
    pub group: String,
    pub offset_reset: OffsetReset,
    /// Whether acknowledged positions are committed.
    pub auto_commit: bool,
    pub isolation: Isolation,
}

/// Where to read a partition without a valid offset (`auto.offset.reset`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Earliest,
    Latest,
    /// Polls fail until a seek.
    None,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub topic: Arc<str>,
    pub index: PartitionIndex,
}

#[derive(Clone, Debug)]
pub struct Commit {
    pub partition: Partition,
    pub next: NextOffset,
    pub metadata: String,
}

#[derive(Clone, Copy, Debug)]
pub enum SeekTarget {
    Offset(Offset),
    Query(OffsetQuery),
}

/// All methods are cancel safe, and use the rights of the session that they are given. When it is
/// dropped or the gateway stops, the consumer auto commits what was acknowledged and leaves.
#[derive(Debug)]
pub struct Consumer {
    shared: Arc<Shared>,
    requests: mpsc::Sender<Request>,
    /// One permit, which a poll holds until its delivery has ended.
    poll_turn: Arc<Semaphore>,
}

/// What a consumer shares with its task.
#[derive(Debug)]
struct Shared {
    options: ConsumerOptions,
    positions: Mutex<Positions>,
    /// Signals a change of the assignment, a seek, or a failed heartbeat.
    changes: watch::Sender<()>,
    stopping: Shutdown,
}

impl Consumers {
    pub fn new(settings: Layers<'_>, tasks: &BackgroundTasks, stopping: &Shutdown) -> Arc<Self> {
        let limit = settings.size(CONSUMERS_MAX).min(Semaphore::MAX_PERMITS);
        Arc::new(Self {
            slots: Arc::new(Semaphore::new(limit)),
            limit,
            member_ids: MemberIds::new(),
            tasks: tasks.clone(),
            stopping: stopping.clone(),
        })
    }

    pub fn open(&self, session: &Session, options: ConsumerOptions) -> Result<Consumer, ApiError> {
        session.authorize(Operation::Read, Resource::group(&options.group))?;
        if options.group.trim().is_empty() || options.group.len() > GROUP_BYTES_MAX {
            let message = format!("a group id has 1 to {GROUP_BYTES_MAX} bytes, and is not blank");
            return Err(ApiError::new(422, message));
        }
        let slot = Arc::clone(&self.slots).try_acquire_owned().map_err(|_| {
            let message = format!("the gateway has {} consumers ({CONSUMERS_MAX})", self.limit);
            ApiError::new(TOO_MANY_CONSUMERS, message)
        })?;
        let shared = Arc::new(Shared {
            options,
            positions: Mutex::default(),
            changes: watch::Sender::new(()),
            stopping: self.stopping.clone(),
        });
        let member = Member::new(session, Arc::clone(&shared), self.member_ids, slot)?;
        let (requests, receiver) = mpsc::channel(1);
        self.tasks.spawn(member.run(receiver));
        Ok(Consumer { shared, requests, poll_turn: Arc::new(Semaphore::new(1)) })
    }
}

impl Consumer {
    /// Joins the group, or replaces the subscription. An empty list of topics unsubscribes.
    pub async fn subscribe(
        &self,
        session: &Session,
        subscription: Subscription,
    ) -> Result<(), ApiError> {
        self.request(session, Command::Subscribe(subscription)).await
    }

    /// Reads these partitions without joining the group. An empty list unsubscribes.
    pub async fn assign(
        &self,
        session: &Session,
        partitions: Vec<Partition>,
    ) -> Result<(), ApiError> {
        self.request(session, Command::Assign(partitions)).await
    }

    /// Acknowledges all records, and gives up the subscription or the manual assignment.
    pub async fn unsubscribe(&self, session: &Session) -> Result<(), ApiError> {
        self.request(session, Command::Unsubscribe).await
    }

    /// Unsubscribes and ends the consumer.
    pub async fn close(&self, session: &Session) -> Result<(), ApiError> {
        self.request(session, Command::Close).await
    }

    /// The topics that the subscription names, or those that match its pattern now.
    pub async fn subscribed_topics(&self, session: &Session) -> Result<Vec<String>, ApiError> {
        let subscription = self.shared.positions.lock().subscription().cloned();
        match subscription.as_deref() {
            None => Ok(Vec::new()),
            Some(Subscription::Topics(topics)) => Ok(topics.clone()),
            Some(Subscription::Pattern(pattern)) => {
                let metadata = session.metadata();
                let pattern = pattern.clone();
                off_thread(move || matching_topics(&metadata, &pattern)).await
            }
        }
    }

    /// Sorted, and without the partitions that are being revoked.
    pub fn assignment(&self) -> Vec<Partition> {
        self.shared.positions.lock().active().map(|(partition, _)| partition.clone()).collect()
    }

    /// Signals that [`Self::assignment`] may have changed.
    pub fn changes(&self) -> watch::Receiver<()> {
        self.shared.changes.subscribe()
    }

    /// States that the client has processed all delivered records.
    pub fn acknowledge(&self) {
        self.shared.positions.lock().acknowledge();
    }

    /// Moves the positions of assigned partitions: all of them, or none.
    pub async fn seek(
        &self,
        session: &Session,
        targets: Vec<(Partition, SeekTarget)>,
    ) -> Result<(), ApiError> {
        self.shared.positions.lock().check_assigned(targets.iter().map(|target| &target.0))?;
        let mut offsets = BTreeMap::new();
        for (partition, target) in targets {
            let offset = match target {
                SeekTarget::Offset(offset) => check_offset(&partition, offset)?,
                SeekTarget::Query(query) => self.shared.find(session, &partition, query).await?,
            };
            offsets.insert(partition, offset);
        }
        let position = |(Partition { topic, index }, offset): (&Partition, &Offset)| {
            Position::new(Arc::clone(topic), *index, *offset)
        };
        let mut positions = Vec::from_iter(offsets.iter().map(position));
        add_epochs(session, &mut positions).await;
        let nexts = offsets.into_keys().zip(positions.iter().map(Position::next));
        self.shared.positions.lock().seek(&Vec::from_iter(nexts))?;
        self.shared.changes.send_replace(());
        Ok(())
    }

    /// Returns once the offsets are durable.
    pub async fn commit(&self, session: &Session, offsets: Vec<Commit>) -> Result<(), ApiError> {
        for commit in &offsets {
            check_offset(&commit.partition, commit.next.offset)?;
        }
        self.request(session, Command::Commit(offsets)).await
    }

    /// Commits all delivered records.
    pub async fn commit_positions(&self, session: &Session) -> Result<(), ApiError> {
        self.request(session, Command::CommitPositions).await
    }

    /// The offsets of the group, sorted. A partition without one, or an unknown one, is omitted.
    pub async fn committed(
        &self,
        session: &Session,
        mut partitions: Vec<Partition>,
    ) -> Result<Vec<Commit>, ApiError> {
        partitions.sort_unstable();
        partitions.dedup();
        let fetched = self.shared.group(session).committed(partitions).await?;
        let commits = fetched.into_iter().filter_map(|(partition, fetched)| match fetched {
            FetchedOffset::Committed { offset, epoch, metadata } => {
                Some(Commit { partition, next: NextOffset { offset, epoch }, metadata })
            }
            FetchedOffset::Absent | FetchedOffset::Unstable => None,
        });
        Ok(commits.collect())
    }

    async fn request(&self, session: &Session, command: Command) -> Result<(), ApiError> {
        let closed = || ApiError::new(503, "the consumer has been closed");
        let (reply, result) = oneshot::channel();
        let request = Request { session: session.clone(), command, reply };
        self.requests.send(request).await.map_err(|_| closed())?;
        result.await.map_err(|_| closed())?
    }
}

impl Shared {
    fn group<'a>(&'a self, session: &'a Session) -> Group<'a> {
        Group { session, id: &self.options.group }
    }

    async fn find(
        &self,
        session: &Session,
        partition: &Partition,
        query: OffsetQuery,
    ) -> Result<Offset, ApiError> {
        find_offset(session, &partition.topic, partition.index, query, self.options.isolation).await
    }
}

impl fmt::Display for Partition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "partition {} of {}", self.index, self.topic)
    }
}

fn check_offset(partition: &Partition, offset: Offset) -> Result<Offset, ApiError> {
    match offset.get() {
        0.. => Ok(offset),
        _ => Err(ApiError::new(422, format!("the offset for {partition} is negative"))),
    }
}

/// The topics that a member subscribes to.
#[derive(Clone, Debug)]
pub enum Subscription {
    Topics(Vec<String>),
    /// The topics, except internal ones, whose whole name matches an expression in RE2 syntax.
    Pattern(String),
}

impl Subscription {
    /// The coordinator checks the syntax of a pattern.
    fn check(&self) -> Result<(), ApiError> {
        match self {
            Self::Pattern(pattern) if pattern.is_empty() => {
                Err(ApiError::new(422, "the topic pattern is empty"))
            }
            Self::Pattern(_) => Ok(()),
            Self::Topics(topics) => topics.iter().try_for_each(|topic| {
                TopicName::new(topic).map(drop).map_err(|error| ApiError::new(422, error))
            }),
        }
    }

    fn is_pattern(&self) -> bool {
        matches!(self, Self::Pattern(_))
    }

    fn memory_bytes(&self) -> usize {
        match self {
            Self::Topics(topics) => {
                topics.iter().map(|topic| size_of_val(topic) + topic.len()).sum()
            }
            Self::Pattern(pattern) => pattern.len(),
        }
    }
}

/// Sorted. The work is bounded, but too long for an async thread.
fn matching_topics(metadata: &MetadataView, pattern: &str) -> Result<Vec<String>, ApiError> {
    let pattern = Pattern::compile(pattern).map_err(|error| ApiError::new(422, error))?;
    let mut matcher = pattern.matcher();
    let mut matching = Vec::new();
    for name in metadata.sorted_topics().into_iter().map(|topic| topic.name.as_str()) {
        if !is_internal(name)
            && matcher.is_match(name).map_err(|error| ApiError::new(422, error))?
        {
            matching.push(name.to_owned());
        }
    }
    Ok(matching)
}
