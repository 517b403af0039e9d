//! The samples of the last half hour.
//!
//! Intervals end at multiples of [`SAMPLE_INTERVAL`] on the wall clock, so that the samples of
//! several brokers can be added.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::traffic::{Load, Traffic};
use highwater_env::{self as env, ByteBudget, BytePermit, Clock};
use highwater_observe::{Counter, DurationHistogram, Metrics};
use highwater_types::Timestamp;
use highwater_types::wire::{Wire, wire_structs};

use super::connections::ClientName;

pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const INTERVAL_MS: i64 = SAMPLE_INTERVAL.as_millis() as i64;

/// How long a sample is kept.
pub const SPAN: Duration = Duration::from_secs(30 * 60);

/// How many topics, and how many clients, an interval keeps for each measure of [`Traffic`].
const BUSIEST_PER_MEASURE: usize = 5;

/// The history takes at most one part in this many of its pool. Beyond that it gets shorter.
const POOL_PARTS: usize = 4;

const PRODUCE_API_KEY: i16 = 0;

wire_structs! {
    struct Sample {
        end: Timestamp,
        duration_ms: i64,
        /// What was counted in the interval.
        counters: Counters,
        /// As of its end.
        gauges: Gauges,
    }

    struct Counters {
        records_in: i64,
        bytes_in: i64,
        bytes_out: i64,
        produce_requests: i64,
        fetch_requests: i64,
        failed_requests: i64,
        cpu_us: i64,
        /// By bucket of [`DurationHistogram`], as is `fsync_latency`.
        produce_latency: Vec<i64>,
        fsync_latency: Vec<i64>,
    }

    #[derive(Copy)]
    struct Gauges {
        connections: i64,
        memory_used_bytes: i64,
        /// -1 if it is unknown.
        resident_bytes: i64,
        /// The used part of the fullest disk, in thousandths; -1 if it is unknown.
        disk_used_permille: i64,
    }

    struct BusiestList {
        topics: Vec<TopicLoad>,
        clients: Vec<ClientLoad>,
    }

    struct TopicLoad {
        topic: String,
        load: Load,
    }

    struct ClientLoad {
        client: ClientName,
        load: Load,
    }
}

/// The topics and clients that were among the busiest in some interval of a period.
#[derive(Debug, Default)]
pub struct Busiest {
    pub topics: BTreeMap<String, Load>,
    pub clients: BTreeMap<ClientName, Load>,
}

#[derive(Debug)]
pub(crate) struct History {
    /// The oldest is first.
    intervals: VecDeque<Interval>,
    memory: BytePermit,
    bytes_max: usize,
    /// The end of the latest interval, the monotonic time of its sample, and the totals then.
    sampled_end: Timestamp,
    sampled_at: Duration,
    totals: Counters,
}

#[derive(Debug)]
struct Interval {
    sample: Sample,
    topics: Vec<(String, Traffic)>,
    clients: Vec<(ClientName, Traffic)>,
}

pub(crate) fn until_next_sample(now: Timestamp) -> Duration {
    SAMPLE_INTERVAL - Duration::from_millis(now.get().rem_euclid(INTERVAL_MS).unsigned_abs())
}

fn latest_end(now: Timestamp) -> Timestamp {
    Timestamp::new(now.get() - now.get().rem_euclid(INTERVAL_MS))
}

impl History {
    pub(super) fn new(pool: &Arc<ByteBudget>, clock: &dyn Clock, totals: Counters) -> Self {
        Self {
            intervals: VecDeque::new(),
            memory: pool.empty_permit(),
            bytes_max: pool.limit_bytes() / POOL_PARTS,
            sampled_end: latest_end(clock.wall()),
            sampled_at: clock.monotonic(),
            totals,
        }
    }

    /// A short interval, which follows a late sample, joins the next. Its rates would be erratic.
    pub(crate) fn is_due(&self, clock: &dyn Clock) -> bool {
        latest_end(clock.wall()) != self.sampled_end
            && clock.monotonic() >= self.sampled_at + SAMPLE_INTERVAL / 2
    }

    /// Ends an interval. `totals` are those since startup, and the traffic is that of the interval.
    pub(crate) fn record(
        &mut self,
        clock: &dyn Clock,
        totals: Counters,
        gauges: Gauges,
        topics: HashMap<String, Traffic>,
        clients: HashMap<ClientName, Traffic>,
    ) {
        let end = latest_end(clock.wall());
        let now = clock.monotonic();
        let duration_ms = now.saturating_sub(self.sampled_at).as_millis() as i64;
        let counters = totals.zip(&self.totals, |total, earlier| (total - earlier).max(0));
        self.sampled_end = end;
        self.sampled_at = now;
        self.totals = totals;
        // The wall clock can also step backward.
        let kept = end.get() - SPAN.as_millis() as i64..end.get();
        self.intervals.retain(|interval| kept.contains(&interval.sample.end.get()));
        self.intervals.push_back(Interval {
            sample: Sample { end, duration_ms, counters, gauges },
            topics: busiest(topics),
            clients: busiest(clients),
        });
        self.fit_in_memory();
    }

    fn fit_in_memory(&mut self) {
        let mut bytes: usize = self.intervals.iter().map(Interval::bytes).sum();
        while (bytes > self.bytes_max || !self.memory.try_grow(bytes))
            && let Some(oldest) = self.intervals.pop_front()
        {
            bytes -= oldest.bytes();
        }
        self.memory.resize(bytes);
    }

