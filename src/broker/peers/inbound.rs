//! The connections that other brokers open: authenticates them, and starts their requests in order.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_env::{self as env, BoxFuture, ListeningSocket, Mistake, Shutdown, Step};
use highwater_metadata::etcd::Deposed;
use highwater_observe::debug;
use tokio::io::AsyncRead;
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

use super::PeerError;
use super::frame::{
    self, Connection, Frame, FrameError, HANDSHAKE_TIMEOUT, Header, Kind, REQUESTS_MAX, within,
};
use super::network::{Network, Peer};
use super::stream::PeerStream;

/// The connections that are not yet authenticated. A further one closes the oldest, so idle
/// connections cannot keep a broker out.
const HANDSHAKES_MAX: usize = 256;
/// The pause after a failed accept, which usually lacks a file descriptor.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Keeps the port open until the incarnation ends, because a closed port causes an eviction.
pub(super) async fn accept(network: Arc<Network>, listener: ListeningSocket) {
    let mut handshakes = VecDeque::<oneshot::Sender<()>>::new();
    let accepting = async {
        loop {
            let Ok((socket, _)) = listener.accept().await else {
                network.clock().sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            handshakes.retain(|slot| !slot.is_closed());
            handshakes.truncate(HANDSHAKES_MAX - 1);
            let (slot, evicted) = oneshot::channel();
            handshakes.push_front(slot);
            // Detached: it ends with the handshake timeout, or when the peer is gone.
            drop(env::spawn(serve_socket(Arc::clone(&network), socket, evicted)));
        }
    };
    tokio::select! {
        () = network.incarnation.ended().requested() => {}
        () = accepting => {}
    }
}

async fn serve_socket(network: Arc<Network>, socket: TcpStream, evicted: oneshot::Receiver<()>) {
    let address = socket.peer_addr().ok();
    let authenticated = async {
        let handshake = within(network.clock(), HANDSHAKE_TIMEOUT, network.tls.accept(socket));
        let (connection, fingerprint) = handshake.await?;
        let peer = network.identify(&fingerprint).await;
        let peer = peer.ok_or_else(|| io::Error::other("the certificate is not a member's"))?;
        io::Result::Ok((peer, connection))
    };
    let served = async {
        let (peer, connection) = tokio::select! {
            authenticated = authenticated => authenticated?,
            _ = evicted => return Err(io::Error::other("too many newer handshakes are pending")),
        };
        serve(&network, &peer, connection).await
    };
    if let Err(error) = served.await {
        debug!(?address, %error, "closing a connection to the cluster port");
    }
}

/// Serves a connection from this broker to itself.
pub(super) async fn serve_own(network: Arc<Network>, peer: Arc<Peer>, connection: Connection) {
    // The other end reports the failure.
    let _ = serve(&network, &peer, connection).await;
}

async fn serve(network: &Arc<Network>, peer: &Peer, mut connection: Connection) -> io::Result<()> {
    let hello = frame::read_header(network.clock(), &mut connection).await?;
    match hello.kind {
        Kind::OpenLink => {
            let Some(closed) = peer.replace_link(hello.id) else { return Ok(()) };
            frame::write_header(&mut connection, Header::new(Kind::Accepted, 0)).await?;
            serve_link(network, peer, connection, closed).await
        }
        Kind::OpenStream => serve_stream(network, peer, connection).await,
        other => Err(FrameError::Unexpected(other).into()),
    }
}

async fn serve_stream(
    network: &Network,
    peer: &Peer,
    mut connection: Connection,
) -> io::Result<()> {
    network.incarnation.confirm().await.map_err(io::Error::other)?;
    let acceptor = network.acceptor().ok_or(PeerError::Unsupported);
    match acceptor.and_then(|acceptor| Ok((acceptor, network.admit_stream()?))) {
        Ok((acceptor, memory)) => {
            frame::write_header(&mut connection, Header::new(Kind::Accepted, 0)).await?;
            acceptor(peer.id, PeerStream::new(connection, &peer.gone, memory));
            Ok(())
        }
        Err(error) => frame::write_header(&mut connection, Header::failure(0, error)).await,
    }
}

/// A request that has been read, and has not started.
struct Received {
    request: Frame,
    confirmation: BoxFuture<Result<(), Deposed>>,
    responder: Responder,
}

/// The right to respond to one request.
struct Responder {
    network: Arc<Network>,
    id: u64,
    responses: mpsc::Sender<(Frame, OwnedSemaphorePermit)>,
    /// One of [`REQUESTS_MAX`], held until the response is written.
    slot: OwnedSemaphorePermit,
}

async fn serve_link(
    network: &Arc<Network>,
    peer: &Peer,
    connection: Connection,
    closed: Shutdown,
) -> io::Result<()> {
    let (reader, writer) = tokio::io::split(connection);
    let (requests, received) = mpsc::channel(REQUESTS_MAX);
    let (responses, mut unsent) = mpsc::channel(REQUESTS_MAX);
    let transfer = async {
        let ended = tokio::select! {
            () = closed.requested() => Ok(()),
            () = peer.gone.requested() => Ok(()),
            ended = read_requests(network, reader, requests, responses) => ended,
            ended = frame::write_frames(network.clock(), writer, &mut unsent) => ended,
        };
        closed.request();
        ended
    };
    // A join, so that the end of the connection does not cancel a serial step.
    tokio::join!(transfer, start_requests(network, peer, received, &closed)).0
}

async fn read_requests(
    network: &Arc<Network>,
    mut reader: impl AsyncRead + Unpin,
    requests: mpsc::Sender<Received>,
    responses: mpsc::Sender<(Frame, OwnedSemaphorePermit)>,
) -> io::Result<()> {
    let clock = network.clock();
    let slots = Arc::new(Semaphore::new(REQUESTS_MAX));
    while let Ok(slot) = Arc::clone(&slots).acquire_owned().await {
        let header = frame::read_header(clock, &mut reader).await?;
        if header.kind != Kind::Request {
            return Err(FrameError::Unexpected(header.kind).into());
        }
        let responder = Responder {
            network: Arc::clone(network),
            id: header.id,
            responses: responses.clone(),
            slot,
        };
        let memory = match network.admit(header.body_bytes).await {
            Ok(memory) => Some(memory),
            Err(error) => {
                frame::skip_body(clock, &mut reader, &header).await?;
                responder.respond(Err(error));
                continue;
            }
        };
        let body = frame::read_body(clock, &mut reader, &header).await?;
        // Requested here, so that the requests of a burst share one read of etcd.
        let confirmation = Box::pin(network.incarnation.confirm());
        let received =
            Received { request: Frame { header, body, memory }, confirmation, responder };
        if requests.send(received).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// Starts nothing once the link is closed, and nothing before the previous link has stopped.
async fn start_requests(
    network: &Network,
    peer: &Peer,
    mut received: mpsc::Receiver<Received>,
    closed: &Shutdown,
) -> Option<()> {
    let turn = unless(closed, peer.turn.lock()).await?;
    let _turn = (!Mistake::KeepReplacedLink.is_planted()).then_some(turn);
    let routes = network.routes.get()?;
    loop {
        let Received { request, confirmation, responder } =
            unless(closed, received.recv()).await??;
        unless(closed, confirmation).await?.ok()?;
        let mut step = match routes.start(peer.id, &request) {
            Ok(step) => step?,
            Err(error) => {
                responder.respond(Err(error));
                continue;
            }
        };
        while let Step::Serial(next) = step {
            step = next.await;
        }
        responder.respond_after(step, request, closed);
    }
}

async fn unless<T>(closed: &Shutdown, work: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        () = closed.requested() => None,
        value = work => Some(value),
    }
}

impl Responder {
    fn respond_after(self, step: Step<Vec<u8>>, request: Frame, closed: &Shutdown) {
        if let Step::Now(body) = step {
            return self.respond(Ok(body));
        }
        // The permit now stands for the decoded request.
        let timeout = request.header.timeout;
        let memory = request.memory;
        let closed = closed.clone();
        // Detached: it ends with the link, or with the request's timeout.
        drop(env::spawn(async move {
            let body = unless(&closed, self.network.clock().timeout(timeout, step.finish())).await;
            drop(memory);
            if let Some(body) = body {
                self.respond(body.map_err(PeerError::from));
            }
        }));
    }

    fn respond(self, body: Result<Vec<u8>, PeerError>) {
        let header = Header::new(Kind::Response, self.id);
        let frame = body.and_then(|body| self.network.frame(header, body));
        let frame = frame.unwrap_or_else(|error| Header::failure(self.id, error).into());
        // The slot reserves a place in the queue, so this fails only if the link has closed.
        let _ = self.responses.try_send((frame, self.slot));
    }
}
