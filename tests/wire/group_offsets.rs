//! OffsetCommit (8), OffsetFetch (9), OffsetDelete (47): every version.

use highwater_kafka::codec::id_to_wire;
use highwater_types::Uuid;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::messages::{
    OffsetCommitRequest, OffsetCommitResponse, OffsetDeleteRequest, OffsetDeleteResponse,
    OffsetFetchRequest, OffsetFetchResponse,
};
use kafka_protocol::protocol::Decodable;

use crate::calls::Session;
use crate::member::{Member, text};
use crate::peer::api;
use crate::pipelining::topic_name;

const TOPIC_IDS_FROM: i16 = 10;
const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const OFFSET_DELETE: i16 = 47;

const NONE: i16 = 0;
const UNKNOWN_TOPIC_OR_PARTITION: i16 = 3;
const OFFSET_METADATA_TOO_LARGE: i16 = 12;
const ILLEGAL_GENERATION: i16 = 22;
const INVALID_GROUP_ID: i16 = 24;
const UNKNOWN_MEMBER_ID: i16 = 25;
const GROUP_ID_NOT_FOUND: i16 = 69;
const GROUP_SUBSCRIBED_TO_TOPIC: i16 = 86;
const UNKNOWN_TOPIC_ID: i16 = 100;

/// A topic's name and id; the request version determines which one is sent.
#[derive(Clone, Copy)]
struct Topic {
    name: &'static str,
    id: [u8; 16],
}

const MISSING: Topic = Topic { name: "missing", id: [9; 16] };

impl Topic {
    async fn create(session: &mut Session, name: &'static str, partitions: i32) -> Self {
        Self { name, id: session.create(name, partitions, &[]).await }
    }

    fn wire_id(self) -> uuid::Uuid {
        id_to_wire(Uuid::from_bytes(self.id))
    }
}

/// Builds an OffsetCommit request from a consumer that is not a group member.
fn commit_request(group: &str, topics: &[(Topic, &[(i32, i64)])]) -> OffsetCommitRequest {
    let partition = |&(index, offset): &(i32, i64)| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(offset)
            .with_committed_metadata(Some(text("note")))
    };
    let topic = |(topic, partitions): &(Topic, &[(i32, i64)])| {
        OffsetCommitRequestTopic::default()
            .with_name(topic_name(topic.name))
            .with_topic_id(topic.wire_id())
            .with_partitions(partitions.iter().map(partition).collect())
    };
    OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.iter().map(topic).collect())
}

/// Commits one offset, which creates `group` without members.
pub(crate) async fn commit_one(session: &mut Session, group: &str, topic: &'static str) {
    let request = commit_request(group, &[(Topic { name: topic, id: [0; 16] }, &[(0, 1)])]);
    assert_eq!(send_commit(session, 9, request).await, [(0, NONE)]);
}

/// Sends a commit and returns the index and error of each partition, in order. Asserts that the
/// response identifies topics as the request did.
async fn send_commit(
    session: &mut Session,
    version: i16,
    mut request: OffsetCommitRequest,
) -> Vec<(i32, i16)> {
    let by_id = version >= TOPIC_IDS_FROM;
    if !by_id {
        request.topics.iter_mut().for_each(|topic| topic.topic_id = uuid::Uuid::nil());
    }
    let body = crate::peer::encoded(&request, version);
    let response = session.peer.round_trip(api(OFFSET_COMMIT), version, &body).await;
    let response: OffsetCommitResponse = decode(response.expect("a response"), version);
    for (request, returned) in request.topics.iter().zip(&response.topics) {
        if by_id {
            assert_eq!(returned.topic_id, request.topic_id);
        } else {
            assert_eq!(returned.name, request.name);
        }
    }
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    partitions.map(|partition| (partition.partition_index, partition.error_code)).collect()
}

fn decode<M: Decodable>(mut body: bytes::Bytes, version: i16) -> M {
    let message = M::decode(&mut body, version).expect("decodes");
    assert!(body.is_empty(), "v{version}: trailing bytes");
    message
}

/// An OffsetFetch result: the group error and, per partition, the index, offset, leader epoch,
/// metadata and error.
type FetchedOffsets = (i16, Vec<(i32, i64, i32, String, i16)>);

