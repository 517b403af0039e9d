//! Runs the requests to an object store on a runtime of their own, so that signing and TLS never
//! delay a client's request, and counts them.
//!
//! The recent rate of each kind of request is kept too, because that is what a store bills.

use std::fmt::Debug;
use std::ops::Range;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::TryFutureExt as _;
use highwater_config::{StoreUrl, WalStoreSettings, WalStoreUrl};
use highwater_env::{Clock, IoRuntime, Shutdown, SystemClock};
use highwater_observe::{Label, StoreMetrics, StoreOperation};
use parking_lot::Mutex;

use super::objects::{Listing, Objects, Patience, Request, SMALL_BYTES_MAX, StoreError, within};
use super::wal_store::WalStore;

const THREADS: usize = 2;
/// Leaves a read the time for its second request, before it can be interrupted.
const STALLED_AFTER: Duration = Duration::from_secs(3);
const INTERRUPTION_INTERVAL: Duration = Duration::from_millis(250);

/// An object store. Its requests block, unless they are documented otherwise.
#[derive(Debug)]
pub struct Store {
    url: StoreUrl,
    pub(super) objects: Arc<dyn Objects>,
    pub(super) runtime: Arc<IoRuntime>,
    /// The network's, which runs on real time whichever clock the broker has.
    pub(super) clock: Arc<dyn Clock>,
    pub(super) patience: Patience,
    wal_store: OnceLock<Arc<WalStore>>,
    closed: Shutdown,
    interruption: Option<Box<dyn Interruption>>,
    pub metrics: Arc<StoreMetrics>,
}

/// Other work of the thread that waits for a stalled read.
pub trait Interruption: Debug + Send + Sync {
    /// Is called on that thread.
    fn is_due(&self) -> bool;
}

#[derive(Debug)]
pub(super) struct Pending<T>(pub(super) Receiver<Result<T, StoreError>>);

impl<T> Pending<T> {
    pub(super) fn wait(self) -> Result<T, StoreError> {
        self.0.recv().unwrap_or(Err(StoreError::Closed))
    }

    /// Returns `None` if the request has not ended within `timeout`.
    pub(super) fn wait_for(
        &self,
        clock: &dyn Clock,
        timeout: Duration,
    ) -> Option<Result<T, StoreError>> {
        clock.block_for(timeout, |step| match self.0.recv_timeout(step) {
            Err(RecvTimeoutError::Timeout) => None,
            received => Some(received.unwrap_or(Err(StoreError::Closed))),
        })
    }
}

impl Store {
    /// Sends no request.
    pub fn open(url: &StoreUrl) -> Result<Arc<Self>, StoreError> {
        Self::open_at(url, None, Arc::new(SystemClock::default()))
    }

