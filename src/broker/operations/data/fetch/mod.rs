//! Fetch: a first attempt from memory, file reads on the blocking pool, and a delayed fetch if
//! there is too little data.
//!
//! A delayed fetch waits in `DataPlane::fetch_delayed`, registered in the purgatory of each of its
//! partitions (`partition::purgatory`).
//!
//! - `plan` checks offsets and epochs, and applies the byte limits.
//! - `read` makes one pass over the partitions.
//! - `sessions` holds the incremental fetch sessions, and `incremental` fetches within one.

mod incremental;
mod plan;
mod read;
pub mod sessions;

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker_partitions::partition::{DelayedFetch, FetchPurgatory};
use highwater_broker_partitions::registry::{Lookup, Readable};
use highwater_env::{ByteBudget, BytePermit, Clock, Sleep, Step, off_thread};
use highwater_log::{AbortedTransaction, Isolation, LeaderEpochs, Part, Slice};
use highwater_observe::{Metrics, ReadFrom};
use highwater_storage::remote::without_waiting;
use highwater_types::{LeaderEpoch, Offset};

pub use self::incremental::SessionFetched;
pub use self::plan::{
    EpochEnd, FetchError, Reader, check_leader_epoch, end_of_epoch, end_of_epoch_without_log,
};
pub use self::read::read_failed;
use self::read::{ReadAttempt, ReadSource};
pub(crate) use self::read::{check_served, not_leader};
use self::sessions::SessionFetch;
use super::DataPlane;
use crate::data::metrics::{GaugeGuard, as_u64};

/// A fetch that has waited this long completes early if other requests are waiting for memory,
/// because it and the later requests of its connection may be holding some.
const WAIT_UNDER_PRESSURE: Duration = Duration::from_secs(1);

/// A fetch that has only downloads to wait for fails after this time. Clients allow 30 seconds.
pub const DOWNLOAD_WAIT_MAX: Duration = Duration::from_secs(10);

/// A Fetch request whose session is resolved and whose partitions have been looked up.
#[derive(Debug)]
pub struct Fetch {
    /// The longest time to wait for `bytes_min`.
    pub wait: Duration,
    /// The fetch is delayed until this many bytes are available.
    pub bytes_min: usize,
    /// The size limit of the response. The first batch is returned even if it is larger.
    pub bytes_max: usize,
    pub reader: Reader,
    pub isolation: Isolation,
    /// The partitions, in the order in which they are read.
    pub partitions: Vec<FetchPartition>,
}

#[derive(Clone, Debug)]
pub struct FetchPartition {
    pub partition: Lookup,
    pub offset: Offset,
    /// The leader epoch known to the consumer, or -1.
    pub current_leader_epoch: LeaderEpoch,
    /// The epoch of the last record that the consumer fetched (KIP-595), or -1.
    pub last_fetched_epoch: LeaderEpoch,
    pub bytes_max: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Fetched {
    /// The exclusive upper bound for read_uncommitted consumers.
    pub high_watermark: Offset,
    /// The exclusive upper bound for read_committed consumers.
    pub last_stable_offset: Offset,
    pub log_start: Offset,
    /// Set, instead of records, if the consumer's log has diverged.
    pub diverging: Option<EpochEnd>,
    /// For the `last_fetched_epoch` of a later fetch. Unknown for another broker's partition.
    pub epochs: Option<LeaderEpochs>,
    /// The aborted transactions that a read_committed consumer must skip; `None` for
    /// read_uncommitted.
    pub aborted: Option<Vec<AbortedTransaction>>,
    pub records: Slice,
}

/// The result for each partition, in request order.
pub type FetchedPartitions = Vec<Result<Fetched, FetchError>>;

impl DataPlane {
    /// Reads records, delaying the fetch if fewer than `bytes_min` are available. Dropping the
    /// future cancels the wait.
    pub fn fetch(self: &Arc<Self>, request: Fetch) -> Step<FetchedPartitions> {
        let attempt = self.first_attempt(&request);
        if attempt.is_final(&request) || request.partitions.is_empty() {
            return Step::Now(self.record_metrics(&request, attempt));
        }
        let this = Arc::clone(self);
        Step::later(async move {
            let (request, attempt) = this.fetch_delayed(request, attempt, None).await;
            this.record_metrics(&request, attempt)
        })
    }

