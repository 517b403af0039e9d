//! A broker started on an Apache Kafka directory reports the same groups and offsets as Kafka did.

use std::collections::BTreeMap;

use highwater_coordinator::groups::{GroupCommand, GroupReply, GroupShard};
use highwater_coordinator::runtime::ShardView;
use highwater_types::{
    ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionResult, TransactionVersion,
};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::OffsetFetchResponseGroup;
use kafka_protocol::protocol::StrBytes;
use serde_json::{Value, json};

use crate::support::broker::{BrokerRun, Node};
use crate::support::golden::Golden;
use crate::support::transactions::Producer;

const UNSTABLE_OFFSET_COMMIT: i16 = 88;

/// Returns a node on a Kafka directory, and Kafka's description of its groups.
fn kafka_node(fixture: &str) -> (Node, Value) {
    let (directory, expected) = Golden::unpack(fixture, "data.tar.gz").into_parts();
    let groups = match expected.get("groups") {
        Some(groups) => groups.clone(),
        None => expected["afterKafkaStart"]["answers"]["groups"].clone(),
    };
    let node = Node::on_kafka_directory(directory);
    if fixture.starts_with("killed") {
        // Logs that this test does not open keep the preallocated indexes of the killed Kafka.
        node.directories.skip_verification();
    }
    (node, groups)
}

async fn listed(run: &BrokerRun) -> BTreeMap<String, ListedGroup> {
    let add_shard = |all: &mut BTreeMap<String, ListedGroup>, shard: &ShardView<'_, GroupShard>| {
        for group in shard.machine.summaries(shard.hard) {
            all.insert(group.id.to_owned(), group.to_listed_group());
        }
    };
    let (all, shards) = run.broker.coordinators.fold_shards(BTreeMap::new(), add_shard).await;
    assert!(shards.iter().all(Result::is_ok), "every shard is loaded");
    all
}

async fn fetched(run: &BrokerRun, group: &str, require_stable: bool) -> OffsetFetchResponseGroup {
    let request = OffsetFetchRequestGroup::default()
        .with_group_id(StrBytes::from_string(group.to_owned()).into())
        .with_member_epoch(-1)
        .with_topics(None);
    let command = GroupCommand::FetchOffsets { version: 9, group: request, require_stable };
    let reply = run.group_call(group, command).await;
    let Ok(GroupReply::FetchOffsets(response)) = reply else { panic!("{reply:?}") };
    assert_eq!(response.error_code, 0);
    response
}

/// Describes a group in the format recorded from Kafka's admin client.
async fn describe_group(run: &BrokerRun, group: &ListedGroup) -> Value {
    let mut offsets = serde_json::Map::new();
    for topic in fetched(run, &group.group_id, false).await.topics {
        for at in topic.partitions {
            let offset = json!({
                "offset": at.committed_offset,
                "leaderEpoch": at.committed_leader_epoch,
                "metadata": at.metadata.as_deref(),
            });
            offsets.insert(format!("{}-{}", topic.name.as_str(), at.partition_index), offset);
        }
    }
    let capital = |name: &str| name[..1].to_uppercase() + &name[1..];
    json!({
        "offsets": offsets,
        "protocol": &*group.protocol_type,
        "state": &*group.group_state,
        "type": capital(&group.group_type),
    })
}

/// Kafka's groups. Share groups have no committed offsets; the wire tests compare their own.
fn with_committed_offsets(groups: &Value) -> BTreeMap<String, Value> {
    let mut groups: BTreeMap<String, Value> =
        serde_json::from_value(groups.clone()).expect("groups");
    for group in groups.values_mut().filter(|group| group["type"] == "Share") {
        group["offsets"] = json!({});
    }
    groups
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_and_offsets_match_kafkas_description() {
    for fixture in ["clean-4.4", "clean-4.3", "clean-3.9", "killed-4.4"] {
        let (node, groups) = kafka_node(fixture);
        let expected = with_committed_offsets(&groups);
        assert!(expected.len() > 5, "{fixture}");
        // The second run reads what the first one wrote.
        for run in 0..2 {
            let broker = node.start();
            let mut found = BTreeMap::new();
            for (id, group) in listed(&broker).await {
                let description = describe_group(&broker, &group).await;
                found.insert(id, description);
            }
            assert_eq!(found, expected, "{fixture}, run {run}");
            broker.stop().await;
        }
    }
}

/// Returns the offset and error code of two partitions of the group that has a pending
/// transactional commit.
async fn pending(run: &BrokerRun) -> [(i64, i16); 2] {
    run.committed("g-pending", "offsets", true).await
}

/// Ends the transaction that Kafka left open, and waits until it is complete.
async fn end_open(run: &BrokerRun, outcome: TransactionResult) {
    let id = "txn-left-open";
    let identity = ProducerIdAndEpoch { id: ProducerId::new(2_001), epoch: ProducerEpoch::new(0) };
    let mut producer = Producer::known(id, identity, TransactionVersion::V2);
    producer.end(run, outcome).await;
    assert_eq!(producer.identity.epoch, ProducerEpoch::new(1));
    // InitProducerId responds only after all markers are written.
    Producer::init(run, id, TransactionVersion::V2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_offset_from_kafka_is_unstable_until_its_transaction_ends() {
    for (outcome, offset) in [(TransactionResult::Commit, 1), (TransactionResult::Abort, -1)] {
        let (node, _) = kafka_node("clean-4.4");
        let run = node.start();
        assert_eq!(pending(&run).await, [(-1, 0), (-1, UNSTABLE_OFFSET_COMMIT)]);
        end_open(&run, outcome).await;
        assert_eq!(pending(&run).await, [(-1, 0), (offset, 0)]);
        run.stop().await;
        let run = node.start();
        assert_eq!(pending(&run).await, [(-1, 0), (offset, 0)]);
        run.stop().await;
    }
}
