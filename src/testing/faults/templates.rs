//! The error response of each API, field by field in wire order (Kafka's `*Response.json`).

use highwater_types::error_code::ErrorCode;

use super::error_response::Item::{
    self, Code, CodeIf, Each, EachNested, EachOfAll, Echo, EchoLast, Empty, FromHandler, Int, One,
    Partition, Text, Topic, Versions,
};
use super::error_response::Template;
use crate::message::Type;

const THROTTLE: Item = Int(4, 0);
const FALSE: Item = Int(1, 0);
const NO_STRUCT: Item = Int(1, -1);
/// A null array in a flexible version.
const NO_ARRAY: Item = Int(1, 0);
const NO_INT16: Item = Int(2, -1);
const NO_INT32: Item = Int(4, -1);
const NO_INT64: Item = Int(8, -1);
const NO_UUID: Item = Int(16, 0);
/// The value of `authorized_operations` when it was not computed.
const NO_OPERATIONS: Item = Int(4, i32::MIN as i128);
const NULL: Item = Text(None);
const BLANK: Item = Text(Some(""));
const KEY: Item = Echo(Type::Text);
const INDEX: Item = Partition;
const NAME: Item = Topic(Type::Text);
const ID: Item = Topic(Type::Fixed(16));
/// The partitions of a topic, each with its index and error code.
const PARTITIONS: Item = Each(&[INDEX, Code]);
/// The error code, message, type and name of a config resource.
const RESOURCE: Item = since(0, &[Code, NULL, Echo(Type::Fixed(1)), NAME]);
/// The index, offset, leader epoch, metadata and error code of committed offsets.
const OFFSETS: Item = Each(&[INDEX, NO_INT64, since(5, &[NO_INT32]), BLANK, Code]);

const fn since(from: i16, items: Template) -> Item {
    Versions(from, i16::MAX, items)
}

const fn until(to: i16, items: Template) -> Item {
    Versions(0, to, items)
}

/// The errors that Fetch reports for the request, not for its partitions.
pub(super) fn is_fetch_session_error(code: ErrorCode) -> bool {
    use ErrorCode::{FetchSessionIdNotFound, FetchSessionTopicIdError, InvalidFetchSessionEpoch};
    matches!(code, FetchSessionIdNotFound | FetchSessionTopicIdError | InvalidFetchSessionEpoch)
}

/// The errors that OffsetFetch reports for the group, not only for its partitions.
fn is_group_error(code: ErrorCode) -> bool {
    use ErrorCode::{TopicAuthorizationFailed, UnknownTopicId, UnknownTopicOrPartition, UnstableOffsetCommit};
    !matches!(code, TopicAuthorizationFailed | UnknownTopicId | UnknownTopicOrPartition | UnstableOffsetCommit)
}

pub(super) fn find(api: &str) -> Option<Template> {
    TEMPLATES.iter().find(|(name, _)| *name == api).map(|(_, template)| *template)
}

pub(super) fn reports_topics(template: Template) -> bool {
    contains(template, |item| matches!(item, Topic(_)))
}

pub(super) fn reports_partitions(template: Template) -> bool {
    contains(template, |item| matches!(item, Partition))
}

fn contains(template: Template, is_wanted: fn(&Item) -> bool) -> bool {
    template.iter().any(|item| match item {
        Each(inner) | EachNested(inner) | Versions(_, _, inner) => contains(inner, is_wanted),
        item => is_wanted(item),
    })
}

