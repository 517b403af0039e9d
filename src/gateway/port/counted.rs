//! Counts the bytes of a client's connection, for the list of connections and the history.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_broker::activity::{Protocol, TrackedConnection};
use highwater_broker::session::Session;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::connection::Stream;

/// The connection is listed for as long as the returned stream exists.
pub(super) fn counted(stream: Box<dyn Stream>, session: &Session) -> Box<dyn Stream> {
    match session.track_connection(Protocol::Http) {
        Some(connection) => Box::new(Counted { stream, connection }),
        None => stream,
    }
}

struct Counted {
    stream: Box<dyn Stream>,
    connection: TrackedConnection,
}

impl AsyncRead for Counted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        self.connection.count_received(buffer.filled().len() - before);
        read
    }
}

impl AsyncWrite for Counted {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, slices);
        if let Poll::Ready(Ok(bytes)) = written {
            self.connection.count_sent(bytes);
        }
        written
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
