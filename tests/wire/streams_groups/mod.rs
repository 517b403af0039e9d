//! Streams groups. `kafka` compares most of the protocol with Apache Kafka.

mod kafka;

use std::time::{Duration, Instant};

use highwater_metadata::ConfigResource;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{
    JoinGroupRequest, JoinGroupResponse, UpdateFeaturesRequest, UpdateFeaturesResponse,
};
use serde_json::{Value, json};

use crate::broker::TestBroker;
use crate::calls::Session;
use crate::member::text;
use crate::operator::{self, fields};
use crate::peer::{Peer, api};
use crate::records::batch;
use crate::support::streams_schema::Schema;

pub(crate) const HEARTBEAT: i16 = 88;
const DESCRIBE: i16 = 89;
const UPDATE_FEATURES: i16 = 57;
const UNSUPPORTED_VERSION: i16 = 35;
const GROUP_ID_NOT_FOUND: i16 = 69;
const HANG_GUARD: Duration = Duration::from_secs(25);

const NO_DELAY: (&str, &str) = ("group.streams.initial.rebalance.delay.ms", "0");

pub(crate) async fn send(peer: &mut Peer, key: i16, request: &Value) -> Value {
    let body = Schema::request(key, 1).encode(request);
    let response = peer.round_trip(api(key), 1, &body).await.expect("a response");
    Schema::response(key, 1).decode(&response).unwrap().0
}

/// Joins as member `m` with one subtopology, which has a changelog or a list of them.
pub(crate) async fn join(
    peer: &mut Peer,
    group: &str,
    sources: &[&str],
    changelog: Value,
) -> Value {
    let changelogs = if changelog.is_array() { changelog } else { json!([changelog]) };
    let subtopology =
        json!({"SubtopologyId": "0", "SourceTopics": sources, "StateChangelogTopics": changelogs});
    let request = json!({
        "GroupId": group, "MemberId": "m", "RebalanceTimeoutMs": 60_000, "ProcessId": "p",
        "Topology": {"Subtopologies": [subtopology]},
        "ActiveTasks": [], "StandbyTasks": [], "WarmupTasks": [],
    });
    send(peer, HEARTBEAT, &request).await
}

async fn heartbeat(peer: &mut Peer, group: &str, epoch: &Value) -> Value {
    send(peer, HEARTBEAT, &json!({"GroupId": group, "MemberId": "m", "MemberEpoch": epoch})).await
}

pub(crate) async fn describe(peer: &mut Peer, group: &str) -> Value {
    send(peer, DESCRIBE, &json!({"GroupIds": [group]})).await["Groups"][0].take()
}

async fn run(session: &Session, words: &str) -> String {
    operator::run(&session.broker, words).await.expect(words)
}

