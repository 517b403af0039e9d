//! One connection to a broker: version negotiation, request framing and response matching.

mod login;
mod pipeline;
mod transport;

use std::collections::HashMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt};
use highwater_env::{ByteBudget, Clock, Elapsed, SystemClock};
use highwater_kafka::codec::declared;
use highwater_kafka::{ErrorCode, guard};
use highwater_security::ClientSecurity;
use highwater_security::tls::ClientTls;
use highwater_types::wire::{self, Malformed, Reader, Wire};
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest};
use kafka_protocol::protocol::{Decodable, HeaderVersion, Request, StrBytes};

use self::login::Session;
pub use self::transport::complete_address;
use self::transport::{
    Memory, Silence, Transport, charged, is_closed, response_bytes_max, tls_failure,
};
use super::ClientError;

/// The default timeout for a response.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// How long an address may stay silent before the next one is tried beside it.
const NEXT_ADDRESS_DELAY: Duration = Duration::from_secs(1);

/// The options of a new connection.
#[derive(Clone, Copy, Debug)]
pub struct Connect<'a> {
    /// `host:port`, or a comma-separated list, of which the first that responds is used.
    pub address: &'a str,
    /// The client id that appears in the broker's logs and quotas.
    pub client_id: &'a str,
    /// The timeout for connecting, and for a silence before or within a response.
    pub timeout: Duration,
}

/// A connection with the API versions that the broker supports.
#[derive(Debug)]
pub(super) struct Connection {
    address: String,
    client_id: String,
    timeout: Duration,
    transport: Transport,
    memory: Option<Arc<ByteBudget>>,
    /// `None` unless a login has to be renewed.
    session: Option<Box<Session>>,
    /// A renewal has failed, so the broker is about to close the connection.
    has_failed_login: bool,
    /// How long the broker may leave the next request unread, because of a quota.
    pause: Duration,
    /// Replaces `timeout` for the next response.
    next_timeout: Option<Duration>,
    next_correlation_id: i32,
    /// The number of requests whose responses have not been read.
    in_flight: i32,
    /// The part of a pipeline that has not been written yet.
    unsent: Bytes,
    versions: VersionRanges,
}

/// The supported version range of each API key.
type VersionRanges = HashMap<i16, (i16, i16)>;

