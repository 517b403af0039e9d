//! The port of the gateway: HTTP/1.1 and HTTP/2, with the security of one Kafka listener.

mod connection;
mod security;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::net::TcpListener;
use tokio::sync::mpsc;

use self::connection::{Server, Tasks};
use super::connections::Connections;
use super::http::Context;
use super::router::router;
use super::server::{BoundGateway, accept};
use crate::broker::session::SessionFactory;
use crate::config::BrokerSettings;
use crate::env::{Shutdown, spawn};

/// At most one connection is allowed per this many bytes of the memory budget.
const BUDGET_BYTES_PER_CONNECTION: usize = 256 * 1024;

/// The longest time by which background tasks delay the stop of the coordinators.
const END_TASKS_TIMEOUT: Duration = Duration::from_secs(2);

/// A running gateway.
#[derive(Debug)]
pub(crate) struct GatewayPort {
    address: SocketAddr,
    has_tls: bool,
    context: Arc<Context>,
    abort: Shutdown,
    /// Closed once every task has ended.
    tasks: mpsc::Receiver<()>,
}

impl GatewayPort {
    pub(crate) fn start(
        bound: BoundGateway,
        sessions: SessionFactory,
        settings: Arc<BrokerSettings>,
    ) -> Self {
        let BoundGateway { address, listener } = bound;
        let context = Arc::new(Context::new(sessions, settings));
        let security_listener = security::select_listener(&context, address);
        let settings = &context.settings;
        let has_tls = settings.security_protocol(&settings.listeners[security_listener]).uses_tls();
        let server =
            Server { router: router(&context), context: Arc::clone(&context), security_listener };
        let (abort, (alive, tasks)) = (Shutdown::default(), mpsc::channel(1));
        drop(spawn(accept_all(listener, Arc::new(server), abort.clone(), alive)));
        Self { address, has_tls, context, abort, tasks }
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// A gateway on all interfaces is reached through loopback.
    pub(crate) fn url(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        format!("{}://{address}", if self.has_tls { "https" } else { "http" })
    }

    /// Begins the stop, and waits briefly for the background tasks. Consumers commit and leave
    /// their groups then, so this must precede the stop of the coordinators.
    pub(crate) async fn end_tasks(&self) {
        self.context.stopping.request();
        let ended = self.context.tasks.ended();
        let _ = self.context.sessions.clock().timeout(END_TASKS_TIMEOUT, ended).await;
    }

    /// Stops accepting, gives the requests in progress and the background tasks `drain_timeout`,
    /// and cancels the remaining requests.
    pub(crate) async fn stop(mut self, drain_timeout: Duration) {
        self.context.stopping.request();
        let drained = async {
            self.tasks.recv().await;
            self.context.tasks.ended().await;
        };
        let _ = self.context.sessions.clock().timeout(drain_timeout, drained).await;
        self.abort.request();
        self.tasks.recv().await;
    }
}

async fn accept_all(
    listener: TcpListener,
    server: Arc<Server>,
    abort: Shutdown,
    alive: mpsc::Sender<()>,
) {
    let (context, clock) = (&server.context, server.context.sessions.clock());
    let configured = context.layers().size("highwater.gateway.connections.max");
    let affordable = context.settings.memory_bytes / BUDGET_BYTES_PER_CONNECTION;
    let connections = Connections::new(configured.min(affordable), Arc::clone(clock));
    loop {
        let (stream, address) = tokio::select! {
            () = context.stopping.requested() => break,
            accepted = accept(&listener, &**clock) => accepted,
        };
        let peer = connections.admit((address.ip().to_canonical(), address.port()).into());
        let tasks = Tasks { close: peer.close.clone(), abort: abort.clone(), alive: alive.clone() };
        tasks.spawn(Arc::clone(&server).serve(stream, peer, tasks.clone()));
        // Let the new task read a request that has already arrived, before later connections can
        // evict it.
        tokio::task::yield_now().await;
    }
    // The port must be free once `alive` is dropped.
    drop((listener, server));
}
