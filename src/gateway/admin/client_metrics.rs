//! Client metrics subscriptions, and what clients have pushed (KIP-714).

use std::collections::BTreeMap;

use axum::Extension;
use axum::response::Response;
use highwater_broker::session::Session;
use highwater_broker::telemetry::{ClientMetrics, Labels, Series, SeriesKind};
use highwater_gateway_service::admin::blocking;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Path;
use highwater_gateway_service::http::reply;
use serde::Serialize;
use utoipa::ToSchema;

#[derive(Debug, Serialize, ToSchema)]
struct TelemetryOverview {
    /// The configs of each subscription, by its name.
    subscriptions: BTreeMap<String, BTreeMap<String, String>>,
    /// The clients that have pushed metrics to this broker.
    clients: Vec<TelemetryClient>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TelemetryClient {
    instance_id: String,
    client_id: String,
    principal: String,
    software_name: String,
    software_version: String,
    address: String,
    /// The resource attributes, such as `group_id`.
    attributes: BTreeMap<String, String>,
    /// The time of the last push, in milliseconds since the epoch.
    push_timestamp: i64,
    /// The client announced in its last push that it was closing.
    terminated: bool,
    series_count: usize,
}

#[derive(Debug, Serialize, ToSchema)]
struct TelemetryClientDetails {
    client: TelemetryClient,
    series: Vec<TelemetrySeries>,
}

#[derive(Debug, Serialize, ToSchema)]
struct TelemetrySeries {
    /// The name that the client pushed.
    metric: String,
    /// The name at `/metrics`.
    name: String,
    labels: BTreeMap<String, String>,
    /// `gauge` or `counter`.
    kind: &'static str,
    /// Null if it is not a finite number.
    value: Option<f64>,
}

/// List the client metrics subscriptions and the clients that push metrics
#[utoipa::path(get, path = "/api/v1/client-metrics",
    responses((status = 200, description = "Subscriptions and clients", body = TelemetryOverview)))]
pub(super) async fn list_client_metrics(
    Extension(session): Extension<Session>,
) -> Result<Response, ApiError> {
    let overview = blocking(&session, |session| {
        let (subscriptions, mut stats) = session.describe_telemetry()?;
        stats.clients.sort_unstable_by_key(|client| client.instance_id);
        Ok::<_, ApiError>(TelemetryOverview {
            subscriptions: subscriptions
                .iter()
                .map(|(name, subscription)| (name.into(), subscription.clone()))
                .collect(),
            clients: stats.clients.iter().map(|instance| client(instance)).collect(),
        })
    });
    reply::measured_json(&session, overview.await?).await
}

/// Get the latest metrics of a client
#[utoipa::path(get, path = "/api/v1/client-metrics/{instance_id}",
    responses((status = 200, description = "The client's series", body = TelemetryClientDetails)))]
pub(super) async fn get_client_metrics(
    Extension(session): Extension<Session>,
    Path(instance_id): Path<String>,
) -> Result<Response, ApiError> {
    let details = blocking(&session, move |session| {
        let wanted = instance_id.parse().ok();
        let (_, stats) = session.describe_telemetry()?;
        let found = stats.clients.iter().find(|client| Some(client.instance_id) == wanted);
        let found = found.ok_or_else(|| {
            ApiError::new(404, "no client with this instance id has pushed metrics recently")
        })?;
        let series = found.series.iter().map(series).collect();
        Ok::<_, ApiError>(TelemetryClientDetails { client: client(found), series })
    });
    reply::measured_json(&session, details.await?).await
}

fn client(metrics: &ClientMetrics) -> TelemetryClient {
    let identity = &metrics.identity;
    TelemetryClient {
        instance_id: metrics.instance_id.to_string(),
        client_id: identity.client_id.clone(),
        principal: identity.principal.clone(),
        software_name: identity.software_name.clone(),
        software_version: identity.software_version.clone(),
        address: identity.address.ip().to_canonical().to_string(),
        attributes: label_map(&metrics.attributes),
        push_timestamp: metrics.pushed_at.get(),
        terminated: metrics.is_terminated,
        series_count: metrics.series.len(),
    }
}

fn series(series: &Series) -> TelemetrySeries {
    TelemetrySeries {
        metric: series.metric.to_string(),
        name: series.name.to_string(),
        labels: label_map(&series.labels),
        kind: match series.kind {
            SeriesKind::Gauge => "gauge",
            SeriesKind::Counter => "counter",
        },
        value: Some(series.value).filter(|value| value.is_finite()),
    }
}

fn label_map(labels: &Labels) -> BTreeMap<String, String> {
    let mut map = BTreeMap::new();
    map.extend(labels.iter().map(|(name, value)| (name.to_string(), value.to_string())));
    map
}
