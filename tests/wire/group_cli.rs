//! The `highwater group` command and the consumer group metrics.

use bytes::Bytes;
use highwater_cli::CommandError;
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{
    Acks, Cluster, ClusterOptions, CommittedOffset, NewTopic, ProduceTo, REQUEST_TIMEOUT, Route,
};
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp};

use crate::broker::TestBroker;
use crate::consumer::Consumer;
use crate::member::Member;
use crate::operator::{self, fields, value};

/// The age of the records in these tests.
const AGE_MS: i64 = 90_000;

/// A version 0 `ConsumerProtocolAssignment` of partitions 0 and 1 of `orders`.
const BOTH: &[u8] = b"\0\0\0\0\0\x01\0\x06orders\0\0\0\x02\0\0\0\0\0\0\0\x01\xff\xff\xff\xff";

/// A broker with the topic `orders`: offsets 0 to 9 in partition 0 and 0 to 2 in partition 1, all
/// 90 seconds old.
struct Fixture {
    broker: TestBroker,
    cluster: Cluster,
}

impl Fixture {
    async fn open() -> Self {
        let http = Some("127.0.0.1:0".to_owned());
        let broker = TestBroker::start_with(|settings| settings.http_listen = http).await;
        let options = ClusterOptions {
            bootstrap: broker.address.to_string(),
            client_id: "test".to_owned(),
            timeout: REQUEST_TIMEOUT,
            security: Default::default(),
            memory: None,
        };
        let mut cluster = Cluster::connect(options).await.unwrap();
        let orders = NewTopic {
            name: "orders",
            partitions: Some(2),
            replication_factor: None,
            configs: &[],
            validate_only: false,
        };
        cluster.create_topic(&orders).await.unwrap();
        for (index, count) in [(0, 10), (1, 3)] {
            let partition = PartitionIndex::new(index);
            let to = ProduceTo { topic: "orders", partition, acks: Acks::All };
            let leader = Route::Leader("orders", partition);
            cluster
                .on(leader, async |client| client.produce(to, records(count)).await)
                .await
                .unwrap();
        }
        Self { broker, cluster }
    }

    /// Commits offsets as a consumer that is not a group member.
    async fn commit(&mut self, group: &str, offsets: &[(i32, i64)]) {
        let entry = |(index, offset): &(i32, i64)| CommittedOffset {
            topic: "orders".to_owned(),
            partition: PartitionIndex::new(*index),
            offset: Offset::new(*offset),
            leader_epoch: LeaderEpoch::NONE,
        };
        let offsets: Vec<CommittedOffset> = offsets.iter().map(entry).collect();
        let outcomes = self.cluster.commit(group, &offsets).await.unwrap();
        assert!(outcomes.iter().all(|outcome| outcome.refused.is_none()), "{outcomes:?}");
    }

    async fn committed(&mut self, group: &str) -> Vec<(i32, i64)> {
        let committed = self.cluster.committed(group).await.unwrap();
        committed.iter().map(|entry| (entry.partition.get(), entry.offset.get())).collect()
    }

    /// Runs `highwater group ...` against the broker.
    async fn run(&self, words: &str) -> Result<String, CommandError> {
        operator::run(&self.broker, &format!("group {words}")).await
    }

    async fn metrics(&self) -> String {
        operator::metrics(&self.broker).await
    }
}

fn records(count: usize) -> Bytes {
    let time = Timestamp::new(SystemClock::default().wall().get() - AGE_MS);
    let mut builder = BatchBuilder::new(BatchTemplate::default());
    (0..count).for_each(|_| builder.append(time, None, Some(b"value")));
    Bytes::from(builder.build().unwrap())
}

