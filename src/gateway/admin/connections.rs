//! The open connections of clients, on all brokers.

use axum::Extension;
use axum::response::Response;
use highwater_broker::activity::{ClientName, ConnectionStats};
use highwater_broker::off_thread;
use highwater_broker::session::{Reported, Session};
use highwater_gateway_service::admin::page::Page;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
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
