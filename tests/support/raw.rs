//! A minimal blocking client, for requests that the client libraries do not send.

use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::{Buf, Bytes, BytesMut};
use kafka_protocol::messages::{RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};

/// A connection to a broker.
pub struct Connection {
    stream: TcpStream,
    correlation_id: i32,
}

impl Connection {
    /// Connects with the given read timeout.
    pub fn open(address: &str, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        Ok(Self { stream, correlation_id: 0 })
    }

    /// Sends a request and waits for its response.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.send(version, request)?;
        self.receive::<R>(version)
    }

    /// Sends a request without waiting. Responses arrive in request order.
    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        self.correlation_id += 1;
        self.stream.write_all(&frame_of(self.correlation_id, version, request))
    }

    /// Waits for the first byte of a response without consuming it.
    pub fn wait_for_response(&self) -> io::Result<()> {
        self.stream.peek(&mut [0]).map(drop)
    }

    /// Reads the next response, which must belong to a request of type `R`.
    pub fn receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        let mut frame = self.read_frame()?;
        let header = R::Response::header_version(version);
        ResponseHeader::decode(&mut frame, header).expect("a header");
        let response = R::Response::decode(&mut frame, version).expect("a valid response");
        assert!(!frame.has_remaining(), "trailing bytes in the response");
        Ok(response)
    }

    /// Exchanges encoded bodies, for a flexible version of an API that the codec library lacks.
    pub fn call_raw(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<Bytes> {
        self.correlation_id += 1;
        let mut request = BytesMut::new();
        header_of(self.correlation_id, key, version).encode(&mut request, 2).expect("a header");
        request.extend_from_slice(body);
        let len = i32::try_from(request.len()).expect("a small request");
        self.stream.write_all(&[&len.to_be_bytes(), &request[..]].concat())?;
        let mut frame = self.read_frame()?;
        ResponseHeader::decode(&mut frame, 1).expect("a header");
        Ok(frame)
    }

    fn read_frame(&mut self) -> io::Result<Bytes> {
        let mut len = [0; 4];
        self.stream.read_exact(&mut len)?;
        let mut frame = vec![0; usize::try_from(i32::from_be_bytes(len)).expect("a length")];
        self.stream.read_exact(&mut frame)?;
        Ok(frame.into())
    }
}

/// Encodes a request with its length prefix and header.
pub fn frame<R: Request>(version: i16, request: &R) -> Vec<u8> {
    frame_of(0, version, request).to_vec()
}

fn header_of(correlation_id: i32, key: i16, version: i16) -> RequestHeader {
    RequestHeader::default()
        .with_request_api_key(key)
        .with_request_api_version(version)
        .with_correlation_id(correlation_id)
        .with_client_id(Some(StrBytes::from_static_str("raw")))
}

fn frame_of<R: Request>(correlation_id: i32, version: i16, request: &R) -> BytesMut {
    let header = header_of(correlation_id, R::KEY, version);
    let mut frame = BytesMut::zeroed(4);
    header.encode(&mut frame, R::header_version(version)).expect("a header");
    request.encode(&mut frame, version).expect("a request that has such a version");
    let len = i32::try_from(frame.len() - 4).expect("a small request");
    frame[..4].copy_from_slice(&len.to_be_bytes());
    frame
}
