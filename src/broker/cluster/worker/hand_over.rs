//! Adopts partitions from their running leader, in rounds. The leader uploads the logs of a round
//! into this broker's write-ahead log, and one change of the metadata then moves them.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use highwater_broker_partitions::partition::Partition;
use highwater_broker_partitions::registry::ClosedPartition;
use highwater_broker_peers::PeerError;
use highwater_broker_peers::router::PartitionRef;
use highwater_env::{self as env, Backoff};
use highwater_log::tiering::salvage_adopted;
use highwater_metadata::transitions;
use highwater_observe::warn;
use highwater_storage::remote::Interruption;
use highwater_storage::remote::wal::{AdoptedId, WalId};
use highwater_types::BrokerId;

use super::adoption::{Adoptions, Partitions, log_ids, write_adopted};
use super::{CHECK_INTERVAL, WorkError, Worker};
use crate::messages::{CancelHandOver, HandOver, HandedOver, LedPartition, ROUND_PARTITIONS_MAX};
use crate::outgoing::Ended;
use crate::summary::{Write, write_logs};

/// The time for a round. It doubles whenever a round has taken too long.
const ROUND_TIMEOUT: Backoff = Backoff::new(Duration::from_secs(5), Duration::from_secs(80));
/// After a request that the leader has not started.
const CALL_BACKOFF: Backoff = Backoff::new(Duration::from_millis(5), Duration::from_secs(5));
/// After a round that has paused partitions in vain.
const FAILURE_BACKOFF: Backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(60));
/// How long large logs may be tiered before they are handed over as they are.
const TIERING_TIMEOUT: Duration = Duration::from_secs(10);
const TIERING_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// The brokers that lead partitions which this one should lead, by their write-ahead logs.
#[derive(Debug, Default)]
pub(super) struct Leaders(BTreeMap<WalId, Leader>);

/// Times are on the monotonic clock of the incarnation.
#[derive(Clone, Copy, Debug)]
struct Leader {
    next_round: Duration,
    /// Since when the leader has had nothing to hand over.
    tiering_since: Option<Duration>,
    round_timeout: Backoff,
    call_backoff: Backoff,
    failure_backoff: Backoff,
}

#[derive(Debug)]
enum Outcome {
    Moved,
    /// The leader is busy, is tiering the logs, or disagrees with this broker's metadata.
    NothingReady,
    /// The leader has not started the request.
    NotStarted,
    /// Other partitions need this thread.
    Interrupted,
    TooLate,
    Failed(String),
}

impl Outcome {
    /// The cause, if partitions may have paused in vain.
    fn failure(&self) -> Option<&str> {
        match self {
            Self::Moved | Self::NothingReady | Self::NotStarted => None,
            Self::Interrupted => Some("the leader is slow, and other partitions are waiting"),
            Self::TooLate => Some("it took too long, or another broker was faster"),
            Self::Failed(cause) => Some(cause),
        }
    }
}

impl Leaders {
    pub(super) fn next_round(&self) -> Option<Duration> {
        self.0.values().map(|leader| leader.next_round).min()
    }

    /// Returns the leader whose round has been due for the longest, with the partitions to request.
    fn next(&mut self, mut planned: Adoptions, now: Duration) -> Option<(WalId, Partitions)> {
        self.0.retain(|wal, _| planned.contains_key(wal));
        for wal in planned.keys() {
            self.0.entry(*wal).or_insert(Leader::new(now));
        }
        let due = self.0.iter().filter(|(_, leader)| leader.next_round <= now);
        let (wal, _) = due.min_by_key(|(_, leader)| leader.next_round)?;
        let mut partitions = planned.remove(wal)?;
        partitions.truncate(ROUND_PARTITIONS_MAX);
        Some((*wal, partitions))
    }
}

impl Leader {
    fn new(now: Duration) -> Self {
        Self {
            next_round: now,
            tiering_since: None,
            round_timeout: ROUND_TIMEOUT,
            call_backoff: CALL_BACKOFF,
            failure_backoff: FAILURE_BACKOFF,
        }
    }

    fn after(mut self, outcome: &Outcome, now: Duration) -> Self {
        let delay = match outcome {
            Outcome::Moved => return Self { round_timeout: self.round_timeout, ..Self::new(now) },
            Outcome::NothingReady => {
                self.tiering_since.get_or_insert(now);
                TIERING_CHECK_INTERVAL
            }
            Outcome::NotStarted => next_delay(&mut self.call_backoff),
            Outcome::TooLate => {
                self.round_timeout.double();
                next_delay(&mut self.failure_backoff)
            }
            Outcome::Interrupted | Outcome::Failed(_) => next_delay(&mut self.failure_backoff),
        };
        Self { next_round: now + delay, ..self }
    }
}

