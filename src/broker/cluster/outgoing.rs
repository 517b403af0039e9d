//! The leader's side of a hand-over: it stops serving partitions, and uploads their logs into the
//! write-ahead log of the broker that has requested them.
//!
//! A withheld log stays open, and so in this broker's summaries. It is never served again in its
//! epoch, because the adopter may commit at any time. The summary thread takes it from here once
//! the metadata names another leader, or the adopter has run out of time. The requests do not need
//! that thread, or two brokers that exchange partitions would wait for each other.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::background::tiering::{Task, TaskQueue};
use highwater_broker_partitions::context::Context;
use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::{ClosedPartition, Lookup, PartitionRegistry};
use highwater_broker_peers::router::{PartitionRef, Router};
use highwater_broker_peers::{PeerRequest, Routes};
use highwater_env::{Env, Mistake, Step, off_thread};
use highwater_log::tiering::TierError;
use highwater_metadata::leaders::LiveBrokers;
use highwater_metadata::{Image, MetadataStore, Topic, transitions};
use highwater_storage::remote::RemoteStorage;
use highwater_storage::remote::wal::{AdoptedId, LogId, SummaryWriter, WalId};
use highwater_types::BrokerId;
use parking_lot::Mutex;
use tokio::sync::Semaphore;

use super::messages::{CancelHandOver, HandOver, HandedOver, LedPartition, ROUND_PARTITIONS_MAX};
use super::summary::write_logs;
use super::wal::Wal;

/// The batches of one round. With the states of their logs, they fit in one request to the store.
const ROUND_BYTES_MAX: u64 = 7 << 20;

/// Each takes a thread and the memory of an upload. A further adopter gets nothing, and asks again.
const CONCURRENT_ROUNDS_MAX: usize = 4;

/// Its methods block.
#[derive(Debug)]
pub(crate) struct Outgoing {
    env: Env,
    metadata: Arc<MetadataStore>,
    partitions: Arc<PartitionRegistry>,
    router: Arc<Router>,
    wal: Arc<Wal>,
    storage: Arc<RemoteStorage>,
    tiering: Arc<TaskQueue>,
    withheld: Mutex<HashMap<LogId, Withheld>>,
    rounds: Semaphore,
}

#[derive(Debug)]
struct Withheld {
    partition: ClosedPartition,
    adopter: WalId,
    /// On the monotonic clock of the incarnation.
    deadline: Duration,
}

/// The partitions of one response, and those of their logs that exist.
#[derive(Default)]
struct Round {
    partitions: Vec<PartitionRef>,
    logs: Vec<Arc<Partition>>,
    bytes: u64,
    /// The requested logs that must be tiered first.
    too_large: Vec<Arc<Partition>>,
}

/// Withheld partitions whose hand-over has ended.
#[derive(Debug, Default)]
pub(super) struct Ended {
    /// They have another leader or none, or were deleted.
    pub(super) moved: Vec<ClosedPartition>,
    /// This broker still leads them.
    pub(super) expired: Vec<ClosedPartition>,
}

pub(super) fn add_routes(routes: &mut Routes, outgoing: &Arc<Outgoing>) {
    routes.add(outgoing, |outgoing, sender, request: HandOver| {
        let outgoing = Arc::clone(outgoing);
        Step::later(off_thread(move || outgoing.hand_over(sender, &request)))
    });
    // This is serial, so that it cannot cancel the sender's next request.
    routes.add(outgoing, |outgoing, _, request: CancelHandOver| {
        let outgoing = Arc::clone(outgoing);
        let cancelled = off_thread(move || outgoing.cancel(request.wal.into()));
        Step::serial(async move { Step::Now(cancelled.await) })
    });
}

impl Outgoing {
    pub(super) fn new(
        context: &Context,
        wal: &Arc<Wal>,
        storage: &Arc<RemoteStorage>,
        tiering: &Arc<TaskQueue>,
    ) -> Arc<Self> {
        Arc::new(Self {
            env: context.env.clone(),
            metadata: Arc::clone(&context.metadata),
            partitions: Arc::clone(&context.partitions),
            router: Arc::clone(&context.router),
            wal: Arc::clone(wal),
            storage: Arc::clone(storage),
            tiering: Arc::clone(tiering),
            withheld: Mutex::default(),
            rounds: Semaphore::new(CONCURRENT_ROUNDS_MAX),
        })
    }

    pub(super) fn is_empty(&self) -> bool {
        self.withheld.lock().is_empty()
    }

    /// True if partitions are waiting to be taken back.
    pub(super) fn has_expired(&self) -> bool {
        let now = self.wal.incarnation.clock().monotonic();
        self.withheld.lock().values().any(|entry| entry.deadline <= now)
    }

    /// The partitions stay withheld, which keeps further requests from getting them.
    pub(super) fn take_ended(&self) -> Ended {
        let mut withheld = self.withheld.lock();
        let image = self.metadata.image();
        let now = self.wal.incarnation.clock().monotonic();
        let is_led_here = |(topic, index): LogId| {
            let state = image.topic_by_id(topic).and_then(|topic| topic.partition(index));
            state.is_some_and(|state| state.leader == self.wal.incarnation.node_id())
        };
        let moved = withheld.extract_if(|log, _| !is_led_here(*log));
        let moved = moved.map(|(_, entry)| entry.partition).collect();
        let expired = withheld.extract_if(|_, entry| {
            entry.deadline <= now || transitions::live_broker(&image, entry.adopter).is_none()
        });
        Ended { moved, expired: expired.map(|(_, entry)| entry.partition).collect() }
    }