    /// The samples of the intervals that end in `period`.
    pub(crate) fn samples(&self, period: &RangeInclusive<Timestamp>) -> Vec<Sample> {
        self.within(period).map(|interval| interval.sample.clone()).collect()
    }

    pub(crate) fn busiest(&self, period: &RangeInclusive<Timestamp>) -> BusiestList {
        let mut busiest = Busiest::default();
        for Interval { sample, topics, clients } in self.within(period) {
            let load =
                |traffic: &Traffic| Load::of_interval(*traffic, sample.end, sample.duration_ms);
            for (topic, traffic) in topics {
                merge(&mut busiest.topics, topic.clone(), load(traffic));
            }
            for (client, traffic) in clients {
                merge(&mut busiest.clients, client.clone(), load(traffic));
            }
        }
        let topics = busiest.topics.into_iter().map(|(topic, load)| TopicLoad { topic, load });
        let clients = busiest.clients.into_iter().map(|(client, load)| ClientLoad { client, load });
        BusiestList { topics: topics.collect(), clients: clients.collect() }
    }

    fn within(&self, period: &RangeInclusive<Timestamp>) -> impl Iterator<Item = &Interval> {
        self.intervals.iter().filter(move |interval| period.contains(&interval.sample.end))
    }
}

fn busiest<K>(traffic: HashMap<K, Traffic>) -> Vec<(K, Traffic)> {
    Traffic::busiest(traffic.into_iter().collect(), BUSIEST_PER_MEASURE, |(_, traffic)| traffic)
}

fn merge<K: Ord>(loads: &mut BTreeMap<K, Load>, key: K, load: Load) {
    loads.entry(key).and_modify(|known| known.merge(load)).or_insert(load);
}

impl Interval {
    fn bytes(&self) -> usize {
        fn of_list<K: Wire>(list: &[(K, Traffic)]) -> usize {
            size_of_val(list) + list.iter().map(|(key, _)| key.heap_bytes()).sum::<usize>()
        }
        // The queue can have twice the capacity that it needs.
        2 * size_of::<Self>()
            + self.sample.heap_bytes()
            + of_list(&self.topics)
            + of_list(&self.clients)
    }
}

impl Busiest {
    pub(crate) fn add_broker(&mut self, list: BusiestList) {
        for TopicLoad { topic, load } in list.topics {
            merge(&mut self.topics, topic, load);
        }
        for ClientLoad { client, load } in list.clients {
            merge(&mut self.clients, client, load);
        }
    }
}

impl Sample {
    /// Adds another broker's sample of the same interval.
    pub(crate) fn add_broker(&mut self, other: &Self) {
        self.duration_ms = self.duration_ms.max(other.duration_ms);
        self.counters = self.counters.zip(&other.counters, i64::saturating_add);
        let gauges = &mut self.gauges;
        gauges.connections += other.gauges.connections;
        gauges.memory_used_bytes += other.gauges.memory_used_bytes;
        gauges.resident_bytes = match gauges.resident_bytes.min(other.gauges.resident_bytes) {
            ..0 => -1,
            _ => gauges.resident_bytes + other.gauges.resident_bytes,
        };
        gauges.disk_used_permille = gauges.disk_used_permille.max(other.gauges.disk_used_permille);
    }
}

impl Counters {
    /// The totals since startup.
    pub(crate) fn read(metrics: &Metrics) -> Self {
        Self {
            records_in: total(&metrics.messages_in),
            bytes_in: total(&metrics.bytes_in),
            bytes_out: total(&metrics.bytes_out),
            produce_requests: total(&metrics.produce_requests),
            fetch_requests: total(&metrics.fetch_requests),
            failed_requests: total(&metrics.produce_failed) + total(&metrics.fetch_failed),
            cpu_us: env::process_usage().cpu.as_micros() as i64,
            produce_latency: buckets(metrics.request_seconds.of(PRODUCE_API_KEY)),
            fsync_latency: buckets(&metrics.sync_seconds),
        }
    }

    fn zip(&self, other: &Self, combine: impl Fn(i64, i64) -> i64) -> Self {
        let buckets = |own: &[i64], others: &[i64]| {
            own.iter().zip(others).map(|(own, other)| combine(*own, *other)).collect()
        };
        Self {
            records_in: combine(self.records_in, other.records_in),
            bytes_in: combine(self.bytes_in, other.bytes_in),
            bytes_out: combine(self.bytes_out, other.bytes_out),
            produce_requests: combine(self.produce_requests, other.produce_requests),
            fetch_requests: combine(self.fetch_requests, other.fetch_requests),
            failed_requests: combine(self.failed_requests, other.failed_requests),
            cpu_us: combine(self.cpu_us, other.cpu_us),
            produce_latency: buckets(&self.produce_latency, &other.produce_latency),
            fsync_latency: buckets(&self.fsync_latency, &other.fsync_latency),
        }
    }
}

fn total(counter: &Counter) -> i64 {
    counter.get().cast_signed()
}

fn buckets(histogram: &DurationHistogram) -> Vec<i64> {
    histogram.bucket_counts().into_iter().map(u64::cast_signed).collect()
}
