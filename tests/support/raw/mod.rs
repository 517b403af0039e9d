//! The minimal Kafka client of the tests and the load generator, for requests that the client
//! libraries do not send. It uses no code of the broker, so that it cannot share a protocol bug.
//!
//! [`Connection`] blocks and reports I/O errors. [`peer::Peer`] is asynchronous, and is for tests
//! that send malformed bytes or expect a disconnect. Both encode requests with [`framing`].

pub mod framing;
pub mod peer;

use std::io::{self, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use bytes::{Buf, Bytes};
use kafka_protocol::messages::ResponseHeader;
use kafka_protocol::protocol::{Decodable, Request};

use self::framing::{Header, encoded, has_tagged_response_header};

const CLIENT_ID: &str = "raw";

/// A connection to a broker.
pub struct Connection {
    stream: BufReader<TcpStream>,
    correlation_id: i32,
    /// Reused by [`Connection::receive_frame`], so that it does not allocate for each response.
    response: Vec<u8>,
}

impl Connection {
    /// Connects with the given read timeout. Never reads ahead, so that unread responses stay in
    /// the socket.
    pub fn open(address: &str, timeout: Duration) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        Ok(Self::with_buffer(stream, 0))
    }

    /// Wraps a connected socket, and reads up to `buffer_bytes` ahead.
    pub fn with_buffer(stream: TcpStream, buffer_bytes: usize) -> Self {
        let stream = BufReader::with_capacity(buffer_bytes, stream);
        Self { stream, correlation_id: 0, response: Vec::new() }
    }

    pub fn shutdown_write(&self) -> io::Result<()> {
        self.stream.get_ref().shutdown(std::net::Shutdown::Write)
    }

    /// Returns another handle of the socket, so that one thread can send while another receives.
    pub fn try_clone(&self) -> io::Result<Self> {
        Ok(Self::with_buffer(self.stream.get_ref().try_clone()?, self.stream.capacity()))
    }

    /// Sends a request and waits for its response.
    pub fn call<R: Request>(&mut self, version: i16, request: &R) -> io::Result<R::Response> {
        self.send(version, request)?;
        self.receive::<R>(version)
    }

    /// Sends a request without waiting. Responses arrive in request order.
    pub fn send<R: Request>(&mut self, version: i16, request: &R) -> io::Result<()> {
        self.send_body(R::KEY, version, &encoded(request, version))
    }

    /// Waits for the first byte of a response without consuming it.
    pub fn wait_for_response(&self) -> io::Result<()> {
        if self.stream.buffer().is_empty() {
            self.stream.get_ref().peek(&mut [0])?;
        }
        Ok(())
    }

    /// Reads the next response, which must belong to a request of type `R`.
    pub fn receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        let mut body = self.receive_body(R::KEY, version)?;
        let response = R::Response::decode(&mut body, version).expect("a valid response");
        assert!(!body.has_remaining(), "trailing bytes in the response");
        Ok(response)
    }

    /// Exchanges encoded bodies, for an API or a version that the codec library lacks.
    pub fn call_raw(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<Bytes> {
        self.send_body(key, version, body)?;
        self.receive_body(key, version)
    }

    /// Sends requests that are already encoded, with their length prefixes.
    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(bytes)
    }

    /// Reads the next response, without its length prefix.
    pub fn receive_frame(&mut self) -> io::Result<&[u8]> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        self.response.resize(usize::try_from(i32::from_be_bytes(length)).expect("a length"), 0);
        self.stream.read_exact(&mut self.response)?;
        Ok(&self.response)
    }

    fn send_body(&mut self, key: i16, version: i16, body: &[u8]) -> io::Result<()> {
        self.correlation_id += 1;
        let correlation_id = self.correlation_id;
        self.send_bytes(&Header { key, version, correlation_id, client_id: CLIENT_ID }.frame(body))
    }

    fn receive_body(&mut self, key: i16, version: i16) -> io::Result<Bytes> {
        self.receive_frame()?;
        let mut frame = Bytes::from(std::mem::take(&mut self.response));
        let header_version = i16::from(has_tagged_response_header(key, version));
        ResponseHeader::decode(&mut frame, header_version).expect("a header");
        Ok(frame)
    }
}

/// Encodes a request with its length prefix and header.
pub fn frame<R: Request>(version: i16, request: &R) -> Vec<u8> {
    let header = Header { key: R::KEY, version, correlation_id: 0, client_id: CLIENT_ID };
    header.frame(&encoded(request, version))
}