/// Whether a formatted duration is between 90 and 99 seconds.
fn is_record_age(formatted: &str) -> bool {
    formatted.starts_with("1m3") && formatted.ends_with('s')
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_is_reported_in_records_and_in_time() {
    let mut fixture = Fixture::open().await;
    fixture.commit("shipping", &[(0, 4), (1, 3)]).await;

    let text = fixture.run("describe shipping").await.unwrap();
    let rows = fields(&text);
    assert_eq!(text.lines().next(), Some("shipping  classic  Empty  no members"));
    let time_lag = rows[2][5].to_owned();
    assert!(is_record_age(&time_lag), "{text}");
    let waiting = ["orders", "0", "4", "10", "6", &time_lag, "-", "-", "-"];
    assert_eq!(rows[2], waiting);
    assert_eq!(rows[3], ["orders", "1", "3", "3", "0", "-", "-", "-", "-"]);
    assert_eq!(rows.len(), 4);

    let listed = fixture.run("list").await.unwrap();
    assert_eq!(
        listed,
        "group     type     state  members  lag\nshipping  classic  Empty  0        6\n"
    );

    let metrics = fixture.metrics().await;
    let of =
        |index| format!("{{consumergroup=\"shipping\",topic=\"orders\",partition=\"{index}\"}}");
    for (name, index, expected) in [
        ("kafka_consumergroup_current_offset", 0, 4.0),
        ("kafka_consumergroup_current_offset", 1, 3.0),
        ("kafka_consumergroup_lag", 0, 6.0),
        ("kafka_consumergroup_lag", 1, 0.0),
        ("highwater_consumergroup_lag_seconds", 1, 0.0),
    ] {
        assert_eq!(value(&metrics, &format!("{name}{}", of(index))), Some(expected), "{name}");
    }
    let seconds = value(&metrics, &format!("highwater_consumergroup_lag_seconds{}", of(0)));
    assert!(seconds.is_some_and(|seconds| (90.0..99.0).contains(&seconds)), "{seconds:?}");
    let topic = "{consumergroup=\"shipping\",topic=\"orders\"}";
    assert_eq!(value(&metrics, &format!("kafka_consumergroup_lag_sum{topic}")), Some(6.0));
    assert_eq!(
        value(&metrics, &format!("kafka_consumergroup_current_offset_sum{topic}")),
        Some(7.0)
    );
    let members = "kafka_consumergroup_members{consumergroup=\"shipping\"}";
    assert_eq!(value(&metrics, members), Some(0.0));
    let commits = "kafka_server_group_coordinator_metrics_offset_commit_count";
    assert_eq!(value(&metrics, commits), Some(2.0));
    assert_eq!(value(&metrics, "highwater_consumergroups_complete"), Some(1.0));
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_shows_classic_members_and_their_assignments() {
    let mut fixture = Fixture::open().await;
    let mut member = Member::new(fixture.broker.address, "shipping", 9).await;
    member.join().await;
    member.await_join().await;
    let id = member.id.clone();
    assert_eq!(member.sync(&[(&id, BOTH)]).await.error_code, 0);
    fixture.commit("other", &[(0, 4)]).await;

    let text = fixture.run("describe shipping").await.unwrap();
    let rows = fields(&text);
    assert_eq!(text.lines().next(), Some("shipping  classic  Stable  1 member"));
    assert_eq!(rows[2][..7], ["orders", "0", "-", "10", "-", "-", id.as_str()]);
    assert_eq!(rows[3][..7], ["orders", "1", "-", "3", "-", "-", id.as_str()]);
    assert!(rows[2][8].starts_with("/127.0.0.1"), "{text}");
    let text = fixture.run("describe shipping --members").await.unwrap();
    assert_eq!(fields(&text)[2][5..], ["2", "orders:0,1", "-"]);
    let text = fixture.run("describe shipping --state").await.unwrap();
    let coordinator = fixture.broker.address.to_string();
    let state = ["shipping", "classic", "Stable", "1", "range", "-", "-", &coordinator];
    assert_eq!(fields(&text)[1][..8], state);
    let metrics = fixture.metrics().await;
    let members = "kafka_consumergroup_members{consumergroup=\"shipping\"}";
    assert_eq!(value(&metrics, members), Some(1.0));
    let state =
        "highwater_group_state{consumergroup=\"shipping\",type=\"classic\",state=\"Stable\"}";
    assert_eq!(value(&metrics, state), Some(1.0));
    let rebalances = "kafka_server_group_coordinator_metrics_group_completed_rebalance_count";
    assert_eq!(value(&metrics, rebalances), Some(1.0));

    let listed = fixture.run("list --state stable").await.unwrap();
    assert_eq!(fields(&listed)[1..], [["shipping", "classic", "Stable", "1", "-"]]);
    let listed = fixture.run("list --state empty,dead --type classic").await.unwrap();
    assert_eq!(fields(&listed)[1..], [["other", "classic", "Empty", "0", ">=6"]]);
    assert_eq!(fields(&fixture.run("list --type consumer").await.unwrap()).len(), 1);
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn describe_shows_consumer_protocol_members() {
    let fixture = Fixture::open().await;
    let mut consumer = Consumer::new(fixture.broker.address, "shipping", 1).await;
    consumer.join(&["orders"]).await;
    consumer.heartbeat_until_assigned(2).await;

    let text = fixture.run("describe shipping").await.unwrap();
    assert_eq!(text.lines().next(), Some("shipping  consumer  Stable  1 member"));
    let rows = fields(&text);
    assert_eq!(rows[2][..7], ["orders", "0", "-", "10", "-", "-", &consumer.id]);
    let text = fixture.run("describe shipping --members").await.unwrap();
    let epoch = consumer.epoch.to_string();
    assert_eq!(fields(&text)[2][4..], [&epoch, "2", "orders:0,1", "-"]);
    let text = fixture.run("describe shipping --state").await.unwrap();
    assert_eq!(fields(&text)[1][..5], ["shipping", "consumer", "Stable", "1", "uniform"]);
    let metrics = fixture.metrics().await;
    let count = "kafka_server_group_coordinator_metrics_consumer_group_count{state=\"Stable\"}";
    assert_eq!(value(&metrics, count), Some(1.0));
    let rebalances = "kafka_server_group_coordinator_metrics_consumer_group_rebalance_count";
    assert_eq!(value(&metrics, rebalances), Some(1.0));
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn reset_offsets_is_a_dry_run_unless_executed() {
    let mut fixture = Fixture::open().await;
    fixture.commit("shipping", &[(0, 4), (1, 3)]).await;
    let plan = fixture.run("reset-offsets shipping --all-topics --to-earliest").await.unwrap();
    let expected = "\
topic   partition  committed  new offset
orders  0          4          0
orders  1          3          0
dry run: nothing was changed; add --execute to commit these offsets
";
    assert_eq!(plan, expected);
    assert_eq!(fixture.committed("shipping").await, [(0, 4), (1, 3)]);

    let done = "reset-offsets shipping --topic orders:0 --shift-by -100 --execute";
    let text = fixture.run(done).await.unwrap();
    assert_eq!(
        text.lines().nth(1),
        Some("orders  0          4          0           -96 is below the log start offset")
    );
    assert_eq!(fixture.committed("shipping").await, [(0, 0), (1, 3)]);
    for (goal, expected) in [
        ("--to-latest", [(0, 10), (1, 3)]),
        ("--to-offset 5", [(0, 5), (1, 3)]),
        ("--to-current", [(0, 5), (1, 3)]),
        ("--by-duration PT1M", [(0, 10), (1, 3)]),
        ("--by-duration PT1H", [(0, 0), (1, 0)]),
        ("--shift-by 2", [(0, 2), (1, 2)]),
        ("--to-datetime 2020-01-01T00:00:00Z", [(0, 0), (1, 0)]),
        ("--to-datetime 2999-12-31", [(0, 10), (1, 3)]),
    ] {
        let line = format!("reset-offsets shipping --topic orders {goal} --execute");
        fixture.run(&line).await.unwrap();
        assert_eq!(fixture.committed("shipping").await, expected, "{goal}");
    }
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_can_be_exported_to_a_file_and_imported() {
    let mut fixture = Fixture::open().await;
    fixture.commit("shipping", &[(0, 4), (1, 1)]).await;
    let csv =
        fixture.run("reset-offsets shipping --all-topics --to-current --export").await.unwrap();
    assert_eq!(csv, "orders,0,4\norders,1,1\n");
    let directory = tempfile::TempDir::new().unwrap();
    let file = directory.path().join("offsets.csv");
    std::fs::write(&file, csv).unwrap();
    let from_file = format!("reset-offsets billing --from-file {} --execute", file.display());
    fixture.run(&from_file).await.unwrap();
    assert_eq!(fixture.committed("billing").await, [(0, 4), (1, 1)]);

    std::fs::write(&file, "orders,0,99\norders,7,0\n").unwrap();
    let error = fixture.run(&from_file).await.unwrap_err();
    assert_eq!((error.to_string(), error.exit_code()), ("orders-7 does not exist".to_owned(), 1));
    std::fs::write(&file, "orders,0\n").unwrap();
    assert_eq!(fixture.run(&from_file).await.unwrap_err().exit_code(), 2);
    assert_eq!(fixture.committed("billing").await, [(0, 4), (1, 1)]);
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_active_group_cannot_be_reset_or_deleted() {
    let mut fixture = Fixture::open().await;
    fixture.commit("shipping", &[(0, 4)]).await;
    let mut member = Member::new(fixture.broker.address, "shipping", 9).await;
    member.join().await;
    member.await_join().await;
    let id = member.id.clone();
    member.sync(&[(&id, BOTH)]).await;

    let reset = "reset-offsets shipping --all-topics --to-earliest --execute";
    let refused = fixture.run(reset).await.unwrap_err();
    assert_eq!(
        refused.to_string(),
        "group shipping is Stable with 1 member; stop all members before resetting its offsets. \
         Those of a consumer group that are gone, as after a restore, can be removed with \
         `highwater group remove-members`"
    );
    let refused = fixture.run("delete shipping").await.unwrap_err();
    let text = refused.to_string();
    assert!(text.starts_with("group shipping: The group is not empty."), "{text}");
    assert_eq!(refused.exit_code(), 1);
    assert_eq!(fixture.committed("shipping").await, [(0, 4)]);

    assert_eq!(member.leave().await, 0);
    fixture.run(reset).await.unwrap();
    assert_eq!(fixture.committed("shipping").await, [(0, 0)]);
    assert_eq!(fixture.run("delete shipping").await.unwrap(), "deleted shipping\n");
    assert_eq!(fixture.run("list").await.unwrap().lines().count(), 1);
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_topic_are_deleted() {
    let mut fixture = Fixture::open().await;
    fixture.commit("shipping", &[(0, 4), (1, 1)]).await;
    let text = fixture.run("delete-offsets shipping --topic orders:1").await.unwrap();
    assert_eq!(text, "topic   partition  offset\norders  1          deleted\n");
    assert_eq!(fixture.committed("shipping").await, [(0, 4)]);
    let text =
        fixture.run("delete-offsets shipping --topic returns").await.unwrap_err().to_string();
    assert_eq!(text, "group shipping has no committed offset for returns");
    fixture.run("delete-offsets shipping --topic orders").await.unwrap();
    fixture.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_groups_and_invalid_arguments_are_reported() {
    let fixture = Fixture::open().await;
    for command in ["describe nobody", "delete nobody", "delete-offsets nobody --topic orders"] {
        let error = fixture.run(command).await.unwrap_err();
        let text = error.to_string();
        assert!(text.starts_with("group nobody: "), "{command}: {text}");
        assert!(text.ends_with("Check the id with `highwater group list`."), "{command}: {text}");
        assert_eq!(error.exit_code(), 1, "{command}");
    }
    let nothing = fixture.run("reset-offsets nobody --all-topics --to-latest").await.unwrap_err();
    assert_eq!(
        nothing.to_string(),
        "group nobody has no committed offsets; specify topics with --topic"
    );
    for (command, exit_code) in [
        ("reset-offsets g --to-latest", 2),
        ("reset-offsets g --all-topics", 2),
        ("reset-offsets g --all-topics --to-latest --to-earliest", 2),
        ("reset-offsets g --topic orders --shift-by 1", 1),
        ("reset-offsets g --topic nothing --to-latest", 1),
        ("reset-offsets g --topic orders:5 --to-latest", 1),
        ("reset-offsets g --topic orders --by-duration 15x", 2),
        ("describe g --members --state", 2),
    ] {
        let error = fixture.run(command).await.unwrap_err();
        assert_eq!(error.exit_code(), exit_code, "{command}: {error}");
    }
    fixture.broker.stop().await;
}
