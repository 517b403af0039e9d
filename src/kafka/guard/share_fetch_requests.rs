//! The layouts of the requests with which share consumers acquire and acknowledge records.

use super::requests::{BYTE, INT32, UUID};
use super::schema::Kind::{Fixed, List, Structs, Text};
use super::schema::{Field, always, since};

const TOPICS: &[Field] = &[
    always(UUID),                       // topic_id
    always(Structs(&[                   // partitions
        always(INT32),                  // partition_index
        always(Structs(&[               // acknowledgement_batches
            always(Fixed(8)),           // first_offset
            always(Fixed(8)),           // last_offset
            always(List(&BYTE)),        // acknowledge_types
        ])),
    ])),
];

/// ShareFetch (78).
pub(crate) static SHARE_FETCH: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // share_session_epoch
    always(INT32),                      // max_wait_ms
    always(INT32),                      // min_bytes
    always(INT32),                      // max_bytes
    always(INT32),                      // max_records
    always(INT32),                      // batch_size
    since(2, BYTE),                     // share_acquire_mode
    since(2, BYTE),                     // is_renew_ack
    always(Structs(TOPICS)),            // topics
    always(Structs(&[                   // forgotten_topics_data
        always(UUID),                   // topic_id
        always(List(&INT32)),           // partitions
    ])),
];

/// ShareAcknowledge (79).
pub(crate) static SHARE_ACKNOWLEDGE: &[Field] = &[
    always(Text),                       // group_id
    always(Text),                       // member_id
    always(INT32),                      // share_session_epoch
    since(2, BYTE),                     // is_renew_ack
    always(Structs(TOPICS)),            // topics
];
