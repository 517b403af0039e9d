//! No request of any API uses memory beyond the budget, however many repeated or distinct names it
//! contains.

use bytes::{BufMut, Bytes, BytesMut};
use highwater_kafka::api_table::{APIS, Api};
use highwater_kafka::guard::{Field, Kind};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::{
    CreateTopicsRequest, CreateTopicsResponse, DescribeGroupsRequest, DescribeGroupsResponse,
    OffsetCommitRequest, OffsetCommitResponse, OffsetFetchRequest, OffsetFetchResponse,
};
use tokio::io::AsyncReadExt;

use crate::allocations::{peak_bytes, reset_peak};
use crate::broker::TestBroker;
use crate::calls::Session;
use crate::member::text;
use crate::peer::{Peer, framed, request};
use crate::pipelining::topic_name;
use crate::support::broker::exempt_metadata;
use crate::support::isolation::is_isolated;
use crate::support::settings::parse_settings;
use crate::synthetic::layout;
use crate::transactional::Producer;

const OFFSET_COMMIT: i16 = 8;
const OFFSET_FETCH: i16 = 9;
const DESCRIBE_GROUPS: i16 = 15;
const CREATE_TOPICS: i16 = 19;
const POLICY_VIOLATION: i16 = 44;

/// OffsetDelete, DeleteGroups and DeleteTopics run last because they remove state that the other
/// APIs need.
const DELETING: [i16; 3] = [47, 42, 20];

const BUDGET_BYTES: usize = 1 << 20;

/// An element count that exceeds the budget of every API, at 80 bytes or more per element.
const TOO_WIDE: usize = 10_000;

/// The name of a topic, a group and a transactional id with much state.
const LARGE: &str = "large";

/// How a generated request tries to amplify its memory use.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Amplification {
    /// Every element refers to the large topic, group or transactional id.
    Repeats,
    /// Every element has a different name.
    Distinct,
    /// Distinct elements, nested under names of 4,000 bytes.
    LongNames,
}

/// Generates a body in which the array at index `wide` has `count` elements and all others have
/// one.
struct Generator {
    out: BytesMut,
    version: i16,
    flexible: bool,
    amplification: Amplification,
    wide: usize,
    count: usize,
    arrays: usize,
}

impl Generator {
    /// Returns `None` if the layout has no array at index `wide`.
    fn frame(
        api: &Api,
        version: i16,
        amplification: Amplification,
        wide: usize,
        count: usize,
    ) -> Option<Vec<u8>> {
        let flexible = api.is_flexible(version);
        let mut generator =
            Self { out: BytesMut::new(), version, flexible, amplification, wide, count, arrays: 0 };
        generator.fields(layout(api), None);
        let exists = wide < generator.arrays.max(1);
        exists.then(|| framed(&request(api, version, 1, &generator.out)))
    }

    /// `element` is the index of the enclosing element of the wide array, if any.
    fn fields(&mut self, fields: &[Field], element: Option<usize>) {
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in(version)) {
            self.value(&field.kind, element);
        }
        if self.flexible {
            self.out.put_u8(0);
        }
    }

    fn value(&mut self, kind: &Kind, element: Option<usize>) {
        let number = element.filter(|_| self.amplification != Amplification::Repeats);
        match kind {
            Kind::Tags => self.out.put_u8(0),
            // Use 1 for 16-bit fields, so that Produce has acks=1 and gets a response.
            Kind::Fixed(2) => self.out.put_i16(1),
            Kind::Fixed(4) => self.out.put_i32(number.unwrap_or(0) as i32),
            Kind::Fixed(len) => self.out.put_bytes(0, *len),
            Kind::Text => match number {
                Some(number) => self.text(&format!("n{number}")),
                None if self.amplification == Amplification::LongNames => {
                    self.text(&"n".repeat(4_000))
                }
                None => self.text(LARGE),
            },
            Kind::Blob => self.len(0),
            Kind::Structs(fields) => self.array(element, |this, at| this.fields(fields, at)),
            Kind::List(kind) => self.array(element, |this, at| this.value(kind, at)),
            Kind::Optional(_) => self.out.put_u8(0xff),
        }
    }

    fn array(&mut self, element: Option<usize>, put: impl Fn(&mut Self, Option<usize>)) {
        let is_wide = element.is_none() && self.arrays == self.wide;
        self.arrays += usize::from(element.unwrap_or(0) == 0);
        self.len(if is_wide { self.count } else { 1 });
        if is_wide {
            (0..self.count).for_each(|number| put(self, Some(number)));
        } else {
            put(self, element);
        }
    }

    fn text(&mut self, text: &str) {
        if self.flexible {
            self.len(text.len())
        } else {
            self.out.put_i16(text.len() as i16)
        }
        self.out.put_slice(text.as_bytes());
    }

    fn len(&mut self, len: usize) {
        if !self.flexible {
            return self.out.put_i32(len as i32);
        }
        let mut rest = len + 1;
        while rest >= 0x80 {
            self.out.put_u8(rest as u8 | 0x80);
            rest >>= 7;
        }
        self.out.put_u8(rest as u8);
    }
}

