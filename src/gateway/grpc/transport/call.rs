//! What a handler uses to receive requests and send responses.

use std::marker::PhantomData;
use std::sync::Arc;

use axum::http::Extensions;
use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use highwater_broker::ResponsePermit;
use highwater_broker::session::Session;
use highwater_env::{self as env, BytePermit};
use highwater_gateway_service::compute;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::Context;
use highwater_gateway_service::quotas;
use highwater_monitoring::connections::Peer;
use prost::Message;
use tokio::sync::mpsc;
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status, Streaming};

use super::decode::{WithRecords, decode, decode_with_records};
use super::outbound::Messages;
use super::{Encoded, Held, Owned, PREFIX_BYTES, UNCOUNTED_BYTES_MAX};

pub(super) const STOPPING: &str = "the broker is shutting down";

pub(crate) type Reply<T> = Result<Response<Encoded<T>>, Status>;
pub(crate) type StreamReply<T> = Result<Response<BoxStream<Encoded<T>>>, Status>;

/// One authenticated call, in the extensions of its request.
#[derive(Clone, Debug)]
pub(crate) struct Call {
    pub(crate) session: Session,
    pub(crate) context: Arc<Context>,
    pub(super) peer: Peer,
    pub(super) held: Arc<Held>,
    /// For the decoded request of a unary call.
    pub(super) _request_memory: Option<Arc<BytePermit>>,
}

/// The requests of a stream.
pub(crate) struct Inbox<T> {
    session: Session,
    requests: Streaming<Encoded<T>>,
}

/// The responses of a stream. At most one waits for the client.
pub(crate) struct Outbox<T> {
    call: Call,
    responses: mpsc::Sender<Bytes>,
    message: PhantomData<fn(T)>,
}

impl Call {
    pub(super) fn of(extensions: &Extensions) -> Result<Self, Status> {
        extensions.get().cloned().ok_or_else(|| Status::internal("the route has no session"))
    }

    /// Decodes the request of a unary call. Its memory is charged until the call is dropped.
    pub(crate) async fn unary<T: Message + Default + 'static>(
        request: Request<Encoded<T>>,
    ) -> Result<(Self, T), Status> {
        let call = Self::of(request.extensions())?;
        let (message, memory) = decode(&call.session, request.into_inner()).await?;
        Ok((Self { _request_memory: Some(Arc::new(memory)), ..call }, message))
    }

    /// Like [`Self::unary`], for a request whose field 1 holds records.
    pub(crate) async fn unary_with_records<T: Message + Default + 'static>(
        request: Request<Encoded<T>>,
    ) -> Result<(Self, WithRecords<T>), Status> {
        let call = Self::of(request.extensions())?;
        let decoded = decode_with_records(&call.session, request.into_inner()).await?;
        Ok((call, decoded))
    }

    /// Starts a stream. `run` is a task of its own, so that a client that does not read cannot
    /// suspend it inside a shared lock or queue. It is cancelled when the client goes away. At
    /// shutdown its inbox fails.
    pub(crate) fn stream<In, Out: 'static, F>(
        request: Request<Streaming<Encoded<In>>>,
        run: impl FnOnce(Self, Inbox<In>, Outbox<Out>) -> F,
    ) -> StreamReply<Out>
    where
        F: Future<Output = Result<(), Status>> + Send + 'static,
    {
        let call = Self::of(request.extensions())?;
        call.count_stream()?;
        call.watch_reader();
        let (sender, receiver) = mpsc::channel(1);
        let inbox = Inbox { session: call.session.clone(), requests: request.into_inner() };
        let outbox = Outbox { call: call.clone(), responses: sender.clone(), message: PhantomData };
        let running = quotas::measured_stream(call.session.clone(), run(call, inbox, outbox));
        let task = env::spawn(async move {
            tokio::select! {
                ended = running => ended,
                () = sender.closed() => Ok(()),
            }
        });
        let failure = stream::once(task).filter_map(async |ended| {
            ended.unwrap_or_else(|_| Err(Status::internal("the stream failed"))).err().map(Err)
        });
        let mut response: Response<BoxStream<_>> = Response::new(Box::pin(failure));
        response.extensions_mut().insert(Messages::new(receiver));
        Ok(response)
    }

    fn watch_reader(&self) {
        let Self { session, peer, held, .. } = self;
        held.watch.get_or_init(|| Arc::clone(&held.progress).watch(session.clone(), peer.clone()));
    }

    pub(super) fn count_stream(&self) -> Result<(), Status> {
        let permit = self.context.streams.open()?;
        self.held.stream.get_or_init(|| permit);
        Ok(())
    }

    /// Fails once the broker is shutting down, when reads no longer wait for records.
    pub(crate) fn check_running(&self) -> Result<(), Status> {
        if self.context.stopping.is_requested() { Err(stopping()) } else { Ok(()) }
    }

    pub(crate) async fn reply<T: Message + 'static>(self, message: T) -> Reply<T> {
        self.reply_with(message.encoded_len(), move || message.encode_to_vec()).await
    }

    /// Responds with the message that `encode` returns, which has at most about `bytes`.
    pub(crate) async fn reply_with<T>(
        self,
        bytes: usize,
        encode: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Reply<T> {
        if bytes <= UNCOUNTED_BYTES_MAX {
            return Ok(Response::new(Encoded::new(encode())));
        }
        Ok(Response::new(Encoded::new(self.encode_charged(bytes, Box::new(encode)).await?)))
    }

    /// Not generic, so that it is not compiled for each method.
    async fn encode_charged(
        &self,
        bytes: usize,
        encode: Box<dyn FnOnce() -> Vec<u8> + Send>,
    ) -> Result<Vec<u8>, Status> {
        // tonic copies the message.
        let memory = self.response_memory(2 * bytes).await?;
        self.held.response.get_or_init(|| memory);
        let encoded = compute(bytes, encode).await;
        self.held.progress.add_queued(PREFIX_BYTES + encoded.len());
        self.watch_reader();
        Ok(encoded)
    }

    async fn response_memory(&self, bytes: usize) -> Result<ResponsePermit, ApiError> {
        self.session.response_memory().take(bytes).await.ok_or_else(ApiError::no_memory)
    }
}