impl Worker {
    /// Runs one round, if any is due.
    pub(super) fn request_hand_over(&mut self) -> Result<(), WorkError> {
        let clock = Arc::clone(self.wal.incarnation.clock());
        let planned = self.plan().hand_overs;
        let Some((wal, partitions)) = self.leaders.next(planned, clock.monotonic()) else {
            return Ok(());
        };
        // This follows the plan, so that a log that comes back has no old copy in its slot.
        self.end_hand_overs()?;
        let image = self.metadata.image();
        let Some(node) = transitions::live_broker(&image, wal).map(|broker| broker.broker_id)
        else {
            return Ok(());
        };
        let leader = self.leaders.0[&wal];
        let outcome = match self.run_round(node, leader, partitions) {
            Ok(outcome) => outcome,
            Err(error) if self.wal.incarnation.ended().is_requested() => return Err(error),
            Err(error) if error.is_transient() => Outcome::Failed(error.to_string()),
            Err(error) => return Err(error),
        };
        if let Some(cause) = outcome.failure() {
            // The object may exist, and the leader need not wait for its timeout.
            self.storage.note_deleted_records();
            let cancel = CancelHandOver { wal: self.wal.incarnation.wal().into() };
            drop(self.router.call(node, cancel));
            if self.warnings.is_due(clock.monotonic().as_secs()) {
                warn!(leader = %node, cause, "failed to take partitions from their leader; retrying");
            }
        }
        self.leaders.0.insert(wal, leader.after(&outcome, clock.monotonic()));
        Ok(())
    }

    fn run_round(
        &mut self,
        node: BrokerId,
        leader: Leader,
        mut partitions: Partitions,
    ) -> Result<Outcome, WorkError> {
        // These precede the request, so that the partitions do not pause for them.
        if self.needs_summary_for(&partitions) {
            self.tier_largest()?;
        }
        if self.has_copy_of(&partitions) {
            self.summarize(|_, _| Ok(()))?;
        }
        let object = self.next_adopted_object();
        let response = match self.call_leader(node, self.request(object, leader, &partitions)) {
            None => return Ok(Outcome::Interrupted),
            Some(Ok(HandedOver { error: Some(error), .. })) => return Ok(Outcome::Failed(error)),
            Some(Ok(response)) => response,
            Some(Err(PeerError::NotLive | PeerError::Overloaded | PeerError::Unsupported)) => {
                return Ok(Outcome::NotStarted);
            }
            Some(Err(PeerError::TimedOut)) => return Ok(Outcome::TooLate),
            Some(Err(error)) => return Ok(Outcome::Failed(error.to_string())),
        };
        partitions.retain(|(topic, index)| {
            response.partitions.contains(&PartitionRef { topic_id: topic.id, index: *index })
        });
        if partitions.is_empty() {
            return Ok(Outcome::NothingReady);
        }
        let bytes = response.bytes.try_into().unwrap_or(0);
        match self.adopt_object(object, &partitions, bytes) {
            Ok(0) => Ok(Outcome::TooLate),
            Ok(_) => Ok(Outcome::Moved),
            Err(error) => {
                // The reference may be stored although no log was read.
                self.note_unused(log_ids(&partitions));
                match error {
                    WorkError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
                        Ok(Outcome::Failed(error.to_string()))
                    }
                    error => Err(error),
                }
            }
        }
    }

    fn request(&self, object: AdoptedId, leader: Leader, partitions: &Partitions) -> HandOver {
        let now = self.wal.incarnation.clock().monotonic();
        let with_epoch = partitions.iter().filter_map(|(topic, index)| {
            let partition = PartitionRef { topic_id: topic.id, index: *index };
            Some(LedPartition { partition, leader_epoch: topic.partition(*index)?.leader_epoch })
        });
        HandOver {
            wal: object.wal.into(),
            sequence: object.sequence.cast_signed(),
            timeout_ms: leader.round_timeout.delay().as_millis().try_into().unwrap_or(i32::MAX),
            may_tier_first: leader.tiering_since.is_none_or(|since| now < since + TIERING_TIMEOUT),
            partitions: with_epoch.collect(),
        }
    }

    /// Returns `None` if the response is slow, and other partitions wait for this thread.
    fn call_leader(
        &self,
        node: BrokerId,
        request: HandOver,
    ) -> Option<Result<HandedOver, PeerError>> {
        let takeover = self.other_takeover(self.failovers().into_keys().collect());
        let clock = self.wal.incarnation.clock();
        let (sender, response) = mpsc::channel();
        let call = self.router.call(node, request);
        let _runtime = self.runtime.enter();
        // Detached: it ends with the request's timeout.
        drop(env::spawn(async move { sender.send(call.await) }));
        let receive = |step| match response.recv_timeout(step) {
            Err(RecvTimeoutError::Timeout) => None,
            received => Some(received.unwrap_or(Err(PeerError::Unreachable))),
        };
        loop {
            let received = clock.block_for(CHECK_INTERVAL, receive);
            if received.is_some()
                || takeover.is_due()
                || self.outgoing.has_expired()
                || self.wal.incarnation.ended().is_requested()
            {
                return received;
            }
        }
    }

    /// Returns the number of partitions that this broker has won.
    fn adopt_object(
        &mut self,
        object: AdoptedId,
        partitions: &Partitions,
        bytes: u64,
    ) -> Result<usize, WorkError> {
        let takeover = self.other_takeover(self.failovers().into_keys().collect());
        let store = self.storage.store.with_interruption(Box::new(takeover));
        let read = |visit: Write<'_>| {
            let losses = salvage_adopted(&store, object, &log_ids(partitions), visit)?;
            match losses.values().flatten().next() {
                Some(loss) => Err(io::Error::new(io::ErrorKind::InvalidData, loss.to_string())),
                None => Ok(()),
            }
        };
        let is_in_summary = self.needs_summary_for(partitions);
        self.adopt(|this, imports| {
            if is_in_summary {
                this.summarize(|_, writer| {
                    let mut write = write_adopted(writer);
                    Ok(read(&mut |section| imports.add(section).and_then(|()| write(section)))?)
                })?;
            } else {
                let import = || read(&mut |section| imports.add(section));
                this.with_reference(object, partitions, bytes, import)?;
            }
            Ok(this.withhold(partitions))
        })
    }
}

