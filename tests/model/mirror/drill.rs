//! A failover that is undone. No consumer of the standby's own records may skip the primary's.

use highwater_records::builder::BatchTemplate;

use super::side::poll;
use super::writes::Write;
use super::{PLAIN, Pair, Role};
use crate::client::data::{self, Acks, EARLIEST, Isolation};
use crate::client::{admin, coordinators, share_offsets};
use crate::node::Node;
use crate::support::scheduling::{Message, encode};
use crate::trace;

/// What happens to [`PLAIN`] on the promoted standby, after it has taken a record.
#[derive(Clone, Copy, Debug)]
pub(super) enum Change {
    Nothing,
    DeleteRecords,
    AddPartition,
    DeleteTopic,
}

impl Change {
    pub(super) const ALL: [Self; 5] =
        [Self::Nothing, Self::Nothing, Self::DeleteRecords, Self::AddPartition, Self::DeleteTopic];
}

/// A record that is no part of the history, and a group and a queue that have consumed it.
struct OwnRecord {
    epoch: i32,
    offset: i64,
    group: String,
    queue: String,
}

impl Pair {
    pub(super) fn drill(&mut self, change: Change) {
        self.heal(Role::Standby);
        self.heal(Role::Primary);
        self.run_with_crashes("stop --force");
        let name = self.below(1 << 30);
        let node = &mut self.standby.node;
        let own = OwnRecord::produce_and_consume(node, name);
        match change {
            Change::Nothing => {}
            Change::DeleteRecords => _ = data::delete_records(node, PLAIN, own.offset + 1).unwrap(),
            Change::AddPartition => admin::add_partition(node, PLAIN.topic).unwrap(),
            Change::DeleteTopic => admin::delete_topic(node, PLAIN.topic).unwrap(),
        }
        self.write(Write::Produce(PLAIN));
        self.primary.connect();
        self.run_with_crashes("start --truncate");
        self.audit();
        let is_replaced = matches!(change, Change::AddPartition | Change::DeleteTopic);
        own.check_positions(&mut self.standby.node, is_replaced);
        trace::cover("failovers that were undone");
    }
}

impl OwnRecord {
    fn produce_and_consume(node: &mut Node, name: usize) -> Self {
        let message = Message { timestamp: node.now_ms(), ..Message::new("unrecorded") };
        let batch = bytes::Bytes::from(encode(&[message], BatchTemplate::default()));
        let offset = poll(|| data::produce(node, PLAIN, batch.clone(), Acks::All, None));
        let [group, queue] = ["group", "queue"].map(|kind| format!("{kind}-{name}"));
        poll(|| coordinators::create_group_topics(node));
        poll(|| coordinators::commit_offset(node, &group, PLAIN, offset + 1));
        poll(|| share_offsets::alter(node, &queue, PLAIN, offset + 1));
        Self { epoch: poll(|| data::leader_epoch(node, PLAIN)), offset, group, queue }
    }

    fn check_positions(&self, node: &mut Node, is_replaced: bool) {
        let Self { epoch, offset, group, queue } = self;
        // Clients ignore metadata with a lower epoch than they know.
        let current = poll(|| data::leader_epoch(node, PLAIN));
        assert!(current >= *epoch, "epoch {current} follows {epoch}");
        let start = poll(|| data::list_offset(node, PLAIN, EARLIEST, Isolation::ReadUncommitted));
        // A consumer whose position is not above the log start offset has nothing to skip.
        if *offset < start {
            return;
        }
        let mut positions = vec![
            poll(|| coordinators::fetch_offsets(node, group, PLAIN.topic, 1)?.remove(0)),
            poll(|| share_offsets::describe(node, queue, PLAIN.topic, 1)?.remove(0)),
        ];
        // A deletion takes the offsets with it, and running consumers must be restarted.
        positions.extend((!is_replaced).then(|| poll(|| data::end_of_epoch(node, PLAIN, *epoch))));
        let safe = if is_replaced { -1 } else { 0 }..=*offset;
        assert!(positions.iter().all(|at| safe.contains(at)), "{positions:?} are not in {safe:?}");
    }
}