    fn first_attempt(&self, request: &Fetch) -> ReadAttempt {
        self.metrics.reads.of(ReadFrom::Memory).increment();
        read::attempt(request, ReadSource::Cached)
    }

    fn record_metrics(&self, request: &Fetch, attempt: ReadAttempt) -> FetchedPartitions {
        for (requested, result) in request.partitions.iter().zip(&attempt.results) {
            if let (Lookup::Open(partition), Ok(fetched)) = (&requested.partition, result)
                && fetched.records.len > 0
            {
                partition.count_read(fetched.records.len);
            }
        }
        record_fetch(&self.metrics, &attempt.results);
        attempt.results
    }

    /// Completes a fetch that needs files or more data: reads, waits in the purgatory, and reads
    /// again. Returns the last attempt with its request, to which changed partitions of `session`
    /// are added.
    async fn fetch_delayed(
        &self,
        request: Fetch,
        first: ReadAttempt,
        mut session: Option<&mut SessionFetch>,
    ) -> (Arc<Fetch>, ReadAttempt) {
        let mut request = Arc::new(request);
        let mut attempt = first;
        let clock = &*self.env.clock;
        let deadline =
            unless_pressure(clock.sleep(request.wait), request.wait, clock, &self.budget);
        tokio::pin!(deadline);
        let mut has_expired = false;
        let mut downloads = None;
        let mut download_deadline = None;
        loop {
            if !attempt.complete {
                self.metrics.reads.of(ReadFrom::Files).increment();
                let lookups = request.partitions.iter().map(|requested| &requested.partition);
                self.partitions.open_parallel(lookups).await;
                downloads = Some(self.partitions.watch_downloads());
                (request, attempt) = read_on_blocking_pool(request).await;
            }
            if !attempt.is_starved() && (attempt.satisfies(&request) || has_expired) {
                return (request, attempt);
            }
            let registration = PurgatoryRegistration::register(&request, &attempt);
            if let Some(changes) = session.as_deref().and_then(SessionFetch::changes) {
                changes.wake_on_change(&registration.delayed_fetch);
            }
            // Check again after registering, because an append since the read has woken no waiter.
            if attempt.is_outdated(&request) {
                registration.delayed_fetch.add(usize::MAX);
            }
            match downloads.as_mut() {
                Some(downloads) if attempt.is_downloading() => {
                    let limit = download_deadline
                        .get_or_insert_with(|| Box::pin(self.env.clock.sleep(DOWNLOAD_WAIT_MAX)));
                    tokio::select! {
                        biased;
                        () = limit => attempt.fail_downloads(),
                        () = deadline.as_mut(), if !has_expired => has_expired = true,
                        () = downloads.ended() => {}
                        () = registration.delayed_fetch.satisfied() => {}
                    }
                    if !attempt.is_downloading() {
                        drop(registration);
                        return (request, attempt);
                    }
                }
                _ => {
                    // The results are read again, and are most of the memory of a waiting fetch.
                    attempt.results = Vec::new();
                    has_expired = self.wait_in_purgatory(&registration, deadline.as_mut()).await
                }
            }
            drop(registration);
            if let Some(session) = session.as_deref_mut()
                && session.refresh()
            {
                request = Arc::new(self.build_session_fetch(session, &request));
            }
            attempt = read::attempt(&request, ReadSource::Cached);
        }
    }

