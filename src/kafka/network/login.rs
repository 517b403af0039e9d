//! Reads and answers the requests of a SASL connection until its first login has succeeded.
//!
//! Frames are read one at a time and to the byte. Whatever a client has sent behind its login is
//! therefore still unread when the connection is either handed on or closed.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use highwater_env::{ByteBudget, BytePermit};
use tokio::io::AsyncReadExt;

use super::close_reason::CloseReason;
use super::dispatch::Dispatch;
use super::frame::{FrameError, length_error};
use super::metrics::RequestMetrics;
use super::outbox::Outbox;
use super::response_queue::{Progress, ResponseQueue};
use super::sasl::{LoginError, Reply};
use super::transport::Transport;
use crate::Outcome;

/// A frame up to this size is covered by the connection's slot, so clients that fill the pool with
/// large frames do not keep out ordinary ones.
const FREE_BYTES: usize = 16 * 1024;

/// The login of one connection. The caller limits its time.
pub(super) struct Login<'a> {
    pub(super) stream: &'a mut Transport,
    pub(super) dispatch: &'a mut Dispatch,
    pub(super) metrics: RequestMetrics,
    pub(super) outbox: Outbox,
    /// The pool for frames above [`FREE_BYTES`].
    pub(super) memory: &'a Arc<ByteBudget>,
}

impl Login<'_> {
    pub(super) async fn run(mut self) -> Result<(), CloseReason> {
        let mut responses = ResponseQueue::new(self.metrics.clone(), Arc::clone(self.memory));
        loop {
            let gate = self.dispatch.gate().ok_or(LoginError::NotLoaded)?;
            if gate.is_ready() {
                return Ok(());
            }
            if gate.is_rejected() {
                return Err(LoginError::Rejected.into());
            }
            let limit = gate.listener().frame_bytes_max;
            let is_bare = gate.expects_bare_token();
            let (frame, _permit) = self.read_frame(limit).await?;
            if is_bare {
                let reply = without_panic(|| self.dispatch.bare_token(&frame))?;
                self.send_bare(reply.ok_or(LoginError::NotLoaded)?).await?;
            } else {
                let bytes = frame.len();
                let started = without_panic(|| self.dispatch.start(frame))?;
                responses.push(started, bytes, &mut self.outbox);
                self.send(&mut responses).await?;
            }
        }
    }

    /// The buffer grows with the bytes received, not with the announced length.
    async fn read_frame(&mut self, limit: usize) -> Result<(Bytes, BytePermit), CloseReason> {
        let mut prefix = [0; 4];
        self.read_exact(&mut prefix).await?;
        let length = u32::from_be_bytes(prefix) as usize;
        if length > limit {
            return Err(match length_error(prefix, limit) {
                FrameError::Length { .. } => LoginError::TooLarge { length, limit }.into(),
                other_protocol => other_protocol.into(),
            });
        }
        let mut frame = Vec::new();
        let mut permit = self.memory.empty_permit();
        while frame.len() < length {
            let filled = frame.len();
            let size = length.min(FREE_BYTES.max(2 * frame.len()));
            if size > FREE_BYTES && !permit.try_grow(size) {
                return Err(LoginError::Memory.into());
            }
            frame.reserve_exact(size - filled);
            frame.resize(size, 0);
            self.read_exact(&mut frame[filled..]).await?;
        }
        Ok((frame.into(), permit))
    }

    async fn read_exact(&mut self, buffer: &mut [u8]) -> Result<(), CloseReason> {
        match self.stream.read_exact(buffer).await {
            Ok(_) => Ok(()),
            Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                Err(CloseReason::ClientClosed)
            }
            Err(error) => Err(error.into()),
        }
    }

    /// Sends the one response in `responses`, and fails if its request closes the connection.
    async fn send(&mut self, responses: &mut ResponseQueue) -> Result<(), CloseReason> {
        let result = poll_fn(|cx| {
            loop {
                return match responses.poll(&mut self.outbox, cx) {
                    Progress::Close(reason) => Poll::Ready(Err(reason)),
                    _ if responses.is_empty() => Poll::Ready(Ok(())),
                    Progress::Some => continue,
                    Progress::None => Poll::Pending,
                };
            }
        });
        let result = result.await;
        result.and(self.flush().await)
    }

    async fn send_bare(
        &mut self,
        Reply { mut outcome, failure }: Reply,
    ) -> Result<(), CloseReason> {
        if let Outcome::Serial(delay) = outcome {
            outcome = delay.await;
        }
        if let Outcome::Ready(token) = outcome {
            let length = u32::try_from(token.len()).expect("the broker's tokens are short");
            self.outbox.push(&length.to_be_bytes(), token);
            self.flush().await?;
        }
        failure.map_or(Ok(()), |error| Err(error.into()))
    }

    async fn flush(&mut self) -> Result<(), CloseReason> {
        Ok(poll_fn(|cx| self.outbox.poll_flush(self.stream, cx)).await?)
    }
}

/// A panic closes only this connection.
fn without_panic<T>(work: impl FnOnce() -> T) -> Result<T, CloseReason> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|panic| CloseReason::of_panic(panic.as_ref()))
}
