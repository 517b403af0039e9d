//! What every route of the gateway has in common: the middleware in front of it, its extractors and
//! its responses.

pub mod authentication;
pub mod browsers;
pub mod description;
pub mod extract;
pub mod quoted;
pub mod reply;
pub mod scope;

use std::net::IpAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;

use highwater_broker::off_thread;
use highwater_broker::session::{Session, SessionFactory};
use highwater_config::gateway::ADVERTISED_URL;
use highwater_config::{BrokerSettings, Layers};
use highwater_env::Shutdown;
use highwater_monitoring::connections::Peer;
use tokio::sync::Semaphore;

use crate::BackgroundTasks;
use crate::dead_letters::Redrives;
use crate::lag_history::LagHistory;
use crate::queue::Receivers;
use crate::streams::StreamLimit;

/// Routes with their OpenAPI description.
pub type Routes = utoipa_axum::router::OpenApiRouter;

/// The state of a running gateway.
#[derive(Debug)]
pub struct Context {
    /// For work on nobody's behalf. A handler uses the session of its request.
    pub sessions: SessionFactory,
    pub settings: Arc<BrokerSettings>,
    /// Requested when the broker stops. Long polls, streams and tasks must then end.
    pub stopping: Shutdown,
    pub tasks: BackgroundTasks,
    pub request_bytes_max: usize,
    advertised_url: Option<String>,
    /// Live tails and gRPC streams.
    pub streams: StreamLimit,
    pub receivers: Arc<Receivers>,
    pub redrives: Redrives,
    pub lag_history: LagHistory,
    /// One permit for each handshake or password check that may compute at the same time.
    processors: Arc<Semaphore>,
}

/// The connection of a request, in its extensions.
#[derive(Clone, Debug)]
pub struct Connection {
    pub peer: Peer,
    pub local_address: IpAddr,
    pub has_tls: bool,
    /// The advertised names of the broker that has accepted it.
    pub hosts: Arc<[String]>,
    /// The session of the client's certificate, or an anonymous one.
    pub session: Session,
}

impl Context {
    pub fn new(sessions: SessionFactory, settings: Arc<BrokerSettings>) -> Self {
        let layers = Layers::from_statics(&settings.statics);
        let request_bytes_max = layers.size("highwater.gateway.request.max.bytes");
        let advertised_url = layers.text(ADVERTISED_URL);
        let processors = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
        let processors = (processors.min(settings.request_threads_max()) / 2).max(1);
        let stopping = Shutdown::default();
        let tasks = BackgroundTasks::default();
        let streams = StreamLimit::new(layers, "highwater.gateway.streams.max");
        let receivers = Receivers::new(layers, Arc::clone(sessions.clock()), stopping.clone());
        let redrives = Redrives::default();
        Self {
            lag_history: LagHistory::new(&sessions),
            sessions,
            settings,
            stopping,
            tasks,
            request_bytes_max,
            advertised_url,
            streams,
            receivers,
            redrives,
            processors: Arc::new(Semaphore::new(processors)),
        }
    }

    /// The values of the settings, by name.
    pub fn layers(&self) -> Layers<'_> {
        Layers::from_statics(&self.settings.statics)
    }

    /// Runs cryptography for a client that is not known yet, on at most half of the processors.
    pub async fn before_login<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> T {
        let permit = Arc::clone(&self.processors).acquire_owned().await;
        off_thread(move || {
            let _permit = permit;
            work()
        })
        .await
    }
}