impl Connection {
    /// Connects to the first address that responds, and logs in only there.
    pub(super) fn open<'a>(
        args: Connect<'a>,
        security: &'a ClientSecurity,
        memory: Memory<'a>,
    ) -> BoxFuture<'a, Result<Self, ClientError>> {
        Box::pin(async move {
            let mut connection = Self::open_first(args, security.tls.as_ref(), memory).await?;
            if let Some(login) = &security.login {
                connection.log_in(login).await?;
            }
            Ok(connection)
        })
    }

    async fn open_first(
        args: Connect<'_>,
        tls: Option<&ClientTls>,
        memory: Memory<'_>,
    ) -> Result<Self, ClientError> {
        let mut untried = bootstrap_addresses(args.address).into_iter();
        let mut attempts = FuturesUnordered::new();
        let mut failures = Vec::new();
        loop {
            let next = untried
                .next()
                .map(|address| Self::open_one(Connect { address, ..args }, tls, memory));
            attempts.extend(next);
            match timeout(NEXT_ADDRESS_DELAY, attempts.next()).await {
                Ok(Some(Ok(connection))) => return Ok(connection),
                Ok(Some(Err(error))) => failures.push(error),
                Ok(None) => break,
                Err(_) => {}
            }
        }
        if let Some(index) = failures.iter().position(ClientError::is_tls_failure) {
            return Err(failures.swap_remove(index));
        }
        let causes: Vec<String> = failures.iter().map(ToString::to_string).collect();
        let cause = match <[ClientError; 1]>::try_from(failures) {
            Ok([only]) => return Err(only),
            Err(none) if none.is_empty() => "expected HOST:PORT".to_owned(),
            Err(_) => causes.join("; "),
        };
        Err(ClientError::Connect {
            address: args.address.to_owned(),
            source: io::Error::other(cause).into(),
        })
    }

    async fn open_one(
        args: Connect<'_>,
        tls: Option<&ClientTls>,
        memory: Memory<'_>,
    ) -> Result<Self, ClientError> {
        let address = args.address.to_owned();
        let transport = match timeout(args.timeout, Transport::open(args.address, tls)).await {
            Ok(Ok(transport)) => transport,
            Ok(Err(error)) => return Err(ClientError::Connect { address, source: error.into() }),
            Err(_) => return Err(ClientError::Timeout { address, after: args.timeout }),
        };
        let mut connection = Self {
            address,
            client_id: args.client_id.to_owned(),
            timeout: args.timeout,
            transport,
            memory: memory.cloned(),
            session: None,
            has_failed_login: false,
            pause: Duration::ZERO,
            next_timeout: None,
            next_correlation_id: 0,
            in_flight: 0,
            unsent: Bytes::new(),
            versions: HashMap::new(),
        };
        connection.versions = connection.request_api_versions().await?;
        Ok(connection)
    }

    /// Sends `request` in the highest version that both sides support, up to `version_max`, and
    /// waits for the response.
    pub(super) async fn call<R: Request>(
        &mut self,
        request: &R,
        version_max: i16,
    ) -> Result<R::Response, ClientError> {
        self.call_with_wait(request, version_max, Duration::ZERO).await
    }

    /// Like [`Connection::call`], for a request whose response the broker may delay by up to
    /// `broker_wait`.
    pub(super) async fn call_with_wait<R: Request>(
        &mut self,
        request: &R,
        version_max: i16,
        broker_wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let version = self.negotiate_version::<R>(version_max)?;
        self.renew_session().await?;
        self.exchange(request, version, broker_wait).await
    }

    /// Like [`Connection::call`], for messages that are declared with `wire_structs!`. All their
    /// versions must be flexible.
    pub(super) async fn call_declared<A: Wire>(
        &mut self,
        key: i16,
        api: &'static str,
        request: &impl Wire,
        version_max: i16,
    ) -> Result<A, ClientError> {
        let supported = self.versions.get(&key).filter(|(first, _)| *first <= version_max);
        let version = supported.ok_or(ClientError::Unsupported { api })?.1.min(version_max);
        self.call_unadvertised(key, version, request, Duration::ZERO).await
    }

    /// Like [`Connection::call_declared`], whatever the broker has advertised.
    pub(super) async fn call_unadvertised<A: Wire>(
        &mut self,
        key: i16,
        version: i16,
        request: &impl Wire,
        broker_wait: Duration,
    ) -> Result<A, ClientError> {
        self.renew_session().await?;
        let mut frame = self.frame_header(key, version, true);
        frame.put_slice(&wire::encode(request, version));
        let frame = self.with_length(frame)?;
        let body = self.roundtrip(&frame, 1, broker_wait).await?;
        declared::decode(&body, version).map_err(|error| self.malformed(error.0))
    }

    /// Sends `request` in a version that has been negotiated, and returns the body of the response.
    pub(super) async fn call_undecoded<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        broker_wait: Duration,
    ) -> Result<Bytes, ClientError> {
        self.renew_session().await?;
        let frame = self.frame(request, version)?;
        self.roundtrip(&frame, R::Response::header_version(version), broker_wait).await
    }

    /// Sends a request that has no response, in the highest version that both sides support.
    pub(super) async fn send<R: Request>(
        &mut self,
        request: &R,
        version_max: i16,
    ) -> Result<(), ClientError> {
        let version = self.negotiate_version::<R>(version_max)?;
        self.renew_session().await?;
        let frame = self.frame(request, version)?;
        self.write(&frame).await
    }

    /// The version in which a request would be sent.
    pub(super) fn negotiate_version<R: Request>(
        &self,
        version_max: i16,
    ) -> Result<i16, ClientError> {
        let unsupported = || {
            let api = ApiKey::try_from(R::KEY).map_or("an API", name_of);
            ClientError::Unsupported { api }
        };
        let (first, last) = self.versions.get(&R::KEY).copied().ok_or_else(unsupported)?;
        let version = last.min(version_max).min(R::VERSIONS.max);
        (version >= first.max(R::VERSIONS.min)).then_some(version).ok_or_else(unsupported)
    }

    /// Extends the timeout of the next request by the throttle time of a response.
    pub(super) fn note_throttle_time(&mut self, throttle_time_ms: i32) {
        self.pause = Duration::from_millis(throttle_time_ms.max(0).unsigned_abs().into());
    }

    /// Lowers the timeout of the next request.
    pub(super) fn limit_next_timeout(&mut self, limit: Duration) {
        self.next_timeout = Some(self.timeout.min(limit));
    }

    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Whether this idle connection can take another request.
    pub(super) fn is_open(&self) -> bool {
        !self.has_failed_login && self.in_flight == 0 && self.transport.is_open()
    }

    /// Builds the error for an invalid response.
    pub(super) fn malformed(&self, what: impl Into<String>) -> ClientError {
        ClientError::Malformed { address: self.address.clone(), what: what.into() }
    }

    /// Fails if a response lacks its result for the `subject` of the request, such as "topic".
    pub(super) fn require<T>(&self, result: Option<T>, subject: &str) -> Result<T, ClientError> {
        result.ok_or_else(|| self.malformed(format!("the response contains no {subject}")))
    }

    /// Sends ApiVersions version 3. A broker that does not support it responds in version 0
    /// (KIP-511).
    async fn request_api_versions(&mut self) -> Result<VersionRanges, ClientError> {
        const VERSION: i16 = 3;
        let frame = self.frame(&api_versions_request(), VERSION)?;
        let mut body = self.roundtrip(&frame, 0, Duration::ZERO).await?;
        let is_flexible = !body.starts_with(&ErrorCode::UnsupportedVersion.number().to_be_bytes());
        if !is_flexible {
            let frame = self.frame(&ApiVersionsRequest::default(), 0)?;
            body = self.roundtrip(&frame, 0, Duration::ZERO).await?;
        }
        let response = read_api_versions(&mut Reader::new(&body, is_flexible));
        let (error_code, versions) = response.map_err(|error| self.malformed(error.to_string()))?;
        ClientError::check(error_code, None, || "ApiVersions request".to_owned())?;
        Ok(versions)
    }

    async fn exchange<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        broker_wait: Duration,
    ) -> Result<R::Response, ClientError> {
        let frame = self.frame(request, version)?;
        let body =
            self.roundtrip(&frame, R::Response::header_version(version), broker_wait).await?;
        self.decode::<R>(body, version)
    }

    /// Checks the counts in a body for which the guard has a layout, and charges its decoded form.
    fn guard(
        &self,
        key: i16,
        version: i16,
        flexible: bool,
        body: Bytes,
    ) -> Result<Bytes, ClientError> {
        let bytes_max = response_bytes_max(self.memory.as_ref());
        let checked = guard::check_response(key, version, flexible, &body, bytes_max).transpose();
        let decoded_bytes = checked.map_err(|error| match error {
            Malformed::TooManyElements { limit } => self.malformed(format!(
                "a response has more than {limit} entries; raise highwater.memory.bytes"
            )),
            error => self.malformed(error.to_string()),
        })?;
        let Some(pool) = &self.memory else { return Ok(body) };
        let mut permit = pool.empty_permit();
        permit.resize(decoded_bytes.ok_or(ClientError::Unsupported { api: "an unguarded API" })?);
        Ok(charged(body, Some(permit)))
    }

    fn decode<R: Request>(&self, body: Bytes, version: i16) -> Result<R::Response, ClientError> {
        let is_flexible = R::Response::header_version(version) >= 1;
        let mut body = self.guard(R::KEY, version, is_flexible, body)?;
        R::Response::decode(&mut body, version)
            .map_err(|error| self.malformed(format!("{error:#}")))
    }

    /// Encodes a request with its length prefix and header.
    fn frame<R: Request>(&mut self, request: &R, version: i16) -> Result<BytesMut, ClientError> {
        let mut frame = self.frame_header(R::KEY, version, R::header_version(version) >= 2);
        request
            .encode(&mut frame, version)
            .map_err(|error| self.malformed(format!("cannot encode the request: {error:#}")))?;
        self.with_length(frame)
    }

    fn frame_header(&mut self, key: i16, version: i16, is_flexible: bool) -> BytesMut {
        self.next_correlation_id = self.next_correlation_id.wrapping_add(1);
        let mut frame = BytesMut::new();
        frame.put_i32(0);
        frame.put_i16(key);
        frame.put_i16(version);
        frame.put_i32(self.next_correlation_id);
        frame.put_i16(i16::try_from(self.client_id.len()).unwrap_or(0));
        if i16::try_from(self.client_id.len()).is_ok() {
            frame.put_slice(self.client_id.as_bytes());
        }
        if is_flexible {
            frame.put_u8(0);
        }
        frame
    }

    fn with_length(&self, mut frame: BytesMut) -> Result<BytesMut, ClientError> {
        let length = i32::try_from(frame.len() - 4)
            .map_err(|_| self.malformed("the request exceeds 2 GiB"))?;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        Ok(frame)
    }

    /// Sends a frame and returns the body of the response.
    async fn roundtrip(
        &mut self,
        frame: &[u8],
        header_version: i16,
        broker_wait: Duration,
    ) -> Result<Bytes, ClientError> {
        self.write(frame).await?;
        self.in_flight = 1;
        self.read_body(header_version, broker_wait).await
    }

    /// Returns the body of the response to the oldest request in flight.
    fn read_body(
        &mut self,
        header_version: i16,
        broker_wait: Duration,
    ) -> BoxFuture<'_, Result<Bytes, ClientError>> {
        Box::pin(async move {
            assert!(self.in_flight > 0, "a response follows its request");
            let timeout = self.next_timeout.take().unwrap_or(self.timeout);
            let silence = timeout + broker_wait + std::mem::take(&mut self.pause);
            let read =
                self.transport.read_frame(&mut self.unsent, self.memory.as_ref(), silence).await;
            let response = read.map_err(|source| self.io_error(source))?;
            self.in_flight -= 1;
            let mut header = Reader::new(&response, false);
            let correlation_id =
                header.int32().map_err(|error| self.malformed(error.to_string()))?;
            if correlation_id != self.next_correlation_id.wrapping_sub(self.in_flight) {
                return Err(self.malformed("the response has an unexpected correlation id"));
            }
            let mut tags = Reader::at(&response, header.position(), header_version >= 1);
            tags.skip_tags().map_err(|error| self.malformed(error.to_string()))?;
            Ok(response.slice(tags.position()..))
        })
    }

    fn write<'a>(&'a mut self, frame: &'a [u8]) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            self.transport.write(frame, self.timeout).await.map_err(|source| self.io_error(source))
        })
    }

    fn io_error(&self, source: io::Error) -> ClientError {
        let address = self.address.clone();
        if let Some(Silence(after)) = source.get_ref().and_then(|cause| cause.downcast_ref()) {
            return ClientError::Timeout { address, after: *after };
        }
        // With TLS 1.3, the broker's verdict on a client certificate takes the place of the first
        // response.
        if let Some(source) = tls_failure(&source)
            && self.versions.is_empty()
        {
            return ClientError::Connect { address, source: source.into() };
        }
        match source.kind() {
            _ if is_closed(&source) => ClientError::Closed { address },
            io::ErrorKind::InvalidData => {
                ClientError::Malformed { address, what: source.to_string() }
            }
            _ => ClientError::Io { address, source: source.into() },
        }
    }
}

