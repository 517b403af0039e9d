//! Forwards the connections of a broker that is not the controller, and serves them there.
//!
//! The broker that accepts a connection applies the connection rate and ends TLS. It then copies
//! bytes and knows nothing of requests, so the controller decides when the connection is idle.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::peers::PeerStream;
use highwater_env::{Backoff, Clock, Shutdown};
use highwater_monitoring::connections::{Connections, Peer};
use highwater_observe::debug;
use highwater_types::BrokerId;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

use super::connection::{Server, Stream, Tasks};
use super::preface::{self, Origin, Verdict};
use crate::router::unavailable_router;

/// How long a new connection waits for a controller. Its requests then get 503.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(5);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

const PREFACE_TIMEOUT: Duration = Duration::from_secs(5);

/// The buffer of each direction, which holds one TLS record.
const BUFFER_BYTES: usize = 16 * 1024;

/// How long a client may accept no bytes. It would otherwise keep this end open after the
/// controller has closed the other for being idle.
const WRITE_TIMEOUT: Duration = Duration::from_secs(60);

const NO_CONTROLLER: &str = "the cluster has no controller that serves the gateway; try again";
const OTHER_SECURITY: &str = "the gateway of this broker has another security listener than that \
    of the controller; all brokers need the same highwater.gateway.security.listener";

enum Controller {
    This,
    Other(Box<PeerStream>),
    Unavailable(&'static str),
}

impl Server {
    pub(super) async fn forward(
        &self,
        client: Box<dyn Stream>,
        origin: Origin,
        peer: &Peer,
        tasks: Tasks,
    ) -> io::Result<()> {
        let clock = self.context.sessions.clock();
        let controller = tokio::select! {
            found = clock.timeout(CONTROLLER_WAIT_MAX, self.find_controller(&origin)) => found,
            () = self.context.stopping.requested() => return Ok(()),
        };
        let drain = Shutdown::default();
        let router = match controller.unwrap_or(Controller::Unavailable(NO_CONTROLLER)) {
            Controller::Other(controller) => {
                let _in_progress = peer.begin_request();
                return relay(client, *controller, &**clock).await;
            }
            Controller::This => self.start_services().router().await,
            Controller::Unavailable(why) => unavailable_router(&self.context, why, drain.clone()),
        };
        self.exchange(client, self.connection(peer, origin), router, tasks, &drain).await
    }

    async fn find_controller(&self, origin: &Origin) -> Controller {
        let mut backoff = BACKOFF;
        while self.services.get().is_none() {
            match self.open_stream(Some(origin)).await {
                Ok((stream, Verdict::Accepted)) => return Controller::Other(Box::new(stream)),
                Ok((_, Verdict::OtherSecurity)) => return Controller::Unavailable(OTHER_SECURITY),
                Err(error) => debug!(%error, "failed to reach the controller's gateway"),
            }
            backoff.wait(&**self.context.sessions.clock()).await;
        }
        Controller::This
    }

    async fn open_stream(&self, origin: Option<&Origin>) -> io::Result<(PeerStream, Verdict)> {
        let opened = self.context.sessions.open_stream_to_controller().await;
        let mut stream = opened.map_err(io::Error::other)?;
        let verdict = preface::send(&mut stream, origin).await?;
        Ok((stream, verdict))
    }

    /// Has the controller close this broker's connections once their requests are complete.
    pub(super) async fn announce_stop(self: Arc<Self>) {
        if let Err(error) = self.open_stream(None).await {
            debug!(%error, "failed to have the controller drain the gateway connections");
        }
    }

    /// Serves a stream that the broker `sender` has opened to this controller.
    pub(super) async fn receive(
        self: Arc<Self>,
        sender: BrokerId,
        mut stream: PeerStream,
        connections: Arc<Connections>,
        tasks: Tasks,
    ) {
        let clock = self.context.sessions.clock();
        let negotiated = clock.timeout(PREFACE_TIMEOUT, self.negotiate(sender, &mut stream)).await;
        let origin = match negotiated.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(Some(origin)) => origin,
            Ok(None) => return,
            Err(error) => return debug!(%error, %sender, "forwarded connection closed"),
        };
        let drain = self.drains.lock().entry(sender).or_default().clone();
        let peer = connections.admit(origin.client);
        let tasks = Tasks { close: peer.close.clone(), ..tasks };
        tasks.clone().spawn(async move {
            let connection = self.connection(&peer, origin);
            let router = self.start_services().router().await;
            let served = self.exchange(Box::new(stream), connection, router, tasks, &drain).await;
            Self::close(&peer, served);
        });
    }

    /// Returns `None` if there is no connection to serve.
    async fn negotiate(
        &self,
        sender: BrokerId,
        stream: &mut PeerStream,
    ) -> io::Result<Option<Origin>> {
        let Some(origin) = preface::receive(stream).await? else {
            self.drains.lock().remove(&sender).inspect(|drain| drain.request());
            return preface::respond(stream, Verdict::Accepted).await.map(|()| None);
        };
        // Otherwise a client could choose the weaker of two ways to authenticate.
        if origin.security != self.security {
            return preface::respond(stream, Verdict::OtherSecurity).await.map(|()| None);
        }
        preface::respond(stream, Verdict::Accepted).await.map(|()| Some(origin))
    }
}

/// Copies both directions until the controller closes the connection, or the client fails.
async fn relay(
    client: Box<dyn Stream>,
    controller: PeerStream,
    clock: &dyn Clock,
) -> io::Result<()> {
    let (mut from_client, mut to_client) = tokio::io::split(client);
    let (mut from_controller, mut to_controller) = tokio::io::split(controller);
    let requests = async {
        // The controller may have sent a response before it stopped reading.
        let _ = copy(&mut from_client, &mut to_controller, None).await;
        let _ = to_controller.shutdown().await;
        std::future::pending().await
    };
    let copied = tokio::select! {
        copied = copy(&mut from_controller, &mut to_client, Some(clock)) => copied,
        () = requests => Ok(()),
    };
    copied?;
    within_write_timeout(clock, to_client.shutdown()).await
}

/// With a `clock`, each write has [`WRITE_TIMEOUT`].
async fn copy(
    from: &mut (impl AsyncRead + Unpin),
    to: &mut (impl AsyncWrite + Unpin),
    clock: Option<&dyn Clock>,
) -> io::Result<()> {
    let mut buffer = vec![0; BUFFER_BYTES];
    while let length @ 1.. = from.read(&mut buffer).await? {
        let write = async {
            to.write_all(&buffer[..length]).await?;
            to.flush().await
        };
        match clock {
            Some(clock) => within_write_timeout(clock, write).await?,
            None => write.await?,
        }
    }
    Ok(())
}

async fn within_write_timeout(
    clock: &dyn Clock,
    write: impl Future<Output = io::Result<()>>,
) -> io::Result<()> {
    clock
        .timeout(WRITE_TIMEOUT, write)
        .await
        .unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}
