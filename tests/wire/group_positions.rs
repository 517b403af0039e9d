//! A group does not skip records for want of a committed offset: in a partition that is newer than
//! its interest in it, or after a long pause.

use std::sync::Arc;

use highwater_broker::session::{Caller, ListenerId, SessionFactory};
use highwater_env::{Env, ManualClock};
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestTopic;
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use serde_json::json;

use crate::broker::TestBroker;
use crate::calls::{Session, call};
use crate::consumer::Consumer;
use crate::group_offsets::commit_one;
use crate::member::{Member, text};
use crate::peer::Peer;
use crate::pipelining::topic_name;
use crate::records::batch;
use crate::{operator, streams_groups};

const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const NO_OFFSET: i64 = -1;
const MINUTE_MS: i64 = 60_000;
const DAY_MS: i64 = 24 * 60 * MINUTE_MS;
const KAFKA_DEFAULTS: (&str, &str) = ("highwater.defaults", "kafka");
/// Version 0 of `ConsumerProtocolSubscription`, with the topic `t`.
const SUBSCRIPTION: &[u8] = b"\x00\x00\x00\x00\x00\x01\x00\x01t\xff\xff\xff\xff";
const SUBSCRIBED_GROUPS: [&str; 3] = ["classic", "consumer", "streams"];

struct Fixture {
    session: Session,
    clock: Arc<ManualClock>,
}

impl Fixture {
    async fn start(settings: &[(&str, &str)]) -> Self {
        let one_shard = [("offsets.topic.num.partitions", "1")];
        let (broker, clock) =
            TestBroker::start_on_manual_clock(&[&one_shard, settings].concat()).await;
        Self { session: Session::with(broker).await, clock }
    }

    async fn restart(self) -> Self {
        let Self { session: Session { broker, peer }, clock } = self;
        drop(peer);
        let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
        Self { session: Session::with(broker.restart(env, |_| {}).await).await, clock }
    }

    async fn run(&self, words: &str) {
        self.clock.advance_ms(1);
        operator::run(&self.session.broker, words).await.expect(words);
        self.clock.advance_ms(1);
    }

    async fn join_classic(&self, group: &str) -> Member {
        let mut member = self.connect_classic(group).await;
        join(&mut member).await;
        member
    }

    /// Returns once the broker has accepted the connection.
    async fn connect_classic(&self, group: &str) -> Member {
        let mut member = Member::new(self.session.broker.address, group, 5).await;
        member.subscription = SUBSCRIPTION;
        fetch(&mut member.peer, group).await;
        member
    }

    /// Subscribes a group of each protocol to `t`.
    async fn subscribe(&mut self) {
        self.join_classic("classic").await;
        Consumer::new(self.session.broker.address, "consumer", 1).await.join(&["t"]).await;
        let joined =
            streams_groups::join(&mut self.session.peer, "streams", &["t"], json!([])).await;
        assert_eq!(joined["ErrorCode"], 0);
    }

    async fn offsets(&mut self, group: &str) -> [i64; 2] {
        fetch(&mut self.session.peer, group).await
    }
}

async fn join(member: &mut Member) {
    member.join().await;
    member.await_join().await;
    assert_eq!(member.sync(&[]).await.error_code, 0);
}

/// Commits offset 1 in the first partition of `t`, and returns the error code.
async fn commit(peer: &mut Peer, group: &str, member: &str, generation: i32) -> i16 {
    let partition = OffsetCommitRequestPartition::default().with_committed_offset(1);
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partitions(vec![partition]);
    let request = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_member_id(text(member))
        .with_generation_id_or_member_epoch(generation)
        .with_topics(vec![topic]);
    let response: OffsetCommitResponse = call(peer, OFFSET_COMMIT, 9, &request).await;
    response.topics[0].partitions[0].error_code
}

