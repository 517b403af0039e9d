//! The layout of each request body, field by field in wire order (Kafka's `*Request.json`).

use super::schema::Kind::{Blob, Fixed, List, Optional, Structs, Text};
use super::schema::{Field, Kind, always, between, since, until};

pub(super) const BYTE: Kind = Fixed(1);
pub(super) const INT16: Kind = Fixed(2);
pub(super) const INT32: Kind = Fixed(4);
const INT64: Kind = Fixed(8);
pub(super) const UUID: Kind = Fixed(16);

/// Produce (0). `codec::produce` parses it; this layout is only for measuring.
pub static PRODUCE: &[Field] = &[
    always(Text),                       // transactional_id
    always(INT16),                      // acks
    always(INT32),                      // timeout_ms
    always(Structs(&[                   // topic_data
        until(12, Text),                // name
        since(13, UUID),                // topic_id
        always(Structs(&[               // partition_data
            always(INT32),              // index
            always(Blob),               // records
        ])),
    ])),
];

/// Fetch (1).
pub static FETCH: &[Field] = &[
    until(14, INT32),                   // replica_id
    always(INT32),                      // max_wait_ms
    always(INT32),                      // min_bytes
    always(INT32),                      // max_bytes
    always(BYTE),                       // isolation_level
    since(7, INT32),                    // session_id
    since(7, INT32),                    // session_epoch
    always(Structs(&[                   // topics
        until(12, Text),                // topic
        since(13, UUID),                // topic_id
        always(Structs(&[               // partitions
            always(INT32),              // partition
            since(9, INT32),            // current_leader_epoch
            always(INT64),              // fetch_offset
            since(12, INT32),           // last_fetched_epoch
            since(5, INT64),            // log_start_offset
            always(INT32),              // partition_max_bytes
        ])),
    ])),
    since(7, Structs(&[                 // forgotten_topics_data
        until(12, Text),                // topic
        since(13, UUID),                // topic_id
        always(List(&INT32)),           // partitions
    ])),
    since(11, Text),                    // rack_id
];

/// ListOffsets (2).
pub static LIST_OFFSETS: &[Field] = &[
    always(INT32),                      // replica_id
    since(2, BYTE),                     // isolation_level
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            since(4, INT32),            // current_leader_epoch
            always(INT64),              // timestamp
            until(0, INT32),            // max_num_offsets
        ])),
    ])),
    since(10, INT32),                   // timeout_ms
];

/// Metadata (3).
pub static METADATA: &[Field] = &[
    always(Structs(&[                   // topics
        since(10, UUID),                // topic_id
        always(Text),                   // name
    ])),
    since(4, BYTE),                     // allow_auto_topic_creation
    between(8, 10, BYTE),               // include_cluster_authorized_operations
    since(8, BYTE),                     // include_topic_authorized_operations
];

/// OffsetCommit (8).
pub static OFFSET_COMMIT: &[Field] = &[
    always(Text),                       // group_id
    since(1, INT32),                    // generation_id_or_member_epoch
    since(1, Text),                     // member_id
    since(7, Text),                     // group_instance_id
    between(2, 4, INT64),               // retention_time_ms
    always(Structs(&[                   // topics
        until(9, Text),                 // name
        since(10, UUID),                // topic_id
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            always(INT64),              // committed_offset
            since(6, INT32),            // committed_leader_epoch
            between(1, 1, INT64),       // commit_timestamp
            always(Text),               // committed_metadata
        ])),
    ])),
];

/// OffsetFetch (9).
pub static OFFSET_FETCH: &[Field] = &[
    until(7, Text),                     // group_id
    until(7, Structs(&[                 // topics
        always(Text),                   // name
        always(List(&INT32)),           // partition_indexes
    ])),
    since(8, Structs(&[                 // groups
        always(Text),                   // group_id
        since(9, Text),                 // member_id
        since(9, INT32),                // member_epoch
        always(Structs(&[               // topics
            until(9, Text),             // name
            since(10, UUID),            // topic_id
            always(List(&INT32)),       // partition_indexes
        ])),
    ])),
    since(7, BYTE),                     // require_stable
];

