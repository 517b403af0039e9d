//! The send queue of one connection.
//!
//! Small pieces (headers, encoded fields, single records) are copied into one reused buffer, so
//! that several responses are sent in one system call. Larger pieces are written from where they
//! are. Records in files stay there until the socket accepts them, so a slow consumer holds no
//! memory.

use std::collections::VecDeque;
use std::io::{self, IoSlice};
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use highwater_broker::{ResponseMemory, ResponsePermit};
use highwater_log::Part;
use smallvec::SmallVec;
use tokio::sync::OwnedSemaphorePermit;

use super::sendfile::{self, FileRange, STEP_BYTES};
use super::transport::Transport;
use crate::handler::{Response, ResponsePart};

/// Pieces up to this size are copied. Copying 4 KiB is cheaper than another element in a vectored
/// write, and releases the shared memory immediately.
const COPIED_BYTES_MAX: usize = 4 * 1024;

/// The maximum number of elements in one vectored write.
const SLICES_MAX: usize = 32;

/// The free space that the buffer for small pieces has before a response, so that a typical one
/// does not grow it piece by piece.
const SMALL_BYTES_FREE: usize = 256;

/// The maximum capacity that the buffer for small pieces keeps after a flush.
const SMALL_BYTES_KEPT: usize = 16 * 1024;

/// The bytes and file ranges that have not been written to the socket yet.
#[derive(Debug)]
pub struct Outbox {
    /// The chunks in order. They are sent before `small`.
    chunks: VecDeque<Chunk>,
    /// The small pieces after the last chunk.
    small: BytesMut,
    len: usize,
    /// The unsent bytes in owned memory that no permit covers.
    unaccounted_len: usize,
    /// The disk read for the file range at the front, running on the blocking pool.
    loading: Option<sendfile::DiskRead>,
    memory: Arc<ResponseMemory>,
    /// The permit to use `sendfile`. It is kept until the connection closes, because there is no
    /// notification when the client has read the last page.
    sendfile_permit: Option<OwnedSemaphorePermit>,
}

#[derive(Debug)]
enum Chunk {
    /// With the permit that came with a large response. Without one, the bytes count towards
    /// [`Outbox::unaccounted_len`].
    Inline(BytesMut, Option<Arc<ResponsePermit>>),
    Shared(Bytes),
    File(FileRange),
}