    /// Waits until the delayed fetch is satisfied or the deadline passes. Returns true for the
    /// deadline.
    async fn wait_in_purgatory(
        &self,
        registration: &PurgatoryRegistration<'_>,
        deadline: Pin<&mut impl Future<Output = ()>>,
    ) -> bool {
        let _waiting = DelayedFetchTimer::begin(self);
        tokio::select! {
            biased;
            () = deadline => true,
            () = registration.delayed_fetch.satisfied() => false,
        }
    }
}

/// Completes with `deadline`, which ends a fetch's `wait`, or earlier under memory pressure.
pub async fn unless_pressure(
    deadline: Sleep,
    wait: Duration,
    clock: &dyn Clock,
    budget: &ByteBudget,
) {
    let pressure = async {
        clock.sleep(WAIT_UNDER_PRESSURE).await;
        budget.wait_for_waiter().await;
    };
    tokio::select! {
        biased;
        () = deadline => {}
        () = pressure, if wait > WAIT_UNDER_PRESSURE => {}
    }
}

/// Wraps the records from another broker, which count against `pool` for as long as they exist.
pub fn charged_records(bytes: Bytes, pool: &Arc<ByteBudget>) -> Slice {
    let mut records = Slice { len: bytes.len(), ..Slice::default() };
    if records.len > 0 {
        let mut memory = pool.empty_permit();
        memory.resize(records.len);
        records.parts.push(Part::Shared(Bytes::from_owner(Charged { bytes, _memory: memory })));
    }
    records
}

struct Charged {
    bytes: Bytes,
    _memory: BytePermit,
}

impl AsRef<[u8]> for Charged {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

/// Opens the closed logs and reads from files.
async fn read_on_blocking_pool(request: Arc<Fetch>) -> (Arc<Fetch>, ReadAttempt) {
    off_thread(move || {
        let request = open_closed(request);
        let attempt = without_waiting(|| read::attempt(&request, ReadSource::Files));
        (request, attempt)
    })
    .await
}

fn open_closed(mut request: Arc<Fetch>) -> Arc<Fetch> {
    let is_closed = |requested: &FetchPartition| matches!(requested.partition, Lookup::Closed(_));
    if !request.partitions.iter().any(is_closed) {
        return request;
    }
    // This is the only reference, because the fetch is not registered anywhere during a read.
    if let Some(request) = Arc::get_mut(&mut request) {
        for requested in &mut request.partitions {
            if let Lookup::Closed(closed) = &requested.partition
                && let Readable::OnDisk = closed.readable()
                && let Ok(partition) = closed.ensure_open()
            {
                requested.partition = Lookup::Open(partition);
            }
        }
    }
    request
}

/// A delayed fetch's registration in the purgatories of its partitions, removed on drop.
struct PurgatoryRegistration<'a> {
    delayed_fetch: Arc<DelayedFetch>,
    request: &'a Fetch,
}

impl<'a> PurgatoryRegistration<'a> {
    fn register(request: &'a Fetch, attempt: &ReadAttempt) -> Self {
        let delayed_fetch = DelayedFetch::new(request.bytes_min.saturating_sub(attempt.bytes));
        for (requested, result) in request.partitions.iter().zip(&attempt.results) {
            if let Some(purgatory) = purgatory_of(&requested.partition) {
                let bytes_read = result.as_ref().map_or(0, |fetched| fetched.records.len);
                let bytes_left = requested.bytes_max.saturating_sub(bytes_read);
                purgatory.register(&delayed_fetch, request.isolation, bytes_left);
            }
        }
        Self { delayed_fetch, request }
    }
}

impl Drop for PurgatoryRegistration<'_> {
    fn drop(&mut self) {
        let partitions = self.request.partitions.iter().map(|requested| &requested.partition);
        for purgatory in partitions.filter_map(purgatory_of) {
            purgatory.deregister(&self.delayed_fetch);
        }
    }
}

pub fn purgatory_of(partition: &Lookup) -> Option<&FetchPurgatory> {
    match partition {
        Lookup::Open(partition) => Some(partition.purgatory()),
        Lookup::Closed(closed) => Some(closed.purgatory()),
        Lookup::Unknown => None,
    }
}

fn record_fetch(metrics: &Metrics, results: &[Result<Fetched, FetchError>]) {
    let failed = results.iter().filter(|result| result.is_err()).count();
    let bytes: usize = results.iter().flatten().map(|fetched| fetched.records.len).sum();
    metrics.fetch_requests.add(as_u64(results.len()));
    metrics.bytes_out.add(as_u64(bytes));
    if failed > 0 {
        metrics.fetch_failed.add(as_u64(failed));
    }
}

/// Counts a delayed fetch as waiting, and records its wait time on drop.
struct DelayedFetchTimer<'a> {
    data_plane: &'a DataPlane,
    since: Duration,
    _waiting: GaugeGuard<'a>,
}

impl<'a> DelayedFetchTimer<'a> {
    fn begin(data_plane: &'a DataPlane) -> Self {
        let _waiting = GaugeGuard::begin(&data_plane.metrics.fetches_waiting);
        Self { data_plane, since: data_plane.env.clock.monotonic(), _waiting }
    }
}

impl Drop for DelayedFetchTimer<'_> {
    fn drop(&mut self) {
        let waited = self.data_plane.env.clock.monotonic().saturating_sub(self.since);
        self.data_plane.metrics.fetch_wait_seconds.observe(waited);
    }
}
