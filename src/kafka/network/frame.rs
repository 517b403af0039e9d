//! Splits a byte stream into length-prefixed frames.
//!
//! ```text
//! length i32, payload
//! ```
//!
//! The length is validated before anything is allocated, and the buffer grows with the bytes
//! received, never with the announced length: a client that announces 100 MiB and sends nothing
//! holds [`READ_BYTES`]. Frames are slices of the buffer. Once the handlers have dropped them, the
//! next read reuses the same memory, so a steady stream of requests allocates nothing and stays in
//! the CPU cache. The budget is charged per allocation, not per frame, for as long as any frame
//! refers to it. A request with a delayed response therefore costs memory only while its handler
//! keeps a slice of it.
//!
//! A frame that needs several growth steps acquires its whole permit before the first one, without
//! allocating. Otherwise frames that each hold part of the budget could deadlock.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_env::{ByteBudget, BytePermit};
use tokio::io::{AsyncRead, AsyncReadExt};

/// The initial size of a connection's read buffer.
pub const READ_BYTES: usize = 16 * 1024;

/// How far a read may extend past the end of a large frame. It is above zero so that draining the
/// socket gives a short read, which saves a system call. It is small because these bytes are moved
/// when the buffer is reused.
const READ_AHEAD_BYTES: usize = 1024;

/// A connection that has already sent frames up to this size gets a buffer of that size in one
/// step.
const TRUSTED_BYTES_MAX: usize = 1024 * 1024;

const LENGTH_BYTES: usize = 4;

/// An invalid frame, which closes the connection.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error(
        "a request of {length} bytes is outside the limit of {limit} (socket.request.max.bytes)"
    )]
    Length { length: i32, limit: usize },
    #[error(
        "a request of {length} bytes exceeds the {limit} that the memory budget allows (highwater.memory.bytes)"
    )]
    Budget { length: i32, limit: usize },
    #[error(
        "received a TLS handshake on a plaintext listener; set the client's security.protocol to PLAINTEXT, or connect it to an SSL listener"
    )]
    Tls,
    #[error("received an HTTP request on a Kafka listener")]
    Http,
}

#[derive(Debug)]
pub struct FrameReader {
    buffer: BytesMut,
    /// The size of the allocation that `buffer` is part of.
    capacity: usize,
    /// Covers `capacity`, or the whole need of the frame being received.
    permit: Option<BytePermit>,
    /// Earlier allocations that frames still refer to.
    retired: Vec<RetiredBuffer>,
    was_filled: bool,
    limits: FrameLimits,
}

/// An allocation that the reader no longer uses.
#[derive(Debug)]
struct RetiredBuffer {
    /// A handle whose reference count shows whether frames still use it.
    memory: Bytes,
    _permit: BytePermit,
}

#[derive(Clone, Copy, Debug)]
pub struct FrameLimits {
    /// `socket.request.max.bytes`.
    pub frame_bytes: usize,
    /// The whole memory budget. A frame may take half, because the last growth step holds both
    /// buffers.
    pub budget_bytes: usize,
}

impl FrameReader {
    pub fn new(limits: FrameLimits) -> Self {
        Self {
            buffer: BytesMut::new(),
            capacity: 0,
            permit: None,
            retired: Vec::new(),
            was_filled: false,
            limits,
        }
    }

    /// Returns the next complete frame, without its length prefix.
    pub fn next_frame(&mut self) -> Result<Option<Bytes>, FrameError> {
        match self.frame_len()? {
            Some(len) if self.buffer.len() >= LENGTH_BYTES + len => {
                self.buffer.advance(LENGTH_BYTES);
                if let Some(permit) = &mut self.permit
                    && permit.bytes() > self.capacity
                {
                    permit.resize(self.capacity);
                }
                Ok(Some(self.buffer.split_to(len).freeze()))
            }
            _ => Ok(None),
        }
    }

