//! The recent history of the brokers' load, and of the lag of groups.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use axum::Extension;
use axum::extract::State;
use axum::response::Response;
use highwater_broker::activity::{Busiest, Load, SAMPLE_INTERVAL, Sample, Traffic};
use highwater_broker::off_thread;
use highwater_broker::session::{Reported, Session};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
use highwater_gateway_service::http::{Context, reply};
use highwater_gateway_service::lag_history::LagSeries;
use highwater_observe::DurationHistogram;
use highwater_types::{BrokerId, Timestamp};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::clients::{ClientIdentity, broker_ids};

/// How many topics, and how many clients, a response has for each measure.
const BUSIEST_PER_MEASURE: usize = 10;

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct HistoryQuery {
    /// Only intervals that end at or after this time, in milliseconds since the Unix epoch.
    from: Option<i64>,
    /// Only intervals that end at or before this time.
    to: Option<i64>,
    /// Only this broker; by default the sum over all live ones.
    broker: Option<i32>,
}

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
pub(super) struct LagQuery {
    /// Only this group or queue; by default the 100 with the most lag.
    group: Option<String>,
}

#[derive(Debug, Serialize, ToSchema)]
struct LoadHistory {
    interval_ms: u64,
    /// The inclusive upper bounds of the latency buckets, in microseconds.
    bounds_us: Vec<u64>,
    /// The oldest is first.
    samples: Vec<LoadSample>,
    /// The brokers that are left out because they did not respond, or have no gateway.
    missing_brokers: Vec<i32>,
}

/// The counts are those of one interval. The gauges are as of its end.
#[derive(Debug, Serialize, ToSchema)]
struct LoadSample {
    end_ms: i64,
    duration_ms: i64,
    records_in: i64,
    bytes_in: i64,
    bytes_out: i64,
    /// Counted for each partition, as are `fetch_requests` and `failed_requests`.
    produce_requests: i64,
    fetch_requests: i64,
    failed_requests: i64,
    cpu_us: i64,
    /// Of the Kafka protocol. One count for each bound and one above; final zeros are left out.
    produce_latency: Vec<i64>,
    fsync_latency: Vec<i64>,
    /// Open Kafka connections.
    connections: i64,
    memory_used_bytes: i64,
    resident_bytes: Option<i64>,
    /// Of the fullest disk.
    disk_used_percent: Option<f64>,
}

/// Each list is sorted by the peak of bytes in one direction.
#[derive(Debug, Serialize, ToSchema)]
struct BusiestSources {
    /// Without those that the caller may not describe.
    topics: Vec<BusyTopic>,
    /// Empty without `DescribeConfigs` on the cluster.
    clients: Vec<BusyClient>,
    missing_brokers: Vec<i32>,
}

#[derive(Debug, Serialize, ToSchema)]
struct BusyTopic {
    topic: String,
    #[serde(flatten)]
    load: SourceLoad,
}

#[derive(Debug, Serialize, ToSchema)]
struct BusyClient {
    #[serde(flatten)]
    client: ClientIdentity,
    #[serde(flatten)]
    load: SourceLoad,
}

/// It counts only the intervals in which the source was among the busiest of its broker.
#[derive(Debug, Serialize, ToSchema)]
struct SourceLoad {
    total: SourceTraffic,
    /// The highest rate of each measure, per second.
    peak: SourceTraffic,
    /// The end of the interval with the highest rate of bytes in one direction.
    peak_ms: i64,
}

#[derive(Debug, Serialize, ToSchema)]
struct SourceTraffic {
    bytes_in: i64,
    bytes_out: i64,
    /// The records that were written to a topic, or the requests of a client.
    count: i64,
}

#[derive(Debug, Serialize, ToSchema)]
struct LagHistories {
    /// The broker's clock, in milliseconds since the Unix epoch.
    now_ms: i64,
    groups: Vec<LagSeries>,
}

/// Get the throughput, latency and resource use of the last 30 minutes
#[utoipa::path(get, path = "/api/v1/history", params(HistoryQuery),
    responses((status = 200, description = "The samples", body = LoadHistory)))]
