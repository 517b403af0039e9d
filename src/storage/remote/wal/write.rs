//! Builds and uploads log objects and summaries.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_env::{ByteBudget, BytePermit, Shutdown};
use highwater_observe::{LogInterval, StoreOperation, warn};

use super::format::{self, Section};
use super::names::{AdoptedId, SummaryId, WalId};
use crate::remote::store::Pending;
use crate::remote::{ObjectWriter, RemoteStorage, Store, StoreError};

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A log object that is being filled.
#[derive(Debug)]
pub struct LogObject {
    name: String,
    bytes: Vec<u8>,
    header_len: usize,
    has_adoption: bool,
    memory: BytePermit,
}

impl LogObject {
    pub fn new(wal: WalId, number: u64, memory: BytePermit) -> Self {
        let name = wal.object(number);
        let mut bytes = Vec::new();
        format::begin(&name, 0, &mut bytes);
        Self { name, header_len: bytes.len(), bytes, has_adoption: false, memory }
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
    /// takes longer than `hedge_after` is sent a second time. The object proves that those below
    /// `confirmed_end` have existed. Does not block.
    pub fn put(
        self,
        store: &Arc<Store>,
        confirmed_end: u64,
        hedge_after: Duration,
        stop: Shutdown,
    ) -> PendingPut {
        let Self { name, mut bytes, header_len, has_adoption, memory } = self;
        let mut header = Vec::with_capacity(header_len);
        format::begin(&name, format::encode_confirmed_end(confirmed_end), &mut header);
        bytes[..header_len].copy_from_slice(&header);
        if has_adoption {
            format::allow_adoptions(&mut bytes);
        }
        format::end(&mut bytes);
        let target = Arc::clone(store);
        let upload = async move {
            let _memory = memory;
            let started = target.clock.monotonic();
            tokio::select! {
                stored = put_until_stored(&target, &name, bytes.into(), hedge_after) => stored?,
                () = stop.requested() => return Err(StoreError::Closed),
            }
            Ok(target.clock.monotonic().saturating_sub(started))
        };
        PendingPut(Pending(store.runtime.spawn(upload)))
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
pub struct PendingPut(Pending<Duration>);

impl PendingPut {
    /// Returns how long the upload took, or `None` if it has not ended within `timeout`. Blocks.
    pub fn wait(&self, store: &Store, timeout: Duration) -> Option<Result<Duration, StoreError>> {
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
