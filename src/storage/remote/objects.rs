//! The interface to an object store, its errors, and what the small JSON objects that describe a
//! store have in common.

use std::fmt::Debug;
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use futures_util::future::BoxFuture;
use highwater_env::Clock;
use serde_json::Value;

/// A request, which starts when it is polled and includes its retries.
pub(super) type Request<T> = BoxFuture<'static, Result<T, StoreError>>;

/// An object store. Names are relative to its root, with `/` between their parts.
pub(super) trait Objects: Debug + Send + Sync {
    fn put(&self, name: &str, bytes: Bytes) -> Request<()>;
    fn begin_upload(&self, name: &str) -> Request<Box<dyn Upload>>;
    /// Returns fewer bytes if the object ends within the range.
    fn get(&self, name: &str, range: Range<u64>) -> Request<Bytes>;
    /// As [`Objects::get`], but may return the bytes in the memory of the empty `buffer`.
    fn get_into(&self, name: &str, range: Range<u64>, _buffer: BytesMut) -> Request<Bytes> {
        self.get(name, range)
    }
    fn list(&self, folder: &str) -> Request<Listing>;
    /// Succeeds for objects that do not exist.
    fn delete(&self, names: &[String]) -> Request<()>;
    /// Removes what interrupted uploads have left in a folder, unless that is the task of the
    /// bucket's lifecycle rule. No upload to the folder may be in progress.
    fn remove_unfinished(&self, folder: &str) -> Request<()>;
}

/// A multipart upload. The object appears when it is completed.
pub(super) trait Upload: Debug + Send {
    /// Parts are ordered by these calls.
    fn put_part(&mut self, bytes: Bytes) -> Request<()>;
    /// Aborts the upload if it cannot be completed.
    fn complete(self: Box<Self>) -> Request<()>;
    fn abort(self: Box<Self>) -> Request<()>;
}

/// For how long the requests to one store are repeated. A command has no retry of its own, so it
/// waits for minutes. A broker has one, which releases its memory and its thread in between.
#[derive(Clone, Debug)]
pub(super) struct Patience {
    pub(super) clock: Arc<dyn Clock>,
    is_short: Arc<AtomicBool>,
}

#[cfg_attr(not(feature = "store"), allow(dead_code, reason = "only the client repeats requests"))]
impl Patience {
    /// Leaves room for further attempts within the 30 s after which a broker leaves its cluster.
    pub(super) const SHORT: Duration = Duration::from_secs(10);
    const LONG: Duration = Duration::from_secs(180);

    pub(super) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, is_short: Arc::default() }
    }

    pub(super) fn get(&self) -> Duration {
        if self.is_short.load(Ordering::Relaxed) { Self::SHORT } else { Self::LONG }
    }

    pub(super) fn shorten(&self) {
        self.is_short.store(true, Ordering::Relaxed);
    }
}

/// Fails a request that has not ended after `timeout`.
pub(super) async fn within<T>(
    clock: &dyn Clock,
    timeout: Duration,
    request: impl Future<Output = Result<T, StoreError>>,
) -> Result<T, StoreError> {
    let result = clock.timeout(timeout, request).await;
    result.map_err(|_| StoreError::Unavailable(format!("no response within {timeout:?}")))?
}

/// The full names of the direct children of a folder.
#[derive(Debug, Default)]
pub struct Listing {
    pub objects: Vec<String>,
    /// The size of each of `objects`.
    pub sizes: Vec<u64>,
    pub folders: Vec<String>,
}

/// Why the object store could not be used. It never means that a local disk has failed.
#[derive(Clone, Debug, thiserror::Error)]
#[cfg_attr(not(feature = "store"), allow(dead_code, reason = "only the client reports some"))]
pub enum StoreError {
    /// The store itself has said that the object does not exist.
    #[error("{0}")]
    NotFound(String),
    /// The settings or the credentials are wrong.
    #[error("{0}")]
    Rejected(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error(
        "the object store belongs to another copy of this log directory, so this broker uploads \
         and deletes nothing; if that node is stopped for good, stop this one too, and run \
         `highwater tier claim`"
    )]
    Superseded,
    #[error("the segment is in an object store, and highwater.store is not set")]
    NotConfigured,
    #[error("the broker is shutting down")]
    Closed,
}

/// The kind is always `Other`, because callers take most kinds as evidence about local files.
impl From<StoreError> for io::Error {
    fn from(error: StoreError) -> Self {
        Self::other(error)
    }
}

/// True if `error` was converted from a [`StoreError`].
pub fn is_store_error(error: &io::Error) -> bool {
    error.get_ref().is_some_and(|source| source.is::<StoreError>())
}

/// The version in the field `format` of every small object.
pub(super) const FORMAT: u64 = 1;
pub(super) const SMALL_BYTES_MAX: u64 = 4 << 10;
/// The name of the small object that says whose the store is.
pub(super) const MARKER: &str = "cluster";

pub(super) fn decode_object(bytes: &[u8]) -> Option<Value> {
    serde_json::from_slice::<Value>(bytes).ok().filter(|object| object["format"] == FORMAT)
}

pub(super) fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}
