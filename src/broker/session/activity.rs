//! The connections and the history of all brokers, as far as the caller may see them.

use std::collections::{BTreeMap, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use futures_util::{StreamExt as _, stream};
use highwater_broker_peers::{PeerRequest, Routes, peer_requests};
use highwater_env as env;
use highwater_security::acl::{Operation, Resource};
use highwater_types::wire::wire_structs;
use highwater_types::{BrokerId, Timestamp};

use super::{Denied, Session, SessionFactory};
use crate::activity::{
    Activity, Busiest, BusiestList, ClientConnection, ConnectionStats, Counters, Gauges, Protocol,
    Sample, TrackedConnection, Traffic, until_next_sample,
};
use crate::{Broker, Step, off_thread};

/// A chart is more useful without a broker than late.
const REPORT_TIMEOUT: Duration = Duration::from_secs(3);

/// How many brokers are asked at the same time.
const CALLS_MAX: usize = 8;

wire_structs! {
    struct ListSamples {
        from: Timestamp,
        to: Timestamp,
    }

    struct ListBusiest {
        from: Timestamp,
        to: Timestamp,
    }

    struct ListConnections {}

    struct SampleList {
        samples: Vec<Sample>,
    }

    struct ConnectionList {
        connections: Vec<ConnectionStats>,
    }
}

// A response is null if the broker has no gateway.
peer_requests! {
    330 ListSamples -> Option<SampleList>, REPORT_TIMEOUT;
    331 ListBusiest -> Option<BusiestList>, REPORT_TIMEOUT;
    332 ListConnections -> Option<ConnectionList>, REPORT_TIMEOUT;
}

/// What the brokers have reported.
#[derive(Debug, Default)]
pub struct Reported<T> {
    pub value: T,
    /// The live brokers that did not respond, or have no gateway.
    pub missing_brokers: Vec<BrokerId>,
}

pub(super) fn add_routes(routes: &mut Routes, broker: &Arc<Broker>) {
    routes.add(broker, |broker, _, ListSamples { from, to }| {
        report(broker, move |session, activity| {
            session.sample_if_due(activity);
            SampleList { samples: activity.history.lock().samples(&(from..=to)) }
        })
    });
    routes.add(broker, |broker, _, ListBusiest { from, to }| {
        report(broker, move |session, activity| {
            session.sample_if_due(activity);
            activity.history.lock().busiest(&(from..=to))
        })
    });
    routes.add(broker, |broker, _, ListConnections {}| {
        report(broker, |session, activity| ConnectionList {
            connections: activity.connections.list(session.node_id()),
        })
    });
}

fn report<T: Send + 'static>(
    broker: &Arc<Broker>,
    build: impl FnOnce(&Session, &Activity) -> T + Send + 'static,
) -> Step<Option<T>> {
    let session = SessionFactory::new(Arc::clone(broker)).open_internal();
    Step::later(off_thread(move || Some(build(&session, session.broker().activity.as_ref()?))))
}

impl SessionFactory {
    /// Takes a sample at the end of each interval. Never completes.
    pub async fn record_history(&self) {
        loop {
            self.clock().sleep(until_next_sample(self.clock().wall())).await;
            report(&self.broker, Session::sample_if_due).finish().await;
        }
    }
}

impl Session {
    /// Lists the caller's connection until the result is dropped; `None` without a gateway.
    pub fn track_connection(&self, protocol: Protocol) -> Option<TrackedConnection> {
        let connections = &self.broker().activity.as_ref()?.connections;
        let tracked = connections.track(self.caller().address, protocol, self.clock().wall());
        self.join_connection(&tracked);
        Some(tracked)
    }

    /// The connection that this session, or one that it has replaced, is tracking.
    pub fn connection(&self) -> Option<&Arc<ClientConnection>> {
        self.inner.connection.get()
    }

    pub(super) fn join_connection(&self, connection: &Arc<ClientConnection>) {
        connection.set_principal(&self.caller().principal.to_string());
        self.inner.connection.get_or_init(|| Arc::clone(connection));
    }

    /// Needs the same right as the metrics that clients push.
    pub async fn connections(&self) -> Result<Reported<Vec<ConnectionStats>>, Denied> {
        self.authorize(Operation::DescribeConfigs, Resource::CLUSTER)?;
        let add = |all: &mut Vec<_>, list: ConnectionList| all.extend(list.connections);
        Ok(self.gather(None, ListConnections {}, add).await)
    }