    /// With `s3_endpoint`, an `s3://` store is there, and nothing is taken from the environment.
    #[cfg(feature = "store")]
    pub fn open_at(
        url: &StoreUrl,
        s3_endpoint: Option<&str>,
        clock: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, StoreError> {
        let patience = Patience::new(clock);
        let client = super::client::Client::new(url, s3_endpoint, &patience)?;
        let objects: Box<dyn Objects> = match url {
            StoreUrl::Directory(root) => {
                Box::new(super::directory::Mounted::new(client, root.as_ref()))
            }
            StoreUrl::Bucket { .. } | StoreUrl::Memory => Box::new(client),
        };
        Self::new(url, objects, patience)
    }

    #[cfg(not(feature = "store"))]
    pub fn open_at(
        _: &StoreUrl,
        _: Option<&str>,
        _: Arc<dyn Clock>,
    ) -> Result<Arc<Self>, StoreError> {
        Err(StoreError::Rejected(highwater_config::NO_CLIENT.to_owned()))
    }

    pub(super) fn new(
        url: &StoreUrl,
        objects: Box<dyn Objects>,
        patience: Patience,
    ) -> Result<Arc<Self>, StoreError> {
        let runtime = IoRuntime::start("store", THREADS)
            .map_err(|error| StoreError::Unavailable(format!("cannot start threads: {error}")))?;
        Ok(Arc::new(Self {
            url: url.clone(),
            objects: objects.into(),
            runtime: Arc::new(runtime),
            clock: Arc::clone(&patience.clock),
            patience,
            wal_store: OnceLock::new(),
            closed: Shutdown::default(),
            interruption: None,
            metrics: Arc::default(),
        }))
    }

    /// Returns the same store, whose listings and reads of write-ahead logs fail once they have
    /// stalled and `interruption` is due. Does not block.
    pub fn with_interruption(&self, interruption: Box<dyn Interruption>) -> Self {
        Self {
            url: self.url.clone(),
            objects: Arc::clone(&self.objects),
            runtime: Arc::clone(&self.runtime),
            clock: Arc::clone(&self.clock),
            patience: self.patience.clone(),
            wal_store: self.wal_store.clone(),
            closed: self.closed.clone(),
            interruption: Some(interruption),
            metrics: Arc::clone(&self.metrics),
        }
    }

    /// Sends no request. `s3_endpoint` is as for [`Self::open_at`].
    pub fn add_wal_store(
        &self,
        settings: &WalStoreSettings,
        s3_endpoint: Option<&str>,
    ) -> Result<(), StoreError> {
        let clock = Arc::clone(&self.clock);
        let wal_store = match &settings.url {
            WalStoreUrl::Objects(url) => {
                let store = Self::open_at(url, s3_endpoint, clock)?;
                store.report_outages_early();
                WalStore::in_bucket(settings, Arc::clone(&store.objects))
            }
            WalStoreUrl::Postgres(url) => WalStore::in_postgres(settings, url, clock)?,
        };
        self.wal_store.get_or_init(|| Arc::new(wal_store));
        Ok(())
    }

    /// Does not block.
    pub fn wal_store(&self) -> Option<&Arc<WalStore>> {
        self.wal_store.get()
    }

    pub fn url(&self) -> &StoreUrl {
        &self.url
    }

    /// Makes requests fail after seconds instead of minutes. Does not block.
    pub fn report_outages_early(&self) {
        self.patience.shorten();
    }

    /// Fails all current and future requests. Does not block.
    pub fn close(&self) {
        self.closed.request();
    }

    pub fn put(&self, name: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.start(StoreOperation::Put, self.objects.put(name, bytes)).wait()
    }

    pub fn get(&self, name: &str, range: Range<u64>) -> Result<Bytes, StoreError> {
        self.start(StoreOperation::Get, self.objects.get(name, range)).wait()
    }

    /// Returns `None` if the object does not exist.
    pub(super) fn get_small(
        &self,
        name: &str,
        timeout: Duration,
    ) -> Result<Option<Bytes>, StoreError> {
        let request = self.objects.get(name, 0..SMALL_BYTES_MAX);
        match self.start_probe(self.within(timeout, request)).wait() {
            Err(StoreError::NotFound(_)) => Ok(None),
            result => result.map(Some).inspect_err(|_| self.count_failed_probe()),
        }
    }

    pub fn list(&self, folder: &str) -> Result<Listing, StoreError> {
        self.wait_for_read(self.start(StoreOperation::List, self.objects.list(folder)))
    }

    /// Returns the name, the size and the last `len` bytes of each object in a folder that has that
    /// many.
    pub fn read_tails(
        &self,
        folder: &str,
        len: u64,
    ) -> Result<Vec<(String, u64, Vec<u8>)>, StoreError> {
        const IN_FLIGHT_MAX: usize = 32;
        let Listing { objects, sizes, .. } = self.list(folder)?;
        let sized = Vec::from_iter(objects.into_iter().zip(sizes).filter(|(_, size)| *size >= len));
        let mut tails = Vec::with_capacity(sized.len());
        for chunk in sized.chunks(IN_FLIGHT_MAX) {
            let requests = Vec::from_iter(chunk.iter().map(|(name, size)| {
                self.start(StoreOperation::Get, self.objects.get(name, size - len..*size))
            }));
            for (request, (name, size)) in requests.into_iter().zip(chunk) {
                // A copy, because a response may keep a much larger buffer.
                tails.push((name.clone(), *size, request.wait()?.to_vec()));
            }
        }
        Ok(tails)
    }

    pub(super) fn delete(&self, names: &[String]) -> Result<(), StoreError> {
        self.start(StoreOperation::Delete, self.objects.delete(names)).wait()
    }

    /// See `Objects::remove_unfinished`.
    pub fn remove_unfinished(&self, folder: &str) -> Result<(), StoreError> {
        Pending(self.runtime.spawn(self.objects.remove_unfinished(folder))).wait()
    }

    pub(super) fn wait_for_read<T>(&self, read: Pending<T>) -> Result<T, StoreError> {
        let Some(interruption) = &self.interruption else { return read.wait() };
        let mut timeout = STALLED_AFTER;
        loop {
            match read.wait_for(self.clock.as_ref(), timeout) {
                Some(result) => return result,
                None if interruption.is_due() => {
                    let text = format!("a read has not succeeded within {STALLED_AFTER:?}");
                    return Err(StoreError::Unavailable(text));
                }
                None => timeout = INTERRUPTION_INTERVAL,
            }
        }
    }

    /// Does not block.
    pub(super) fn start<T: Send + 'static>(
        &self,
        operation: StoreOperation,
        request: Request<T>,
    ) -> Pending<T> {
        Pending(self.runtime.spawn(self.measured(operation, request)))
    }

