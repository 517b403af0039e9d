//! The layouts of the requests for share group membership and administration.

use super::requests::{BYTE, INT32};
use super::schema::Kind::{Fixed, List, Structs, Text};
use super::schema::{Field, always};

/// ShareGroupHeartbeat (76).
pub(crate) static SHARE_GROUP_HEARTBEAT: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // member_epoch
    always(Text),                       // rack_id
    always(List(&Text)),                // subscribed_topic_names
];

/// ShareGroupDescribe (77).
pub(crate) static SHARE_GROUP_DESCRIBE: &[Field] = &[
    always(List(&Text)),                // group_ids
    always(BYTE),                       // include_authorized_operations
];

/// DescribeShareGroupOffsets (90).
pub(crate) static DESCRIBE_SHARE_GROUP_OFFSETS: &[Field] = &[
    always(Structs(&[                   // groups
        always(Text),                   // group_id
        always(Structs(&[               // topics
            always(Text),               // topic_name
            always(List(&INT32)),       // partitions
        ])),
    ])),
];

/// AlterShareGroupOffsets (91).
pub(crate) static ALTER_SHARE_GROUP_OFFSETS: &[Field] = &[
    always(Text),                       // group_id
    always(Structs(&[                   // topics
        always(Text),                   // topic_name
        always(Structs(&[               // partitions
            always(INT32),              // partition_index
            always(Fixed(8)),           // start_offset
        ])),
    ])),
];

/// DeleteShareGroupOffsets (92).
pub(crate) static DELETE_SHARE_GROUP_OFFSETS: &[Field] = &[
    always(Text),                       // group_id
    always(Structs(&[                   // topics
        always(Text),                   // topic_name
    ])),
];
