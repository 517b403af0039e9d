//! Runs an operation on the leaders of its partitions, this broker among them.
//!
//! The parts for one leader go in one request, and all leaders are called at the same time. A part
//! is sent again, after a backoff, while its partition is between leaders. A metadata change alone
//! would not do as the signal: a new leader is named before it has opened the log.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use highwater_broker_peers::PeerRequest;
use highwater_broker_peers::router::{PartitionRef, by_leader};
use highwater_env::Backoff;
use highwater_observe::debug;
use highwater_types::BrokerId;
use highwater_types::wire::{StructReader, StructWriter, Wire, WireError, WireStruct};

use crate::{Broker, Lookup, Step, off_thread};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

/// A leader has this long to respond, beyond the time for which the operation itself waits. It
/// covers downloads from the object store.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(25);

/// The limits on the parts in one request. A larger part goes alone.
const PARTS_MAX: usize = 4096;
const PART_BYTES_MAX: usize = 8 << 20;

/// An operation on partitions. Its fields apply to all of them.
pub(crate) trait Operation: Wire + Clone + Send + Sync + 'static {
    /// See [`PeerRequest::KEY`].
    const KEY: i16;

    type Part: Wire + Clone + Send + Sync + 'static;
    type Outcome: WireStruct + Send + 'static;

    /// The longest wait for a partition to have a leader. It covers the failure of a broker with
    /// the default session timeout.
    const LEADER_WAIT_MAX: Duration = Duration::from_secs(20);

    /// How long the leader may hold the request on purpose.
    fn wait(&self) -> Duration {
        Duration::ZERO
    }

    /// Whether `part` may be sent again although it may have taken effect.
    fn is_repeatable(_: &Self::Part) -> bool {
        true
    }

    /// Runs on the leader. `None` means that the part had no effect, because the partition or a
    /// coordinator is between brokers.
    fn serve(
        self,
        broker: Arc<Broker>,
        parts: Parts<Self>,
    ) -> impl Future<Output = Served<Self>> + Send;
}

/// The part of an operation that needs nothing but the partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NoArguments;

/// A partition as its leader has found it.
#[derive(Clone, Debug)]
pub(crate) struct Located {
    target: PartitionRef,
    pub(super) lookup: Lookup,
}

/// Why a part has no outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unserved {
    UnknownPartition,
    NoLeader,
    /// The leader did not respond, so the part may have taken effect.
    NoResponse(BrokerId),
}

pub(crate) type Parts<O> = Vec<(Located, <O as Operation>::Part)>;
pub(crate) type Served<O> = Vec<Option<<O as Operation>::Outcome>>;
pub(super) type Routed<O> = Vec<Result<<O as Operation>::Outcome, Unserved>>;

#[derive(Debug)]
pub(crate) struct LeaderRequest<O: Operation> {
    operation: O,
    parts: Vec<(PartitionRef, O::Part)>,
}

/// Returns the outcomes in the order of `parts`.
pub(super) async fn route<O: Operation>(
    broker: &Arc<Broker>,
    operation: O,
    parts: Vec<(PartitionRef, O::Part)>,
) -> Routed<O> {
    let clock = &broker.env.clock;
    let deadline = clock.monotonic() + O::LEADER_WAIT_MAX;
    let mut results: Routed<O> = parts.iter().map(|_| Err(Unserved::NoLeader)).collect();
    let mut pending: Vec<usize> = (0..parts.len()).collect();
    let mut backoff = BACKOFF;
    loop {
        let targets = pending.iter().map(|index| (parts[*index].0, *index));
        let leaders = by_leader(&broker.metadata.image(), targets);
        let calls = leaders.iter().map(|(leader, indexes)| {
            let parts = indexes.iter().map(|index| parts[*index].clone()).collect();
            call_in_chunks(broker, *leader, &operation, parts)
        });
        let responses = join_all(calls.collect::<Vec<_>>()).await;
        for (index, result) in leaders.values().flatten().zip(responses.into_iter().flatten()) {
            // An attempt that found no leader says nothing about the effect of an earlier one.
            let may_have_had_effect = matches!(results[*index], Err(Unserved::NoResponse(_)));
            if !(may_have_had_effect && matches!(result, Err(Unserved::NoLeader))) {
                results[*index] = result;
            }
        }
        pending.retain(|index| match results[*index] {
            Err(Unserved::NoLeader) => true,
            Err(Unserved::NoResponse(_)) => O::is_repeatable(&parts[*index].1),
            Ok(_) | Err(Unserved::UnknownPartition) => false,
        });
        // A planned stop moves this broker's partitions before shutdown is requested.
        let may_get_leaders =
            broker.partitions.deployment.leaders_can_move() && !broker.shutdown.is_requested();
        if pending.is_empty() || clock.monotonic() >= deadline || !may_get_leaders {
            return results;
        }
        backoff.wait(&**clock).await;
    }
}

async fn call_in_chunks<O: Operation>(
    broker: &Arc<Broker>,
    leader: Option<BrokerId>,
    operation: &O,
    mut parts: Vec<(PartitionRef, O::Part)>,
) -> Routed<O> {
    let mut results = Vec::with_capacity(parts.len());
    while !parts.is_empty() {
        let count = chunk_len(&parts);
        let request =
            LeaderRequest { operation: operation.clone(), parts: parts.drain(..count).collect() };
        match call(broker, leader, request).await {
            Ok(served) => {
                results.extend(served.into_iter().map(|part| part.ok_or(Unserved::NoLeader)))
            }
            Err(unserved) => results.extend((0..count).map(|_| Err(unserved))),
        }
    }
    results
}