impl Outbox {
    /// Creates an empty outbox whose disk reads are charged to `memory`.
    pub fn new(memory: Arc<ResponseMemory>) -> Self {
        Self {
            chunks: VecDeque::new(),
            small: BytesMut::new(),
            len: 0,
            unaccounted_len: 0,
            loading: None,
            memory,
            sendfile_permit: None,
        }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// Returns the unsent bytes in owned memory, excluding responses with their own permit.
    pub fn unaccounted_len(&self) -> usize {
        self.unaccounted_len
    }

    pub fn holds_permit(&self) -> bool {
        self.chunks.iter().any(|chunk| matches!(chunk, Chunk::Inline(_, Some(_))))
    }

    /// Appends a response: its length and header, then its body.
    pub fn push(&mut self, head: &[u8], response: Response) {
        self.len += head.len() + response.len();
        self.unaccounted_len += head.len();
        self.small.reserve(SMALL_BYTES_FREE);
        self.small.extend_from_slice(head);
        let permit = response.memory.map(Arc::new);
        for part in response.parts {
            match part {
                ResponsePart::Inline(bytes) if bytes.len() <= COPIED_BYTES_MAX => {
                    self.unaccounted_len += bytes.len();
                    self.small.extend_from_slice(&bytes);
                }
                ResponsePart::Inline(bytes) => {
                    if permit.is_none() {
                        self.unaccounted_len += bytes.len();
                    }
                    self.push_chunk(Chunk::Inline(bytes, permit.clone()));
                }
                ResponsePart::Records(slice) => {
                    slice.parts.into_iter().for_each(|part| self.push_part(part));
                }
            }
        }
    }

    fn push_part(&mut self, part: Part) {
        match part {
            Part::Shared(bytes) if bytes.len() <= COPIED_BYTES_MAX => {
                self.unaccounted_len += bytes.len();
                self.small.extend_from_slice(&bytes);
            }
            Part::Shared(bytes) => self.push_chunk(Chunk::Shared(bytes)),
            Part::File { len: 0, .. } => {}
            Part::File { file, position, len } => {
                self.push_chunk(Chunk::File(FileRange { file, position, len }));
            }
        }
    }

    fn push_chunk(&mut self, chunk: Chunk) {
        if !self.small.is_empty() {
            self.chunks.push_back(Chunk::Inline(self.small.split(), None));
        }
        self.chunks.push_back(chunk);
    }

    /// Writes until the outbox is empty or the socket is full, yielding after each large step.
    pub fn poll_flush(
        &mut self,
        stream: &mut Transport,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<()>> {
        let mut written = 0;
        while self.len > 0 {
            if written >= STEP_BYTES {
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            let step = match self.chunks.front() {
                Some(Chunk::File(_)) => ready!(self.poll_file(stream, cx))?,
                _ => ready!(self.poll_memory(stream, cx))?,
            };
            self.len -= step;
            written += step;
        }
        if self.small.capacity() > SMALL_BYTES_KEPT {
            self.small = BytesMut::new();
        }
        stream.poll_flush(cx)
    }

    pub fn release(&mut self) {
        if self.small.is_empty() {
            self.small = BytesMut::new();
        }
    }

    /// Writes the in-memory chunks up to the next file range.
    fn poll_memory(
        &mut self,
        stream: &mut Transport,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let written = if self.chunks.is_empty() {
            ready!(stream.poll_write(cx, &self.small))?
        } else {
            ready!(stream.poll_write_vectored(cx, &self.slices()))?
        };
        if written == 0 {
            return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
        }
        self.advance(written);
        Poll::Ready(Ok(written))
    }

    fn slices(&self) -> SmallVec<[IoSlice<'_>; SLICES_MAX]> {
        let mut slices = SmallVec::new();
        let mut len = 0;
        for chunk in &self.chunks {
            let bytes: &[u8] = match chunk {
                Chunk::Inline(bytes, _) => bytes,
                Chunk::Shared(bytes) => bytes,
                Chunk::File(_) => return slices,
            };
            let remaining = STEP_BYTES - len;
            slices.push(IoSlice::new(&bytes[..bytes.len().min(remaining)]));
            len += bytes.len().min(remaining);
            if len == STEP_BYTES || slices.len() == SLICES_MAX {
                return slices;
            }
        }
        slices.push(IoSlice::new(&self.small));
        slices
    }

    /// Removes the written bytes from the front.
    fn advance(&mut self, mut written: usize) {
        while written > 0 {
            let Some(chunk) = self.chunks.front_mut() else {
                return self.advance_small(written);
            };
            let left = match chunk {
                Chunk::Inline(bytes, Some(_)) => advance_buf(bytes, &mut written),
                Chunk::Inline(bytes, None) => {
                    let before = bytes.len();
                    let left = advance_buf(bytes, &mut written);
                    self.unaccounted_len -= before - left;
                    left
                }
                Chunk::Shared(bytes) => advance_buf(bytes, &mut written),
                Chunk::File(_) => return,
            };
            if left == 0 {
                self.chunks.pop_front();
            }
        }
    }

    fn advance_small(&mut self, written: usize) {
        self.unaccounted_len -= written;
        if written == self.small.len() {
            // Rewind, so that the next response reuses memory that is in the CPU cache.
            self.small.clear();
        } else {
            self.small.advance(written);
        }
    }

    /// Writes one step of the file range at the front.
    fn poll_file(
        &mut self,
        stream: &mut Transport,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let Some(Chunk::File(range)) = self.chunks.front_mut() else {
            return Poll::Ready(Ok(0));
        };
        if self.sendfile_permit.is_none() && stream.supports_sendfile() {
            self.sendfile_permit = self.memory.try_sendfile_permit();
        }
        let poll_write = if self.sendfile_permit.is_some() {
            sendfile::poll_sendfile
        } else {
            sendfile::poll_copy
        };
        let written = loop {
            if let Some(loading) = &mut self.loading {
                let written = ready!(loading.poll_write(stream, cx));
                self.loading = None;
                break written?;
            }
            match ready!(poll_write(range, stream, cx))? {
                Some(written) => break written,
                None => self.loading = Some(range.load(&self.memory)),
            }
        };
        range.advance(written);
        if range.len == 0 {
            self.chunks.pop_front();
        }
        Poll::Ready(Ok(written))
    }
}

/// Advances `buf` by up to `written` bytes, subtracts them from `written`, and returns what remains
/// of `buf`.
fn advance_buf(buf: &mut impl Buf, written: &mut usize) -> usize {
    let step = buf.remaining().min(*written);
    buf.advance(step);
    *written -= step;
    buf.remaining()
}
