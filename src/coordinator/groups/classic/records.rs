//! Type 2: a group of the classic protocol. Version 4 is version 3 in the flexible encoding.

use bytes::Bytes;
use highwater_types::Timestamp;
use highwater_types::wire::{StructReader, wire_structs};

use crate::groups::record_codec::RecordValue;
use crate::{InstanceId, MemberId};

wire_structs! {
    /// A classic group as of its last completed rebalance (Kafka's `GroupMetadataValue`).
    struct ClassicGroupValue {
        protocol_type: String,
        generation: i32,
        protocol: Option<String>,
        leader: Option<MemberId>,
        /// The time of the last state transition.
        current_state_timestamp: Timestamp [2..] = Timestamp::NONE,
        members: Vec<ClassicGroupMember>,
    }

    struct ClassicGroupMember {
        member_id: MemberId,
        group_instance_id: Option<InstanceId> [3..],
        client_id: String,
        client_host: String,
        /// Equals the session timeout if the record has none.
        rebalance_timeout_ms: i32 [1..] = -1,
        session_timeout_ms: i32,
        /// The metadata for the selected protocol. Never a slice of a request frame.
        subscription: Bytes,
        /// The assignment as the leader sent it. Never a slice of a request frame.
        assignment: Bytes,
    }
}

impl RecordValue for ClassicGroupValue {
    const NEWEST: i16 = 4;
    const FIRST_FLEXIBLE: i16 = 4;

    fn version(&self) -> i16 {
        3
    }

    fn finish_reading(&mut self, _: i16, _: &mut StructReader<'_>) {
        for member in &mut self.members {
            if member.rebalance_timeout_ms == -1 {
                member.rebalance_timeout_ms = member.session_timeout_ms;
            }
        }
    }
}
