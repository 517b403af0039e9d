//! The offsets and the lag of share groups.

use highwater_app::{StartArgs, start};
use highwater_env::Env;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::*;

use super::ShareMember;
use crate::broker::TestBroker;
use crate::calls::{Session, call};
use crate::member::text;
use crate::operator::{metrics, value};
use crate::peer::Peer;
use crate::records::batch;
use crate::support::golden;
use crate::support::settings::parse_settings;

const DESCRIBE_OFFSETS: i16 = 90;
pub(super) const ALTER_OFFSETS: i16 = 91;
pub(super) const DELETE_OFFSETS: i16 = 92;

/// A group in a DescribeShareGroupOffsets response.
#[derive(Debug)]
pub(crate) struct Group(pub(crate) DescribeShareGroupOffsetsResponseGroup);

impl Group {
    /// The start offset and lag of every partition.
    pub(crate) fn positions(&self) -> Vec<(i64, i64)> {
        let partitions = self.0.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.map(|partition| (partition.start_offset, partition.lag)).collect()
    }
}

pub(crate) async fn describe(peer: &mut Peer, group: &str) -> Group {
    let group = DescribeShareGroupOffsetsRequestGroup::default()
        .with_group_id(text(group).into())
        .with_topics(None);
    let request = DescribeShareGroupOffsetsRequest::default().with_groups(vec![group]);
    let mut response: DescribeShareGroupOffsetsResponse =
        call(peer, DESCRIBE_OFFSETS, 1, &request).await;
    Group(response.groups.remove(0))
}

/// Sets the start offsets of the first partitions of a topic.
pub(crate) async fn alter(
    peer: &mut Peer,
    group: &str,
    topic: &str,
    offsets: &[i64],
) -> AlterShareGroupOffsetsResponse {
    let partitions = (0..).zip(offsets).map(|(index, offset)| {
        AlterShareGroupOffsetsRequestPartition::default()
            .with_partition_index(index)
            .with_start_offset(*offset)
    });
    let topic = AlterShareGroupOffsetsRequestTopic::default()
        .with_topic_name(text(topic).into())
        .with_partitions(partitions.collect());
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(vec![topic]);
    call(peer, ALTER_OFFSETS, 0, &request).await
}

pub(super) async fn delete(
    peer: &mut Peer,
    group: &str,
    topics: &[&str],
) -> DeleteShareGroupOffsetsResponse {
    let topic = |name: &&str| {
        DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(text(name).into())
    };
    let request = DeleteShareGroupOffsetsRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.iter().map(topic).collect());
    call(peer, DELETE_OFFSETS, 0, &request).await
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_is_the_distance_from_the_start_offset_in_the_response_and_the_metrics() {
    let broker = TestBroker::start_with_flags(&[("highwater.http.listen", "127.0.0.1:0")]).await;
    let mut session = Session::with(broker).await;
    session.create("t", 3, &[]).await;
    for partition in 0..3 {
        session.produce("t", partition, batch(&[b"a", b"b", b"c"])).await;
    }
    assert_eq!(alter(&mut session.peer, "q", "t", &[1, 9, 0]).await.error_code, 0);
    assert_eq!(describe(&mut session.peer, "q").await.positions(), [(1, 2), (9, 0), (0, 3)]);
    assert_eq!(alter(&mut session.peer, "q", "t", &[0, -1]).await.error_code, 0);
    assert_eq!(describe(&mut session.peer, "q").await.positions(), [(0, 3), (-1, -1), (0, 3)]);
    let text = metrics(&session.broker).await;
    for (series, expected) in [
        (r#"highwater_share_lag{consumergroup="q",topic="t",partition="0"}"#, Some(3.0)),
        (r#"highwater_share_lag{consumergroup="q",topic="t",partition="1"}"#, None),
        (r#"highwater_share_start_offset{consumergroup="q",topic="t",partition="2"}"#, Some(0.0)),
        (r#"highwater_share_lag_sum{consumergroup="q",topic="t"}"#, Some(6.0)),
        (r#"highwater_share_lag_partial{consumergroup="q",topic="t"}"#, Some(1.0)),
        (r#"highwater_group_state{consumergroup="q",type="share",state="Empty"}"#, Some(1.0)),
        (r#"kafka_server_group_coordinator_metrics_share_group_count{state="Empty"}"#, Some(1.0)),
    ] {
        assert_eq!(value(&text, series), expected, "{series}");
    }
    session.broker.stop().await;
}

/// The expected offsets are those in the fixtures' `expected.json`.
#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_of_kafka_continues_across_restarts() {
    let directory = golden::unpack("clean-4.4", "data.tar.gz");
    let settings = [
        ("log.dirs", directory.path().to_str().expect("UTF-8")),
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.retention.ms", "-1"),
        ("highwater.allow.unenforced.acls", "true"),
    ];
    let mut member = ShareMember::new("g-share", "a", "shared");
    for _ in 0..2 {
        let args = StartArgs { env: Env::system(), settings: parse_settings(&settings) };
        let running = start(args).await.expect("a broker");
        let mut peer = Peer::connect(running.addresses()[0]).await;
        let response = member.heartbeat(&mut peer).await;
        // Kafka left the group at epoch 4.
        assert_eq!((response.error_code, response.member_epoch), (0, 5));
        assert_eq!(member.partitions, [0, 1]);
        assert_eq!(describe(&mut peer, "g-share").await.positions(), [(3, 3), (0, 3)]);
        running.stop().await.expect("the logs close");
    }
}
