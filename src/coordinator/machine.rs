//! The interface between the runtime and a coordinator's state machine. Each command, timer or
//! metadata change executes in one [`Turn`].

use std::fmt::Debug;
use std::hash::Hash;
use std::time::Duration;

use highwater_metadata::Image;
use highwater_types::{ProducerId, ProducerIdAndEpoch, Timestamp, TransactionMarker, Uuid};

pub use super::timers::Timers;
pub use highwater_types::TransactionResult;

/// Kafka's default `max.message.bytes`. Coordinators accept every write up to this size.
pub(super) const DEFAULT_MESSAGE_BYTES_MAX: usize = 1_048_588;

/// An upper bound on the size of a record in a batch, excluding its key and value.
pub(super) const RECORD_OVERHEAD_BYTES: usize = 20;

/// The state machine of one shard (Kafka's `CoordinatorShard`). `self` holds the soft state and
/// settings; the persistent state is [`Self::Hard`].
pub trait Machine: Debug + Send + Sized + 'static {
    type Command: Debug + Send + 'static;
    type Reply: Debug + Send + 'static;
    type Record: Debug + Send + 'static;
    /// The hard state: the result of replaying the log.
    type Hard: Debug + Default + Send + 'static;
    /// Identifies a timer. Setting a timer that is already set reschedules it.
    type Timer: Clone + Debug + Eq + Hash + Send + 'static;
    /// An effect: work delegated to the broker, whose result returns as a command.
    type Effect: Debug + Send + 'static;

    /// Executes a command. It must respond to `token`, in this turn or a later one.
    fn decide(&mut self, turn: &mut Turn<'_, Self>, command: Self::Command, token: Token);

    fn expired(&mut self, turn: &mut Turn<'_, Self>, timer: Self::Timer);

    /// Receives the log's producer state, once, before [`Machine::loaded`]. The log rejects writes
    /// that contradict that state.
    fn restore_producers(&mut self, _producers: &[LogProducer]) {}

    /// Called where a replayed log has lost entries, which may have superseded any earlier one.
    fn apply_loss(_hard: &mut Self::Hard) {}

    /// Called after the log was replayed: rebuilds the soft state and sets its timers.
    fn loaded(&mut self, turn: &mut Turn<'_, Self>);

    /// Called when the metadata has changed. `turn.image` is the new image.
    fn image_changed(&mut self, turn: &mut Turn<'_, Self>);

    /// Applies a log entry. This is the only way in which hard state changes, both live and during
    /// replay.
    fn apply(hard: &mut Self::Hard, entry: &Entry<Self::Record>);

    fn encode(record: &Self::Record) -> KeyValue;

    /// Deserializes a record. Returns `None` for an unknown record type, which is skipped.
    fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Option<Self::Record>, InvalidRecord>;

    /// The estimated memory used by the hard and soft state. Called after every turn, so it must be
    /// maintained incrementally.
    fn state_bytes(&self, hard: &Self::Hard) -> usize;

    /// True if the command would add state, or grow existing state substantially. Called only while
    /// the coordinator memory pool is full, and such commands are then rejected.
    fn grows(&self, hard: &Self::Hard, command: &Self::Command) -> bool;

    /// True if the command would create a group. Such commands are rejected before the pool is
    /// full, so that the members of existing groups can still return.
    fn adds_group(&self, _hard: &Self::Hard, _command: &Self::Command) -> bool {
        false
    }

    /// True if the command may need a lot of CPU time. Its turn then runs on the blocking pool.
    fn is_slow(&self, _hard: &Self::Hard, _command: &Self::Command, _now: Now) -> bool {
        false
    }

    /// True if this record need not be atomic with the earlier records of its turn.
    fn may_start_batch(_record: &Self::Record) -> bool {
        false
    }

    /// Expires some idle entries early because memory is nearly exhausted. Returns their number.
    fn evict_idle(&mut self, _turn: &mut Turn<'_, Self>) -> usize {
        0
    }
}

/// Size limits for the records and the response of a client request.
#[derive(Clone, Copy, Debug)]
pub(super) struct SizeLimits {
    /// `max.message.bytes` of the shard's topic.
    pub(super) message_bytes_max: usize,
    /// The largest single record: `max.message.bytes`, or more if the memory budget allows it.
    pub(super) record_bytes_max: usize,
    /// The most memory that one response may use.
    pub(super) response_bytes_max: usize,
}

impl SizeLimits {
    pub(super) const DEFAULT: Self = Self {
        message_bytes_max: DEFAULT_MESSAGE_BYTES_MAX,
        record_bytes_max: 32 << 20,
        response_bytes_max: 128 << 20,
    };
}

/// New state that needs admission.
#[derive(Clone, Copy, Debug)]
pub(super) enum Growth {
    Small,
    /// This many bytes that only an operator can remove.
    Lasting(usize),
}

/// Identifies a caller that awaits a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The time at which a turn runs.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// For timestamps in records.
    pub wall: Timestamp,
    /// For the expiry of stored state. It does not follow a forward step of `wall` at once.
    pub expiry: Timestamp,
    /// For timeouts.
    pub monotonic: Duration,
}

/// The state of one producer in a shard's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogProducer {
    /// The log rejects records and markers with a lower epoch.
    pub producer: ProducerIdAndEpoch,
    /// The coordinator epoch of the last marker; -1 before the first one.
    pub coordinator_epoch: i32,
    /// True while the producer has an open transaction.
    pub in_transaction: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyValue {
    pub key: Vec<u8>,
    /// The value; `None` is a tombstone.
    pub value: Option<Vec<u8>>,
}

/// A record does not match the schema of its type and version.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidRecord(pub String);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entry<R> {
    Record(R),
    /// A record of an open transaction.
    Pending {
        producer: ProducerId,
        /// Takes effect when the transaction commits.
        record: R,
    },
    Ended {
        producer: ProducerId,
        outcome: TransactionResult,
    },
}

/// An entry that has been applied and must be appended to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Write<R> {
    Record(R),
    /// A record of this producer's open transaction.
    Pending(ProducerIdAndEpoch, R),
    Marker(TransactionMarker),
}