/// The offsets of the first two partitions of `t`.
async fn fetch(peer: &mut Peer, group: &str) -> [i64; 2] {
    let topic = OffsetFetchRequestTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0, 1]);
    let request = OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(Some(vec![topic]));
    let response: OffsetFetchResponse = call(peer, OFFSET_FETCH, 7, &request).await;
    assert_eq!(response.error_code, 0);
    [0, 1].map(|index| response.topics[0].partitions[index].committed_offset)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_added_partition_starts_at_its_beginning_for_groups_that_subscribe_or_have_committed() {
    for (settings, start) in [(&[][..], 0), (&[KAFKA_DEFAULTS], NO_OFFSET)] {
        let mut fixture = Fixture::start(settings).await;
        fixture.run("topic create t").await;
        fixture.subscribe().await;
        commit_one(&mut fixture.session, "idle", "t").await;
        fixture.run("topic add-partitions t --total 2").await;
        commit_one(&mut fixture.session, "later", "t").await;
        for _run in 0..2 {
            for group in SUBSCRIBED_GROUPS {
                assert_eq!(fixture.offsets(group).await, [NO_OFFSET, start], "{group}");
            }
            assert_eq!(fixture.offsets("idle").await, [1, start]);
            assert_eq!(fixture.offsets("later").await, [1, NO_OFFSET]);
            fixture = fixture.restart().await;
        }
        fixture.session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_topic_that_is_created_or_recreated_under_a_subscription_starts_at_its_beginning() {
    let mut fixture = Fixture::start(&[]).await;
    fixture.subscribe().await;
    for _creation in 0..2 {
        fixture.run("topic create t --partitions 2").await;
        for group in SUBSCRIBED_GROUPS {
            assert_eq!(fixture.offsets(group).await, [0, 0], "{group}");
        }
        fixture.run("topic delete t").await;
    }
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_that_is_added_while_the_coordinator_is_down_starts_at_its_beginning() {
    let mut fixture = Fixture::start(&[]).await;
    fixture.run("topic create t").await;
    fixture.join_classic("classic").await;
    Consumer::new(fixture.session.broker.address, "consumer", 1).await.join(&["t"]).await;
    commit_one(&mut fixture.session, "idle", "t").await;
    fixture.session.broker.broker().stop_groups();
    fixture.run("topic add-partitions t --total 2").await;

    let mut fixture = fixture.restart().await;
    assert_eq!(fixture.offsets("classic").await, [NO_OFFSET, 0]);
    assert_eq!(fixture.offsets("consumer").await, [NO_OFFSET, 0]);
    assert_eq!(fixture.offsets("idle").await, [1, 0]);
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_topic_that_matches_a_regular_expression_starts_at_its_beginning() {
    let mut fixture = Fixture::start(&[]).await;
    let mut consumer = Consumer::new(fixture.session.broker.address, "g", 1).await;
    let request = consumer.join_request(&[]).with_subscribed_topic_regex(Some(text("t.*")));
    consumer.epoch = consumer.send(&request).await.member_epoch;
    fixture.run("topic create t --partitions 2").await;
    // An expression is resolved at most every ten seconds.
    fixture.clock.advance_ms(11_000);
    consumer.send_heartbeat().await;
    assert_eq!(fixture.offsets("g").await, [0, 0]);
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_leaves_before_it_notices_a_matching_topic_keeps_the_place_of_its_group() {
    let mut fixture = Fixture::start(&[]).await;
    let mut consumer = Consumer::new(fixture.session.broker.address, "g", 1).await;
    let request = consumer.join_request(&[]).with_subscribed_topic_regex(Some(text("t.*")));
    consumer.send(&request).await;
    fixture.run("topic create t --partitions 2").await;
    let leave = consumer.heartbeat().with_member_epoch(-1);
    assert_eq!(consumer.send(&leave).await.error_code, 0);
    assert_eq!(fixture.offsets("g").await, [0, 0]);
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_first_commit_of_a_member_covers_the_partitions_that_are_still_empty() {
    for (settings, is_empty, start) in
        [(&[][..], true, 0), (&[], false, NO_OFFSET), (&[KAFKA_DEFAULTS], true, NO_OFFSET)]
    {
        let mut fixture = Fixture::start(settings).await;
        fixture.run("topic create t --partitions 2").await;
        let mut early = fixture.join_classic("early").await;
        assert_eq!(commit(&mut early.peer, "early", &early.id, early.generation).await, 0);
        assert_eq!(fixture.offsets("early").await, [1, NO_OFFSET], "it has consumed nothing");
        fixture.session.produce("t", 0, batch(&[b"first"])).await;
        if !is_empty {
            fixture.session.produce("t", 1, batch(&[b"old"])).await;
        }
        let mut classic = fixture.join_classic("classic").await;
        let mut consumer = Consumer::new(fixture.session.broker.address, "consumer", 1).await;
        consumer.join(&["t"]).await;
        assert_ne!(commit(&mut classic.peer, "classic", "stranger", classic.generation).await, 0);
        assert_eq!(fixture.offsets("classic").await, [NO_OFFSET; 2]);

        assert_eq!(commit(&mut classic.peer, "classic", &classic.id, classic.generation).await, 0);
        assert_eq!(commit(&mut consumer.peer, "consumer", &consumer.id, consumer.epoch).await, 0);
        commit_one(&mut fixture.session, "simple", "t").await;
        fixture.session.produce("t", 1, batch(&[b"new"])).await;
        let mut fixture = fixture.restart().await;
        assert_eq!(fixture.offsets("classic").await, [1, start]);
        assert_eq!(fixture.offsets("consumer").await, [1, start]);
        assert_eq!(fixture.offsets("simple").await, [1, NO_OFFSET]);
        fixture.session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_classic_consumer_that_joins_once_its_topic_exists_starts_at_the_beginning() {
    let fixture = Fixture::start(&[("connections.max.idle.ms", "3600000")]).await;
    let mut waiting = fixture.connect_classic("waiting").await;
    let mut much_later = fixture.connect_classic("much-later").await;
    fixture.run("topic create t --partitions 2").await;
    assert_eq!(fetch(&mut waiting.peer, "waiting").await, [NO_OFFSET; 2], "it has not joined");
    join(&mut waiting).await;
    assert_eq!(fetch(&mut waiting.peer, "waiting").await, [0, 0]);

    let mut new = fixture.join_classic("new").await;
    assert_eq!(fetch(&mut new.peer, "new").await, [NO_OFFSET; 2]);
    fixture.clock.advance_ms(11 * MINUTE_MS);
    join(&mut much_later).await;
    assert_eq!(fetch(&mut much_later.peer, "much-later").await, [NO_OFFSET; 2]);
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_consumer_still_waits_for_its_topic_after_its_idle_connection_was_closed() {
    let fixture = Fixture::start(&[]).await;
    let sessions = SessionFactory::new(Arc::clone(fixture.session.broker.broker()));
    let idle =
        sessions.open(Caller::anonymous(fixture.session.broker.address, ListenerId::Kafka(0)));
    fixture.clock.advance_ms(9 * MINUTE_MS);
    fixture.run("topic create t --partitions 2").await;
    fixture.clock.advance_ms(MINUTE_MS);
    drop(idle);
    let mut member = fixture.join_classic("g").await;
    assert_eq!(fetch(&mut member.peer, "g").await, [0, 0]);
    fixture.session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_outlasts_the_default_retention_time_until_the_log_start_passes_it() {
    let never_idle = ("connections.max.idle.ms", "-1");
    let set = ("offsets.retention.minutes", "10080");
    for (setting, after_pause) in
        [(None, 1), (Some(set), NO_OFFSET), (Some(KAFKA_DEFAULTS), NO_OFFSET)]
    {
        let settings = Vec::from_iter(setting.into_iter().chain([never_idle]));
        let mut fixture = Fixture::start(&settings).await;
        fixture.run("topic create t --set retention.ms=-1").await;
        fixture.session.produce("t", 0, batch(&[b"a", b"b", b"c"])).await;
        commit_one(&mut fixture.session, "g", "t").await;
        fixture.clock.advance_ms(8 * DAY_MS);
        assert_eq!(fixture.offsets("g").await[0], after_pause, "{setting:?}");

        fixture.run("topic trim t --before 2 --execute").await;
        fixture.clock.advance_ms(DAY_MS);
        assert_eq!(fixture.offsets("g").await[0], NO_OFFSET, "{setting:?}");
        fixture.session.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_step_of_the_clock_expires_no_offset() {
    let mut fixture = Fixture::start(&[
        ("offsets.retention.minutes", "10080"),
        ("connections.max.idle.ms", "-1"),
    ])
    .await;
    fixture.run("topic create t").await;
    commit_one(&mut fixture.session, "g", "t").await;
    fixture.clock.step_wall_ms(365 * DAY_MS);
    fixture.clock.advance_ms(10 * MINUTE_MS);
    assert_eq!(fixture.offsets("g").await[0], 1);
    fixture.session.broker.stop().await;
}