async fn error(session: &Session, words: &str) -> String {
    operator::run(&session.broker, words).await.expect_err(words).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_tagged_fields_in_a_topology_description_are_skipped() {
    const DESCRIPTION_UPDATE: i16 = 93;
    let mut session = Session::start().await;
    let update = api(DESCRIPTION_UPDATE);
    // Every struct in it has an unknown tagged field.
    let body = crate::synthetic::body(update, 0);
    let response = session.peer.round_trip(update, 0, &body).await.expect("a response");
    let response = Schema::response(DESCRIPTION_UPDATE, 0).decode(&response).unwrap().0;
    assert_eq!(response["ErrorCode"], UNSUPPORTED_VERSION);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_internal_topic_is_created_with_its_configs_or_the_status_says_why_not() {
    let mut session = Session::with(TestBroker::start_with_flags(&[NO_DELAY]).await).await;
    session.create("in", 3, &[]).await;
    let with_policy = |name: &str, policy: &str| json!({"Name": name, "TopicConfigs": [{"Key": "cleanup.policy", "Value": policy}]});
    let failed = join(&mut session.peer, "bad", &["in"], with_policy("bad-log", "shred")).await;
    let detail = failed["Status"][0]["StatusDetail"].as_str().unwrap();
    let start =
        "Internal topics are missing: bad-log; Creation failed: bad-log (Invalid value shred";
    assert!(detail.starts_with(start), "{detail}");
    assert_eq!(failed["HeartbeatIntervalMs"], 5_000);

    let joined = join(&mut session.peer, "app", &["in"], with_policy("app-log", "compact")).await;
    assert_eq!(joined["HeartbeatIntervalMs"], 50);
    let image = session.broker.broker().metadata.image();
    assert_eq!(image.topic("app-log").unwrap().partitions.len(), 3);
    let configs =
        image.overrides(&ConfigResource::Topic(image.topic("app-log").unwrap().name.clone()));
    assert_eq!(configs["cleanup.policy"], "compact");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_a_jump_of_the_clock_has_removed_is_told_to_join_again() {
    const UNKNOWN_MEMBER_ID: i16 = 25;
    let broker = highwater::testing::TestBroker::builder().topic("in", 1).start().unwrap();
    let mut peer = Peer::connect(broker.bootstrap_servers().parse().unwrap()).await;
    let epoch = join(&mut peer, "app", &["in"], json!([])).await["MemberEpoch"].take();
    assert_eq!(heartbeat(&mut peer, "unknown", &epoch).await["ErrorCode"], GROUP_ID_NOT_FOUND);
    // The first jump ends the session, and the second one deletes the empty group.
    for _ in 0..3 {
        broker.advance_clock(Duration::from_hours(1));
        assert_eq!(heartbeat(&mut peer, "app", &epoch).await["ErrorCode"], UNKNOWN_MEMBER_ID);
    }
    assert_eq!(describe(&mut peer, "app").await["ErrorCode"], GROUP_ID_NOT_FOUND);
    assert_eq!(join(&mut peer, "app", &["in"], json!([])).await["ErrorCode"], 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn internal_topics_beyond_the_limit_of_one_request_are_created_in_batches() {
    let mut session = Session::with(TestBroker::start_with_flags(&[NO_DELAY]).await).await;
    session.create("in", 6_000, &[]).await;
    let changelogs = json!([{"Name": "a-log"}, {"Name": "b-log"}]);
    let joined = join(&mut session.peer, "app", &["in"], changelogs).await;
    heartbeat(&mut session.peer, "app", &joined["MemberEpoch"]).await;
    let image = session.broker.broker().metadata.image();
    assert!(image.topic("a-log").is_some() && image.topic("b-log").is_some());
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_group_commands_show_reset_and_delete_a_streams_group() {
    let settings = [NO_DELAY, ("group.streams.assignment.interval.ms", "0")];
    let mut session = Session::with(TestBroker::start_with_flags(&settings).await).await;
    session.create("in", 2, &[]).await;
    session.create("small", 1, &[]).await;
    session.create("log", 2, &[]).await;
    session.produce("in", 0, batch(&[b"a", b"b", b"c"])).await;
    join(&mut session.peer, "app", &["in", "small"], json!({"Name": "log"})).await;

    let members = run(&session, "group describe app --members").await;
    assert_eq!(fields(&members)[0], ["app", "streams", "Stable", "1", "member"]);
    assert!(fields(&members)[2].contains(&"0_0,0_1"), "{members}");
    let described = run(&session, "group describe app --output json").await;
    let described: Value = serde_json::from_str(&described).unwrap();
    assert_eq!((&described["type"], &described["assignor"]), (&json!("streams"), &json!("sticky")));
    assert_eq!(described["members"][0]["activeTasks"], json!(["0_0", "0_1"]));
    assert_eq!(described["offsets"].as_array().unwrap().len(), 3, "small has one partition");
    let reset = "group reset-offsets app --topic in:0 --to-offset 1 --execute";
    assert!(error(&session, reset).await.contains("stop all members"));
    assert!(error(&session, "group delete app").await.contains("not empty"));

    heartbeat(&mut session.peer, "app", &json!(-1)).await;
    run(&session, reset).await;
    let listed = run(&session, "group list --type streams").await;
    assert_eq!(fields(&listed)[1], ["app", "streams", "Empty", "0", "2"]);
    run(&session, "group delete app").await;
    assert!(error(&session, "group describe app").await.contains("not found"));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_and_the_gateway_show_a_streams_group() {
    let settings = [
        NO_DELAY,
        ("highwater.http.listen", "127.0.0.1:0"),
        ("highwater.gateway.listen", "127.0.0.1:0"),
    ];
    let mut session = Session::with(TestBroker::start_with_flags(&settings).await).await;
    session.create("in", 1, &[]).await;
    session.create("log", 1, &[]).await;
    join(&mut session.peer, "app", &["in"], json!({"Name": "log"})).await;
    let metrics = operator::metrics(&session.broker).await;
    for series in [
        r#"highwater_group_state{consumergroup="app",type="streams",state="Stable"}"#,
        r#"kafka_server_group_coordinator_metrics_streams_group_count{state="Stable"}"#,
        "kafka_server_group_coordinator_metrics_streams_group_rebalance_count",
    ] {
        assert!(metrics.contains(&format!("\n{series} 1\n")), "{series}");
    }
    let gateway = session.broker.gateway_address().unwrap();
    let page = tokio::task::spawn_blocking(move || operator::get(gateway, "/api/v1/groups/app"));
    let page = page.await.unwrap();
    for part in [r#""type":"streams""#, r#""assignment":[{"topic":"in","partition":0}]"#] {
        assert!(page.contains(part), "{page}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rejected_join_leaves_an_empty_classic_group_in_place() {
    let mut session = Session::start().await;
    let request = JoinGroupRequest::default()
        .with_group_id(text("app").into())
        .with_session_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![Default::default()]);
    let _: JoinGroupResponse = session.call(11, 7, &request).await;
    let rejected = join(&mut session.peer, "app", &[], json!({"Name": "log"})).await;
    assert_eq!(rejected["ErrorCode"], 130);
    assert_eq!(fields(&run(&session, "group list").await)[1][..2], ["app", "classic"]);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_abandoned_group_expires() {
    let (broker, clock) = TestBroker::start_on_manual_clock(&[NO_DELAY]).await;
    let mut peer = Peer::connect(broker.address).await;
    join(&mut peer, "app", &["in"], json!({"Name": "log"})).await;
    assert_eq!(describe(&mut peer, "app").await["GroupState"], "NotReady");
    let started = Instant::now();
    while describe(&mut peer, "app").await["ErrorCode"] != GROUP_ID_NOT_FOUND {
        assert!(started.elapsed() < HANG_GUARD, "the group has not expired");
        clock.advance_ms(60_000);
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_feature_level_or_the_list_of_protocols_disables_streams_groups() {
    const SAFE_DOWNGRADE: i8 = 2;
    let mut lowered = Session::start().await;
    let update = FeatureUpdateKey::default()
        .with_feature(text("streams.version"))
        .with_upgrade_type(SAFE_DOWNGRADE);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let response: UpdateFeaturesResponse = lowered.call(UPDATE_FEATURES, 2, &request).await;
    assert_eq!(response.error_code, 0);
    let protocols = [("group.coordinator.rebalance.protocols", "classic,consumer")];
    let unlisted = Session::with(TestBroker::start_with_flags(&protocols).await).await;
    for Session { broker, mut peer } in [lowered, unlisted] {
        let joined = join(&mut peer, "app", &["in"], json!({"Name": "log"})).await;
        assert_eq!(joined["ErrorCode"], UNSUPPORTED_VERSION);
        assert_eq!(describe(&mut peer, "app").await["ErrorCode"], UNSUPPORTED_VERSION);
        broker.stop().await;
    }
}