impl<T: Message + Default + 'static> Inbox<T> {
    /// Returns the next request and its memory, or `None` once the client has closed its side.
    pub(crate) async fn next(&mut self) -> Result<Option<(T, BytePermit)>, Status> {
        let Some(encoded) = self.next_encoded().await? else { return Ok(None) };
        Ok(Some(decode(&self.session, encoded).await?))
    }

    pub(crate) async fn next_encoded(&mut self) -> Result<Option<Encoded<T>>, Status> {
        self.requests.message().await
    }
}

impl<T: Message + 'static> Outbox<T> {
    /// Waits until no response is waiting for the client.
    pub(crate) async fn ready(&self) -> Result<(), Status> {
        self.responses.reserve().await.map(drop).map_err(|_| client_gone())
    }

    pub(crate) async fn send(&self, message: T) -> Result<(), Status> {
        self.send_with(message.encoded_len(), move || message.encode_to_vec()).await
    }

    /// Sends the message that `encode` returns, which has at most about `bytes`.
    pub(crate) async fn send_with(
        &self,
        bytes: usize,
        encode: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Result<(), Status> {
        let slot = self.responses.reserve().await.map_err(|_| client_gone())?;
        let message = if bytes <= UNCOUNTED_BYTES_MAX {
            with_prefix(&encode())
        } else {
            let mut memory = self.call.response_memory(2 * bytes).await?;
            let message = compute(bytes, || with_prefix(&encode())).await;
            memory.resize(message.len());
            Bytes::from_owner(Owned(message, memory))
        };
        self.call.held.progress.add_queued(message.len());
        slot.send(message);
        Ok(())
    }
}

fn with_prefix(message: &[u8]) -> Bytes {
    const UNCOMPRESSED: &[u8] = &[0];
    let length = u32::try_from(message.len()).expect("a response is far below 4 GiB");
    [UNCOMPRESSED, &length.to_be_bytes(), message].concat().into()
}

pub(super) fn stopping() -> Status {
    Status::unavailable(STOPPING)
}

fn client_gone() -> Status {
    Status::cancelled("the client has ended the call")
}