/// FindCoordinator (10).
pub static FIND_COORDINATOR: &[Field] = &[
    until(3, Text),                     // key
    since(1, BYTE),                     // key_type
    since(4, List(&Text)),              // coordinator_keys
];

/// JoinGroup (11).
pub static JOIN_GROUP: &[Field] = &[
    always(Text),                       // group_id
    always(INT32),                      // session_timeout_ms
    since(1, INT32),                    // rebalance_timeout_ms
    always(Text),                       // member_id
    since(5, Text),                     // group_instance_id
    always(Text),                       // protocol_type
    always(Structs(&[                   // protocols
        always(Text),                   // name
        always(Blob),                   // metadata
    ])),
    since(8, Text),                     // reason
];

/// Heartbeat (12).
pub static HEARTBEAT: &[Field] = &[
    always(Text),                       // group_id
    always(INT32),                      // generation_id
    always(Text),                       // member_id
    since(3, Text),                     // group_instance_id
];

/// LeaveGroup (13).
pub static LEAVE_GROUP: &[Field] = &[
    always(Text),                       // group_id
    until(2, Text),                     // member_id
    since(3, Structs(&[                 // members
        always(Text),                   // member_id
        always(Text),                   // group_instance_id
        since(5, Text),                 // reason
    ])),
];

/// SyncGroup (14).
pub static SYNC_GROUP: &[Field] = &[
    always(Text),                       // group_id
    always(INT32),                      // generation_id
    always(Text),                       // member_id
    since(3, Text),                     // group_instance_id
    since(5, Text),                     // protocol_type
    since(5, Text),                     // protocol_name
    always(Structs(&[                   // assignments
        always(Text),                   // member_id
        always(Blob),                   // assignment
    ])),
];

/// DescribeGroups (15).
pub static DESCRIBE_GROUPS: &[Field] = &[
    always(List(&Text)),                // groups
    since(3, BYTE),                     // include_authorized_operations
];

/// ListGroups (16).
pub static LIST_GROUPS: &[Field] = &[
    since(4, List(&Text)),              // states_filter
    since(5, List(&Text)),              // types_filter
];

/// ApiVersions (18).
pub static API_VERSIONS: &[Field] = &[
    since(3, Text),                     // client_software_name
    since(3, Text),                     // client_software_version
    since(5, Text),                     // cluster_id
    since(5, INT32),                    // node_id
];

/// CreateTopics (19).
pub static CREATE_TOPICS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(INT32),                  // num_partitions
        always(INT16),                  // replication_factor
        always(Structs(&[               // assignments
            always(INT32),              // partition_index
            always(List(&INT32)),       // broker_ids
        ])),
        always(Structs(&[               // configs
            always(Text),               // name
            always(Text),               // value
        ])),
    ])),
    always(INT32),                      // timeout_ms
    since(1, BYTE),                     // validate_only
];

/// DeleteTopics (20).
pub static DELETE_TOPICS: &[Field] = &[
    since(6, Structs(&[                 // topics
        always(Text),                   // name
        always(UUID),                   // topic_id
    ])),
    until(5, List(&Text)),              // topic_names
    always(INT32),                      // timeout_ms
];

/// DeleteRecords (21).
pub static DELETE_RECORDS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            always(INT64),              // offset
        ])),
    ])),
    always(INT32),                      // timeout_ms
];

/// InitProducerId (22).
pub static INIT_PRODUCER_ID: &[Field] = &[
    always(Text),                       // transactional_id
    always(INT32),                      // transaction_timeout_ms
    since(3, INT64),                    // producer_id
    since(3, INT16),                    // producer_epoch
    since(6, BYTE),                     // enable_2pc
    since(6, BYTE),                     // keep_prepared_txn
];

