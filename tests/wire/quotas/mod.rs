//! Client quotas. Unless a test says otherwise the clock is manual, so a throttled connection stays
//! paused until the test advances it.

mod administration;
mod byte_rates;
mod command;
mod counters;
mod other_rates;
mod precedence;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_env::ManualClock;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ProduceResponse,
};
use kafka_protocol::protocol::{Decodable, Encodable};

use crate::broker::TestBroker;
use crate::calls::{PRODUCE, Session, produce_request};
use crate::peer::{Peer, api, body_of, encoded, framed, request};
use crate::recording::decoded;
use crate::records::batch;
use crate::support::group_requests::text;

const PRODUCE_RATE: &str = "producer_byte_rate";
const FETCH_RATE: &str = "consumer_byte_rate";

/// Types with their names; `None` is the default.
type Entity<'a> = &'a [(&'a str, Option<&'a str>)];

/// A broker with the topic `t`, and a connection with the client id `test`.
async fn start(settings: &[(&str, &str)]) -> (Session, Arc<ManualClock>) {
    let settings = [&[("highwater.http.listen", "127.0.0.1:0")], settings].concat();
    let (broker, clock) = TestBroker::start_on_manual_clock(&settings).await;
    let mut admin = Session::with(broker).await;
    admin.create("t", 1, &[]).await;
    (admin, clock)
}

fn entry(entity: Entity<'_>, key: &str, value: Option<f64>) -> EntryData {
    let parts = entity.iter().map(|(entity_type, name)| {
        EntityData::default().with_entity_type(text(entity_type)).with_entity_name(name.map(text))
    });
    let op = OpData::default().with_key(text(key)).with_value(value.unwrap_or(0.0));
    EntryData::default()
        .with_entity(parts.collect())
        .with_ops(vec![op.with_remove(value.is_none())])
}

/// Sets a quota, or removes it if `value` is `None`.
async fn set(admin: &mut Session, entity: Entity<'_>, key: &str, value: Option<f64>) {
    let request = AlterClientQuotasRequest::default().with_entries(vec![entry(entity, key, value)]);
    let response: AlterClientQuotasResponse = admin.call(49, 1, &request).await;
    assert_eq!(response.entries[0].error_code, 0, "{response:?}");
}

async fn wait_for_timer(clock: &ManualClock, millis: u64) {
    let timer = clock.wait_for_timer(Duration::from_millis(millis));
    tokio::time::timeout(Duration::from_secs(60), timer).await.expect("the timer is started");
}

/// A connection with its own client id. It ignores throttle times.
struct Tenant {
    peer: Peer,
    client_id: String,
}

impl Tenant {
    async fn connect(address: SocketAddr, client_id: &str) -> Self {
        Self { peer: Peer::connect(address).await, client_id: client_id.to_owned() }
    }

    /// A request without its length prefix.
    fn frame(&self, key: i16, version: i16, body: &[u8]) -> Vec<u8> {
        let mut frame = request(api(key), version, 0, body);
        let len = (self.client_id.len() as i16).to_be_bytes();
        frame.splice(8..14, len.into_iter().chain(self.client_id.bytes()));
        frame
    }

    /// A Produce v12 request of exactly `bytes`, with its length prefix.
    fn produce_frame(&self, bytes: usize, acks: i16) -> Vec<u8> {
        let with_value = |len| {
            let request = produce_request("t", 0, Some(batch(&[&vec![0; len]]))).with_acks(acks);
            self.frame(PRODUCE, 12, &encoded(&request, 12))
        };
        let overhead = with_value(bytes).len() - bytes;
        let lengths = bytes - overhead..bytes;
        framed(
            &lengths
                .map(with_value)
                .find(|frame| frame.len() >= bytes)
                .filter(|frame| frame.len() == bytes)
                .unwrap(),
        )
    }

    async fn response(&mut self, key: i16, version: i16) -> Bytes {
        body_of(api(key), version, 0, &self.peer.frame().await.expect("a response"))
    }

    async fn call<M: Decodable>(&mut self, key: i16, version: i16, request: &impl Encodable) -> M {
        self.peer.send_frame(&self.frame(key, version, &encoded(request, version))).await;
        decoded(version, &self.response(key, version).await)
    }

    /// Returns the throttle time.
    async fn produce(&mut self, bytes: usize) -> i32 {
        self.peer.send(&self.produce_frame(bytes, 1)).await;
        self.produced().await.1
    }

    /// The offset and the throttle time in the next response.
    async fn produced(&mut self) -> (i64, i32) {
        let response: ProduceResponse = decoded(12, &self.response(PRODUCE, 12).await);
        let partition = &response.responses[0].partition_responses[0];
        assert_eq!(partition.error_code, 0);
        (partition.base_offset, response.throttle_time_ms)
    }
}
