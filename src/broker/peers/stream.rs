//! A connection between two brokers that carries raw bytes.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::{fmt, io};

use highwater_env::{BoxFuture, BytePermit, Shutdown};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::frame::Connection;

/// An authenticated and encrypted byte stream. It has no timeout of its own, but stops waiting when
/// either broker leaves the cluster. Writes must be flushed.
pub struct PeerStream {
    connection: Connection,
    /// One for each direction, because two tasks may use them.
    reader: Departure,
    writer: Departure,
    _memory: BytePermit,
}

/// Wakes a task when the peer is gone.
struct Departure {
    gone: Shutdown,
    notified: BoxFuture<()>,
}

impl PeerStream {
    pub(super) fn new(connection: Connection, gone: &Shutdown, memory: BytePermit) -> Self {
        Self {
            connection,
            reader: Departure::new(gone),
            writer: Departure::new(gone),
            _memory: memory,
        }
    }
}

impl Departure {
    fn new(gone: &Shutdown) -> Self {
        let awaited = gone.clone();
        Self { gone: gone.clone(), notified: Box::pin(async move { awaited.requested().await }) }
    }

    fn interrupt<T>(
        &mut self,
        polled: Poll<io::Result<T>>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<T>> {
        if polled.is_pending()
            && (self.gone.is_requested() || self.notified.as_mut().poll(cx).is_ready())
        {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        polled
    }
}

impl AsyncRead for PeerStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.connection).poll_read(cx, buffer);
        self.reader.interrupt(polled, cx)
    }
}

impl AsyncWrite for PeerStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let polled = Pin::new(&mut self.connection).poll_write(cx, bytes);
        self.writer.interrupt(polled, cx)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.connection).poll_flush(cx);
        self.writer.interrupt(polled, cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let polled = Pin::new(&mut self.connection).poll_shutdown(cx);
        self.writer.interrupt(polled, cx)
    }
}

impl fmt::Debug for PeerStream {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeerStream").finish_non_exhaustive()
    }
}
