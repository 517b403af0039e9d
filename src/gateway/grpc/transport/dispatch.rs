//! Passes a call to the handler of its method.
//!
//! Messages stay encoded here, so tonic's code for unary calls is compiled once. A server that
//! tonic generates would have a copy for each method.

use std::future::{Ready, ready};
use std::marker::PhantomData;

use axum::extract::Request as HttpRequest;
use axum::routing::any;
use axum::{Router, http};
use bytes::{Buf as _, BufMut as _, Bytes};
use highwater_broker::BoxFuture;
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::codegen::BoxStream;
use tonic::server::{Grpc, StreamingService, UnaryService};
use tonic::{Request, Status, Streaming};

use super::{Reply, StreamReply};

type HttpResponse = http::Response<tonic::body::Body>;
type UnaryHandler<S> = fn(S, Request<Encoded<()>>) -> BoxFuture<Reply<()>>;
type StreamHandler<S, In, Out> = fn(&S, Request<Streaming<Encoded<In>>>) -> StreamReply<Out>;

/// A gRPC service whose handlers share the state `S`.
pub(crate) struct Service<S: 'static> {
    /// The name with its package.
    pub(crate) name: &'static str,
    pub(crate) methods: &'static [Method<S>],
}

pub(crate) struct Method<S> {
    pub(crate) name: &'static str,
    pub(crate) serve: fn(S, HttpRequest) -> BoxFuture<HttpResponse>,
}

impl<S: Clone + Send + Sync> Service<S> {
    pub(crate) fn router(&'static self, state: S) -> Router {
        let serve = move |request: HttpRequest| -> BoxFuture<HttpResponse> {
            let name = request.uri().path().rsplit('/').next();
            match self.methods.iter().find(|method| Some(method.name) == name) {
                Some(method) => (method.serve)(state, request),
                None => Box::pin(ready(Status::unimplemented("").into_http())),
            }
        };
        Router::new().route(&format!("/{}/{{method}}", self.name), any(serve))
    }
}

pub(crate) fn serve_unary<S: Clone + Send + 'static>(
    state: S,
    request: HttpRequest,
    handler: UnaryHandler<S>,
) -> BoxFuture<HttpResponse> {
    Box::pin(async move { grpc().unary(Unary { state, handler }, request).await })
}

pub(crate) fn serve_stream<S: Send + 'static, In: 'static, Out: 'static>(
    state: S,
    request: HttpRequest,
    handler: StreamHandler<S, In, Out>,
) -> BoxFuture<HttpResponse> {
    Box::pin(async move { grpc().streaming(Stream { state, handler }, request).await })
}

/// `inbound` enforces the limit on a message's size, with an error that names the setting.
fn grpc<Out: 'static, In: 'static>() -> Grpc<PassThrough<Out, In>> {
    Grpc::new(PassThrough::default()).max_decoding_message_size(usize::MAX)
}

struct Unary<S> {
    state: S,
    handler: UnaryHandler<S>,
}

impl<S: Clone> UnaryService<Encoded<()>> for Unary<S> {
    type Response = Encoded<()>;
    type Future = BoxFuture<Reply<()>>;

    fn call(&mut self, request: Request<Encoded<()>>) -> Self::Future {
        (self.handler)(self.state.clone(), request)
    }
}

struct Stream<S, In, Out> {
    state: S,
    handler: StreamHandler<S, In, Out>,
}

impl<S, In, Out> StreamingService<Encoded<In>> for Stream<S, In, Out> {
    type Response = Encoded<Out>;
    type ResponseStream = BoxStream<Encoded<Out>>;
    type Future = Ready<StreamReply<Out>>;

    fn call(&mut self, request: Request<Streaming<Encoded<In>>>) -> Self::Future {
        ready((self.handler)(&self.state, request))
    }
}

/// The bytes of a message of type `T`. Those of a request have not been validated.
#[derive(Debug)]
pub(crate) struct Encoded<T> {
    pub(super) bytes: Bytes,
    message: PhantomData<fn() -> T>,
}

impl<T> Encoded<T> {
    pub(super) fn new(bytes: impl Into<Bytes>) -> Self {
        Self { bytes: bytes.into(), message: PhantomData }
    }

    /// Takes the same bytes for a message of another type.
    pub(crate) fn cast<U>(self) -> Encoded<U> {
        Encoded::new(self.bytes)
    }
}

/// A codec that leaves messages encoded, so that handlers decide when and where they are decoded.
#[derive(Debug)]
struct PassThrough<Out, In>(PhantomData<fn(Out) -> In>);

impl<Out, In> Default for PassThrough<Out, In> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<Out: 'static, In: 'static> Codec for PassThrough<Out, In> {
    type Encode = Encoded<Out>;
    type Decode = Encoded<In>;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self::default()
    }

    fn decoder(&mut self) -> Self {
        Self::default()
    }
}

impl<Out, In> Encoder for PassThrough<Out, In> {
    type Item = Encoded<Out>;
    type Error = Status;

    fn encode(&mut self, message: Encoded<Out>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&message.bytes);
        Ok(())
    }
}

impl<Out, In> Decoder for PassThrough<Out, In> {
    type Item = Encoded<In>;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Encoded<In>>, Status> {
        Ok(Some(Encoded::new(buffer.copy_to_bytes(buffer.remaining()))))
    }
}
