//! ShareFetch and ShareAcknowledge, on a broker whose clock moves only when a test advances it.

mod commands;
mod dead_letters;
mod locks;
mod reads;
mod recorded;
mod sessions;

use std::ops::RangeInclusive;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use highwater_env::ManualClock;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::share_fetch_response::PartitionData;
use kafka_protocol::messages::*;
use kafka_protocol::protocol::Decodable;
use tokio::task::JoinHandle;
use uuid::Uuid;

use crate::broker::TestBroker;
use crate::calls::{Session, call};
use crate::member::text;
use crate::operator;
use crate::peer::{Peer, api, encoded};
use crate::records::batch;
use crate::support::share::*;

pub(crate) const SHARE_FETCH: i16 = 78;
pub(crate) const SHARE_ACKNOWLEDGE: i16 = 79;
const INCREMENTAL_ALTER_CONFIGS: i16 = 44;
const ALTER_SHARE_GROUP_OFFSETS: i16 = 91;

const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const INVALID_RECORD_STATE: i16 = 121;
const SHARE_SESSION_NOT_FOUND: i16 = 122;

const NO_BACKOFF: (&str, &str) = ("highwater.share.redelivery.backoff.ms", "0");

const LOCK_MS: i64 = 30_000;
const HANG_GUARD: Duration = Duration::from_secs(25);

/// Offsets with their delivery count.
type Acquired = Vec<(RangeInclusive<i64>, i16)>;

/// A broker with the topic `t` of two partitions, and the share group `g` at the start of both. The
/// group has no back-off unless a test sets one.
struct Queue {
    admin: Session,
    clock: Arc<ManualClock>,
    topic_id: Uuid,
}

impl Queue {
    async fn start(group_configs: &[(&str, &str)]) -> Self {
        Self::start_with(&[], &[], group_configs).await
    }

    async fn start_with(
        settings: &[(&str, &str)],
        topic_configs: &[(&str, &str)],
        group_configs: &[(&str, &str)],
    ) -> Self {
        let settings = [&[("highwater.http.listen", "127.0.0.1:0")], settings].concat();
        let (broker, clock) = TestBroker::start_on_manual_clock(&settings).await;
        Self::on(broker, clock, topic_configs, group_configs).await
    }

    /// For requests that wait on a timer. [`Self::clock`] has no effect.
    async fn start_in_real_time(group_configs: &[(&str, &str)]) -> Self {
        let broker =
            TestBroker::start_with_flags(&[("highwater.http.listen", "127.0.0.1:0")]).await;
        let clock = Arc::new(ManualClock::with_timers(Default::default()));
        Self::on(broker, clock, &[], group_configs).await
    }

    async fn on(
        broker: TestBroker,
        clock: Arc<ManualClock>,
        topic_configs: &[(&str, &str)],
        group_configs: &[(&str, &str)],
    ) -> Self {
        let mut admin = Session::with(broker).await;
        let topic_id = Uuid::from_bytes(admin.create("t", 2, topic_configs).await);
        let mut queue = Self { admin, clock, topic_id };
        queue.configure(&[NO_BACKOFF]).await;
        queue.configure(group_configs).await;
        for partition in 0..2 {
            queue.reset(partition, 0).await;
        }
        queue
    }

    async fn configure(&mut self, configs: &[(&str, &str)]) {
        const GROUP: i8 = 32;
        let config = |(key, value): &(&str, &str)| {
            AlterableConfig::default().with_name(text(key)).with_value(Some(text(value)))
        };
        let resource = AlterConfigsResource::default()
            .with_resource_type(GROUP)
            .with_resource_name(text("g"))
            .with_configs(configs.iter().map(config).collect());
        let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
        let response: IncrementalAlterConfigsResponse =
            self.admin.call(INCREMENTAL_ALTER_CONFIGS, 1, &request).await;
        assert_eq!(response.responses[0].error_code, 0, "{response:?}");
    }

    /// An offset of -1 leaves the start to `share.auto.offset.reset`.
    async fn reset(&mut self, partition: i32, offset: i64) {
        let request = start_at("g", "t", partition, offset);
        let response: AlterShareGroupOffsetsResponse =
            self.admin.call(ALTER_SHARE_GROUP_OFFSETS, 0, &request).await;
        assert_eq!((response.error_code, response.responses[0].partitions[0].error_code), (0, 0));
    }