/// Fetches the offsets of one group; `None` selects all its topics.
async fn fetch_offsets(
    session: &mut Session,
    version: i16,
    group: &str,
    topics: Option<&[(Topic, &[i32])]>,
) -> FetchedOffsets {
    let request = fetch_request(version, group, topics);
    let body = crate::peer::encoded(&request, version);
    let response = session.peer.round_trip(api(OFFSET_FETCH), version, &body).await;
    let response: OffsetFetchResponse = decode(response.expect("a response"), version);
    if version >= 8 {
        assert_eq!(response.groups.len(), 1);
        assert_eq!(response.groups[0].group_id.as_str(), group);
        return summarize_group(&response.groups[0]);
    }
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    let summarize =
        |p: kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartition| {
            let metadata = p.metadata.unwrap_or_default().to_string();
            (
                p.partition_index,
                p.committed_offset,
                p.committed_leader_epoch,
                metadata,
                p.error_code,
            )
        };
    (response.error_code, partitions.map(summarize).collect())
}

fn summarize_group(group: &OffsetFetchResponseGroup) -> FetchedOffsets {
    let partitions = group.topics.iter().flat_map(|topic| &topic.partitions);
    let summarize_group =
        |p: &kafka_protocol::messages::offset_fetch_response::OffsetFetchResponsePartitions| {
            let metadata = p.metadata.clone().unwrap_or_default().to_string();
            (
                p.partition_index,
                p.committed_offset,
                p.committed_leader_epoch,
                metadata,
                p.error_code,
            )
        };
    (group.error_code, partitions.map(summarize_group).collect())
}

