//! The frames between brokers: a header, followed by a body. Integers are big-endian.
//!
//! | bytes | field |
//! |---|---|
//! | 4 | the size of the body |
//! | 1 | the [`Kind`] |
//! | 2 | the key of a request, or the code of a failure |
//! | 2 | the version of the body |
//! | 8 | the correlation id, or the sequence number of a link |
//! | 4 | the timeout of a request, in milliseconds |

use std::io;
use std::time::Duration;

use bytes::{Buf, BufMut};
use highwater_env::{BytePermit, Clock};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc;

use super::PeerError;

pub const HEADER_BYTES: usize = 21;
/// Above Kafka's default for `socket.request.max.bytes`, so that any batch can be forwarded.
pub(super) const BODY_BYTES_MAX: usize = 128 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The first frame of a connection for requests.
    OpenLink = 0,
    /// The first frame of a connection that carries raw bytes once it is accepted.
    OpenStream = 1,
    Accepted = 2,
    /// Sent on an idle link, in both directions.
    Heartbeat = 3,
    Request = 4,
    Response = 5,
    /// Takes the place of `Accepted` or of `Response`.
    Failure = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    pub body_bytes: usize,
    pub kind: Kind,
    pub key: i16,
    pub version: i16,
    pub id: u64,
    pub timeout: Duration,
}

#[derive(Debug)]
pub(super) struct Frame {
    pub(super) header: Header,
    pub(super) body: Vec<u8>,
    pub(super) memory: Option<BytePermit>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FrameError {
    #[error("a frame has the unknown kind {0}")]
    UnknownKind(u8),
    #[error("a frame of the kind {0:?} cannot have {1} bytes")]
    TooLarge(Kind, usize),
    #[error("a frame of the kind {0:?} was not expected")]
    Unexpected(Kind),
}

impl Kind {
    const ALL: [Self; 7] = [
        Self::OpenLink,
        Self::OpenStream,
        Self::Accepted,
        Self::Heartbeat,
        Self::Request,
        Self::Response,
        Self::Failure,
    ];

    fn body_bytes_max(self) -> usize {
        if matches!(self, Self::Request | Self::Response) { BODY_BYTES_MAX } else { 0 }
    }
}

impl Header {
    pub(super) fn new(kind: Kind, id: u64) -> Self {
        Self { body_bytes: 0, kind, key: 0, version: 0, id, timeout: Duration::ZERO }
    }

    pub(super) fn failure(id: u64, error: PeerError) -> Self {
        Self { key: error.code(), ..Self::new(Kind::Failure, id) }
    }

    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut bytes = [0; HEADER_BYTES];
        let mut rest = bytes.as_mut_slice();
        rest.put_u32(u32::try_from(self.body_bytes).expect("a body is at most BODY_BYTES_MAX"));
        rest.put_u8(self.kind as u8);
        rest.put_i16(self.key);
        rest.put_i16(self.version);
        rest.put_u64(self.id);
        rest.put_u32(u32::try_from(self.timeout.as_millis()).unwrap_or(u32::MAX));
        bytes
    }

    pub fn decode(bytes: &[u8; HEADER_BYTES]) -> Result<Self, FrameError> {
        let mut rest = bytes.as_slice();
        let body_bytes = rest.get_u32() as usize;
        let kind = rest.get_u8();
        let kind = *Kind::ALL.get(usize::from(kind)).ok_or(FrameError::UnknownKind(kind))?;
        if body_bytes > kind.body_bytes_max() {
            return Err(FrameError::TooLarge(kind, body_bytes));
        }
        let key = rest.get_i16();
        let version = rest.get_i16();
        let id = rest.get_u64();
        let timeout = Duration::from_millis(rest.get_u32().into());
        Ok(Self { body_bytes, kind, key, version, id, timeout })
    }
}

impl From<Header> for Frame {
    fn from(header: Header) -> Self {
        Self { header, body: Vec::new(), memory: None }
    }
}

impl From<FrameError> for std::io::Error {
    fn from(error: FrameError) -> Self {
        Self::new(std::io::ErrorKind::InvalidData, error)
    }
}

/// The requests of one link that may be in progress. Most of them are long polls.
pub(super) const REQUESTS_MAX: usize = 8192;
/// Covers connecting, TLS, and the first frame in each direction.
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
const SILENCE_MAX: Duration = Duration::from_secs(10);
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) trait Duplex: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Duplex for T {}

/// An authenticated connection: TLS, or a pipe from this broker to itself.
pub(super) type Connection = Box<dyn Duplex>;

/// Fails if `work` takes longer than `limit`.
pub(super) async fn within<T>(
    clock: &dyn Clock,
    limit: Duration,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    clock.timeout(limit, work).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

pub(super) async fn read_header(
    clock: &dyn Clock,
    reader: &mut (impl AsyncRead + Unpin),
) -> io::Result<Header> {
    let mut bytes = [0; HEADER_BYTES];
    loop {
        within(clock, SILENCE_MAX, reader.read_exact(&mut bytes)).await?;
        let header = Header::decode(&bytes)?;
        if header.kind != Kind::Heartbeat {
            return Ok(header);
        }
    }
}

pub(super) async fn read_body(
    clock: &dyn Clock,
    reader: &mut (impl AsyncRead + Unpin),
    header: &Header,
) -> io::Result<Vec<u8>> {
    let mut body = vec![0; header.body_bytes];
    within(clock, BODY_TIMEOUT, reader.read_exact(&mut body)).await?;
    Ok(body)
}

pub(super) async fn skip_body(
    clock: &dyn Clock,
    reader: &mut (impl AsyncRead + Unpin),
    header: &Header,
) -> io::Result<()> {
    let mut body = reader.take(header.body_bytes as u64);
    let mut sink = tokio::io::sink();
    within(clock, BODY_TIMEOUT, tokio::io::copy(&mut body, &mut sink)).await.map(drop)
}

pub(super) async fn write_header(connection: &mut Connection, header: Header) -> io::Result<()> {
    connection.write_all(&header.encode()).await?;
    connection.flush().await
}

/// Writes the queued frames until the queue is closed. What accompanies a frame is dropped once the
/// frame is written.
pub(super) async fn write_frames<T>(
    clock: &dyn Clock,
    writer: impl AsyncWrite + Unpin,
    queue: &mut mpsc::Receiver<(Frame, T)>,
) -> io::Result<()> {
    let mut writer = BufWriter::new(writer);
    loop {
        match clock.timeout(HEARTBEAT_INTERVAL, queue.recv()).await {
            Ok(Some((frame, _permit))) => {
                writer.write_all(&frame.header.encode()).await?;
                writer.write_all(&frame.body).await?;
            }
            Ok(None) => return Ok(()),
            Err(_) => writer.write_all(&Header::new(Kind::Heartbeat, 0).encode()).await?,
        }
        if queue.is_empty() {
            writer.flush().await?;
        }
    }
}
