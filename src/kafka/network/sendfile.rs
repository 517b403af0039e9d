//! Records from files to a socket, without an async thread ever waiting for the disk.

use std::cell::RefCell;
use std::io;
use std::os::fd::AsFd;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncWrite, Interest};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

use crate::broker::{AnswerMemory, AnswerPermit};
use crate::env::{self, Cached, File};

/// Bytes written before other tasks of the thread get their turn.
pub const STEP_BYTES: usize = 256 * 1024;

/// Bytes that a connection may read from the disk at a time without counting them: readers go on, slowly, whoever has the budget.
const LOAD_BYTES_FREE: usize = 16 * 1024;

thread_local! {
    /// What is read for the socket to take at once. What it does not take is read again later: a copy out of the page cache
    /// is cheap, memory per slow reader is not.
    static SCRATCH: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// A run of a segment that is still to be sent.
#[derive(Debug)]
pub struct FileRun {
    /// The segment.
    pub file: Arc<dyn File>,
    /// Where the rest begins.
    pub position: u64,
    /// Bytes left.
    pub len: usize,
}

impl FileRun {
    /// Takes what was sent off the front.
    pub fn advance(&mut self, bytes: usize) {
        self.position += bytes as u64;
        self.len -= bytes;
    }

    /// Reads the next step on the blocking pool: a whole one if `memory` has room for it, else [`LOAD_BYTES_FREE`].
    pub fn load(&self, memory: &AnswerMemory) -> Loading {
        let step = self.len.min(STEP_BYTES);
        let permit = memory.try_take(step);
        let len = if permit.is_some() { step } else { step.min(LOAD_BYTES_FREE) };
        let (file, position) = (Arc::clone(&self.file), self.position);
        Loading(env::spawn_blocking(move || {
            let mut bytes = vec![0; len];
            let read = file.read_at(&mut bytes, position)?;
            bytes.truncate(read);
            if bytes.is_empty() { Err(cut_short()) } else { Ok(Loaded { bytes, _permit: permit }) }
        }))
    }
}

/// A read on the blocking pool.
#[derive(Debug)]
pub struct Loading(JoinHandle<io::Result<Loaded>>);

#[derive(Debug)]
struct Loaded {
    bytes: Vec<u8>,
    _permit: Option<AnswerPermit>,
}

impl Loading {
    /// Offers what was read to the socket, once: the bytes that it took, which may be none. The rest is in the page cache by now, and
    /// is not kept for a peer that may never take it. Not to be polled again after that.
    pub fn poll_write(
        &mut self,
        stream: &TcpStream,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let loaded = ready!(Pin::new(&mut self.0).poll(cx)).map_err(io::Error::other)??;
        Poll::Ready(match stream.try_write(&loaded.bytes) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(0),
            written => written,
        })
    }
}

/// Writes the next step of `run` if it is in the page cache: bytes the socket took, `None` if the disk must be asked.
pub fn poll_lend(
    run: &FileRun,
    stream: &mut TcpStream,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Option<usize>>> {
    loop {
        // Nothing is looked up or read for a socket that takes nothing.
        ready!(stream.poll_write_ready(cx))?;
        let len = run.len.min(STEP_BYTES);
        match run.file.cached(run.position, len) {
            Ok(Cached::All) => {}
            Ok(Cached::Part) => return Poll::Ready(Ok(None)),
            Ok(Cached::Unknown) | Err(_) => return poll_copy(run, stream, cx),
        }
        // The pages are lent, not copied: a third less work than a read and a write.
        let lend = || run.file.send_to(stream.as_fd(), run.position, len);
        match stream.try_io(Interest::WRITABLE, lend) {
            Ok(0) => return Poll::Ready(Err(cut_short())),
            Ok(sent) => return Poll::Ready(Ok(Some(sent))),
            // The socket is full, which its readiness now says too.
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
            // A file system that cannot lend pages.
            Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
                return poll_copy(run, stream, cx);
            }
            Err(error) => return Poll::Ready(Err(error)),
        }
    }
}

/// As [`poll_lend`], with a copy: where pages may not be lent, or the system does not tell what it has cached.
pub fn poll_copy(
    run: &FileRun,
    stream: &mut TcpStream,
    cx: &mut Context<'_>,
) -> Poll<io::Result<Option<usize>>> {
    ready!(stream.poll_write_ready(cx))?;
    SCRATCH.with_borrow_mut(|scratch| {
        scratch.resize(STEP_BYTES, 0);
        let step = &mut scratch[..run.len.min(STEP_BYTES)];
        // Some kernels return 0 for a non-blocking read anywhere in a file, and a seccomp filter may
        // refuse the call. The blocking read decides whether the file has ended or failed.
        let Ok(Some(read @ 1..)) = run.file.read_resident_at(step, run.position) else {
            return Poll::Ready(Ok(None));
        };
        Pin::new(stream).poll_write(cx, &step[..read]).map_ok(Some)
    })
}

/// The announced length can no longer be kept.
fn cut_short() -> io::Error {
    io::Error::new(
        io::ErrorKind::UnexpectedEof,
        "a segment is shorter than what was to be sent of it",
    )
}