/// One atomic step of a state machine, through which it reads state and produces all its output.
pub struct Turn<'a, M: Machine> {
    pub now: Now,
    pub image: &'a Image,
    ids: &'a dyn Fn() -> Uuid,
    limits: &'a dyn Fn() -> SizeLimits,
    admit_growth: &'a dyn Fn(Growth) -> bool,
    hard: &'a mut M::Hard,
    effects: &'a mut Effects<M>,
    timers: &'a mut Timers<M::Timer>,
}

/// The output of the turns of one burst.
#[derive(Debug)]
pub struct Effects<M: Machine> {
    /// Entries to append, in order.
    pub writes: Vec<Write<M::Record>>,
    /// Responses to send once the writes are durable.
    pub replies: Vec<(Token, M::Reply)>,
    /// Effects to emit, in order, once the writes are durable.
    pub emitted: Vec<M::Effect>,
}

impl<M: Machine> Default for Effects<M> {
    fn default() -> Self {
        Self { writes: Vec::new(), replies: Vec::new(), emitted: Vec::new() }
    }
}

/// The parts of a shard from which a [`Turn`] is built.
pub struct TurnParts<'a, M: Machine> {
    pub now: Now,
    pub image: &'a Image,
    pub ids: &'a dyn Fn() -> Uuid,
    pub hard: &'a mut M::Hard,
    pub effects: &'a mut Effects<M>,
    pub timers: &'a mut Timers<M::Timer>,
}

impl<'a, M: Machine> Turn<'a, M> {
    /// Creates a turn with default size limits and unlimited memory.
    pub fn new(parts: TurnParts<'a, M>) -> Self {
        let TurnParts { now, image, ids, hard, effects, timers } = parts;
        let limits = &|| SizeLimits::DEFAULT;
        Self { now, image, ids, limits, admit_growth: &|_| true, hard, effects, timers }
    }

    /// Applies the limits of the shard's log and of the memory pool.
    pub(super) fn with_limits(
        self,
        limits: &'a dyn Fn() -> SizeLimits,
        admit_growth: &'a dyn Fn(Growth) -> bool,
    ) -> Self {
        Self { limits, admit_growth, ..self }
    }

    /// True if the state may grow, for growth that [`Machine::grows`] cannot predict from the
    /// command. A rejection is counted and logged.
    pub(super) fn admit_growth(&self) -> bool {
        (self.admit_growth)(Growth::Small)
    }

    /// The same for `bytes` of state that never expires.
    pub(super) fn admit_lasting(&self, bytes: usize) -> bool {
        (self.admit_growth)(Growth::Lasting(bytes))
    }

    /// Returns the limit if `bytes` exceeds it. Small sizes skip the config lookup.
    pub(super) fn exceeded_limit(
        &self,
        bytes: usize,
        limit: fn(SizeLimits) -> usize,
    ) -> Option<usize> {
        let limit = (bytes > DEFAULT_MESSAGE_BYTES_MAX).then(|| limit((self.limits)()));
        limit.filter(|limit| bytes > *limit)
    }

    /// Mutable access to the hard state, only to pack or unpack it. Its meaning must change only
    /// through records.
    pub(super) fn hard_representation_mut(&mut self) -> &mut M::Hard {
        self.hard
    }

    /// The hard state, including the records of this turn.
    pub fn hard(&self) -> &M::Hard {
        self.hard
    }

    /// Applies a record and queues it for appending.
    pub fn write(&mut self, record: M::Record) {
        let entry = Entry::Record(record);
        M::apply(self.hard, &entry);
        if let Entry::Record(record) = entry {
            self.effects.writes.push(Write::Record(record));
        }
    }

    /// Writes a record that takes effect when the transaction of `producer` commits.
    pub fn write_pending(&mut self, producer: ProducerIdAndEpoch, record: M::Record) {
        let entry = Entry::Pending { producer: producer.id, record };
        M::apply(self.hard, &entry);
        if let Entry::Pending { record, .. } = entry {
            self.effects.writes.push(Write::Pending(producer, record));
        }
    }

    pub fn write_marker(&mut self, marker: TransactionMarker) {
        let ended = Entry::Ended { producer: marker.producer.id, outcome: marker.outcome };
        M::apply(self.hard, &ended);
        self.effects.writes.push(Write::Marker(marker));
    }

    /// Emits an effect once everything written so far is durable.
    pub fn emit(&mut self, effect: M::Effect) {
        self.effects.emitted.push(effect);
    }

    /// Responds to a caller. Must be called once per token.
    pub fn respond(&mut self, token: Token, reply: M::Reply) {
        self.effects.replies.push((token, reply));
    }

    /// Sets or reschedules a timer to expire in `delay_ms`. A negative delay counts as 0.
    pub fn set_timer(&mut self, timer: M::Timer, delay_ms: i64) {
        let delay = Duration::from_millis(u64::try_from(delay_ms).unwrap_or(0));
        self.timers.set(timer, self.now.monotonic.saturating_add(delay));
    }

    pub fn has_timer(&self, timer: &M::Timer) -> bool {
        self.timers.is_set(timer)
    }

    pub fn cancel_timer(&mut self, timer: &M::Timer) {
        self.timers.cancel(timer);
    }

    pub fn new_id(&self) -> Uuid {
        (self.ids)()
    }
}
