//! Fetches from several leaders as if they were one broker.
//!
//! A first round reads every partition without waiting. If that gives too little, each leader gets
//! a long poll, and the first one with records ends the fetch.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_broker_operations::data::fetch::charged_records;
use highwater_broker_peers::router::{PartitionRef, by_leader};
use highwater_env::{ByteBudget, Pool};
use highwater_log::{AbortedTransaction, Isolation, Part};
use highwater_types::wire::wire_structs;
use highwater_types::{LeaderEpoch, Offset, ProducerId};

use super::codes::Coded;
use super::route::{Located, Operation, Parts, Routed, Served, Unserved, from_ms, route, to_ms};
use crate::fetch_sessions::{NO_SESSION, SessionError, SessionFetch};
use crate::session::Session;
use crate::{
    Broker, Fetch, FetchError, FetchPartition, Fetched, FetchedPartitions, Reader, SessionFetched,
    Step, off_thread,
};

/// The longest poll of one leader, which goes on after another leader has ended the fetch.
const POLL_MAX: Duration = Duration::from_secs(1);

wire_structs! {
    struct ReadRecords {
        wait_ms: i32,
        bytes_max: i32,
        is_read_committed: bool,
    }

    struct ReadPosition {
        offset: Offset,
        bytes_max: i32,
    }

    struct ReadOutcome {
        error_code: i8,
        high_watermark: Offset,
        last_stable_offset: Offset,
        log_start_offset: Offset,
        aborted: Option<Vec<Aborted>>,
        records: Bytes,
    }

    struct Aborted {
        producer_id: ProducerId,
        first_offset: Offset,
    }
}

impl Session {
    /// A routed fetch is that of a consumer without a fetch session and without leader epochs.
    pub(crate) fn fetch_from_leaders(
        &self,
        fetch: SessionFetch,
        limits: Fetch,
    ) -> Step<Result<SessionFetched, SessionError>> {
        if !self.routes_to_leaders() {
            return self.broker().data_plane.fetch_in_session(fetch, limits);
        }
        let metadata = self.unfiltered_metadata();
        let mut parts = Vec::with_capacity(fetch.partitions.len());
        for (at, params) in &fetch.partitions {
            let is_allowed = fetch.filter.as_ref().is_none_or(|filter| filter.allows(&at.topic));
            let target = match metadata.topic((&at.topic).into()) {
                Some(topic) if is_allowed => PartitionRef::new(topic.id, at.partition),
                _ => PartitionRef::default(),
            };
            let position = ReadPosition { offset: params.offset, bytes_max: params.bytes_max };
            parts.push((target, position));
        }
        let broker = Arc::clone(self.broker());
        let requested = fetch.partitions;
        Step::later(async move {
            let outcomes = poll_leaders(&broker, parts, &limits).await;
            let results = within_limit(&broker, outcomes, limits.bytes_max);
            let partitions = requested.into_iter().map(|(at, _)| at).zip(results).collect();
            Ok(SessionFetched { session_id: NO_SESSION, partitions })
        })
    }
}

async fn poll_leaders(
    broker: &Arc<Broker>,
    parts: Vec<(PartitionRef, ReadPosition)>,
    limits: &Fetch,
) -> Routed<ReadRecords> {
    let deadline = broker.env.clock.monotonic() + limits.wait;
    let leaders = || {
        by_leader(&broker.metadata.image(), parts.iter().map(|(target, _)| *target).zip(0_usize..))
    };
    // The leaders share the limit, or most of what they read would be dropped.
    let bytes_max = limits.bytes_max.div_ceil(leaders().len().max(1));
    let bytes_max = i32::try_from(bytes_max).unwrap_or(i32::MAX);
    let is_read_committed = limits.isolation == Isolation::ReadCommitted;
    let read = |wait| ReadRecords { wait_ms: to_ms(wait), bytes_max, is_read_committed };
    let mut outcomes = route(broker, read(Duration::ZERO), parts.clone()).await;
    loop {
        let wait = deadline.saturating_sub(broker.env.clock.monotonic()).min(POLL_MAX);
        if wait.is_zero() || parts.is_empty() || outcomes.iter().any(ends_wait) {
            return outcomes;
        }
        let mut polls = FuturesUnordered::new();
        for indexes in leaders().into_values() {
            let polled = indexes.iter().map(|index| parts[*index].clone()).collect();
            let poll = route(broker, read(wait), polled);
            polls.push(async move { (indexes, poll.await) });
        }
        while let Some((indexes, polled)) = polls.next().await {
            let is_final = polled.iter().any(ends_wait);
            indexes.into_iter().zip(polled).for_each(|(index, outcome)| outcomes[index] = outcome);
            if is_final {
                return outcomes;
            }
        }
    }
}

fn ends_wait(outcome: &Result<ReadOutcome, Unserved>) -> bool {
    outcome.as_ref().map_or(true, |outcome| outcome.error_code != 0 || !outcome.records.is_empty())
}