/// Ends this broker's part in the hand-overs that `outgoing` has begun: drops the logs that have
/// another leader, and takes the others back in a new epoch.
impl Worker {
    /// An error has ended the incarnation, because the partitions would stay unavailable.
    pub(super) fn end_hand_overs(&mut self) -> Result<(), WorkError> {
        let Ended { moved, expired } = self.outgoing.take_ended();
        let ended = self.take_back(expired).and_then(|()| Ok(self.drop_logs(&moved)?));
        ended.inspect_err(|error| self.wal.incarnation.step_down(error))
    }

    fn drop_logs(&mut self, moved: &[ClosedPartition]) -> io::Result<()> {
        let logs = self.retire(moved)?;
        self.note_unused(logs.iter().map(|log| log.log_id()));
        for partition in moved {
            partition.discard()?;
            partition.stop_withholding();
        }
        Ok(())
    }

    /// This is an adoption from this broker itself, whose write-ahead log has the logs already.
    fn take_back(&mut self, expired: Vec<ClosedPartition>) -> Result<(), WorkError> {
        if expired.is_empty() {
            return Ok(());
        }
        warn!(
            partitions = expired.len(),
            "another broker has requested partitions, and has not adopted them; taking them back"
        );
        let logs = self.retire(&expired)?;
        let adopted = self.adopt(|this, imports| {
            write_logs(logs, &this.metadata, &mut |section| imports.add(section))?;
            Ok(expired)
        });
        adopted.map(drop)
    }

    /// Returns the logs, of which nothing more will be written to the write-ahead log.
    fn retire(&self, withheld: &[ClosedPartition]) -> io::Result<Vec<Arc<Partition>>> {
        let logs = Vec::from_iter(withheld.iter().filter_map(ClosedPartition::open_partition));
        if !logs.is_empty() {
            logs.iter().for_each(|log| log.begin_release());
            // Producers get their responses first.
            self.wal.flush(logs.clone()).map_err(io::Error::other)?;
            logs.iter().for_each(|log| log.retire());
            // Retention may have raised a log start offset in between.
            self.wal.flush(logs.clone()).map_err(io::Error::other)?;
        }
        Ok(logs)
    }
}

/// Returns the current delay, and doubles the next one.
fn next_delay(backoff: &mut Backoff) -> Duration {
    let delay = backoff.delay();
    backoff.double();
    delay
}