/// OffsetForLeaderEpoch (23).
pub static OFFSET_FOR_LEADER_EPOCH: &[Field] = &[
    since(3, INT32),                    // replica_id
    always(Structs(&[                   // topics
        always(Text),                   // topic
        always(Structs(&[               // partitions
            always(INT32),              // partition
            since(2, INT32),            // current_leader_epoch
            always(INT32),              // leader_epoch
        ])),
    ])),
];

/// AddPartitionsToTxn (24).
pub static ADD_PARTITIONS_TO_TXN: &[Field] = &[
    since(4, Structs(&[                 // transactions
        always(Text),                   // transactional_id
        always(INT64),                  // producer_id
        always(INT16),                  // producer_epoch
        always(BYTE),                   // verify_only
        always(Structs(&[               // topics
            always(Text),               // name
            always(List(&INT32)),       // partitions
        ])),
    ])),
    until(3, Text),                     // v3_and_below_transactional_id
    until(3, INT64),                    // v3_and_below_producer_id
    until(3, INT16),                    // v3_and_below_producer_epoch
    until(3, Structs(&[                 // v3_and_below_topics
        always(Text),                   // name
        always(List(&INT32)),           // partitions
    ])),
];

/// AddOffsetsToTxn (25).
pub static ADD_OFFSETS_TO_TXN: &[Field] = &[
    always(Text),                       // transactional_id
    always(INT64),                      // producer_id
    always(INT16),                      // producer_epoch
    always(Text),                       // group_id
];

/// EndTxn (26).
pub static END_TXN: &[Field] = &[
    always(Text),                       // transactional_id
    always(INT64),                      // producer_id
    always(INT16),                      // producer_epoch
    always(BYTE),                       // committed
];

/// WriteTxnMarkers (27).
pub static WRITE_TXN_MARKERS: &[Field] = &[
    always(Structs(&[                   // markers
        always(INT64),                  // producer_id
        always(INT16),                  // producer_epoch
        always(BYTE),                   // transaction_result
        always(Structs(&[               // topics
            always(Text),               // name
            always(List(&INT32)),       // partition_indexes
        ])),
        always(INT32),                  // coordinator_epoch
        since(2, BYTE),                 // transaction_version
    ])),
];

/// TxnOffsetCommit (28).
pub static TXN_OFFSET_COMMIT: &[Field] = &[
    always(Text),                       // transactional_id
    always(Text),                       // group_id
    always(INT64),                      // producer_id
    always(INT16),                      // producer_epoch
    since(3, INT32),                    // generation_id
    since(3, Text),                     // member_id
    since(3, Text),                     // group_instance_id
    always(Structs(&[                   // topics
        until(5, Text),                 // name
        since(6, UUID),                 // topic_id
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            always(INT64),              // committed_offset
            since(2, INT32),            // committed_leader_epoch
            always(Text),               // committed_metadata
        ])),
    ])),
];

/// DescribeConfigs (32).
pub static DESCRIBE_CONFIGS: &[Field] = &[
    always(Structs(&[                   // resources
        always(BYTE),                   // resource_type
        always(Text),                   // resource_name
        always(List(&Text)),            // configuration_keys
    ])),
    since(1, BYTE),                     // include_synonyms
    since(3, BYTE),                     // include_documentation
];

/// AlterConfigs (33).
pub static ALTER_CONFIGS: &[Field] = &[
    always(Structs(&[                   // resources
        always(BYTE),                   // resource_type
        always(Text),                   // resource_name
        always(Structs(&[               // configs
            always(Text),               // name
            always(Text),               // value
        ])),
    ])),
    always(BYTE),                       // validate_only
];

/// AlterReplicaLogDirs (34).
pub static ALTER_REPLICA_LOG_DIRS: &[Field] = &[
    always(Structs(&[                   // dirs
        always(Text),                   // path
        always(Structs(&[               // topics
            always(Text),               // name
            always(List(&INT32)),       // partitions
        ])),
    ])),
];

/// DescribeLogDirs (35).
pub static DESCRIBE_LOG_DIRS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // topic
        always(List(&INT32)),           // partitions
    ])),
];

