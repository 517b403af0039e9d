//! Counts, times and traces the requests of the gateway, REST and gRPC alike.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::middleware::Next;
use axum::response::Response;
use highwater_env::Clock;
use highwater_gateway_service::http::{Context, reply};
use highwater_observe::spans::{Attribute, Span, SpanKind, TRACEPARENT, Tracer};
use highwater_observe::{GatewayApi, GatewayMetrics, StatusClass};

use super::forwarding::{Forwarded, REGISTRY_PATHS, is_below_any};

/// A longer path is truncated, which bounds the size of a queued span.
const PATH_BYTES_MAX: usize = 512;

#[derive(Debug)]
pub(crate) struct Meter {
    metrics: Arc<GatewayMetrics>,
    clock: Arc<dyn Clock>,
}

impl Meter {
    /// Adds the gateway's metrics to those of the broker.
    pub(crate) fn start(context: &Context) -> Arc<Self> {
        let metrics = Arc::new(GatewayMetrics {
            streams: Arc::clone(context.streams.open_count()),
            streams_max: context.streams.limit(),
            ..GatewayMetrics::default()
        });
        context.sessions.export_gateway_metrics(Arc::clone(&metrics));
        Arc::new(Self { metrics, clock: Arc::clone(context.sessions.clock()) })
    }
}

/// A request ends with the head of its response, so a stream counts when it opens.
pub(crate) async fn measure(
    State(meter): State<Arc<Meter>>,
    request: Request,
    next: Next,
) -> Response {
    let Some(api) = api_of(&request) else { return next.run(request).await };
    let Meter { metrics, clock } = &*meter;
    let started = clock.monotonic();
    let mut outcome = CountOnDrop { metrics, api, status: StatusClass::Cancelled };
    let response = next.run(request).await;
    metrics.request_seconds.of(api).observe(clock.monotonic().saturating_sub(started));
    outcome.set(reply::status_class(&response));
    response
}

/// Goes by the path, because a request may be refused before it reaches its route. Returns `None`
/// for a scrape, and for a request that the broker which forwarded it has counted.
fn api_of(request: &Request) -> Option<GatewayApi> {
    let path = request.uri().path();
    if path == "/metrics" || request.extensions().get::<Forwarded>().is_some() {
        None
    } else if reply::is_grpc(request.headers()) {
        Some(GatewayApi::Grpc)
    } else if is_below_any(path, &REGISTRY_PATHS) || is_below_any(path, &["/v1/metadata"]) {
        Some(GatewayApi::Registry)
    } else if path == "/" || is_below_any(path, &["/console"]) {
        Some(GatewayApi::Console)
    } else {
        Some(GatewayApi::Rest)
    }
}

/// The server drops a request's future when its client disconnects.
struct CountOnDrop<'a> {
    metrics: &'a GatewayMetrics,
    api: GatewayApi,
    status: StatusClass,
}

impl CountOnDrop<'_> {
    fn set(&mut self, status: StatusClass) {
        self.status = status;
    }
}

impl Drop for CountOnDrop<'_> {
    fn drop(&mut self) {
        self.metrics.requests.of(self.api).of(self.status).increment();
    }
}

/// The span ends with the head of the response. It omits the query, which may hold record data.
pub(crate) async fn trace(request: Request, next: Next) -> Response {
    let started = Tracer::installed().and_then(|tracer| {
        let parent = request.headers().get(TRACEPARENT).map(|value| value.as_bytes());
        Some((tracer, tracer.start(SpanKind::Server, parent)?))
    });
    let Some((tracer, span)) = started else { return next.run(request).await };
    let known = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];
    let method = known.into_iter().find(|method| request.method() == *method).unwrap_or("_OTHER");
    let path = request.uri().path();
    let path = path[..path.floor_char_boundary(PATH_BYTES_MAX)].to_owned();
    let response = next.run(request).await;
    let name = method.to_owned();
    let status = response.status();
    let attributes = vec![
        ("http.request.method", Attribute::Text(method.to_owned())),
        ("url.path", Attribute::Text(path)),
        ("http.response.status_code", Attribute::Integer(status.as_u16().into())),
    ];
    tracer.finish(Span { name, attributes, is_error: status.is_server_error(), ..span });
    response
}