/// Sends a frame and discards the response. Returns whether there was one, and the peak memory use.
async fn peak_of(session: &Session, frame: &[u8]) -> (bool, usize) {
    let mut peer = Peer::connect(session.broker.address).await;
    let before = reset_peak();
    peer.send(frame).await;
    let length = peer.stream.read_u32().await.ok();
    let mut response = (&mut peer.stream).take(length.unwrap_or(0).into());
    tokio::io::copy(&mut response, &mut tokio::io::sink()).await.ok();
    (length.is_some(), peak_bytes() - before)
}

async fn commit(session: &mut Session, group: &str, partitions: i32, metadata_bytes: usize) {
    let partition = |index| {
        OffsetCommitRequestPartition::default()
            .with_partition_index(index)
            .with_committed_offset(7)
            .with_committed_metadata(Some(text(&"m".repeat(metadata_bytes))))
    };
    let topic = OffsetCommitRequestTopic::default()
        .with_name(topic_name(LARGE))
        .with_partitions((0..partitions).map(partition).collect());
    let commit = OffsetCommitRequest::default()
        .with_group_id(text(group).into())
        .with_generation_id_or_member_epoch(-1)
        .with_topics(vec![topic]);
    let committed: OffsetCommitResponse = session.call(OFFSET_COMMIT, 8, &commit).await;
    assert!(committed.topics[0].partitions.iter().all(|partition| partition.error_code == 0));
}