    /// Appends batches with these numbers of records to partition 0.
    async fn produce(&mut self, sizes: &[usize]) {
        for &size in sizes {
            let records = batch(&vec![&b"value"[..]; size]);
            assert_eq!(self.admin.produce("t", 0, records).await.error_code, 0);
        }
    }

    async fn worker(&self, id: &str) -> Worker {
        let peer = Peer::connect(self.admin.broker.address).await;
        Worker { peer, member: ShareMember::new("g", id, self.topic_id, 0) }
    }

    async fn metric(&self, series: &str) -> Option<f64> {
        operator::value(&operator::metrics(&self.admin.broker).await, series)
    }

    async fn group_metric(&self, name: &str) -> Option<f64> {
        self.metric(&format!("highwater_share_{name}{{consumergroup=\"g\"}}")).await
    }

    /// Each scrape is a round trip, so this does not spin faster than the broker responds.
    async fn wait_for_metric(&self, series: &str, value: Option<f64>) {
        let started = Instant::now();
        while self.metric(series).await != value {
            assert!(started.elapsed() < HANG_GUARD, "{series} does not become {value:?}");
        }
    }

    /// Sends `request` with a wait of an hour, and returns once the broker has made it wait.
    async fn long_poll(
        &self,
        mut worker: Worker,
        request: ShareFetchRequest,
    ) -> JoinHandle<(Worker, Acquired)> {
        let poll = tokio::spawn(async move {
            let partition = worker.send(request.with_max_wait_ms(3_600_000)).await;
            (worker, acquired(&partition))
        });
        self.wait_for_metric("highwater_fetches_waiting", Some(1.0)).await;
        poll
    }

    /// Opens or continues a session without acquiring anything, and then starts a long poll.
    async fn idle(&self, mut worker: Worker) -> JoinHandle<(Worker, Acquired)> {
        assert_eq!(worker.fetch(500).await, []);
        let request = worker.member.fetch(500, &[]);
        self.long_poll(worker, request).await
    }

    async fn stop(self) {
        self.admin.broker.stop().await;
    }
}

/// A member on its own connection.
struct Worker {
    peer: Peer,
    member: ShareMember,
}

impl Worker {
    async fn call(&mut self, request: &ShareFetchRequest) -> ShareFetchResponse {
        call(&mut self.peer, SHARE_FETCH, 1, request).await
    }

    /// Returns the first partition of a successful response, or an empty one.
    async fn send(&mut self, request: ShareFetchRequest) -> PartitionData {
        let response = self.call(&request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        first_partition(response)
    }

    async fn fetch(&mut self, records_max: i32) -> Acquired {
        let request = self.member.fetch(records_max, &[]);
        let partition = self.send(request).await;
        assert_eq!(partition.error_code, 0, "{partition:?}");
        acquired(&partition)
    }

    /// Returns the partition's error code.
    async fn acknowledge(&mut self, verdicts: &[Verdict]) -> i16 {
        let request = self.member.acknowledge(verdicts);
        let response: ShareAcknowledgeResponse =
            call(&mut self.peer, SHARE_ACKNOWLEDGE, 1, &request).await;
        assert_eq!(response.error_code, 0, "{response:?}");
        response.responses[0].partitions[0].error_code
    }

    /// Renews locks with version 2 of ShareFetch, and returns the acknowledge error code.
    async fn renew(&mut self, offsets: RangeInclusive<i64>) -> i16 {
        let request = self.member.fetch(0, &[(offsets, RENEW)]).with_min_bytes(0).with_max_bytes(0);
        let request = request.with_is_renew_ack(true);
        first_partition(call(&mut self.peer, SHARE_FETCH, 2, &request).await).acknowledge_error_code
    }
}

fn first_partition(response: ShareFetchResponse) -> PartitionData {
    response.responses.into_iter().flat_map(|topic| topic.partitions).next().unwrap_or_default()
}

/// Returns the base offset of each batch.
fn base_offsets(records: &Option<Bytes>) -> Vec<i64> {
    let mut rest = records.as_deref().unwrap_or_default();
    let mut bases = Vec::new();
    while !rest.is_empty() {
        bases.push(i64::from_be_bytes(rest[..8].try_into().unwrap()));
        rest = &rest[12 + u32::from_be_bytes(rest[8..12].try_into().unwrap()) as usize..];
    }
    bases
}