pub(super) fn api_versions_request() -> ApiVersionsRequest {
    ApiVersionsRequest::default()
        .with_client_software_name(StrBytes::from_static_str("highwater"))
        .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")))
}

/// Reads the error code and the version range of each API. The generated decoder would also read
/// the tagged fields, which the guard cannot check.
fn read_api_versions(body: &mut Reader<'_>) -> Result<(i16, VersionRanges), Malformed> {
    let error_code = body.int16()?;
    let mut versions = HashMap::new();
    for _ in 0..body.elements(3 * size_of::<i16>())? {
        versions.insert(body.int16()?, (body.int16()?, body.int16()?));
        body.skip_tags()?;
    }
    Ok((error_code, versions))
}

/// Splits a `bootstrap.servers` list. An entry may start with a listener name and `://`.
pub(super) fn bootstrap_addresses(list: &str) -> Vec<&str> {
    let entries = list.split([',', ' ']).filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.split_once("://").map_or(entry, |(_, address)| address)).collect()
}

async fn timeout<F: Future>(limit: Duration, future: F) -> Result<F::Output, Elapsed> {
    <dyn Clock>::timeout(&SystemClock::default(), limit, future).await
}

fn name_of(key: ApiKey) -> &'static str {
    highwater_kafka::api_table::Api::find(key as i16).map_or("an API", |api| api.name)
}
