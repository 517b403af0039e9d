//! The layouts of the requests about streams groups.

use super::requests::{BYTE, INT16, INT32};
use super::schema::Kind::{Fixed, List, Optional, Structs, Text};
use super::schema::{Field, always, since};

/// StreamsGroupHeartbeat (88).
pub(crate) static STREAMS_GROUP_HEARTBEAT: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // member_epoch
    always(INT32),                      // endpoint_information_epoch
    always(Text),                       // instance_id
    always(Text),                       // rack_id
    always(INT32),                      // rebalance_timeout_ms
    always(Optional(&[                  // topology
        always(INT32),                  // epoch
        always(Structs(SUBTOPOLOGY)),   // subtopologies
    ])),
    always(Structs(TASK_IDS)),          // active_tasks
    always(Structs(TASK_IDS)),          // standby_tasks
    always(Structs(TASK_IDS)),          // warmup_tasks
    always(Text),                       // process_id
    always(Optional(&[                  // user_endpoint
        always(Text),                   // host
        always(INT16),                  // port
    ])),
    always(Structs(KEY_VALUE)),         // client_tags
    always(Structs(TASK_OFFSET)),       // task_offsets
    always(Structs(TASK_OFFSET)),       // task_end_offsets
    always(BYTE),                       // shutdown_application
];

const SUBTOPOLOGY: &[Field] = &[
    always(Text),                       // subtopology_id
    always(List(&Text)),                // source_topics
    always(List(&Text)),                // source_topic_regex
    always(Structs(TOPIC_INFO)),        // state_changelog_topics
    always(List(&Text)),                // repartition_sink_topics
    always(Structs(TOPIC_INFO)),        // repartition_source_topics
    always(Structs(&[                   // copartition_groups
        always(List(&INT16)),           // source_topics
        always(List(&INT16)),           // source_topic_regex
        always(List(&INT16)),           // repartition_source_topics
    ])),
];

const TOPIC_INFO: &[Field] = &[
    always(Text),                       // name
    always(INT32),                      // partitions
    always(INT16),                      // replication_factor
    always(Structs(KEY_VALUE)),         // topic_configs
];

const KEY_VALUE: &[Field] = &[
    always(Text),                       // key
    always(Text),                       // value
];

const TASK_IDS: &[Field] = &[
    always(Text),                       // subtopology_id
    always(List(&INT32)),               // partitions
];

const TASK_OFFSET: &[Field] = &[
    always(Text),                       // subtopology_id
    always(INT32),                      // partition
    always(Fixed(8)),                   // offset
];

/// StreamsGroupDescribe (89).
pub(crate) static STREAMS_GROUP_DESCRIBE: &[Field] = &[
    always(List(&Text)),                // group_ids
    always(BYTE),                       // include_authorized_operations
    since(1, BYTE),                     // include_topology_description
];

/// StreamsGroupTopologyDescriptionUpdate (93).
///
/// `Kind` cannot express a nested struct that is not nullable, so such a struct is listed as its
/// fields and an empty section of tagged fields. The schema defines no tags, and the handler does
/// not decode the description.
pub(crate) static STREAMS_GROUP_TOPOLOGY_DESCRIPTION_UPDATE: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // topology_epoch
    always(Structs(&[                   // topology_description.subtopologies
        always(Text),                   // subtopology_id
        always(Structs(&[               // nodes
            NAME, NODE_TYPE, NAMES, NAME, NAMES, NAMES,
        ])),
    ])),
    always(Structs(&[                   // topology_description.global_stores
        NAME, NODE_TYPE, NAMES, NAME, NAMES, NAMES, NO_TAGS, // source
        NAME, NODE_TYPE, NAMES, NAME, NAMES, NAMES, NO_TAGS, // processor
    ])),
    NO_TAGS,
];

// A node has a name, a type, source topics, a sink topic, stores and successors.
const NAME: Field = always(Text);
const NAMES: Field = always(List(&Text));
const NODE_TYPE: Field = always(BYTE);
const NO_TAGS: Field = always(BYTE);
