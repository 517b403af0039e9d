//! A raw client connection that sends arbitrary bytes and reads response frames.

use std::net::SocketAddr;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use highwater::kafka::api_table::Api;
use kafka_protocol::protocol::Encodable;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// Generous because the machine may be busy. Only a failing test waits this long.
const TIMEOUT: Duration = Duration::from_secs(120);

pub(crate) struct Peer {
    pub(crate) stream: TcpStream,
}

impl Peer {
    pub(crate) async fn connect(address: SocketAddr) -> Self {
        let stream = TcpStream::connect(address).await.expect("the broker accepts");
        stream.set_nodelay(true).expect("a socket");
        Self { stream }
    }

    /// The local port, which is unique to this connection.
    pub(crate) fn local_port(&self) -> u16 {
        self.stream.local_addr().expect("an address").port()
    }

    /// Sends raw bytes. Errors are ignored because the broker may have closed the connection.
    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    /// Sends a frame: its length, then `payload`.
    pub(crate) async fn send_frame(&mut self, payload: &[u8]) {
        self.send(&framed(payload)).await;
    }

    /// The next frame, without its length; `None` once the broker has closed the connection.
    pub(crate) async fn frame(&mut self) -> Option<Bytes> {
        timeout(TIMEOUT, self.read_frame()).await.expect("a response before the timeout")
    }

    /// Sends a request and returns the response body, or `None` if the broker closes the
    /// connection.
    pub(crate) async fn round_trip(
        &mut self,
        api: &Api,
        version: i16,
        body: &[u8],
    ) -> Option<Bytes> {
        const CORRELATION_ID: i32 = 0x0102_0304;
        self.send_frame(&request(api, version, CORRELATION_ID, body)).await;
        let response = self.frame().await?;
        Some(body_of(api, version, CORRELATION_ID, &response))
    }

    /// Waits until the broker has closed the connection without sending anything.
    pub(crate) async fn closed(&mut self) {
        let frame = self.frame().await;
        assert!(frame.is_none(), "expected a disconnect, got a response: {frame:?}");
    }

    async fn read_frame(&mut self) -> Option<Bytes> {
        let length = self.stream.read_i32().await.ok()?;
        let mut frame = BytesMut::zeroed(usize::try_from(length).expect("a length"));
        self.stream.read_exact(&mut frame).await.expect("the rest of a frame");
        Some(frame.freeze())
    }
}

/// The API with this key.
pub(crate) fn api(key: i16) -> &'static Api {
    Api::find(key).expect("a supported API")
}

/// Prefixes `payload` with its length.
pub(crate) fn framed(payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as i32).to_be_bytes()[..], payload].concat()
}

/// Encodes a request header with the client id `test`, followed by `body`.
pub(crate) fn request(api: &Api, version: i16, correlation_id: i32, body: &[u8]) -> Vec<u8> {
    let mut frame = Vec::new();
    frame.put_i16(api.key);
    frame.put_i16(version);
    frame.put_i32(correlation_id);
    frame.put_slice(&[0, 4, b't', b'e', b's', b't']);
    if api.is_flexible(version) {
        frame.put_u8(0);
    }
    frame.put_slice(body);
    frame
}

/// Verifies the header of a response and returns its body.
pub(crate) fn body_of(api: &Api, version: i16, correlation_id: i32, response: &Bytes) -> Bytes {
    assert_eq!(response[..4], correlation_id.to_be_bytes(), "{} v{version}", api.name);
    if api.has_tagged_response_header(version) {
        assert_eq!(response[4], 0, "no tags in the header");
        return response.slice(5..);
    }
    response.slice(4..)
}

/// Encodes a message with the generated codec.
pub(crate) fn encoded(message: &impl Encodable, version: i16) -> Vec<u8> {
    let mut body = BytesMut::new();
    message.encode(&mut body, version).expect("the generated encoder accepts the message");
    body.to_vec()
}