/// CreatePartitions (37).
pub static CREATE_PARTITIONS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(INT32),                  // count
        always(Structs(&[               // assignments
            always(List(&INT32)),       // broker_ids
        ])),
    ])),
    always(INT32),                      // timeout_ms
    always(BYTE),                       // validate_only
];

/// DeleteGroups (42).
pub static DELETE_GROUPS: &[Field] = &[
    always(List(&Text)),                // groups_names
];

/// ElectLeaders (43).
pub static ELECT_LEADERS: &[Field] = &[
    since(1, BYTE),                     // election_type
    always(Structs(&[                   // topic_partitions
        always(Text),                   // topic
        always(List(&INT32)),           // partitions
    ])),
    always(INT32),                      // timeout_ms
];

/// IncrementalAlterConfigs (44).
pub static INCREMENTAL_ALTER_CONFIGS: &[Field] = &[
    always(Structs(&[                   // resources
        always(BYTE),                   // resource_type
        always(Text),                   // resource_name
        always(Structs(&[               // configs
            always(Text),               // name
            always(BYTE),               // config_operation
            always(Text),               // value
        ])),
    ])),
    always(BYTE),                       // validate_only
];

/// AlterPartitionReassignments (45).
pub static ALTER_PARTITION_REASSIGNMENTS: &[Field] = &[
    always(INT32),                      // timeout_ms
    since(1, BYTE),                     // allow_replication_factor_change
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            always(List(&INT32)),       // replicas
        ])),
    ])),
];

/// ListPartitionReassignments (46).
pub static LIST_PARTITION_REASSIGNMENTS: &[Field] = &[
    always(INT32),                      // timeout_ms
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(List(&INT32)),           // partition_indexes
    ])),
];

/// OffsetDelete (47).
pub static OFFSET_DELETE: &[Field] = &[
    always(Text),                       // group_id
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
        ])),
    ])),
];

/// DescribeCluster (60).
pub static DESCRIBE_CLUSTER: &[Field] = &[
    always(BYTE),                       // include_cluster_authorized_operations
    since(1, BYTE),                     // endpoint_type
    since(2, BYTE),                     // include_fenced_brokers
];

/// DescribeProducers (61).
pub static DESCRIBE_PRODUCERS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // name
        always(List(&INT32)),           // partition_indexes
    ])),
];

/// DescribeTransactions (65).
pub static DESCRIBE_TRANSACTIONS: &[Field] = &[
    always(List(&Text)),                // transactional_ids
];

/// ListTransactions (66).
pub static LIST_TRANSACTIONS: &[Field] = &[
    always(List(&Text)),                // state_filters
    always(List(&INT64)),               // producer_id_filters
    since(1, INT64),                    // duration_filter
    since(2, Text),                     // transactional_id_pattern
];

/// ConsumerGroupHeartbeat (68).
pub static CONSUMER_GROUP_HEARTBEAT: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // member_epoch
    always(Text),                       // instance_id
    always(Text),                       // rack_id
    always(INT32),                      // rebalance_timeout_ms
    always(List(&Text)),                // subscribed_topic_names
    since(1, Text),                     // subscribed_topic_regex
    always(Text),                       // server_assignor
    always(Structs(&[                   // topic_partitions
        always(UUID),                   // topic_id
        always(List(&INT32)),           // partitions
    ])),
];

/// ConsumerGroupDescribe (69).
pub static CONSUMER_GROUP_DESCRIBE: &[Field] = &[
    always(List(&Text)),                // group_ids
    always(BYTE),                       // include_authorized_operations
];

/// ListConfigResources (74).
pub static LIST_CONFIG_RESOURCES: &[Field] = &[
    since(1, List(&BYTE)),              // resource_types
];

/// DescribeTopicPartitions (75).
pub static DESCRIBE_TOPIC_PARTITIONS: &[Field] = &[
    always(Structs(&[                   // topics
        always(Text),                   // name
    ])),
    always(INT32),                      // response_partition_limit
    always(Optional(&[                  // cursor
        always(Text),                   // topic_name
        always(INT32),                  // partition_index
    ])),
];
