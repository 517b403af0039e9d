//! The port of the gateway: HTTP/1.1 and HTTP/2, with the security of one Kafka listener.
//!
//! Every broker of a cluster serves requests. Those for the services that keep state between
//! requests go to the broker that has it, where `connection` receives them.

mod connection;
mod security;

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::SessionFactory;
use highwater_config::BrokerSettings;
use highwater_env::{ListeningSocket, Shutdown, spawn};
use highwater_gateway_service::http::Context;
use highwater_monitoring::connections::Connections;
use highwater_monitoring::server::{BoundGateway, accept};
use tokio::sync::mpsc;

use self::connection::Server;
use crate::tasks::Tasks;

/// At most one connection is allowed per this many bytes of the memory budget.
const BUDGET_BYTES_PER_CONNECTION: usize = 1024 * 1024;

/// The connections that even the smallest budget allows.
const CONNECTIONS_MIN: usize = 32;

/// The forwarded connections that wait for the accept loop. The sender of a further one retries.
const FORWARDED_BACKLOG: usize = 128;

/// The longest time by which background tasks delay the stop of the coordinators.
const END_TASKS_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug)]
pub struct GatewayPort {
    address: SocketAddr,
    has_tls: bool,
    context: Arc<Context>,
    abort: Shutdown,
    /// Closed once every task has ended.
    tasks: mpsc::Receiver<()>,
}

impl GatewayPort {
    pub fn start(
        bound: BoundGateway,
        sessions: SessionFactory,
        settings: Arc<BrokerSettings>,
    ) -> Self {
        let BoundGateway { address, listener } = bound;
        let context = Arc::new(Context::new(sessions, settings));
        let security_listener = security::select_listener(&context, address);
        let settings = &context.settings;
        let has_tls = settings.security_protocol(&settings.listeners[security_listener]).uses_tls();
        let server = Server::new(Arc::clone(&context), security_listener);
        let abort = Shutdown::default();
        let (alive, tasks) = mpsc::channel(1);
        let unevicted = Tasks { close: Shutdown::default(), abort: abort.clone(), alive };
        drop(spawn(accept_all(listener, Arc::new(server), unevicted)));
        Self { address, has_tls, context, abort, tasks }
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// A gateway on all interfaces is reached through loopback.
    pub fn url(&self) -> String {
        let mut address = self.address;
        if address.ip().is_unspecified() {
            address.set_ip(Ipv4Addr::LOCALHOST.into());
        }
        format!("{}://{address}", if self.has_tls { "https" } else { "http" })
    }

    /// Begins the stop, and waits briefly for the background tasks. Consumers commit and leave
    /// their groups then, so this must precede the stop of the coordinators.
    pub async fn end_tasks(&self) {
        self.context.stopping.request();
        let ended = self.context.tasks.ended();
        let _ = self.context.sessions.clock().timeout(END_TASKS_TIMEOUT, ended).await;
    }

    /// Stops accepting, gives the requests in progress and the background tasks `drain_timeout`,
    /// and cancels the remaining requests.
    pub async fn stop(mut self, drain_timeout: Duration) {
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

async fn accept_all(listener: ListeningSocket, server: Arc<Server>, tasks: Tasks) {
    let context = &server.context;
    let clock = server.context.sessions.clock();
    let configured = context.layers().size("highwater.gateway.connections.max");
    let affordable = context.settings.memory_bytes / BUDGET_BYTES_PER_CONNECTION;
    let limit = configured.min(affordable.max(CONNECTIONS_MIN));
    let served = Connections::new(limit, Arc::clone(clock));
    let port = async {
        loop {
            let (stream, address) = accept(&listener, &**clock).await;
            let peer = served.admit((address.ip().to_canonical(), address.port()).into());
            let tasks = Tasks { close: peer.close.clone(), ..tasks.clone() };
            tasks.spawn(Arc::clone(&server).serve(stream, peer, tasks.clone()));
            // Let the new task read a request that has already arrived, before later connections
            // can evict it.
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        biased;
        () = context.stopping.requested() => {}
        () = accept_forwarded(&server, &served, &tasks) => {}
        () = resume_half_messages(&server) => {}
        () = context.sessions.record_history() => {}
        () = context.lag_history.record(&context.sessions) => {}
        () = port => {}
    }
    // The port must be free once `tasks` is dropped.
    drop((listener, server));
}

/// Waits until this broker is the controller. Never completes.
async fn resume_half_messages(server: &Server) {
    server.context.sessions.until_controller().await;
    server.services.resume_transactions();
    std::future::pending().await
}

/// Accepts the streams of the other brokers. Never completes.
async fn accept_forwarded(server: &Arc<Server>, served: &Arc<Connections>, tasks: &Tasks) {
    let sessions = &server.context.sessions;
    let (backlog, mut streams) = mpsc::channel(FORWARDED_BACKLOG);
    sessions.accept_streams(move |sender, stream| drop(backlog.try_send((sender, stream))));
    while let Some((sender, stream)) = streams.recv().await {
        tasks.spawn(Arc::clone(server).receive(sender, stream, Arc::clone(served), tasks.clone()));
    }
    std::future::pending().await
}
