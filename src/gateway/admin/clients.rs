//! Clients: their open connections on all brokers, the subscriptions to their metrics, and what
//! they have pushed (KIP-714).

use std::collections::BTreeMap;

use axum::Extension;
use axum::response::Response;
use highwater_broker::activity::{ClientName, ConnectionStats};
use highwater_broker::off_thread;
use highwater_broker::session::{Reported, Session};
use highwater_broker::telemetry::{ClientMetrics, Labels, Series, SeriesKind};
use highwater_gateway_service::admin::blocking;
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Path, Query};
use highwater_gateway_service::http::reply;
use highwater_types::BrokerId;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct ConnectionsQuery {
    /// `name`, which is the client id, by default.
    #[param(inline)]
    sort: Option<ConnectionOrder>,
}

#[derive(Clone, Copy, Debug, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
enum ConnectionOrder {
    Name,
    Principal,
    Host,
    Broker,
    Connected,
    Requests,
    BytesIn,
    BytesOut,
}

#[derive(Debug, Serialize, ToSchema)]
struct ConnectionPage {
    /// The number of matching connections on all pages.
    total: usize,
    connections: Vec<OpenConnection>,
    /// The brokers that are left out because they did not respond, or have no gateway.
    missing_brokers: Vec<i32>,
}

#[derive(Debug, Serialize, ToSchema)]
struct OpenConnection {
    broker: i32,
    #[serde(flatten)]
    client: ClientIdentity,
    port: u16,
    /// In milliseconds since the Unix epoch. The counts are totals since then.
    connected_ms: i64,
    requests: i64,
    bytes_in: i64,
    bytes_out: i64,
}

/// Each text is shortened to 200 bytes.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct ClientIdentity {
    /// Empty over HTTP.
    client_id: String,
    principal: String,
    host: String,
    /// From ApiVersions or `User-Agent`; empty if it is unknown.
    software: String,
    /// `kafka`, or `http` for REST and gRPC.
    protocol: &'static str,
}

/// List the open connections of clients
#[utoipa::path(get, path = "/api/v1/connections", params(ConnectionsQuery, Page),
    responses((status = 200, description = "One page of connections", body = ConnectionPage)))]
pub(super) async fn list_connections(
    Extension(session): Extension<Session>,
    Query(query): Query<ConnectionsQuery>,
    Query(page): Query<Page>,
) -> Result<Response, ApiError> {
    let Reported { value: mut all, missing_brokers } = session.connections().await?;
    let listed = off_thread(move || {
        let matcher = page.matcher();
        all.retain(|ConnectionStats { client, .. }| {
            let texts: [&str; 4] =
                [&client.principal, &client.host, &client.software, protocol(client)];
            matcher.matches_with(&client.client_id, texts)
        });
        all.sort_unstable_by(|a, b| {
            (&a.client, a.broker, a.port).cmp(&(&b.client, b.broker, b.port))
        });
        let total = all.len();
        let shown = cut(all, query.sort.unwrap_or(ConnectionOrder::Name), &page);
        let connections = shown.into_iter().map(OpenConnection::of).collect();
        ConnectionPage { total, connections, missing_brokers: broker_ids(&missing_brokers) }
    });
    reply::measured_json(&session, listed.await).await
}

fn cut(all: Vec<ConnectionStats>, order: ConnectionOrder, page: &Page) -> Vec<ConnectionStats> {
    let number: fn(&ConnectionStats) -> i64 = match order {
        ConnectionOrder::Name => return page.by_name(all, |open| &open.client.client_id),
        ConnectionOrder::Principal => {
            return page.by_key(all, |open| Some(open.client.principal.clone()));
        }
        ConnectionOrder::Host => return page.by_key(all, |open| Some(open.client.host.clone())),
        ConnectionOrder::Broker => |open| open.broker.get().into(),
        ConnectionOrder::Connected => |open| open.connected_at.get(),
        ConnectionOrder::Requests => |open| open.traffic.count,
        ConnectionOrder::BytesIn => |open| open.traffic.bytes_in,
        ConnectionOrder::BytesOut => |open| open.traffic.bytes_out,
    };
    page.by_key(all, |open| Some(number(open)))
}

pub(super) fn broker_ids(brokers: &[BrokerId]) -> Vec<i32> {
    brokers.iter().map(|id| id.get()).collect()
}

fn protocol(client: &ClientName) -> &'static str {
    if client.is_http { "http" } else { "kafka" }
}

impl OpenConnection {
    fn of(
        ConnectionStats { broker, client, port, connected_at, traffic }: ConnectionStats,
    ) -> Self {
        Self {
            broker: broker.get(),
            client: ClientIdentity::of(client),
            port,
            connected_ms: connected_at.get(),
            requests: traffic.count,
            bytes_in: traffic.bytes_in,
            bytes_out: traffic.bytes_out,
        }
    }
}

impl ClientIdentity {
    pub(super) fn of(client: ClientName) -> Self {
        let protocol = protocol(&client);
        let ClientName { client_id, principal, host, software, .. } = client;
        Self { client_id, principal, host, software, protocol }
    }
}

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
