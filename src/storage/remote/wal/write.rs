//! Builds and uploads log objects and summaries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_env::{self as env, ByteBudget, BytePermit, Shutdown};
use highwater_observe::{LogInterval, StoreOperation, warn};

use super::format::{self, Section};
use crate::remote::objects::Request;
use crate::remote::store::Pending;
use crate::remote::wal_names::{AdoptedId, SummaryId, WalId};
use crate::remote::{ObjectWriter, RemoteStorage, Store, StoreError, WalStoreSession};

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub struct LogObject {
    wal: WalId,
    number: u64,
    bytes: Vec<u8>,
    header_len: usize,
    has_adoption: bool,
    memory: BytePermit,
}

impl LogObject {
    pub fn new(wal: WalId, number: u64, memory: BytePermit) -> Self {
        let mut bytes = Vec::new();
        format::begin(&wal.object(number), 0, &mut bytes);
        Self { wal, number, header_len: bytes.len(), bytes, has_adoption: false, memory }
    }

    pub fn add(&mut self, section: &Section<'_>) {
        self.has_adoption |= matches!(section, Section::Adoption(_));
        section.encode(&mut self.bytes);
        self.memory.resize(self.bytes.len());
    }

    /// The size of the sections that were added.
    pub fn content_bytes(&self) -> usize {
        self.bytes.len() - self.header_len
    }

    /// Starts the upload, and repeats it until it succeeds or `stop` is requested. A request that
    /// takes longer than `hedge_after` is sent a second time. With a `session`, the first goes to
    /// the WAL store, and any other to the bucket. The object proves that those below
    /// `confirmed_end` have existed. Does not block.
    pub fn put(
        self,
        store: &Arc<Store>,
        session: Option<&WalStoreSession>,
        confirmed_end: u64,
        hedge_after: Duration,
        stop: Shutdown,
    ) -> PendingPut {
        let Self { wal, number, mut bytes, header_len, has_adoption, memory } = self;
        let name = wal.object(number);
        let mut header = Vec::with_capacity(header_len);
        format::begin(&name, format::encode_confirmed_end(confirmed_end), &mut header);
        bytes[..header_len].copy_from_slice(&header);
        if has_adoption {
            format::mark_version(format::ADOPTION_VERSION, &mut bytes);
        }
        format::end(&mut bytes);
        let bytes = Bytes::from(bytes);
        let memory = Arc::new(memory);
        let insert = session.zip(store.wal_store()).map(|(session, wal_store)| {
            let insert = wal_store.put(store, session, wal, number, bytes.clone());
            run_to_its_end(insert, Arc::clone(&memory))
        });
        let target = Arc::clone(store);
        let upload = async move {
            let _memory = memory;
            let started = target.clock.monotonic();
            let put = put_until_stored(&target, &name, bytes, hedge_after);
            let place = tokio::select! {
                stored = put_in_either(&target, insert, put, hedge_after) => stored?,
                () = stop.requested() => return Err(StoreError::Closed),
            };
            Ok(PutOutcome { latency: target.clock.monotonic().saturating_sub(started), place })
        };
        PendingPut(Pending(store.runtime.spawn(upload)))
    }
}

/// Dropping the result does not cancel `insert`. That would close its connection, and opening
/// another would make the next object late too.
fn run_to_its_end(insert: Request<()>, memory: Arc<BytePermit>) -> Request<()> {
    Box::pin(async move {
        let task = env::spawn(async move {
            let _memory = memory;
            insert.await
        });
        task.await.unwrap_or(Err(StoreError::Closed))
    })
}

/// Starts `put` once `insert` has failed or is late.
async fn put_in_either(
    store: &Store,
    insert: Option<Request<()>>,
    put: impl Future<Output = Result<(), StoreError>>,
    hedge_after: Duration,
) -> Result<Place, StoreError> {
    let Some(mut insert) = insert else { return put.await.map(|()| Place::Bucket) };
    tokio::pin!(put);
    let inserted = match store.clock.timeout(hedge_after, &mut insert).await {
        Ok(inserted) => inserted,
        Err(_) => tokio::select! {
            inserted = insert => inserted,
            stored = &mut put => return stored.map(|()| Place::BucketAfterDelay),
        },
    };
    match inserted {
        Ok(()) => Ok(Place::WalStore),
        Err(error) => put.await.map(|()| Place::BucketAfterError(error)),
    }
}

