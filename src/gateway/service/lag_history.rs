//! The lag of groups and queues over time. The controller samples those with the most lag.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::activity::SPAN;
use highwater_broker::off_thread;
use highwater_broker::session::{Session, SessionFactory};
use highwater_env::{BytePermit, Pool};
use highwater_security::acl::{Operation, Resource};
use highwater_types::lag::TotalLag;
use parking_lot::Mutex;
use serde::Serialize;
use tokio::sync::Mutex as AsyncMutex;
use utoipa::ToSchema;

use crate::admin::groups::{self, GroupListing};
use crate::queue::share_groups;

const INTERVAL: Duration = Duration::from_secs(30);

/// How many groups and queues one sample has.
const SAMPLED_MAX: usize = 100;

/// The history takes at most one part in this many of its pool.
const POOL_PARTS: usize = 8;

/// The memory of an entry of a map or set, without its text.
const ENTRY_BYTES: usize = 128;

#[derive(Debug)]
pub struct LagHistory {
    state: Arc<Mutex<State>>,
    /// The monotonic time of the latest sample. Locked while a sample is taken.
    sampled_at: AsyncMutex<Duration>,
}

#[derive(Debug)]
struct State {
    groups: BTreeMap<String, Series>,
    memory: BytePermit,
    bytes_max: usize,
}

#[derive(Debug, Default)]
struct Series {
    /// Every topic that has counted towards a point.
    topics: BTreeSet<String>,
    points: Vec<LagPoint>,
}

#[derive(Clone, Copy, Debug, Serialize, ToSchema)]
pub struct LagPoint {
    time_ms: i64,
    lag: Option<i64>,
    /// Present and true if `lag` is only a lower bound.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    is_lag_partial: bool,
    /// Present for a queue.
    #[serde(skip_serializing_if = "Option::is_none")]
    in_flight: Option<i64>,
}

#[derive(Debug, Serialize, ToSchema)]
pub struct LagSeries {
    group: String,
    /// The oldest is first.
    points: Vec<LagPoint>,
}

struct Measured {
    group: String,
    topics: Vec<String>,
    point: LagPoint,
}

impl LagHistory {
    pub(crate) fn new(sessions: &SessionFactory) -> Self {
        let pool = sessions.open_internal().memory_pool(Pool::Telemetry);
        let bytes_max = pool.limit_bytes() / POOL_PARTS;
        let state = State { groups: BTreeMap::new(), memory: pool.empty_permit(), bytes_max };
        let sampled_at = AsyncMutex::new(sessions.clock().monotonic());
        Self { state: Arc::new(Mutex::new(state)), sampled_at }
    }

    /// Never completes.
    pub async fn record(&self, sessions: &SessionFactory) {
        loop {
            sessions.clock().sleep(INTERVAL).await;
            if sessions.is_controller() {
                self.sample_if_due(sessions).await;
            }
        }
    }

    /// The series of `group`, or else of the groups with the most lag. A sum is not shown to a
    /// caller that may not describe all of its topics.
    pub async fn series(
        &self,
        sessions: &SessionFactory,
        session: &Session,
        group: Option<String>,
    ) -> Vec<LagSeries> {
        self.sample_if_due(sessions).await;
        let state = Arc::clone(&self.state);
        let session = session.clone();
        off_thread(move || {
            let may_describe = |resource| session.allows(Operation::Describe, resource);
            let state = state.lock();
            let visible = state.groups.iter().filter(|(id, series)| {
                group.as_ref().is_none_or(|wanted| wanted == *id)
                    && may_describe(Resource::group(id))
                    && series.topics.iter().all(|topic| may_describe(Resource::topic(topic)))
            });
            let mut visible: Vec<_> = visible.collect();
            visible.sort_by_key(|(_, series)| Reverse(series.rank()));
            let shown = visible.into_iter().take(SAMPLED_MAX);
            shown
                .map(|(id, series)| LagSeries { group: id.clone(), points: series.points.clone() })
                .collect()
        })
        .await
    }

    async fn sample_if_due(&self, sessions: &SessionFactory) {
        // A reader does not wait for a sample that is already being taken.
        let Ok(mut sampled_at) = self.sampled_at.try_lock() else { return };
        let now = sessions.clock().monotonic();
        if now < *sampled_at + INTERVAL {
            return;
        }
        *sampled_at = now;
        let time_ms = sessions.clock().wall().get();
        let measured = measure(&sessions.open_internal(), time_ms).await;
        let state = Arc::clone(&self.state);
        off_thread(move || state.lock().add(measured, time_ms)).await;
    }
}

/// A list that cannot be had leaves a gap.
async fn measure(session: &Session, time_ms: i64) -> Vec<Measured> {
    let point = |total: TotalLag, in_flight| LagPoint {
        time_ms,
        lag: total.records,
        is_lag_partial: total.is_partial,
        in_flight,
    };
    let mut measured = Vec::new();
    let selected = groups::select(session, None, |group| group.lag.is_some(), with_most_lag).await;
    for group in selected.unwrap_or_default().groups {
        let total = TotalLag { records: group.lag, is_partial: group.is_lag_partial };
        measured.push(Measured {
            group: group.id,
            topics: group.topics,
            point: point(total, None),
        });
    }
    for queue in share_groups::list(session).await.unwrap_or_default() {
        let in_flight = queue.partitions.iter().map(|partition| partition.in_flight).sum();
        let point = point(queue.lag(), Some(in_flight));
        measured.push(Measured { topics: queue.topics(), group: queue.group, point });
    }
    measured
}

fn with_most_lag(mut groups: Vec<GroupListing>) -> Vec<GroupListing> {
    groups.sort_by_key(|group| Reverse(group.lag));
    groups.truncate(SAMPLED_MAX);
    groups
}

impl State {
    fn add(&mut self, mut measured: Vec<Measured>, time_ms: i64) {
        let kept = time_ms - SPAN.as_millis() as i64..time_ms;
        self.groups.retain(|_, series| {
            series.points.retain(|point| kept.contains(&point.time_ms));
            !series.points.is_empty()
        });
        measured.retain(|measured| measured.point.lag.is_some());
        measured.sort_by_key(|measured| Reverse(measured.point.lag));
        for Measured { group, topics, point } in measured.into_iter().take(SAMPLED_MAX) {
            let series = self.groups.entry(group).or_default();
            series.topics.extend(topics);
            series.points.push(point);
        }
        self.fit_in_memory();
    }

    /// Drops the series that rank lowest, and any that is too large by itself.
    fn fit_in_memory(&mut self) {
        let mut ranked: Vec<_> = std::mem::take(&mut self.groups).into_iter().collect();
        ranked.sort_by_key(|(_, series)| Reverse(series.rank()));
        let mut bytes = 0;
        for (group, series) in ranked {
            let with_series = bytes + ENTRY_BYTES + group.len() + series.bytes();
            if with_series <= self.bytes_max && self.memory.try_grow(with_series) {
                bytes = with_series;
                self.groups.insert(group, series);
            }
        }
        self.memory.resize(bytes);
    }
}

impl Series {
    /// The time and the lag of the latest point.
    fn rank(&self) -> Option<(i64, Option<i64>)> {
        self.points.last().map(|point| (point.time_ms, point.lag))
    }

    fn bytes(&self) -> usize {
        let topics: usize = self.topics.iter().map(|topic| ENTRY_BYTES / 2 + topic.len()).sum();
        ENTRY_BYTES * 2 + topics + self.points.capacity() * size_of::<LagPoint>()
    }
}
