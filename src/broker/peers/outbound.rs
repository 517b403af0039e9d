//! The connections that this broker opens: one link to each member, and streams.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use highwater_env::{self as env, Backoff};
use highwater_metadata::etcd::Members;
use highwater_observe::{LogInterval, debug, info, warn};
use tokio::io::AsyncRead;
use tokio::net::TcpStream;

use super::frame::{self, Connection, Frame, FrameError, HANDSHAKE_TIMEOUT, Header, Kind, within};
use super::network::{Network, Peer, Unsent};
use super::stream::PeerStream;
use super::{PeerError, inbound};

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
/// A member that is starting or stopping is unreachable for less than this.
const OUTAGE_WARNING: Duration = Duration::from_secs(30);
/// The buffer of a connection from this broker to itself.
const PIPE_BYTES: usize = 64 << 10;

/// Links the current members before it returns. The future follows the changes.
pub(super) fn follow_members(network: Arc<Network>) -> impl Future<Output = ()> {
    let mut members = network.incarnation.members();
    let current = Arc::clone(&members.borrow_and_update());
    link_members(&network, &current);
    async move {
        loop {
            tokio::select! {
                () = network.incarnation.ended().requested() => break,
                Ok(()) = members.changed() => {}
            }
            let current = Arc::clone(&members.borrow_and_update());
            link_members(&network, &current);
        }
        network.set_members(&Members::new());
        network.set_acceptor(None);
    }
}

fn link_members(network: &Arc<Network>, members: &Members) {
    for (peer, mut unsent) in network.set_members(members) {
        let network = Arc::clone(network);
        // Detached: it ends when the peer is gone.
        drop(env::spawn(async move {
            let mut link = Link { network: &network, peer: &peer, reached_at: None };
            tokio::select! {
                () = peer.gone.requested() => {}
                () = link.maintain(&mut unsent) => {}
            }
            unsent.close();
            peer.fail_calls(&mut unsent);
        }));
    }
}

/// The successive connections that carry the requests to one peer.
struct Link<'a> {
    network: &'a Arc<Network>,
    peer: &'a Arc<Peer>,
    /// The address at which this incarnation has accepted a link.
    reached_at: Option<SocketAddr>,
}

impl Link<'_> {
    /// Never returns.
    async fn maintain(&mut self, unsent: &mut Unsent) {
        let clock = self.network.clock();
        let peer = self.peer;
        let mut backoff = BACKOFF;
        let mut down_since = clock.monotonic();
        let outage_log = LogInterval::<60>::new();
        loop {
            match within(clock, HANDSHAKE_TIMEOUT, self.open()).await {
                Ok(connection) => {
                    peer.is_link_down.store(false, Ordering::Relaxed);
                    let error = self.exchange(connection, unsent).await.err();
                    debug!(broker = %peer.id, ?error, "the link to a broker has closed");
                    backoff = BACKOFF;
                    down_since = clock.monotonic();
                }
                Err(error) => {
                    let now = clock.monotonic();
                    if now >= down_since + OUTAGE_WARNING && outage_log.is_due(now.as_secs()) {
                        let address = &peer.advertisement.address;
                        warn!(broker = %peer.id, address, %error, "cannot connect to a running broker; check its highwater.cluster.listen and highwater.cluster.advertised.host");
                    }
                    backoff.double();
                }
            }
            peer.is_link_down.store(true, Ordering::Relaxed);
            peer.fail_calls(unsent);
            clock.sleep(backoff.delay()).await;
        }
    }

    async fn open(&mut self) -> io::Result<Connection> {
        let (mut connection, address) = match connect(self.network, self.peer).await {
            Ok(connected) => connected,
            Err(error) => {
                self.evict_if_stopped().await;
                return Err(error);
            }
        };
        let hello = Header::new(Kind::OpenLink, self.network.next_link_sequence());
        greet(self.network, &mut connection, hello).await?.map_err(io::Error::other)?;
        self.reached_at = address;
        Ok(connection)
    }

    /// An incarnation keeps its port open for as long as it runs, so there is no need to wait for
    /// its lease. Only an address that has worked counts: any other may be misconfigured.
    async fn evict_if_stopped(&mut self) {
        let Some(address) = self.reached_at else { return };
        let error = TcpStream::connect(address).await.err();
        if error.is_some_and(|error| error.kind() == io::ErrorKind::ConnectionRefused) {
            info!(broker = %self.peer.id, "a broker has closed its port; ending its lease");
            self.network.incarnation.evict(&self.peer.member);
            self.reached_at = None;
        }
    }

    async fn exchange(&self, connection: Connection, unsent: &mut Unsent) -> io::Result<()> {
        let (reader, writer) = tokio::io::split(connection);
        tokio::select! {
            ended = frame::write_frames(self.network.clock(), writer, unsent) => ended,
            ended = self.read_responses(reader) => ended,
        }
    }

    async fn read_responses(&self, mut reader: impl AsyncRead + Unpin) -> io::Result<()> {
        let clock = self.network.clock();
        loop {
            let header = frame::read_header(clock, &mut reader).await?;
            let outcome = match header.kind {
                Kind::Response => {
                    let memory = Some(self.network.charge(header.body_bytes));
                    let body = frame::read_body(clock, &mut reader, &header).await?;
                    Ok(Frame { header, body, memory })
                }
                Kind::Failure => Err(PeerError::from_code(header.key)),
                other => return Err(FrameError::Unexpected(other).into()),
            };
            self.peer.complete(header.id, outcome);
        }
    }
}

pub(super) async fn open_stream(
    network: &Arc<Network>,
    peer: &Arc<Peer>,
) -> Result<PeerStream, PeerError> {
    let memory = network.admit_stream()?;
    let opened = network.clock().timeout(HANDSHAKE_TIMEOUT, async {
        let (mut connection, _) = connect(network, peer).await?;
        let accepted = greet(network, &mut connection, Header::new(Kind::OpenStream, 0)).await?;
        io::Result::Ok(accepted.map(|()| connection))
    });
    let connection = opened.await?.map_err(|_| PeerError::Unreachable)??;
    Ok(PeerStream::new(connection, &peer.gone, memory))
}

/// Returns an authenticated connection, and its address unless it leads to this broker.
async fn connect(
    network: &Arc<Network>,
    peer: &Arc<Peer>,
) -> io::Result<(Connection, Option<SocketAddr>)> {
    if peer.advertisement.fingerprint == network.tls.fingerprint {
        let (near, far) = tokio::io::duplex(PIPE_BYTES);
        // Detached: it ends with the connection.
        drop(env::spawn(inbound::serve_own(Arc::clone(network), Arc::clone(peer), Box::new(far))));
        return Ok((Box::new(near), None));
    }
    let socket = TcpStream::connect(network.address_of(peer)).await?;
    let address = socket.peer_addr()?;
    let (connection, fingerprint) = network.tls.connect(socket).await?;
    if fingerprint != peer.advertisement.fingerprint {
        return Err(io::Error::other("another process has this address"));
    }
    Ok((connection, Some(address)))
}

/// Sends the first frame, and returns whether the peer has accepted it.
async fn greet(
    network: &Network,
    connection: &mut Connection,
    hello: Header,
) -> io::Result<Result<(), PeerError>> {
    frame::write_header(connection, hello).await?;
    let verdict = frame::read_header(network.clock(), connection).await?;
    match verdict.kind {
        Kind::Accepted => Ok(Ok(())),
        Kind::Failure => Ok(Err(PeerError::from_code(verdict.key))),
        other => Err(FrameError::Unexpected(other).into()),
    }
}