async fn with_large_state(memory_bytes: usize) -> Session {
    // Each active shard uses a few kilobytes, so the default count would take much of this small
    // budget.
    let settings = [("offsets.topic.num.partitions", "2"), ("auto.create.topics.enable", "false")];
    let broker = TestBroker::start_from(parse_settings(&settings), |settings| {
        settings.memory_bytes = memory_bytes
    });
    let mut session = Session::with(broker.await).await;
    exempt_metadata(session.broker.broker());
    session.create(LARGE, 200, &[]).await;
    commit(&mut session, LARGE, 20, 4_000).await;
    session
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_of_any_api_takes_more_memory_than_the_budget() {
    if !is_isolated() {
        return;
    }
    let mut session = with_large_state(BUDGET_BYTES).await;
    Producer::init(&mut session, LARGE, 600_000).await;
    let mut apis: Vec<&Api> = APIS.iter().collect();
    apis.sort_by_key(|api| DELETING.iter().position(|key| *key == api.key));
    let mut excesses = Vec::new();
    for api in apis {
        let mut was_served = false;
        let oldest = *api.versions.start();
        let newest = *api.versions.end();
        for (version, amplification) in [
            (oldest, Amplification::Repeats),
            (newest, Amplification::Distinct),
            (newest, Amplification::LongNames),
        ] {
            was_served |= try_arrays(&session, api, version, amplification, &mut excesses).await;
        }
        assert!(was_served, "{}: no generated request got a response", api.name);
    }
    assert!(excesses.is_empty(), "{}", excesses.join("\n"));
    session.broker.stop().await;
}

/// Tries each array of the API: first far too wide, then narrower until the request is admitted.
async fn try_arrays(
    session: &Session,
    api: &Api,
    version: i16,
    amplification: Amplification,
    excesses: &mut Vec<String>,
) -> bool {
    let mut was_served = false;
    for wide in 0.. {
        for count in [TOO_WIDE, 850, 400, 200, 100] {
            if count == TOO_WIDE && amplification != Amplification::Repeats {
                continue;
            }
            let Some(frame) = Generator::frame(api, version, amplification, wide, count) else {
                return was_served;
            };
            let (has_response, peak) = peak_of(session, &frame).await;
            // Allow for the pools of decoded requests and of responses, and for the frame's
            // buffers.
            if peak > BUDGET_BYTES / 4 * 3 + 2 * frame.len() {
                let name = api.name;
                excesses.push(format!(
                    "{name} v{version} {amplification:?} {wide}x{count}: {peak} bytes"
                ));
            }
            was_served |= has_response;
            if has_response && count < TOO_WIDE {
                break;
            }
        }
    }
    was_served
}

fn group(name: &str, partitions: Option<Vec<i32>>) -> OffsetFetchRequestGroup {
    let topic = |partitions| {
        let topic = OffsetFetchRequestTopics::default().with_name(topic_name(LARGE));
        vec![topic.with_partition_indexes(partitions)]
    };
    let group = OffsetFetchRequestGroup::default().with_group_id(text(name).into());
    group.with_topics(partitions.map(topic))
}

async fn fetch_offsets(
    session: &mut Session,
    groups: Vec<OffsetFetchRequestGroup>,
) -> OffsetFetchResponse {
    session.call(OFFSET_FETCH, 8, &OffsetFetchRequest::default().with_groups(groups)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn duplicate_groups_and_partitions_appear_once_in_the_response() {
    let mut session = with_large_state(256 << 20).await;
    let twice = vec![group(LARGE, Some(vec![1, 1, 0])), group(LARGE, Some(vec![0, 2]))];
    let fetched = fetch_offsets(&mut session, twice).await;
    assert_eq!((fetched.groups.len(), fetched.groups[0].topics.len()), (1, 1));
    let rows = fetched.groups[0].topics[0].partitions.iter();
    let rows: Vec<_> = rows.map(|row| (row.partition_index, row.committed_offset)).collect();
    assert_eq!(rows, [(1, 7), (0, 7), (2, 7)]);
    let fetched = fetch_offsets(&mut session, vec![group(LARGE, None); 5_000]).await;
    assert_eq!((fetched.groups.len(), fetched.groups[0].topics[0].partitions.len()), (1, 20));
    let describe = DescribeGroupsRequest::default().with_groups(vec![text(LARGE).into(); 100]);
    let described: DescribeGroupsResponse = session.call(DESCRIBE_GROUPS, 0, &describe).await;
    assert_eq!(described.groups.len(), 1);
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lag_monitor_gets_150_groups_of_2000_partitions_at_the_default_budget() {
    let mut session = with_large_state(256 << 20).await;
    let names = (1..150).map(|number| format!("g{number}")).chain([LARGE.to_owned()]);
    let groups = names.map(|name| group(&name, Some((0..2_000).collect()))).collect();
    let fetched = fetch_offsets(&mut session, groups).await;
    assert_eq!(fetched.groups.len(), 150);
    assert!(fetched.groups.iter().all(|group| group.topics[0].partitions.len() == 2_000));
    let last = &fetched.groups[149].topics[0].partitions;
    assert_eq!((last[19].committed_offset, last[20].committed_offset), (7, -1));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_response_that_can_never_fit_is_refused_with_an_error_code() {
    let mut session = with_large_state(2 << 20).await;
    let groups = vec![group("wide", Some((0..10_000).collect())), group(LARGE, Some(vec![0]))];
    let fetched = fetch_offsets(&mut session, groups).await;
    let codes: Vec<_> = fetched.groups.iter().map(|group| group.error_code).collect();
    assert_eq!(codes, [POLICY_VIOLATION, 0]);
    let wide = |number| group(&format!("g{number}"), Some((0..3_000).collect()));
    let fetched = fetch_offsets(&mut session, (0..20).map(wide).collect()).await;
    let codes = [&fetched.groups[0], &fetched.groups[19]].map(|group| group.error_code);
    assert_eq!(codes, [0, POLICY_VIOLATION]);
    let topic = |number| {
        let topic = CreatableTopic::default().with_name(topic_name(&format!("t{number}")));
        topic.with_num_partitions(1).with_replication_factor(1)
    };
    let create = CreateTopicsRequest::default().with_topics((0..1_000).map(topic).collect());
    let created: CreateTopicsResponse = session.call(CREATE_TOPICS, 7, &create).await;
    assert!(created.topics.iter().all(|topic| topic.error_code == POLICY_VIOLATION));
    assert!(session.broker.broker().metadata.image().topic("t0").is_none());
    session.broker.stop().await;
}

/// Java's decoder replaces invalid UTF-8 with U+FFFD.
#[tokio::test(flavor = "multi_thread")]
async fn a_name_that_is_not_utf8_is_served_with_replacement_characters() {
    use kafka_protocol::protocol::Decodable;
    let mut session = with_large_state(BUDGET_BYTES).await;
    commit(&mut session, "caf\u{fffd}s", 1, 0).await;
    let classic: &[u8] = b"\0\0\0\x02\0\x05caf\xe9s\0\x01x";
    let flexible: &[u8] = b"\x03\x06caf\xe9s\x02x\0\0";
    for (version, body) in [(0, classic), (5, flexible)] {
        let api = crate::peer::api(DESCRIBE_GROUPS);
        let mut response: Bytes =
            session.peer.round_trip(api, version, body).await.expect("a response");
        let groups = DescribeGroupsResponse::decode(&mut response, version).unwrap().groups;
        let shown: Vec<_> = groups.iter().map(|g| (&**g.group_id, &*g.group_state)).collect();
        assert_eq!(shown, [("caf\u{fffd}s", "Empty"), ("x", "Dead")]);
    }
    session.broker.stop().await;
}
