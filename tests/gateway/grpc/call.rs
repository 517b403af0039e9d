//! A blocking gRPC client. Its messages are in the JSON mapping of Protobuf.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::LazyLock;
use std::time::Duration;

use axum::body::Body;
use bytes::{Buf as _, Bytes, BytesMut};
use highwater::testing::TestBroker;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message as _;
use prost_reflect::{DescriptorPool, DynamicMessage, MethodDescriptor};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::mpsc;
use tokio::task::JoinHandle;
use tonic::{Code, Status};

use crate::client::base64;

const TIMEOUT: Duration = Duration::from_secs(60);

static RUNTIME: LazyLock<Runtime> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap());

static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let root = format!("{}/src/gateway/grpc/proto", env!("CARGO_MANIFEST_DIR"));
    let files = std::fs::read_dir(format!("{root}/highwater/v1")).unwrap();
    let mut compiler = protox::Compiler::new([root]).unwrap();
    let mut pool =
        compiler.open_files(files.map(|entry| entry.unwrap().path())).unwrap().descriptor_pool();
    pool.decode_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET).unwrap();
    pool.decode_file_descriptor_set(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET).unwrap();
    pool
});

#[derive(Clone)]
pub(crate) struct Channel {
    address: SocketAddr,
    authorization: String,
}

/// One call, on a connection of its own. Dropping it cancels the call.
pub(crate) struct Call {
    method: MethodDescriptor,
    requests: Option<mpsc::UnboundedSender<Bytes>>,
    head: Option<JoinHandle<hyper::Result<Response<Incoming>>>>,
    body: Option<Incoming>,
    received: BytesMut,
    connection: JoinHandle<hyper::Result<()>>,
}

/// Every method, with a name such as `Admin/ListTopics`.
pub(crate) fn methods() -> impl Iterator<Item = (String, MethodDescriptor)> {
    let methods = DESCRIPTORS.services().flat_map(|service| Vec::from_iter(service.methods()));
    methods.map(|method| (format!("{}/{}", method.parent_service().name(), method.name()), method))
}

impl Channel {
    pub(super) fn of(broker: &TestBroker) -> Self {
        Self::at(broker.gateway_address().unwrap())
    }

    pub(crate) fn at(address: SocketAddr) -> Self {
        Self { address, authorization: String::new() }
    }

    pub(crate) fn basic(&self, login: &str) -> Self {
        Self { authorization: format!("Basic {}", base64(login)), ..*self }
    }

    /// Sends one request, and returns the first response.
    pub(crate) fn call(&self, method: &str, request: &Value) -> Result<Value, Status> {
        let mut call = self.open(method);
        call.send(request);
        if !call.method.is_client_streaming() {
            call.close();
        }
        call.next()
    }

    pub(crate) fn open(&self, name: &str) -> Call {
        let (_, method) = methods().find(|(candidate, _)| candidate == name).unwrap();
        let (requests, mut receiver) = mpsc::unbounded_channel();
        let body = futures_util::stream::poll_fn(move |context| {
            receiver.poll_recv(context).map(|chunk| chunk.map(Ok::<Bytes, Infallible>))
        });
        let path = format!("{}/{}", method.parent_service().full_name(), method.name());
        let request = Request::post(format!("http://{}/{path}", self.address))
            .header("content-type", "application/grpc")
            .header("authorization", &self.authorization)
            .body(Body::from_stream(body));
        let (head, connection) = RUNTIME.block_on(async {
            let socket = TcpStream::connect(self.address).await.unwrap();
            socket.set_nodelay(true).unwrap();
            let handshake = http2::handshake(TokioExecutor::new(), TokioIo::new(socket));
            let (mut sender, connection) = handshake.await.unwrap();
            let head = async move { sender.send_request(request.unwrap()).await };
            (tokio::spawn(head), tokio::spawn(connection))
        });
        Call {
            method,
            requests: Some(requests),
            head: Some(head),
            body: None,
            received: BytesMut::new(),
            connection,
        }
    }
}

impl Call {
    pub(crate) fn send(&mut self, request: &Value) -> &mut Self {
        self.send_encoded(&self.encode(request))
    }

    pub(crate) fn encode(&self, request: &Value) -> Vec<u8> {
        DynamicMessage::deserialize(self.method.input(), request).unwrap().encode_to_vec()
    }

    pub(crate) fn send_encoded(&mut self, message: &[u8]) -> &mut Self {
        self.send_raw(&[&[0][..], &(message.len() as u32).to_be_bytes(), message].concat())
    }

    /// The bytes are dropped if the call has ended.
    pub(crate) fn send_raw(&mut self, bytes: &[u8]) -> &mut Self {
        let _ = self.requests.as_ref().unwrap().send(Bytes::copy_from_slice(bytes));
        self
    }

    pub(crate) fn close(&mut self) -> &mut Self {
        self.requests = None;
        self
    }

    /// The next response, or the status that ends the call, even if that is OK.
    pub(crate) fn next(&mut self) -> Result<Value, Status> {
        let bytes = RUNTIME.block_on(async { tokio::time::timeout(TIMEOUT, self.receive()).await });
        let message = DynamicMessage::decode(self.method.output(), bytes.unwrap()?).unwrap();
        Ok(serde_json::to_value(message).unwrap())
    }

    /// Waits for the headers of the response, as some clients do before they send anything.
    pub(crate) fn wait_for_headers(&mut self) -> &mut Self {
        let read = async { tokio::time::timeout(TIMEOUT, self.read_headers()).await };
        RUNTIME.block_on(read).unwrap().unwrap();
        self
    }

    pub(super) fn is_disconnected(&self) -> bool {
        self.connection.is_finished()
    }

    /// Asserts that the call ends now, with this code and with `text` in the message.
    #[track_caller]
    pub(crate) fn ends_with(&mut self, code: Code, text: &str) {
        let status = self.next().unwrap_err();
        assert!(status.code() == code && status.message().contains(text), "{status:?}");
    }

    async fn read_headers(&mut self) -> Result<(), Status> {
        if let Some(head) = self.head.take() {
            let (head, body) = head.await.unwrap().unwrap().into_parts();
            Status::from_header_map(&head.headers).map_or(Ok(()), Err)?;
            self.body = Some(body);
        }
        Ok(())
    }

    async fn receive(&mut self) -> Result<Bytes, Status> {
        self.read_headers().await?;
        loop {
            let length = self.received.get(1..5).map(|mut length| length.get_u32() as usize);
            if let Some(length) = length.filter(|length| self.received.len() >= 5 + length) {
                return Ok(self.received.split_to(5 + length).freeze().slice(5..));
            }
            let frame = self.body.as_mut().unwrap().frame().await.unwrap().unwrap();
            match frame.into_trailers() {
                Ok(trailers) => return Err(Status::from_header_map(&trailers).unwrap()),
                Err(frame) => self.received.extend_from_slice(frame.data_ref().unwrap()),
            }
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        self.connection.abort();
    }
}