    /// Prepares the buffer for the next read. If this returns a size, the caller must acquire a
    /// permit of that size and pass it to [`FrameReader::grow`].
    pub fn prepare_read(&mut self) -> Option<usize> {
        let target = self.target_capacity();
        // Rewind to the start of the allocation if no frame uses it, to stay in the CPU cache.
        if self.buffer.is_empty() && self.buffer.try_reclaim(self.capacity.max(target)) {
            return None;
        }
        let missing = target.saturating_sub(self.buffer.len());
        if self.buffer.try_reclaim(missing) {
            return None;
        }
        if self.permit.as_ref().is_some_and(|permit| permit.bytes() > self.capacity) {
            // The old allocation contains only this frame.
            drop(self.move_to(target));
            return None;
        }
        let whole = self.frame_capacity().unwrap_or(target);
        if target >= whole || target <= READ_BYTES {
            return Some(target);
        }
        // The last step holds both the old and the new allocation.
        Some((2 * whole).min(self.limits.budget_bytes))
    }

    /// Moves to a new allocation covered by `permit`.
    pub fn grow(&mut self, permit: BytePermit) {
        let memory = self.move_to(self.target_capacity());
        self.retire(memory);
        self.permit = Some(permit);
    }

    /// Copies the buffered bytes to a new allocation and returns the old one.
    fn move_to(&mut self, capacity: usize) -> BytesMut {
        let mut buffer = BytesMut::with_capacity(capacity);
        buffer.extend_from_slice(&self.buffer);
        self.capacity = capacity;
        std::mem::replace(&mut self.buffer, buffer)
    }

    /// Keeps the permit of an old allocation until no frame refers to it.
    fn retire(&mut self, memory: BytesMut) {
        let memory = memory.freeze();
        if let Some(permit) = self.permit.take()
            && !memory.is_unique()
        {
            self.retired.push(RetiredBuffer { memory, _permit: permit });
        }
    }

    /// Releases the old allocations that no frame refers to any more.
    pub fn reclaim_retired(&mut self) {
        self.retired.retain(|retired| !retired.memory.is_unique());
    }

    /// True while a partial frame holds more memory than the initial buffer.
    pub fn holds_partial_frame(&self) -> bool {
        self.capacity > READ_BYTES && !self.buffer.is_empty()
    }

    /// Reads into the prepared buffer. Returns the number of bytes, or 0 at the end of the stream.
    pub fn poll_read(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        cx: &mut Context<'_>,
    ) -> Poll<std::io::Result<usize>> {
        let limit = self.read_bytes_max();
        let mut unfilled = (&mut self.buffer).limit(limit);
        let read = pin!(stream.read_buf(&mut unfilled)).poll(cx);
        self.was_filled = matches!(read, Poll::Ready(Ok(bytes)) if bytes == limit);
        read
    }

    /// True if the last read filled the buffer, so more data is probably available.
    pub fn was_filled(&self) -> bool {
        self.was_filled
    }

    pub fn is_released(&self) -> bool {
        self.capacity == 0
    }

    pub fn release(&mut self) {
        if self.buffer.is_empty() {
            self.capacity = 0;
            let memory = std::mem::take(&mut self.buffer);
            self.retire(memory);
        }
    }

    /// Replaces a large, nearly empty buffer with one of the initial size, so that the next large
    /// frame queues for memory like those of other connections.
    pub(super) fn shrink(&mut self, pool: &Arc<ByteBudget>) {
        if self.capacity > READ_BYTES && self.buffer.len() <= READ_AHEAD_BYTES {
            let mut permit = pool.empty_permit();
            permit.resize(READ_BYTES);
            let memory = self.move_to(READ_BYTES);
            self.retire(memory);
            self.permit = Some(permit);
        }
    }

    /// Returns the length of the current frame once its prefix has arrived.
    fn frame_len(&self) -> Result<Option<usize>, FrameError> {
        let Some(length) = self.buffer.first_chunk::<LENGTH_BYTES>() else { return Ok(None) };
        let FrameLimits { frame_bytes, budget_bytes } = self.limits;
        let in_budget = budget_bytes / 2;
        match usize::try_from(i32::from_be_bytes(*length)) {
            Ok(len) if len > frame_bytes => Err(length_error(*length, frame_bytes)),
            Ok(len) if len > in_budget => {
                Err(FrameError::Budget { length: i32::from_be_bytes(*length), limit: in_budget })
            }
            Ok(len) => Ok(Some(len)),
            Err(_) => Err(length_error(*length, frame_bytes)),
        }
    }