    fn hand_over(&self, sender: BrokerId, request: &HandOver) -> HandedOver {
        let Ok(_round) = self.rounds.try_acquire() else { return HandedOver::default() };
        let Round { partitions, logs, too_large, .. } = self.withhold(sender, request);
        too_large.into_iter().for_each(|log| self.tier(log));
        if partitions.is_empty() {
            return HandedOver::default();
        }
        let uploaded = self.upload(request.object(), logs.clone());
        if Mistake::ReleaseWithoutRefusing.is_planted() {
            logs.iter().for_each(|log| log.begin_release());
        }
        match uploaded {
            Ok(bytes) => HandedOver { error: None, partitions, bytes: bytes.cast_signed() },
            Err(error) => {
                // The damage is in this broker's cache, so another one must adopt from the store.
                if error.kind() == io::ErrorKind::InvalidData {
                    self.wal.incarnation.step_down(&error);
                }
                self.cancel(request.wal.into());
                HandedOver { error: Some(error.to_string()), ..HandedOver::default() }
            }
        }
    }

    fn cancel(&self, adopter: WalId) -> bool {
        let mut withheld = self.withheld.lock();
        let of_adopter = withheld.values_mut().filter(|entry| entry.adopter == adopter);
        let cancelled = of_adopter.map(|entry| entry.deadline = Duration::ZERO).count();
        self.wal.queue.wake();
        cancelled > 0
    }

    fn withhold(&self, sender: BrokerId, request: &HandOver) -> Round {
        let mut withheld = self.withheld.lock();
        let image = self.metadata.image();
        let live = LiveBrokers::of(&image);
        let deadline = self.wal.incarnation.clock().monotonic() + request.timeout();
        let mut round = Round::default();
        for requested in request.partitions.iter().take(ROUND_PARTITIONS_MAX) {
            let Some(topic) = self.topic_if_due(&image, &live, sender, requested) else { continue };
            let index = requested.partition.index;
            let bytes = match self.partitions.find(topic, index) {
                Lookup::Open(log) if request.may_tier_first && is_too_large(&log) => {
                    round.too_large.push(log);
                    continue;
                }
                Lookup::Open(log) => log.offsets().view.export_bytes(),
                Lookup::Closed(_) | Lookup::Unknown => 0,
            };
            if round.bytes > 0 && round.bytes + bytes > ROUND_BYTES_MAX {
                continue;
            }
            if round.partitions.is_empty() {
                self.wal.begin_moves();
            }
            if let Some(partition) = self.withhold_in_epoch(topic, requested) {
                let adopter = request.wal.into();
                withheld.insert(requested.log_id(), Withheld { partition, adopter, deadline });
            }
            // Without an entry, the summary thread is opening or dropping the log.
            let Some(entry) = withheld.get(&requested.log_id()) else { continue };
            round.partitions.push(requested.partition);
            round.logs.extend(entry.partition.open_partition());
            round.bytes += bytes;
        }
        if !Mistake::ReleaseWithoutRefusing.is_planted() {
            round.logs.iter().for_each(|log| log.begin_release());
        }
        round
    }

    /// The summary thread may have taken the partition back since `topic` was read. It cannot once
    /// the partition is withheld, so the epoch is checked again then. The next take-back would
    /// otherwise name an old epoch, and leave the current one for an adopter to win.
    fn withhold_in_epoch(
        &self,
        topic: &Topic,
        requested: &LedPartition,
    ) -> Option<ClosedPartition> {
        let index = requested.partition.index;
        let partition = self.partitions.withhold(topic, index)?;
        let image = self.metadata.image();
        let state = image.topic_by_id(topic.id).and_then(|topic| topic.partition(index));
        if state.is_none_or(|state| state.leader_epoch != requested.leader_epoch) {
            partition.stop_withholding();
            self.wal.note_moves();
            self.wal.queue.wake();
            return None;
        }
        Some(partition)
    }

    /// Returns the topic if this broker leads the partition in the requested epoch, and `sender`
    /// should lead it.
    fn topic_if_due<'a>(
        &self,
        image: &'a Image,
        live: &LiveBrokers,
        sender: BrokerId,
        requested: &LedPartition,
    ) -> Option<&'a Topic> {
        let PartitionRef { topic_id, index } = requested.partition;
        let topic = image.topic_by_id(topic_id)?;
        let state = topic.partition(index)?;
        let is_due = self.router.leads(image, state)
            && state.leader_epoch == requested.leader_epoch
            && live.desired_leader(topic.name.as_str(), index, &state.replicas) == Some(sender);
        is_due.then_some(topic.as_ref())
    }

    /// Starts the upload of a log that is served meanwhile.
    fn tier(&self, log: Arc<Partition>) {
        if log.offsets().view.active_bytes() > ROUND_BYTES_MAX {
            if let Err(error) = log.roll_cached_log(self.env.clock.wall()) {
                log.check_tier_error(&TierError::Disk(error));
            }
            log.queue_sync();
        }
        self.tiering.add(Task::Partition(log));
    }

    /// The appends that are not confirmed yet are included, so this need not wait for them.
    fn upload(&self, object: AdoptedId, logs: Vec<Arc<Partition>>) -> io::Result<u64> {
        let mut writer = SummaryWriter::of_adopted(&self.storage, object);
        write_logs(logs, &self.metadata, &mut |section| Ok(writer.add(section)?))?;
        Ok(writer.finish()?)
    }
}

fn is_too_large(log: &Partition) -> bool {
    log.offsets().view.export_bytes() > ROUND_BYTES_MAX && !log.is_released()
}