static TEMPLATES: &[(&str, Template)] = &[
    ("Produce", &[
        // base_offset, log_append_time_ms, log_start_offset, record_errors, error_message
        Each(&[until(12, &[NAME]), since(13, &[ID]), Each(&[
            INDEX, Code, NO_INT64, NO_INT64, since(5, &[NO_INT64]), since(8, &[Empty, NULL]),
        ])]),
        THROTTLE,
    ]),
    ("Fetch", &[
        // session_id
        THROTTLE, since(7, &[CodeIf(is_fetch_session_error), Int(4, 0)]),
        // high_watermark, last_stable_offset, log_start_offset, aborted_transactions,
        // preferred_read_replica, records
        Each(&[until(12, &[NAME]), since(13, &[ID]), Each(&[
            INDEX, Code, NO_INT64, NO_INT64, since(5, &[NO_INT64]), Empty, since(11, &[NO_INT32]), Empty,
        ])]),
    ]),
    ("ListOffsets", &[
        since(2, &[THROTTLE]),
        // old_style_offsets, timestamp, offset, leader_epoch
        Each(&[NAME, Each(&[
            INDEX, Code, until(0, &[Empty]), since(1, &[NO_INT64, NO_INT64]), since(4, &[NO_INT32]),
        ])]),
    ]),
    ("Metadata", &[
        since(3, &[THROTTLE]),
        // brokers, cluster_id, controller_id
        FromHandler, since(2, &[NULL]), since(1, &[NO_INT32]),
        // is_internal, partitions
        Each(&[Code, NAME, since(10, &[ID]), since(1, &[FALSE]), Empty, since(8, &[NO_OPERATIONS])]),
        Versions(8, 10, &[NO_OPERATIONS]),
        since(13, &[CodeIf(|code| code == ErrorCode::RebootstrapRequired)]),
    ]),
    ("OffsetCommit", &[since(3, &[THROTTLE]), Each(&[until(9, &[NAME]), since(10, &[ID]), PARTITIONS])]),
    ("OffsetFetch", &[
        since(3, &[THROTTLE]),
        until(7, &[Each(&[NAME, OFFSETS]), since(2, &[CodeIf(is_group_error)])]),
        since(8, &[Each(&[
            KEY, Each(&[until(9, &[NAME]), since(10, &[ID]), OFFSETS]), CodeIf(is_group_error),
        ])]),
    ]),
    ("FindCoordinator", &[
        since(1, &[THROTTLE]),
        // error_message, node_id, host, port
        until(3, &[Code, since(1, &[NULL]), NO_INT32, BLANK, NO_INT32]),
        since(4, &[Each(&[KEY, NO_INT32, BLANK, NO_INT32, Code, NULL])]),
    ]),
    // generation_id, protocol_type, protocol_name, leader, skip_assignment, member_id, members
    ("JoinGroup", &[
        since(2, &[THROTTLE]), Code, NO_INT32, until(6, &[BLANK]), since(7, &[NULL, NULL]), BLANK,
        since(9, &[FALSE]), BLANK, Empty,
    ]),
    ("Heartbeat", &[since(1, &[THROTTLE]), Code]),
    // members
    ("LeaveGroup", &[since(1, &[THROTTLE]), Code, since(3, &[Empty])]),
    // protocol_type, protocol_name, assignment
    ("SyncGroup", &[since(1, &[THROTTLE]), Code, since(5, &[NULL, NULL]), Empty]),
    // error_message, group_id, group_state, protocol_type, protocol_data, members
    ("DescribeGroups", &[
        since(1, &[THROTTLE]),
        Each(&[Code, since(6, &[NULL]), KEY, BLANK, BLANK, BLANK, Empty, since(3, &[NO_OPERATIONS])]),
    ]),
    ("ListGroups", &[since(1, &[THROTTLE]), Code, Empty]),
    ("SaslHandshake", &[Code, Empty]),
    ("ApiVersions", &[Code, Empty, since(1, &[THROTTLE])]),
    // topic_id, error_message, num_partitions, replication_factor, configs
    ("CreateTopics", &[
        since(2, &[THROTTLE]),
        Each(&[NAME, since(7, &[NO_UUID]), Code, since(1, &[NULL]), since(5, &[NO_INT32, NO_INT16, Empty])]),
    ]),
    ("DeleteTopics", &[since(1, &[THROTTLE]), Each(&[NAME, since(6, &[ID]), Code, since(5, &[NULL])])]),
    // low_watermark
    ("DeleteRecords", &[THROTTLE, Each(&[NAME, Each(&[INDEX, NO_INT64, Code])])]),
    // producer_id, producer_epoch, and the same of an ongoing transaction
    ("InitProducerId", &[THROTTLE, Code, NO_INT64, NO_INT16, since(6, &[NO_INT64, NO_INT16])]),
    // leader_epoch, end_offset
    ("OffsetForLeaderEpoch", &[
        since(2, &[THROTTLE]), Each(&[NAME, Each(&[Code, INDEX, since(1, &[NO_INT32]), NO_INT64])]),
    ]),
    ("AddPartitionsToTxn", &[
        THROTTLE,
        until(3, &[Each(&[NAME, PARTITIONS])]),
        since(4, &[Code, Each(&[KEY, Each(&[NAME, PARTITIONS])])]),
    ]),
    ("AddOffsetsToTxn", &[THROTTLE, Code]),
    // producer_id, producer_epoch
    ("EndTxn", &[THROTTLE, Code, since(5, &[NO_INT64, NO_INT16])]),
    // producer_id
    ("WriteTxnMarkers", &[Each(&[Echo(Type::Fixed(8)), Each(&[NAME, PARTITIONS])])]),
    ("TxnOffsetCommit", &[THROTTLE, Each(&[until(5, &[NAME]), since(6, &[ID]), PARTITIONS])]),
    ("DescribeAcls", &[THROTTLE, Code, NULL, Empty]),
    ("CreateAcls", &[THROTTLE, Each(&[Code, NULL])]),
    // matching_acls
    ("DeleteAcls", &[THROTTLE, Each(&[Code, NULL, Empty])]),
    // configs
    ("DescribeConfigs", &[THROTTLE, Each(&[RESOURCE, Empty])]),
    ("AlterConfigs", &[THROTTLE, Each(&[RESOURCE])]),
    ("AlterReplicaLogDirs", &[THROTTLE, EachNested(&[NAME, PARTITIONS])]),
    // log_dir, topics
    ("DescribeLogDirs", &[THROTTLE, until(2, &[One(&[Code, BLANK, Empty])]), since(3, &[Code, Empty])]),
    // error_message, auth_bytes, session_lifetime_ms
    ("SaslAuthenticate", &[Code, NULL, Empty, since(1, &[Int(8, 0)])]),
    ("CreatePartitions", &[THROTTLE, Each(&[NAME, Code, NULL])]),
    // owner, requester, issue, expiry and maximum timestamps, token_id, hmac
    ("CreateDelegationToken", &[
        Code, BLANK, BLANK, since(3, &[BLANK, BLANK]), NO_INT64, NO_INT64, NO_INT64, BLANK, Empty, THROTTLE,
    ]),
    ("RenewDelegationToken", &[Code, NO_INT64, THROTTLE]),
    ("ExpireDelegationToken", &[Code, NO_INT64, THROTTLE]),
    ("DescribeDelegationToken", &[Code, Empty, THROTTLE]),
    ("DeleteGroups", &[THROTTLE, Each(&[KEY, Code, since(3, &[NULL])])]),
    ("ElectLeaders", &[THROTTLE, since(1, &[Code]), Each(&[NAME, Each(&[INDEX, Code, NULL])])]),
    ("IncrementalAlterConfigs", &[THROTTLE, Each(&[RESOURCE])]),
    // allow_replication_factor_change
    ("AlterPartitionReassignments", &[
        THROTTLE, since(1, &[Int(1, 1)]), Code, NULL, Each(&[NAME, Each(&[INDEX, Code, NULL])]),
    ]),
    ("ListPartitionReassignments", &[THROTTLE, Code, NULL, Empty]),
    ("OffsetDelete", &[Code, THROTTLE, Each(&[NAME, PARTITIONS])]),
    ("DescribeClientQuotas", &[THROTTLE, Code, NULL, Empty]),
    // The entity's type and name.
    ("AlterClientQuotas", &[THROTTLE, Each(&[Code, NULL, Each(&[KEY, EchoLast(Type::Text)])])]),
    ("DescribeUserScramCredentials", &[THROTTLE, Code, NULL, Each(&[KEY, Code, NULL, Empty])]),
    ("AlterUserScramCredentials", &[THROTTLE, EachOfAll(&[KEY, Code, NULL])]),
    // error_message, topics, nodes
    ("DescribeQuorum", &[Code, since(2, &[NULL]), Empty, since(2, &[Empty])]),
    ("UpdateFeatures", &[THROTTLE, Code, NULL, until(1, &[Empty])]),
    // endpoint_type, cluster_id, controller_id, brokers
    ("DescribeCluster", &[
        THROTTLE, Code, NULL, since(1, &[Int(1, 1)]), BLANK, NO_INT32, Empty, NO_OPERATIONS,
    ]),
    // error_message, active_producers
    ("DescribeProducers", &[THROTTLE, Each(&[NAME, Each(&[INDEX, Code, NULL, Empty])])]),
    ("UnregisterBroker", &[THROTTLE, Code, NULL]),
    // state, timeout_ms, start_time_ms, producer_id, producer_epoch, topics
    ("DescribeTransactions", &[
        THROTTLE, Each(&[Code, KEY, BLANK, Int(4, 0), Int(8, 0), NO_INT64, NO_INT16, Empty]),
    ]),
    // unknown_state_filters, transaction_states
    ("ListTransactions", &[THROTTLE, Code, Empty, Empty]),
    // error_message, member_id, member_epoch, heartbeat_interval_ms, assignment
    ("ConsumerGroupHeartbeat", &[THROTTLE, Code, NULL, NULL, Int(4, 0), Int(4, 0), NO_STRUCT]),
    // error_message, group_id, group_state, group_epoch, assignment_epoch, assignor_name, members
    ("ConsumerGroupDescribe", &[
        THROTTLE, Each(&[Code, NULL, KEY, BLANK, Int(4, 0), Int(4, 0), BLANK, Empty, NO_OPERATIONS]),
    ]),
    // client_instance_id, subscription_id, accepted_compression_types, push_interval_ms,
    // telemetry_max_bytes, delta_temporality, requested_metrics
    ("GetTelemetrySubscriptions", &[
        THROTTLE, Code, NO_UUID, Int(4, 0), Empty, Int(4, 0), Int(4, 0), FALSE, Empty,
    ]),
    ("PushTelemetry", &[THROTTLE, Code]),
    ("ListConfigResources", &[THROTTLE, Code, Empty]),
    // topic_id, is_internal, partitions, next_cursor
    ("DescribeTopicPartitions", &[
        THROTTLE, Each(&[Code, NAME, NO_UUID, FALSE, Empty, NO_OPERATIONS]), NO_STRUCT,
    ]),
    ("ShareGroupHeartbeat", &[THROTTLE, Code, NULL, NULL, Int(4, 0), Int(4, 0), NO_STRUCT]),
    ("ShareGroupDescribe", &[
        THROTTLE, Each(&[Code, NULL, KEY, BLANK, Int(4, 0), Int(4, 0), BLANK, Empty, NO_OPERATIONS]),
    ]),
    // error_message, acquisition_lock_timeout_ms, responses, node_endpoints
    ("ShareFetch", &[THROTTLE, Code, NULL, Int(4, 0), Empty, Empty]),
    ("ShareAcknowledge", &[THROTTLE, Code, NULL, since(2, &[Int(4, 0)]), Empty, Empty]),
    ("AddRaftVoter", &[THROTTLE, Code, NULL]),
    ("RemoveRaftVoter", &[THROTTLE, Code, NULL]),
    // error_message, member_id, member_epoch, heartbeat_interval_ms, two more settings, status,
    // three task lists, topology_description_required, endpoint epoch, endpoints
    ("StreamsGroupHeartbeat", &[
        THROTTLE, Code, NULL, BLANK, Int(4, 0), Int(4, 0), until(0, &[Int(4, 0)]), Int(4, 0),
        since(1, &[NO_INT64]), Empty, NO_ARRAY, NO_ARRAY, NO_ARRAY, since(1, &[FALSE]), Int(4, 0), NO_ARRAY,
    ]),
    // error_message, group_id, group_state, group_epoch, assignment_epoch, topology, members,
    // topology_description with its status, assignor_name
    ("StreamsGroupDescribe", &[THROTTLE, Each(&[
        Code, NULL, KEY, BLANK, Int(4, 0), Int(4, 0), NO_STRUCT, Empty, NO_OPERATIONS,
        since(1, &[NO_STRUCT, Int(1, 0), NULL]),
    ])]),
    // topics, error_code, error_message
    ("DescribeShareGroupOffsets", &[THROTTLE, Each(&[KEY, Empty, Code, NULL])]),
    ("AlterShareGroupOffsets", &[THROTTLE, Code, NULL, Empty]),
    ("DeleteShareGroupOffsets", &[THROTTLE, Code, NULL, Empty]),
    ("StreamsGroupTopologyDescriptionUpdate", &[THROTTLE, Code, NULL]),
    ("UnregisterController", &[THROTTLE, Code, NULL]),
];
