//! Sends records from segment files to a socket, with `sendfile` where possible, and without ever
//! blocking an async thread on the disk.

use std::cell::RefCell;
use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use highwater_broker::{ResponseMemory, ResponsePermit};
use highwater_env::{self as env, Cached, File};
use tokio::io::Interest;
use tokio::task::JoinHandle;

use super::transport::Transport;

/// The bytes written before the task yields.
pub const STEP_BYTES: usize = 256 * 1024;

/// The bytes that a connection may read from disk at a time without a permit, so that consumers
/// make progress even when the budget is exhausted.
const LOAD_BYTES_FREE: usize = 16 * 1024;

thread_local! {
    /// The buffer for copying from the page cache to a socket. Bytes that the socket does not
    /// accept are read again later, because a copy is cheaper than a buffer per slow consumer.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

#[derive(Debug)]
pub struct FileRange {
    pub file: Arc<dyn File>,
    pub position: u64,
    pub len: usize,
}

impl FileRange {
    pub fn advance(&mut self, bytes: usize) {
        self.position += bytes as u64;
        self.len -= bytes;
    }

    /// Starts reading on the blocking pool: a full step if `memory` grants a permit, otherwise
    /// [`LOAD_BYTES_FREE`].
    pub fn load(&self, memory: &ResponseMemory) -> DiskRead {
        let step = self.len.min(STEP_BYTES);
        let permit = memory.try_take(step);
        let len = if permit.is_some() { step } else { step.min(LOAD_BYTES_FREE) };
        let file = Arc::clone(&self.file);
        let position = self.position;
        DiskRead(env::spawn_blocking(move || {
            let mut bytes = vec![0; len];
            let read = file.read_at(&mut bytes, position)?;
            bytes.truncate(read);
            if bytes.is_empty() {
                Err(truncated_segment())
            } else {
                Ok(LoadedBytes { bytes, _permit: permit })
            }
        }))
    }
}

#[derive(Debug)]
pub struct DiskRead(JoinHandle<io::Result<LoadedBytes>>);

#[derive(Debug)]
struct LoadedBytes {
    bytes: Vec<u8>,
    _permit: Option<ResponsePermit>,
}

impl DiskRead {
    /// Makes one attempt to write the loaded bytes and returns how many the socket accepted,
    /// possibly zero. The rest is dropped, since it is now in the page cache and the client may
    /// never read it. Must not be polled after completion.
    pub fn poll_write(
        &mut self,
        stream: &mut Transport,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let loaded = ready!(Pin::new(&mut self.0).poll(cx)).map_err(io::Error::other)??;
        Poll::Ready(match stream.try_write(&loaded.bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            written => written,
        })
    }
}

/// Sends the next step of `range` with `sendfile` if it is in the page cache. Returns the bytes
/// sent, or `None` if it must be read from disk.
pub fn poll_sendfile(
    range: &FileRange,
    stream: &mut Transport,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Option<usize>>> {
    loop {
        let Transport::Plain(socket) = stream else { return poll_copy(range, stream, cx) };
        // Do no work until the socket is writable.
        ready!(socket.poll_write_ready(cx))?;
        let len = range.len.min(STEP_BYTES);
        match range.file.cached(range.position, len) {
            Ok(Cached::All) => {}
            Ok(Cached::Part) => return Poll::Ready(Ok(None)),
            Ok(Cached::Unknown) | Err(_) => return poll_copy(range, stream, cx),
        }
        // Zero-copy takes a third less CPU than a read and a write.
        let sendfile = || range.file.send_to(socket.as_fd(), range.position, len);
        match socket.try_io(Interest::WRITABLE, sendfile) {
            Ok(0) => return Poll::Ready(Err(truncated_segment())),
            Ok(sent) => return Poll::Ready(Ok(Some(sent))),
            // The socket is full, and `try_io` has cleared its readiness.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // The file system does not support `sendfile`.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return poll_copy(range, stream, cx);
            }
            Err(error) => return Poll::Ready(Err(error)),
        }
    }
}

/// Like [`poll_sendfile`], but copies. Used under TLS, if zero-copy is not permitted, or if the
/// system does not report page cache residency.
pub fn poll_copy(
    range: &FileRange,
    stream: &mut Transport,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Option<usize>>> {
    ready!(stream.poll_write_ready(cx))?;
    SCRATCH.with_borrow_mut(|scratch| {
        scratch.resize(STEP_BYTES, 0);
        let step = &mut scratch[..range.len.min(STEP_BYTES)];
        // Some kernels return 0 for a non-blocking read anywhere in a file, and a seccomp filter
        // may reject the call. The blocking read then determines whether the file has ended or
        // failed.
        let Ok(Some(read @ 1..)) = range.file.read_resident_at(step, range.position) else {
            return Poll::Ready(Ok(None));
        };
        stream.poll_write(cx, &step[..read]).map_ok(Some)
    })
}

/// The response can no longer have the length that its frame announced.
fn truncated_segment() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "a segment is shorter than the range being sent")
}