    /// The samples of the intervals that end in `period`: those of `broker`, or the sums over all.
    pub async fn history(
        &self,
        broker: Option<BrokerId>,
        period: RangeInclusive<Timestamp>,
    ) -> Result<Reported<Vec<Sample>>, Denied> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let (from, to) = period.into_inner();
        // A broker whose clock is behind has not ended the latest interval yet.
        let mut complete_to = to;
        let add = |sums: &mut BTreeMap<Timestamp, Sample>, list: SampleList| {
            complete_to = list.samples.last().map_or(complete_to, |last| last.end.min(complete_to));
            for sample in list.samples {
                sums.entry(sample.end).and_modify(|sum| sum.add_broker(&sample)).or_insert(sample);
            }
        };
        let Reported { value, missing_brokers } =
            self.gather(broker, ListSamples { from, to }, add).await;
        let complete = value.into_values().filter(|sample| sample.end <= complete_to);
        Ok(Reported { value: complete.collect(), missing_brokers })
    }

    /// Leaves out the topics that the caller may not describe, and the clients if it may not list
    /// the connections.
    pub async fn busiest(
        &self,
        broker: Option<BrokerId>,
        period: RangeInclusive<Timestamp>,
    ) -> Result<Reported<Busiest>, Denied> {
        self.authorize(Operation::Describe, Resource::CLUSTER)?;
        let (from, to) = period.into_inner();
        let mut reported = self.gather(broker, ListBusiest { from, to }, Busiest::add_broker).await;
        let session = self.clone();
        let hide = move || {
            let Busiest { topics, clients } = &mut reported.value;
            topics.retain(|topic, _| session.allows(Operation::Describe, Resource::topic(topic)));
            if !session.allows(Operation::DescribeConfigs, Resource::CLUSTER) {
                clients.clear();
            }
            reported
        };
        Ok(off_thread(hide).await)
    }

    /// Sends `request` to `broker`, or to every live one, and adds up the responses.
    async fn gather<R, Report, Sum>(
        &self,
        broker: Option<BrokerId>,
        request: R,
        mut add: impl FnMut(&mut Sum, Report),
    ) -> Reported<Sum>
    where
        R: PeerRequest<Response = Option<Report>> + Clone,
        Sum: Default,
    {
        let brokers: Vec<BrokerId> = match broker {
            Some(broker) => vec![broker],
            None => self.topology(&self.metadata()).nodes().iter().map(|node| node.id).collect(),
        };
        let router = Arc::clone(&self.broker().router);
        let calls = stream::iter(brokers.clone()).map(move |id| router.call(id, request.clone()));
        let mut responses = calls.buffered(CALLS_MAX);
        let mut reported = Reported::default();
        for id in brokers {
            match responses.next().await {
                Some(Ok(Some(report))) => add(&mut reported.value, report),
                _ => reported.missing_brokers.push(id),
            }
        }
        reported
    }

    /// Blocks on the file system.
    fn sample_if_due(&self, activity: &Activity) {
        let mut history = activity.history.lock();
        if !history.is_due(&**self.clock()) {
            return;
        }
        let mut topics: HashMap<String, Traffic> = HashMap::new();
        for partition in self.broker().partitions.open_partitions() {
            let traffic = partition.take_traffic();
            if !traffic.is_zero() {
                *topics.entry(partition.topic().name.to_string()).or_default() += traffic;
            }
        }
        let clients = activity.connections.take_traffic();
        let totals = Counters::read(self.metrics());
        history.record(&**self.clock(), totals, self.gauges(), topics, clients);
    }

    fn gauges(&self) -> Gauges {
        let memory = self.memory_stats();
        let responses = self.response_memory().used_bytes();
        let disks = self.log_dir_space().into_iter().filter_map(|(_, report)| {
            let space = report.space;
            let used = space.total_bytes.saturating_sub(space.usable_bytes);
            used.saturating_mul(1000).checked_div(space.total_bytes)
        });
        Gauges {
            connections: self.metrics().connections.get(),
            memory_used_bytes: (memory.tail_cache
                + memory.coordinators
                + memory.requests
                + responses) as i64,
            resident_bytes: env::process_usage().resident_bytes.map_or(-1, u64::cast_signed),
            disk_used_permille: disks.max().map_or(-1, u64::cast_signed),
        }
    }
}
