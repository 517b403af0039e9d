//! The standard health service, `grpc.health.v1.Health`. Like the HTTP probes it needs no login.

use std::sync::Arc;
use std::time::Duration;

use futures_util::stream;
use highwater_broker::session::Session;
use highwater_env::Shutdown;
use highwater_gateway_service::http::Context;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::codegen::BoxStream;
use tonic::{Request, Response, Status};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

const REQUEST_BYTES_MAX: usize = 1024;

/// The broker's health has no notifications, so a watch checks it this often.
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

pub(super) struct Probes {
    /// The names of the services of the API.
    services: &'static [&'static str],
    stopping: Shutdown,
    /// Anyone can watch, so watches do not count against the limit on streams.
    watches: Arc<Semaphore>,
}

#[derive(Clone, Copy, Debug)]
enum Probe {
    Liveness,
    Readiness,
}

struct Watch {
    session: Session,
    stopping: Shutdown,
    probe: Option<Probe>,
    reported: Option<ServingStatus>,
    _permit: OwnedSemaphorePermit,
}

pub(super) fn server(context: &Context, services: &'static [&'static str]) -> HealthServer<Probes> {
    let watches = Semaphore::new(context.layers().size("highwater.gateway.connections.max"));
    let probes = Probes { services, stopping: context.stopping.clone(), watches: watches.into() };
    HealthServer::new(probes).max_decoding_message_size(REQUEST_BYTES_MAX)
}

#[tonic::async_trait]
impl Health for Probes {
    type WatchStream = BoxStream<HealthCheckResponse>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let (session, probe) = self.parse(&request)?;
        let probe = probe.ok_or_else(|| Status::not_found("unknown service"))?;
        let status = probe.status(&session, &self.stopping);
        Ok(Response::new(HealthCheckResponse { status: status.into() }))
    }

    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let (session, probe) = self.parse(&request)?;
        let _permit = Arc::clone(&self.watches).try_acquire_owned().map_err(|_| {
            Status::resource_exhausted("too many watches (highwater.gateway.connections.max)")
        })?;
        let watch =
            Watch { session, stopping: self.stopping.clone(), probe, reported: None, _permit };
        let changes = stream::unfold(watch, async |mut watch| {
            let status = watch.next_change().await?;
            Some((Ok(HealthCheckResponse { status: status.into() }), watch))
        });
        Ok(Response::new(Box::pin(changes)))
    }
}

impl Probes {
    fn parse(
        &self,
        request: &Request<HealthCheckRequest>,
    ) -> Result<(Session, Option<Probe>), Status> {
        let session = request.extensions().get::<Session>().cloned();
        let probe = match request.get_ref().service.as_str() {
            "liveness" => Some(Probe::Liveness),
            "" | "readiness" => Some(Probe::Readiness),
            name => self.services.contains(&name).then_some(Probe::Readiness),
        };
        Ok((session.ok_or_else(|| Status::internal("the route has no session"))?, probe))
    }
}

impl Probe {
    fn status(self, session: &Session, stopping: &Shutdown) -> ServingStatus {
        let is_serving = match self {
            Self::Liveness => session.health().why_unhealthy().is_none(),
            Self::Readiness => {
                session.health().why_not_ready().is_none() && !stopping.is_requested()
            }
        };
        if is_serving { ServingStatus::Serving } else { ServingStatus::NotServing }
    }
}

impl Watch {
    /// Returns `None` at shutdown, after the last change.
    async fn next_change(&mut self) -> Option<ServingStatus> {
        loop {
            let is_stopping = self.stopping.is_requested();
            let status = |probe: Probe| probe.status(&self.session, &self.stopping);
            let status = self.probe.map_or(ServingStatus::ServiceUnknown, status);
            if self.reported.replace(status) != Some(status) {
                return Some(status);
            }
            if is_stopping {
                return None;
            }
            let _ = self.session.clock().timeout(WATCH_INTERVAL, self.stopping.requested()).await;
        }
    }
}
