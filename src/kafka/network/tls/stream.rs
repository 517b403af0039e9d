//! An established TLS connection.
//!
//! Ciphertext passes through a buffer of the thread, several records per system call. The
//! connection keeps only what is left over: a partial record, plaintext that did not fit into the
//! read buffer, and the part of one write that the socket did not accept.

use std::cell::RefCell;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Buf;
use highwater_env::BytePermit;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::records::{INCOMPLETE_BYTES_MAX, Records};

/// The plaintext of a full record.
const RECORD_BYTES: usize = 16 * 1024;

/// The most ciphertext that one system call reads.
const READ_BYTES_MAX: usize = 128 * 1024;

/// The most plaintext that is encrypted for one system call, and so the most that a client which
/// does not read can leave with the connection. One record if the memory budget is exhausted.
const WRITE_BYTES_MAX: usize = 64 * 1024;

/// The most slices that are encrypted for one system call. Each starts a record.
const WRITE_SLICES_MAX: usize = 64;

thread_local! {
    static CIPHERTEXT: RefCell<Box<[u8]>> =
        RefCell::new(vec![0; INCOMPLETE_BYTES_MAX + READ_BYTES_MAX].into());
}

pub struct TlsStream {
    socket: TcpStream,
    records: Records,
    permit: BytePermit,
}

impl TlsStream {
    pub(super) fn new(socket: TcpStream, records: Records, permit: BytePermit) -> Self {
        let mut stream = Self { socket, records, permit };
        stream.account();
        stream
    }

    pub fn unsent_len(&self) -> usize {
        self.records.outgoing.len()
    }

    pub fn socket(&self) -> &TcpStream {
        &self.socket
    }

    pub fn poll_read_ready(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.records.plaintext.is_empty() && !self.records.is_peer_closed {
            return self.socket.poll_read_ready(cx);
        }
        Poll::Ready(Ok(()))
    }

    /// Reads decrypted bytes. A missing `close_notify` counts as a normal end of the stream, since
    /// a truncated request is detected by its length.
    pub fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let room = buffer.remaining();
        let delivered = deliver(self.records.plaintext.chunk(), buffer);
        self.records.plaintext.advance(delivered);
        let mut polled = Poll::Ready(Ok(true));
        while buffer.remaining() == room
            && room > 0
            && !self.records.is_peer_closed
            && matches!(polled, Poll::Ready(Ok(true)))
        {
            polled = CIPHERTEXT.with_borrow_mut(|scratch| self.poll_decrypt(cx, scratch, buffer));
        }
        self.account();
        polled.map_ok(drop)
    }

    /// Reads from the socket once and decrypts. Returns false at the end of the stream.
    fn poll_decrypt(
        &mut self,
        cx: &mut Context<'_>,
        scratch: &mut [u8],
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<bool>> {
        let kept = self.records.incoming.len();
        let wanted = buffer.remaining().clamp(RECORD_BYTES, READ_BYTES_MAX);
        let mut received = ReadBuf::new(&mut scratch[kept..kept + wanted]);
        ready!(Pin::new(&mut self.socket).poll_read(cx, &mut received))?;
        let received = received.filled().len();
        scratch[..kept].copy_from_slice(&self.records.incoming);
        self.records.process(&mut scratch[..kept + received], |bytes| deliver(bytes, buffer))?;
        Poll::Ready(Ok(received > 0))
    }

    pub fn poll_write_ready(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_flush(cx))?;
        self.socket.poll_write_ready(cx)
    }

    pub fn poll_write(
        &mut self,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_write_ready(cx))?;
        Poll::Ready(self.try_write(slices))
    }

    /// Encrypts and sends until the socket is full, and returns the plaintext bytes that were
    /// accepted. Fails with `WouldBlock` while an earlier write is unsent.
    pub fn try_write(&mut self, slices: &[IoSlice<'_>]) -> io::Result<usize> {
        if self.unsent_len() > 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let len: usize = slices.iter().map(|slice| slice.len()).sum();
        let may_buffer =
            len > RECORD_BYTES && self.permit.try_grow(self.permit.bytes() + WRITE_BYTES_MAX);
        let step = if may_buffer { WRITE_BYTES_MAX } else { RECORD_BYTES };
        let mut written = 0;
        while written < len && self.unsent_len() == 0 {
            let pieces = window(slices, written, step).take(WRITE_SLICES_MAX);
            written += CIPHERTEXT.with_borrow_mut(|scratch| self.send(pieces, scratch))?;
        }
        self.account();
        Ok(written)
    }

    /// Encrypts `pieces`, writes them once, and returns their length.
    fn send<'a>(
        &mut self,
        pieces: impl Iterator<Item = &'a [u8]>,
        scratch: &mut [u8],
    ) -> io::Result<usize> {
        let mut writer = self.records.writer()?;
        let mut plain = 0;
        let mut encrypted = 0;
        for piece in pieces {
            encrypted +=
                writer.encrypt(piece, &mut scratch[encrypted..]).map_err(io::Error::other)?;
            plain += piece.len();
        }
        let sent = match self.socket.try_write(&scratch[..encrypted]) {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => 0,
            sent => sent?,
        };
        self.records.outgoing.extend(&scratch[sent..encrypted]);
        Ok(plain)
    }

    pub fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.unsent_len() > 0 {
            let outgoing = &mut self.records.outgoing;
            match ready!(Pin::new(&mut self.socket).poll_write(cx, outgoing.chunk()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                sent => outgoing.advance(sent),
            }
            self.account();
        }
        Poll::Ready(Ok(()))
    }

    /// Sends `close_notify`, waiting for room in the socket if necessary.
    pub fn poll_close(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.queue_close_notify();
        self.poll_flush(cx)
    }

    /// rustls produces the alert only once.
    fn queue_close_notify(&mut self) {
        let mut record = [0; 128];
        let Ok(mut writer) = self.records.writer() else { return };
        let len = writer.queue_close_notify(&mut record).unwrap_or(0);
        self.records.outgoing.extend(&record[..len]);
    }

    fn account(&mut self) {
        self.permit.resize(self.records.trim());
    }
}

/// Sends the pending alert or `close_notify` if the socket has room. OpenSSL reports a connection
/// that ends without either as an error.
impl Drop for TlsStream {
    fn drop(&mut self) {
        if self.unsent_len() == 0 {
            self.queue_close_notify();
        }
        if self.unsent_len() > 0 {
            let _ = self.socket.try_write(self.records.outgoing.chunk());
        }
    }
}

/// Copies as much of `bytes` as fits, and returns how much that was.
fn deliver(bytes: &[u8], buffer: &mut ReadBuf<'_>) -> usize {
    let len = bytes.len().min(buffer.remaining());
    buffer.put_slice(&bytes[..len]);
    len
}

/// Returns the pieces of `slices` that make up at most `len` bytes after the first `skip`.
fn window<'a>(
    slices: &'a [IoSlice<'_>],
    mut skip: usize,
    mut len: usize,
) -> impl Iterator<Item = &'a [u8]> {
    slices.iter().filter_map(move |slice| {
        let rest = &slice[skip.min(slice.len())..];
        let piece = &rest[..len.min(rest.len())];
        skip = skip.saturating_sub(slice.len());
        len -= piece.len();
        Some(piece).filter(|piece| !piece.is_empty())
    })
}
