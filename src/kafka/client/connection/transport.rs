//! The byte stream of a connection: TCP, or TLS over it.

use std::io;
use std::mem::MaybeUninit;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use highwater_env::{ByteBudget, BytePermit};
use highwater_security::tls::ClientTls;
use rustls::pki_types::ServerName;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// The largest accepted response. A peer that is not a Kafka broker can send arbitrary bytes as the
/// length prefix.
const FRAME_BYTES_MAX: usize = 256 * 1024 * 1024;

/// The first bytes of a TLS alert.
const TLS_ALERT: [u8; 2] = [0x15, 0x03];

/// The pool that responses are charged to. Only a client inside a broker has one.
pub(crate) type Memory<'a> = Option<&'a Arc<ByteBudget>>;

#[derive(Debug)]
pub(super) enum Transport {
    Plain(TcpStream),
    Tls(Box<TlsStream<TcpStream>>),
}

/// No byte has moved for this long. A transfer that is slow is no error.
#[derive(Debug, thiserror::Error)]
#[error("the peer is silent")]
pub(super) struct Silence(pub(super) Duration);

#[derive(Debug, thiserror::Error)]
#[error("the listener expects TLS; use --tls, or set security.protocol to SSL or SASL_SSL")]
struct ExpectsTls;

impl Transport {
    /// Connects to `host:port`. An error of kind `InvalidData` is a failed TLS handshake.
    pub(super) async fn open(address: &str, tls: Option<&ClientTls>) -> io::Result<Self> {
        let address = complete_address(address);
        let socket = TcpStream::connect(&address).await?;
        socket.set_nodelay(true)?;
        let Some(tls) = tls else { return Ok(Self::Plain(socket)) };
        let host = address.rsplit_once(':').map_or("", |(host, _)| host).trim_matches(['[', ']']);
        let name = ServerName::try_from(host.to_owned());
        let name = name.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
        match TlsConnector::from(Arc::clone(&tls.config)).connect(name, socket).await {
            Ok(stream) => Ok(Self::Tls(Box::new(stream))),
            Err(error) if is_closed(&error) => Err(io::Error::new(
                error.kind(),
                "it closed the connection during the TLS handshake; if the listener has no TLS, \
                 remove --tls or change security.protocol",
            )),
            Err(error) => Err(tls_failure(&error).unwrap_or(error)),
        }
    }

    /// Whether the peer has left this idle connection open. It asks the kernel, because the runtime
    /// may not have run since the last request.
    pub(super) fn is_open(&self) -> bool {
        let socket = match self {
            Self::Plain(socket) => socket,
            Self::Tls(stream) => stream.get_ref().0,
        };
        let peeked = SockRef::from(socket).peek(&mut [MaybeUninit::uninit()]);
        peeked.is_err_and(|error| error.kind() == io::ErrorKind::WouldBlock)
    }

    /// Fails once the peer has taken no byte for `silence`.
    pub(super) async fn write(&mut self, mut frame: &[u8], silence: Duration) -> io::Result<()> {
        match self {
            Self::Plain(socket) => write_all(socket, &mut frame, silence).await,
            Self::Tls(stream) => write_all(stream, &mut frame, silence).await,
        }
    }

    /// Fails once no byte has arrived for `silence`. Meanwhile it writes from `unsent`, because a
    /// broker reads no request while its responses are not read. The frame holds its bytes of
    /// `memory` until it is dropped.
    pub(super) async fn read_frame(
        &mut self,
        unsent: &mut Bytes,
        memory: Memory<'_>,
        silence: Duration,
    ) -> io::Result<Bytes> {
        match self {
            Self::Plain(socket) => read_while_writing(socket, unsent, memory, silence).await,
            Self::Tls(stream) => read_while_writing(stream, unsent, memory, silence).await,
        }
    }
}

pub(super) fn is_closed(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::ConnectionReset)
}