pub(super) async fn get_history(
    Extension(session): Extension<Session>,
    Query(query): Query<HistoryQuery>,
) -> Result<Response, ApiError> {
    let Reported { value, missing_brokers } =
        session.history(query.broker.map(BrokerId::new), query.period(&session)?).await?;
    let history = LoadHistory {
        interval_ms: SAMPLE_INTERVAL.as_millis() as u64,
        bounds_us: DurationHistogram::BOUNDS_MICROS.to_vec(),
        samples: value.into_iter().map(LoadSample::of).collect(),
        missing_brokers: broker_ids(&missing_brokers),
    };
    reply::measured_json(&session, history).await
}

/// List the topics and clients with the highest rates in a period of the last 30 minutes
#[utoipa::path(get, path = "/api/v1/history/busiest", params(HistoryQuery),
    responses((status = 200, description = "The topics and clients", body = BusiestSources)))]
pub(super) async fn list_busiest(
    Extension(session): Extension<Session>,
    Query(query): Query<HistoryQuery>,
) -> Result<Response, ApiError> {
    let Reported { value: Busiest { topics, clients }, missing_brokers } =
        session.busiest(query.broker.map(BrokerId::new), query.period(&session)?).await?;
    let sources = off_thread(move || BusiestSources {
        topics: ranked(topics).map(|(topic, load)| BusyTopic { topic, load }).collect(),
        clients: ranked(clients)
            .map(|(client, load)| BusyClient { client: ClientIdentity::of(client), load })
            .collect(),
        missing_brokers: broker_ids(&missing_brokers),
    });
    reply::measured_json(&session, sources.await).await
}

/// Get the lag of groups and queues in the last 30 minutes
#[utoipa::path(get, path = "/api/v1/history/lag", params(LagQuery),
    responses((status = 200, description = "The series", body = LagHistories)))]
pub(super) async fn get_lag_history(
    Extension(session): Extension<Session>,
    State(context): State<Arc<Context>>,
    Query(query): Query<LagQuery>,
) -> Result<Response, ApiError> {
    let groups = context.lag_history.series(&context.sessions, &session, query.group).await;
    reply::measured_json(&session, LagHistories { now_ms: session.clock().wall().get(), groups })
        .await
}

fn ranked<K>(loads: BTreeMap<K, Load>) -> impl Iterator<Item = (K, SourceLoad)> {
    let all = loads.into_iter().collect();
    let mut busiest = Traffic::busiest(all, BUSIEST_PER_MEASURE, |(_, load)| &load.peak);
    busiest.sort_by_key(|(_, load)| Reverse(load.peak.bytes_in.max(load.peak.bytes_out)));
    busiest.into_iter().map(|(source, load)| (source, SourceLoad::of(load)))
}

impl HistoryQuery {
    fn period(&self, session: &Session) -> Result<RangeInclusive<Timestamp>, ApiError> {
        let from = Timestamp::new(self.from.unwrap_or(0));
        let to = Timestamp::new(self.to.unwrap_or(i64::MAX));
        from.check_unit(session.clock().wall())?;
        to.check_unit(session.clock().wall())?;
        Ok(from..=to)
    }
}

impl LoadSample {
    fn of(Sample { end, duration_ms, counters, gauges }: Sample) -> Self {
        let known = |value: i64| (value >= 0).then_some(value);
        let trimmed = |mut counts: Vec<i64>| {
            counts.truncate(counts.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
            counts
        };
        Self {
            end_ms: end.get(),
            duration_ms,
            records_in: counters.records_in,
            bytes_in: counters.bytes_in,
            bytes_out: counters.bytes_out,
            produce_requests: counters.produce_requests,
            fetch_requests: counters.fetch_requests,
            failed_requests: counters.failed_requests,
            cpu_us: counters.cpu_us,
            produce_latency: trimmed(counters.produce_latency),
            fsync_latency: trimmed(counters.fsync_latency),
            connections: gauges.connections,
            memory_used_bytes: gauges.memory_used_bytes,
            resident_bytes: known(gauges.resident_bytes),
            disk_used_percent: known(gauges.disk_used_permille).map(|part| part as f64 / 10.0),
        }
    }
}

impl SourceLoad {
    fn of(Load { total, peak, peak_at }: Load) -> Self {
        let shown =
            |Traffic { bytes_in, bytes_out, count }| SourceTraffic { bytes_in, bytes_out, count };
        Self { total: shown(total), peak: shown(peak), peak_ms: peak_at.get() }
    }
}