fn fetch_request(
    version: i16,
    group: &str,
    topics: Option<&[(Topic, &[i32])]>,
) -> OffsetFetchRequest {
    if version >= 8 {
        let topic = |(topic, partitions): &(Topic, &[i32])| {
            let named = OffsetFetchRequestTopics::default()
                .with_partition_indexes(partitions.to_vec())
                .with_name(topic_name(topic.name));
            if version >= TOPIC_IDS_FROM { named.with_topic_id(topic.wire_id()) } else { named }
        };
        let group = OffsetFetchRequestGroup::default()
            .with_group_id(text(group).into())
            .with_topics(topics.map(|topics| topics.iter().map(topic).collect()));
        return OffsetFetchRequest::default().with_groups(vec![group]);
    }
    let topic = |(topic, partitions): &(Topic, &[i32])| {
        OffsetFetchRequestTopic::default()
            .with_name(topic_name(topic.name))
            .with_partition_indexes(partitions.to_vec())
    };
    OffsetFetchRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.map(|topics| topics.iter().map(topic).collect()))
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_simple_consumer_are_fetched_in_every_version() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 3).await;
    for version in 2..=10 {
        let group = format!("g{version}");
        let offset = 100 + i64::from(version);
        let mut request = commit_request(&group, &[(topic, &[(2, offset), (0, 1)])]);
        if version >= 6 {
            request.topics[0].partitions[0].committed_leader_epoch = 5;
        }
        assert_eq!(send_commit(&mut session, version, request).await, [(2, NONE), (0, NONE)]);
        for read in 1..=10 {
            let what = format!("committed with v{version}, fetched with v{read}");
            let (error, partitions) =
                fetch_offsets(&mut session, read, &group, Some(&[(topic, &[0, 1, 2])])).await;
            let epoch = if version >= 6 && read >= 5 { 5 } else { -1 };
            let note = || "note".to_owned();
            assert_eq!(error, NONE, "{what}");
            let expected = [
                (0, 1, -1, note(), NONE),
                (1, -1, -1, String::new(), NONE),
                (2, offset, epoch, note(), NONE),
            ];
            assert_eq!(partitions, expected, "{what}");
        }
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn null_topics_fetch_all_offsets_from_version_2() {
    let mut session = Session::start().await;
    let one = Topic::create(&mut session, "one", 1).await;
    let two = Topic::create(&mut session, "two", 1).await;
    let request = commit_request("g", &[(one, &[(0, 7)]), (two, &[(0, 7)])]);
    assert_eq!(send_commit(&mut session, 9, request).await, [(0, NONE), (0, NONE)]);
    for version in 2..=10 {
        let (error, partitions) = fetch_offsets(&mut session, version, "g", None).await;
        let each = (0, 7, -1, "note".to_owned(), NONE);
        assert_eq!((error, partitions), (NONE, vec![each.clone(), each]), "v{version}");
        let (error, nothing) = fetch_offsets(&mut session, version, "nobody", None).await;
        assert_eq!((error, nothing.len()), (NONE, 0), "v{version}");
    }
    // The topic list is not nullable in version 1, so Kafka closes the connection.
    let request = fetch_request(1, "g", None);
    let body = crate::peer::encoded(&request, 2);
    assert!(session.peer.round_trip(api(OFFSET_FETCH), 1, &body).await.is_none());
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn fetching_offsets_that_were_never_committed_is_not_an_error() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 1).await;
    for version in 1..=10 {
        let topics: [(Topic, &[i32]); 2] = [(MISSING, &[3]), (topic, &[0, 77])];
        let (error, partitions) =
            fetch_offsets(&mut session, version, "nobody", Some(&topics)).await;
        assert_eq!(error, NONE, "v{version}");
        let none = |index, error| (index, -1, -1, String::new(), error);
        let mut expected = vec![none(3, NONE), none(0, NONE), none(77, NONE)];
        if version >= TOPIC_IDS_FROM {
            // An unknown topic id cannot be resolved to a name, so it is an error and is listed
            // last.
            expected.rotate_left(1);
            expected[2].4 = UNKNOWN_TOPIC_ID;
        }
        assert_eq!(partitions, expected, "v{version}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unknown_partitions_fail_individually_and_the_rest_are_committed() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 2).await;
    for version in 2..=10 {
        let group = format!("g{version}");
        let request = commit_request(
            &group,
            &[
                (MISSING, &[(0, 1)]),
                (topic, &[(5, 1), (1, 11), (-1, 1), (0, 10)]),
                (MISSING, &[(1, 1)]),
            ],
        );
        let unknown =
            if version >= TOPIC_IDS_FROM { UNKNOWN_TOPIC_ID } else { UNKNOWN_TOPIC_OR_PARTITION };
        let expected = [
            (0, unknown),
            (5, UNKNOWN_TOPIC_OR_PARTITION),
            (1, NONE),
            (-1, UNKNOWN_TOPIC_OR_PARTITION),
            (0, NONE),
            (1, unknown),
        ];
        assert_eq!(send_commit(&mut session, version, request).await, expected, "v{version}");
        let (_, partitions) =
            fetch_offsets(&mut session, version, &group, Some(&[(topic, &[0, 1])])).await;
        let offsets: Vec<_> = partitions.iter().map(|partition| partition.1).collect();
        assert_eq!(offsets, [10, 11], "v{version}");

        // If no partition exists, the group and member are not validated.
        let request =
            commit_request(&group, &[(MISSING, &[(0, 1)])]).with_member_id(text("nobody"));
        assert_eq!(send_commit(&mut session, version, request).await, [(0, unknown)], "v{version}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_commits_to_an_active_group_are_rejected_in_every_version() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 1).await;
    let mut member = Member::new(session.broker.address, "g", 9).await;
    member.join().await;
    member.await_join().await;
    let id = member.id.clone();
    assert_eq!(member.sync(&[(&id, b"all")]).await.error_code, NONE);
    for version in 2..=10 {
        let request = commit_request("g", &[(topic, &[(0, 3)])]);
        let mine = request.clone().with_member_id(id.clone()).with_generation_id_or_member_epoch(1);
        let long = "x".repeat(4097);
        let mut too_large = mine.clone();
        too_large.topics[0].partitions[0].committed_metadata = Some(text(&long));
        let elsewhere = mine.clone().with_group_id(text("nobodys").into());
        let no_such_group = if version >= 9 { GROUP_ID_NOT_FOUND } else { ILLEGAL_GENERATION };
        let cases = [
            (mine.clone(), NONE),
            (request, UNKNOWN_MEMBER_ID),
            (mine.clone().with_member_id(text("nobody")), UNKNOWN_MEMBER_ID),
            (mine.with_generation_id_or_member_epoch(7), ILLEGAL_GENERATION),
            (elsewhere, no_such_group),
            (too_large, OFFSET_METADATA_TOO_LARGE),
        ];
        for (request, error) in cases {
            let what = format!("v{version} {request:?}");
            assert_eq!(send_commit(&mut session, version, request).await, [(0, error)], "{what}");
        }
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offset_fetch_returns_groups_in_request_order() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 1).await;
    let names: Vec<String> = (0..20).map(|number| format!("g{number}")).collect();
    for (name, offset) in names.iter().zip(0..) {
        let request = commit_request(name, &[(topic, &[(0, offset)])]);
        assert_eq!(send_commit(&mut session, 9, request).await, [(0, NONE)]);
    }
    for version in 8..=10 {
        let group = |name: &String| fetch_request(version, name, None).groups.remove(0);
        let request = OffsetFetchRequest::default().with_groups(names.iter().map(group).collect());
        let body = crate::peer::encoded(&request, version);
        let response = session.peer.round_trip(api(OFFSET_FETCH), version, &body).await;
        let response: OffsetFetchResponse = decode(response.expect("a response"), version);
        let named: Vec<_> =
            response.groups.iter().map(|group| group.group_id.to_string()).collect();
        assert_eq!(named, names, "v{version}");
        let offsets: Vec<i64> =
            response.groups.iter().map(|group| summarize_group(group).1[0].1).collect();
        assert_eq!(offsets, (0..20).collect::<Vec<_>>(), "v{version}");
        let topic = &response.groups[0].topics[0];
        assert_eq!(topic.topic_id.is_nil(), version < TOPIC_IDS_FROM);
        assert_eq!(topic.name.is_empty(), version >= TOPIC_IDS_FROM);
    }
    session.broker.stop().await;
}

async fn delete_offsets(
    session: &mut Session,
    group: &str,
    topics: &[(&str, &[i32])],
) -> (i16, Vec<(i32, i16)>) {
    let partition =
        |&index: &i32| OffsetDeleteRequestPartition::default().with_partition_index(index);
    let topic = |(name, partitions): &(&str, &[i32])| {
        OffsetDeleteRequestTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions.iter().map(partition).collect())
    };
    let request = OffsetDeleteRequest::default()
        .with_group_id(text(group).into())
        .with_topics(topics.iter().map(topic).collect());
    let response: OffsetDeleteResponse = session.call(OFFSET_DELETE, 0, &request).await;
    let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
    let results = partitions.map(|partition| (partition.partition_index, partition.error_code));
    (response.error_code, results.collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_are_deleted_one_by_one() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 2).await;
    let request = commit_request("g", &[(topic, &[(0, 1), (1, 2)])]);
    assert_eq!(send_commit(&mut session, 9, request).await, [(0, NONE), (1, NONE)]);
    let response = delete_offsets(&mut session, "g", &[("missing", &[0]), ("t", &[9, 0])]).await;
    let unknown = UNKNOWN_TOPIC_OR_PARTITION;
    assert_eq!(response, (NONE, vec![(0, unknown), (9, unknown), (0, NONE)]));
    let (_, left) = fetch_offsets(&mut session, 9, "g", None).await;
    assert_eq!(left, [(1, 2, -1, "note".to_owned(), NONE)]);
    assert_eq!(delete_offsets(&mut session, "", &[("t", &[0])]).await, (INVALID_GROUP_ID, vec![]));
    // A response with a group error lists no partitions.
    let unknown_group =
        delete_offsets(&mut session, "nobodys", &[("missing", &[0]), ("t", &[0])]).await;
    assert_eq!(unknown_group, (GROUP_ID_NOT_FOUND, vec![]));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn offsets_of_a_subscribed_topic_cannot_be_deleted() {
    let mut session = Session::start().await;
    let topic = Topic::create(&mut session, "t", 1).await;
    let other = Topic::create(&mut session, "other", 1).await;
    let mut member = Member::new(session.broker.address, "g", 9).await;
    member.subscription = &[0, 0, 0, 0, 0, 1, 0, 1, b't', 0xff, 0xff, 0xff, 0xff];
    member.join().await;
    member.await_join().await;
    let id = member.id.clone();
    assert_eq!(member.sync(&[(&id, b"all")]).await.error_code, NONE);
    let request = commit_request("g", &[(topic, &[(0, 1)]), (other, &[(0, 2)])])
        .with_member_id(id)
        .with_generation_id_or_member_epoch(1);
    assert_eq!(send_commit(&mut session, 9, request).await, [(0, NONE), (0, NONE)]);
    let response = delete_offsets(&mut session, "g", &[("t", &[0]), ("other", &[0])]).await;
    assert_eq!(response, (NONE, vec![(0, GROUP_SUBSCRIBED_TO_TOPIC), (0, NONE)]));
    session.broker.stop().await;
}