/// If `error` means that the two sides do not agree on TLS, returns one that says what to change.
pub(super) fn tls_failure(error: &io::Error) -> Option<io::Error> {
    let cause = error.get_ref()?;
    let text = match cause.downcast_ref() {
        Some(error) => ClientTls::explain(error),
        None => cause.downcast_ref::<ExpectsTls>()?.to_string(),
    };
    Some(io::Error::new(io::ErrorKind::InvalidData, text))
}

async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    bytes: &mut impl Buf,
    silence: Duration,
) -> io::Result<()> {
    while bytes.has_remaining() {
        if within(silence, stream.write_buf(bytes)).await?? == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
    }
    within(silence, stream.flush()).await?
}

async fn read_while_writing(
    stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
    unsent: &mut Bytes,
    memory: Memory<'_>,
    silence: Duration,
) -> io::Result<Bytes> {
    let (mut reader, mut writer) = tokio::io::split(stream);
    let write = async {
        // The read finds out whether the connection has failed.
        let _ = write_all(&mut writer, unsent, silence).await;
        std::future::pending().await
    };
    tokio::select! {
        biased;
        never = write => never,
        frame = read_frame(&mut reader, memory, silence) => frame,
    }
}

async fn within<F: Future>(silence: Duration, future: F) -> io::Result<F::Output> {
    let outcome = super::timeout(silence, future).await;
    outcome.map_err(|_| io::Error::new(io::ErrorKind::TimedOut, Silence(silence)))
}

async fn read_frame(
    stream: &mut (impl AsyncRead + Unpin),
    memory: Memory<'_>,
    silence: Duration,
) -> io::Result<Bytes> {
    let length = within(silence, stream.read_i32()).await??;
    if length.to_be_bytes().starts_with(&TLS_ALERT) {
        return Err(io::Error::new(io::ErrorKind::InvalidData, ExpectsTls));
    }
    let length = usize::try_from(length).ok().filter(|&length| length <= FRAME_BYTES_MAX);
    let Some(length) = length else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "invalid response length"));
    };
    let permit = within(silence, reserve(memory, length)).await??;
    let mut frame = BytesMut::with_capacity(permit.as_ref().map_or(0, BytePermit::bytes));
    while frame.len() < length {
        let left = length - frame.len();
        if within(silence, stream.read_buf(&mut (&mut frame).limit(left))).await?? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(charged(frame.freeze(), permit))
}

async fn reserve(memory: Memory<'_>, length: usize) -> io::Result<Option<BytePermit>> {
    let Some(pool) = memory else { return Ok(None) };
    let bytes_max = response_bytes_max(memory);
    if length <= bytes_max {
        return Ok(pool.take(length).await);
    }
    let cause = format!(
        "a response of {length} bytes exceeds the limit of {bytes_max}; raise highwater.memory.bytes"
    );
    Err(io::Error::new(io::ErrorKind::FileTooLarge, cause))
}

/// The limit of a frame, and of its decoded form.
pub(super) fn response_bytes_max(memory: Memory<'_>) -> usize {
    memory.map_or(usize::MAX, |pool| pool.limit_bytes() / 2)
}

/// As in Java, `:9092` is a port of this host. As in librdkafka, the default port is 9092.
pub fn complete_address(address: &str) -> String {
    if address.starts_with(':') {
        format!("localhost{address}")
    } else if address.ends_with(']') || !address.contains(':') {
        format!("{address}:9092")
    } else {
        address.to_owned()
    }
}

/// Ties `permit` to `bytes` and to their slices.
pub(super) fn charged(bytes: Bytes, permit: Option<BytePermit>) -> Bytes {
    struct Charged {
        bytes: Bytes,
        _permit: BytePermit,
    }

    impl AsRef<[u8]> for Charged {
        fn as_ref(&self) -> &[u8] {
            &self.bytes
        }
    }

    match permit {
        Some(_permit) => Bytes::from_owner(Charged { bytes, _permit }),
        None => bytes,
    }
}