/// Each leader returns its first batch whatever its size. As on one broker, only the first
/// partition with records may exceed the limit.
fn within_limit(
    broker: &Broker,
    outcomes: Routed<ReadRecords>,
    bytes_max: usize,
) -> FetchedPartitions {
    let pool = broker.budget.pool(Pool::Responses);
    let mut bytes = 0;
    let fetched = outcomes.into_iter().map(|outcome| {
        let mut outcome = outcome?;
        if bytes > 0 && bytes + outcome.records.len() > bytes_max {
            outcome.records = Bytes::new();
        }
        bytes += outcome.records.len();
        outcome.into_fetched(&pool)
    });
    fetched.collect()
}

impl Operation for ReadRecords {
    const KEY: i16 = 302;

    type Part = ReadPosition;
    type Outcome = ReadOutcome;

    fn wait(&self) -> Duration {
        from_ms(self.wait_ms)
    }

    async fn serve(self, broker: Arc<Broker>, parts: Parts<Self>) -> Served<Self> {
        let partition = |(located, at): &(Located, ReadPosition)| FetchPartition {
            partition: located.lookup.clone(),
            offset: at.offset,
            current_leader_epoch: LeaderEpoch::NONE,
            last_fetched_epoch: LeaderEpoch::NONE,
            bytes_max: usize::try_from(at.bytes_max).unwrap_or(0),
        };
        let request = Fetch {
            wait: self.wait(),
            bytes_min: 1,
            bytes_max: usize::try_from(self.bytes_max).unwrap_or(0),
            reader: Reader::Consumer,
            isolation: isolation(self.is_read_committed),
            partitions: parts.iter().map(partition).collect(),
        };
        let outcomes = load_all(&broker, broker.data_plane.fetch(request).finish().await).await;
        let outcomes = outcomes.into_iter().zip(&parts).map(|(result, (located, _))| {
            Some(match located.unless_moved(&broker, result)? {
                Ok(outcome) => outcome,
                Err(error) => ReadOutcome { error_code: error.code(), ..Default::default() },
            })
        });
        outcomes.collect()
    }
}

pub(super) fn isolation(is_read_committed: bool) -> Isolation {
    if is_read_committed { Isolation::ReadCommitted } else { Isolation::ReadUncommitted }
}

async fn load_all(
    broker: &Broker,
    fetched: FetchedPartitions,
) -> Vec<Result<ReadOutcome, FetchError>> {
    let bytes: usize = fetched.iter().flatten().map(|partition| partition.records.len).sum();
    let mut parts = fetched.iter().flatten().map(|partition| &partition.records.parts[..]);
    let is_in_memory = parts.all(|parts| matches!(parts, [] | [Part::Shared(_)]));
    let count = fetched.len();
    let load = move || fetched.into_iter().map(|result| ReadOutcome::load(result?)).collect();
    if is_in_memory {
        return load();
    }
    let Some(_memory) = broker.response_memory.take(bytes).await else {
        return (0..count).map(|_| Err(FetchError::Storage)).collect();
    };
    off_thread(load).await
}

impl ReadOutcome {
    /// Blocks if the records are in a file.
    fn load(fetched: Fetched) -> Result<Self, FetchError> {
        let records: io::Result<Bytes> = match &fetched.records.parts[..] {
            [Part::Shared(bytes)] => Ok(bytes.clone()),
            _ => fetched.records.load().map(Bytes::from),
        };
        let aborted = |transaction: &AbortedTransaction| Aborted {
            producer_id: transaction.producer_id,
            first_offset: transaction.first_offset,
        };
        Ok(Self {
            error_code: 0,
            high_watermark: fetched.high_watermark,
            last_stable_offset: fetched.last_stable_offset,
            log_start_offset: fetched.log_start,
            aborted: fetched.aborted.map(|all| all.iter().map(aborted).collect()),
            records: records.map_err(|_| FetchError::Storage)?,
        })
    }

    fn into_fetched(self, pool: &Arc<ByteBudget>) -> Result<Fetched, FetchError> {
        FetchError::check(self.error_code)?;
        let aborted = |transaction: &Aborted| AbortedTransaction {
            producer_id: transaction.producer_id,
            first_offset: transaction.first_offset,
        };
        Ok(Fetched {
            high_watermark: self.high_watermark,
            last_stable_offset: self.last_stable_offset,
            log_start: self.log_start_offset,
            diverging: None,
            epochs: None,
            aborted: self.aborted.map(|all| all.iter().map(aborted).collect()),
            records: charged_records(self.records, pool),
        })
    }
}

impl From<Unserved> for FetchError {
    fn from(unserved: Unserved) -> Self {
        match unserved {
            Unserved::UnknownPartition => Self::UnknownPartition,
            Unserved::NoLeader | Unserved::NoResponse(_) => Self::NotLeader,
        }
    }
}