fn chunk_len<Part: Wire>(parts: &[(PartitionRef, Part)]) -> usize {
    let mut bytes = 0;
    let fitting = parts.iter().take(PARTS_MAX).take_while(|(_, part)| {
        bytes += part.heap_bytes();
        bytes <= PART_BYTES_MAX
    });
    fitting.count().max(1)
}

async fn call<O: Operation>(
    broker: &Arc<Broker>,
    leader: Option<BrokerId>,
    request: LeaderRequest<O>,
) -> Result<Served<O>, Unserved> {
    let leader = leader.ok_or(Unserved::UnknownPartition)?;
    let count = request.parts.len();
    match broker.router.call(leader, request).await {
        Ok(outcomes) if outcomes.len() == count => Ok(outcomes),
        Ok(_) => Err(Unserved::NoResponse(leader)),
        Err(error) => {
            debug!(%error, %leader, "a request to a partition leader failed");
            Err(if error.may_have_run() {
                Unserved::NoResponse(leader)
            } else {
                Unserved::NoLeader
            })
        }
    }
}

impl<O: Operation> PeerRequest for LeaderRequest<O> {
    const KEY: i16 = O::KEY;

    type Response = Served<O>;

    fn timeout(&self) -> Duration {
        self.operation.wait() + RESPONSE_TIMEOUT
    }
}

impl<O: Operation> LeaderRequest<O> {
    pub(super) fn handle(broker: &Arc<Broker>, _: BrokerId, request: Self) -> Step<Served<O>> {
        let broker = Arc::clone(broker);
        Step::later(async move {
            let parts = request.parts.into_iter();
            let parts = parts
                .map(|(target, part)| (Located { lookup: find(&broker, target), target }, part));
            let parts = parts.collect();
            request.operation.serve(broker, parts).await
        })
    }
}

pub(super) fn partition_of(lookup: &Lookup) -> PartitionRef {
    lookup.log_id().map(|(topic, index)| PartitionRef::new(topic, index)).unwrap_or_default()
}

fn find(broker: &Broker, partition: PartitionRef) -> Lookup {
    broker.partitions.find_by_id(partition.topic_id, partition.index)
}

impl Located {
    /// True if this broker does not serve the partition, or has stopped to since the lookup. The
    /// sender's metadata then decides whether it still exists.
    pub(super) fn has_moved(&self, broker: &Broker) -> bool {
        is_gone(&self.lookup) || is_gone(&find(broker, self.target))
    }

    /// `None` for a failure that another leader may not have.
    pub(super) fn unless_moved<T, E>(
        &self,
        broker: &Broker,
        result: Result<T, E>,
    ) -> Option<Result<T, E>> {
        (result.is_ok() || !self.has_moved(broker)).then_some(result)
    }
}

/// Opens the logs that this broker leads. One that fails to open stays closed for this request.
pub(super) async fn open_logs<Part: Send + 'static>(
    mut parts: Vec<(Located, Part)>,
) -> Vec<(Located, Part)> {
    let is_closed =
        |lookup: &Lookup| matches!(lookup, Lookup::Closed(closed) if !closed.lacks_leader());
    if !parts.iter().any(|(located, _)| is_closed(&located.lookup)) {
        return parts;
    }
    off_thread(move || {
        for (located, _) in &mut parts {
            if let Lookup::Closed(closed) = &located.lookup {
                located.lookup = closed.open_once();
            }
        }
        parts
    })
    .await
}

pub(super) fn to_ms(duration: Duration) -> i32 {
    i32::try_from(duration.as_micros().div_ceil(1000)).unwrap_or(i32::MAX)
}

pub(super) fn from_ms(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

impl Wire for NoArguments {
    fn read(_: &mut StructReader<'_>, _: i16) -> Result<Self, WireError> {
        Ok(Self)
    }

    fn write(&self, _: &mut StructWriter, _: i16) {}
}

impl<O: Operation> Wire for LeaderRequest<O> {
    fn read(r: &mut StructReader<'_>, version: i16) -> Result<Self, WireError> {
        let operation = O::read(r, version)?;
        let parts =
            r.array_of(|r| Ok((PartitionRef::read(r, version)?, O::Part::read(r, version)?)))?;
        Ok(Self { operation, parts })
    }

    fn write(&self, w: &mut StructWriter, version: i16) {
        self.operation.write(w, version);
        w.array_of(&self.parts, |w, (target, part)| {
            target.write(w, version);
            part.write(w, version);
        });
    }

    fn heap_bytes(&self) -> usize {
        let parts = self.parts.iter().map(|part| size_of_val(part) + part.1.heap_bytes());
        self.operation.heap_bytes() + parts.sum::<usize>()
    }
}

fn is_gone(lookup: &Lookup) -> bool {
    match lookup {
        Lookup::Open(open) => {
            open.is_released() || open.is_retired() || open.directory().is_offline()
        }
        Lookup::Closed(closed) => closed.lacks_leader(),
        Lookup::Unknown => true,
    }
}