    /// Starts a read of an object or a range that need not exist. Only the caller knows whether the
    /// result is a failure, and then calls [`Self::count_failed_probe`]. Does not block.
    pub(super) fn start_probe(&self, request: Request<Bytes>) -> Pending<Bytes> {
        Pending(self.runtime.spawn(self.timed(StoreOperation::Get, request)))
    }

    /// Does not block.
    pub(super) fn count_failed_probe(&self) {
        if !self.closed.is_requested() {
            self.metrics.failures.of(StoreOperation::Get).increment();
        }
    }

    /// As [`Self::timed`], and counts any error of the request as a failure.
    pub(super) fn measured<T: Send + 'static>(
        &self,
        operation: StoreOperation,
        request: Request<T>,
    ) -> Request<T> {
        let metrics = Arc::clone(&self.metrics);
        let counted = request.inspect_err(move |_| metrics.failures.of(operation).increment());
        self.timed(operation, Box::pin(counted))
    }

    /// Records the duration of a request, and adds cancellation to it. Does not block.
    fn timed<T: Send + 'static>(
        &self,
        operation: StoreOperation,
        request: Request<T>,
    ) -> Request<T> {
        let clock = Arc::clone(&self.clock);
        let metrics = Arc::clone(&self.metrics);
        self.unless_closed(Box::pin(async move {
            let started = clock.monotonic();
            let result = request.await;
            metrics.requests.of(operation).observe(clock.monotonic().saturating_sub(started));
            result
        }))
    }

    /// Cancels a request when the store is closed. Does not block.
    pub(super) fn unless_closed<T: Send + 'static>(&self, request: Request<T>) -> Request<T> {
        let closed = self.closed.clone();
        Box::pin(async move {
            tokio::select! {
                biased;
                () = closed.requested() => Err(StoreError::Closed),
                result = request => result,
            }
        })
    }

    /// Cancels a request after `timeout`. Does not block.
    pub(super) fn within<T: Send + 'static>(
        &self,
        timeout: Duration,
        request: Request<T>,
    ) -> Request<T> {
        let clock = Arc::clone(&self.clock);
        Box::pin(async move { within(clock.as_ref(), timeout, request).await })
    }
}

/// A rate covers between one and two of these, or the time since the start.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(300);
const HOUR: Duration = Duration::from_secs(3_600);

/// The last two samples of a store's totals, oldest first.
#[derive(Debug)]
pub struct RequestRates(Mutex<[Sample; 2]>);

#[derive(Clone, Copy, Debug)]
struct Sample {
    time: Duration,
    /// In the order of [`StoreOperation::ALL`].
    requests: [u64; 4],
}

impl RequestRates {
    pub(super) fn new(store: &Store) -> Self {
        Self(Mutex::new([Sample::of(store); 2]))
    }

    /// Must be called regularly.
    pub fn sample(&self, store: &Store) {
        self.add(Sample::of(store));
    }

    /// The requests per hour, in the order of [`StoreOperation::ALL`].
    pub fn per_hour(&self, store: &Store) -> [u64; 4] {
        self.until(Sample::of(store))
    }

    fn add(&self, now: Sample) {
        let mut samples = self.0.lock();
        if now.time >= samples[1].time + SAMPLE_INTERVAL {
            *samples = [samples[1], now];
        }
    }

    fn until(&self, now: Sample) -> [u64; 4] {
        let [first, _] = *self.0.lock();
        let elapsed_ms = now.time.saturating_sub(first.time).as_millis().max(1);
        std::array::from_fn(|kind| {
            let requests = now.requests[kind].saturating_sub(first.requests[kind]);
            u64::try_from(u128::from(requests) * HOUR.as_millis() / elapsed_ms).unwrap_or(u64::MAX)
        })
    }
}

impl Sample {
    fn of(store: &Store) -> Self {
        let count = |kind: usize| store.metrics.requests.of(StoreOperation::ALL[kind]).count();
        Self { time: store.clock.monotonic(), requests: std::array::from_fn(count) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64, puts: u64) -> Sample {
        Sample { time: Duration::from_secs(seconds), requests: [puts, 7, 7, 7] }
    }

    #[test]
    fn a_rate_forgets_what_is_older_than_ten_minutes() {
        let rates = RequestRates(Mutex::new([at(0, 5); 2]));
        assert_eq!(rates.until(at(0, 5)), [0; 4]);
        assert_eq!(rates.until(at(60, 105)), [6_000, 0, 0, 0]);
        (60..=600).for_each(|seconds| rates.add(at(seconds, 105)));
        assert_eq!(rates.until(at(660, 106)), [10, 0, 0, 0]);
    }
}