    /// Returns the buffer size that the current frame needs, once its prefix has arrived.
    fn frame_capacity(&self) -> Option<usize> {
        let len = self.frame_len().ok().flatten()?;
        Some(LENGTH_BYTES + len + READ_AHEAD_BYTES)
    }

    /// Returns the buffer size for the next read: the frame's need, capped at twice the bytes
    /// received. The cap is at least the previous size, up to [`TRUSTED_BYTES_MAX`], so that a
    /// stream of large frames does not regrow the buffer each time.
    fn target_capacity(&self) -> usize {
        let Some(whole) = self.frame_capacity() else { return READ_BYTES };
        let trusted = self.capacity.min(TRUSTED_BYTES_MAX);
        whole.clamp(READ_BYTES, READ_BYTES.max(2 * self.buffer.len()).max(trusted))
    }

    fn read_bytes_max(&self) -> usize {
        let spare = self.buffer.capacity() - self.buffer.len();
        match self.frame_len() {
            Ok(Some(len)) if len > READ_BYTES => {
                spare.min((LENGTH_BYTES + len).saturating_sub(self.buffer.len()) + READ_AHEAD_BYTES)
            }
            _ => spare,
        }
    }
}

/// Builds the error for an invalid length, recognizing TLS and HTTP by their first bytes.
pub(super) fn length_error(length: [u8; LENGTH_BYTES], limit: usize) -> FrameError {
    const HTTP_METHODS: [&[u8; 4]; 9] =
        [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"CONN", b"OPTI", b"TRAC", b"PRI "];
    const TLS_HANDSHAKE: [u8; 2] = [22, 3];
    if length.starts_with(&TLS_HANDSHAKE) {
        FrameError::Tls
    } else if HTTP_METHODS.contains(&&length) {
        FrameError::Http
    } else {
        FrameError::Length { length: i32::from_be_bytes(length), limit }
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::{ByteBudget, Random, SeededRandom, SystemRandom};

    use super::*;

    fn reader_with(bytes: &[u8]) -> FrameReader {
        let limits = FrameLimits { frame_bytes: 100 << 20, budget_bytes: 256 << 20 };
        let mut reader = FrameReader::new(limits);
        arrive(&mut reader, bytes);
        reader
    }

    fn arrive(reader: &mut FrameReader, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            bytes = &bytes[arrive_some(reader, bytes)..];
        }
    }

    /// Simulates one read and returns how many of `bytes` it consumed.
    fn arrive_some(reader: &mut FrameReader, bytes: &[u8]) -> usize {
        if let Some(size) = reader.prepare_read() {
            let budget = ByteBudget::new(usize::MAX);
            reader.grow(budget.try_take(size).expect("an unlimited budget"));
        }
        let len = reader.read_bytes_max().min(bytes.len());
        assert!(len > 0 && len <= reader.buffer.capacity() - reader.buffer.len());
        reader.buffer.extend_from_slice(&bytes[..len]);
        len
    }

    #[test]
    fn frames_of_one_read_are_returned_in_order() {
        let mut reader = reader_with(&[0, 0, 0, 1, 7, 0, 0, 0, 0, 0, 0, 0, 2, 8]);
        assert_eq!(reader.next_frame(), Ok(Some(Bytes::from_static(&[7]))));
        assert_eq!(reader.next_frame(), Ok(Some(Bytes::new())));
        assert_eq!(reader.next_frame(), Ok(None));
        arrive(&mut reader, &[9]);
        assert_eq!(reader.next_frame(), Ok(Some(Bytes::from_static(&[8, 9]))));
    }

    #[test]
    fn arbitrarily_split_frames_are_reassembled() {
        let seed = SystemRandom.next_u64();
        println!("seed {seed}");
        let random = SeededRandom::new(seed);
        let below = |end: usize| (random.next_u64() % end as u64) as usize;
        for _ in 0..100 {
            let sizes = [below(20), below(3 * READ_BYTES), below(200_000), below(100), READ_BYTES];
            let frames: Vec<Vec<u8>> = sizes.map(|size| vec![random.next_u64() as u8; size]).into();
            let framed =
                |frame: &Vec<u8>| [&(frame.len() as i32).to_be_bytes()[..], frame].concat();
            let sent: Vec<u8> = frames.iter().flat_map(framed).collect();
            let mut reader = reader_with(&[]);
            let mut received = Vec::new();
            let mut at = 0;
            while at < sent.len() {
                let len = (1 + below(40_000)).min(sent.len() - at);
                at += arrive_some(&mut reader, &sent[at..at + len]);
                // Keep the frames, so that some memory is in use while the next ones arrive.
                while let Some(frame) = reader.next_frame().expect("well formed") {
                    received.push(frame);
                }
            }
            assert!(received == frames);
        }
    }

    #[test]
    fn an_announced_frame_reserves_only_what_has_arrived() {
        let mut reader = reader_with(&(100_i32 << 20).to_be_bytes());
        assert_eq!(reader.prepare_read(), None);
        assert_eq!(reader.buffer.capacity(), READ_BYTES);
        let mut largest = 0;
        for sent in (0..100 * 1024).step_by(1024) {
            arrive(&mut reader, &[0; 1024]);
            largest = largest.max(reader.buffer.capacity());
            assert!(largest <= READ_BYTES.max(2 * (4 + sent + 1024)), "{largest} for {sent}");
        }
    }

    #[test]
    fn dropped_frames_free_their_memory_for_reuse() {
        let mut reader = reader_with(&[]);
        arrive(&mut reader, &[0, 0, 0, 1, 7]);
        let first = reader.next_frame().expect("well formed").expect("whole");
        let address = first.as_ptr();
        drop(first);
        arrive(&mut reader, &[0, 0, 0, 1, 8]);
        let second = reader.next_frame().expect("well formed").expect("whole");
        assert_eq!(second.as_ptr(), address);
        arrive(&mut reader, &[0, 0, 0, 1, 9]);
        assert_eq!(second[..], [8], "memory in use is not overwritten");
    }

    #[test]
    fn memory_is_charged_only_while_a_frame_uses_it() {
        let budget = ByteBudget::new(1 << 20);
        let limits = FrameLimits { frame_bytes: 100 << 20, budget_bytes: budget.limit_bytes() };
        let mut reader = FrameReader::new(limits);
        let frame_of = |reader: &mut FrameReader, byte| {
            if let Some(size) = reader.prepare_read() {
                reader.grow(budget.try_take(size).expect("within the budget"));
            }
            reader.buffer.extend_from_slice(&[0, 0, 0x30, 0]);
            reader.buffer.resize(LENGTH_BYTES + 0x3000, byte);
            reader.next_frame().expect("well formed").expect("whole")
        };
        let first = frame_of(&mut reader, 1);
        let second = frame_of(&mut reader, 2);
        assert_eq!(budget.used_bytes(), 2 * READ_BYTES);
        let part = second.slice(7..8);
        drop(second);
        reader.release();
        assert_eq!(budget.used_bytes(), 2 * READ_BYTES, "a part of a frame keeps all of it");
        drop(first);
        reader.reclaim_retired();
        assert_eq!((budget.used_bytes(), &part[..]), (READ_BYTES, &[2][..]));
        drop(part);
        reader.reclaim_retired();
        assert_eq!(budget.used_bytes(), 0);
    }

    #[test]
    fn invalid_lengths_are_rejected() {
        let refused = |bytes: &[u8; 4]| reader_with(bytes).next_frame().expect_err("refused");
        let limit = 100 * 1024 * 1024;
        assert_eq!(refused(&[0xff; 4]), FrameError::Length { length: -1, limit });
        let above = (limit as i32 + 1).to_be_bytes();
        assert_eq!(refused(&above), FrameError::Length { length: limit as i32 + 1, limit });
        assert_eq!(refused(b"GET "), FrameError::Http);
        assert_eq!(refused(&[22, 3, 1, 2]), FrameError::Tls);
        assert_eq!(reader_with(&(limit as i32).to_be_bytes()).next_frame(), Ok(None));
    }

    #[test]
    fn frame_larger_than_the_budget_is_rejected_at_its_prefix() {
        let limits = FrameLimits { frame_bytes: 100 << 20, budget_bytes: 1 << 20 };
        let mut reader = FrameReader::new(limits);
        arrive(&mut reader, &(1_i32 << 20).to_be_bytes());
        let error = FrameError::Budget { length: 1 << 20, limit: 1 << 19 };
        assert_eq!(reader.next_frame(), Err(error));
    }
}