async fn put_until_stored(
    store: &Store,
    name: &str,
    bytes: Bytes,
    hedge_after: Duration,
) -> Result<(), StoreError> {
    static FAILURE_LOG: LogInterval<10> = LogInterval::new();
    let put = || store.measured(StoreOperation::Put, store.objects.put(name, bytes.clone()));
    loop {
        let hedged = async {
            store.clock.sleep(hedge_after).await;
            put().await
        };
        let result = tokio::select! {
            result = put() => result,
            Ok(()) = hedged => Ok(()),
        };
        match result {
            Ok(()) | Err(StoreError::Closed) => return result,
            Err(error) if FAILURE_LOG.is_due(store.clock.monotonic().as_secs()) => {
                warn!(object = name, %error, "failed to write to the write-ahead log; retrying, and producers wait");
            }
            Err(_) => {}
        }
        store.clock.sleep(RETRY_BACKOFF).await;
    }
}

/// The upload of a log object.
#[derive(Debug)]
pub struct PendingPut(Pending<PutOutcome>);

#[derive(Debug)]
pub struct PutOutcome {
    pub latency: Duration,
    pub place: Place,
}

/// Where a log object is known to be. After a delay or an error it may be in the WAL store too.
#[derive(Debug)]
pub enum Place {
    Bucket,
    WalStore,
    BucketAfterDelay,
    BucketAfterError(StoreError),
}

impl PendingPut {
    /// Returns `None` if the upload has not ended within `timeout`. Blocks.
    pub fn wait(&self, store: &Store, timeout: Duration) -> Option<Result<PutOutcome, StoreError>> {
        self.0.wait_for(store.clock.as_ref(), timeout)
    }
}

/// A summary, or an object with adopted logs, that is being uploaded. Its methods block.
#[derive(Debug)]
pub struct SummaryWriter {
    writer: ObjectWriter,
    buffer: Vec<u8>,
    batch_bytes: u64,
}

impl SummaryWriter {
    /// A replay will continue with the log object `next`.
    pub fn new(storage: &RemoteStorage, id: SummaryId, next: u64) -> Self {
        Self::in_store(&storage.store, &storage.memory, id, next)
    }

    /// As [`Self::new`], for a command.
    pub fn in_store(
        store: &Arc<Store>,
        memory: &Arc<ByteBudget>,
        id: SummaryId,
        next: u64,
    ) -> Self {
        Self::begin(store, memory, id.to_string(), next)
    }

    pub fn of_adopted(storage: &RemoteStorage, id: AdoptedId) -> Self {
        Self::begin(&storage.store, &storage.memory, id.to_string(), 0)
    }

    fn begin(store: &Arc<Store>, memory: &Arc<ByteBudget>, name: String, number: u64) -> Self {
        let mut buffer = Vec::new();
        format::begin(&name, number, &mut buffer);
        let writer = ObjectWriter::new(Arc::clone(store), name, memory.empty_permit());
        Self { writer, buffer, batch_bytes: 0 }
    }

    /// Says that the log objects after this summary may be in a WAL store. Must come first.
    pub fn name_wal_store(&mut self, id: u64) -> Result<(), StoreError> {
        assert_eq!(self.writer.len, 0, "the version is in the first bytes");
        format::mark_version(format::WAL_STORE_VERSION, &mut self.buffer);
        self.add(&Section::WalStore { id })
    }

    pub fn add(&mut self, section: &Section<'_>) -> Result<(), StoreError> {
        if let Section::Batches { bytes, .. } = section {
            self.batch_bytes += bytes.len() as u64;
        }
        section.encode(&mut self.buffer);
        self.flush()
    }

    pub fn written_bytes(&self) -> u64 {
        self.writer.len
    }

    /// Returns the size of the batches in the object.
    pub fn finish(mut self) -> Result<u64, StoreError> {
        format::end(&mut self.buffer);
        self.flush()?;
        self.writer.finish().map(|()| self.batch_bytes)
    }

    fn flush(&mut self) -> Result<(), StoreError> {
        self.writer.write(&self.buffer).map(|()| self.buffer.clear())
    }
}
