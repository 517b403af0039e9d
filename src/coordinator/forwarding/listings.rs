//! Lists the groups or the transactions of one shard. The broker that asks applies the ACLs.

use bytes::Bytes;
use highwater_types::wire::{StructWriter, Wire, wire_structs};
use highwater_types::{Offset, PartitionIndex};

use super::{Decoder, Encoder};
use crate::groups::{GroupShard, GroupSummary};
use crate::machine::Machine;
use crate::runtime::ShardView;
use crate::transactions::{
    ListFilter, Transaction, TransactionDescription, TransactionShard, TransactionState,
    for_each_listed,
};

/// A request for the rows of a shard, which are encoded one after the other.
pub trait Listing: Wire + Send + 'static {
    type Machine: Machine;
    type Row;

    fn encode_rows(&self, shard: &ShardView<'_, Self::Machine>) -> Bytes;

    /// Returns `None` if a row is malformed.
    fn decode_rows(bytes: &[u8], visit: &mut dyn FnMut(Self::Row)) -> Option<()>;
}

wire_structs! {
    struct ListGroups {
        has_offsets: bool,
        /// Selects the offsets in one topic.
        topic: Option<String>,
    }

    struct ListedGroup {
        id: String,
        group_type: String,
        state: String,
        protocol_type: String,
        members: i64,
        offsets: Vec<CommittedOffset>,
    }

    struct CommittedOffset {
        topic: String,
        partition: PartitionIndex,
        offset: Offset,
    }

    struct ListTransactions {
        /// Their names. Empty matches all.
        states: Vec<String>,
        prefix: String,
    }
}

#[derive(Debug)]
pub struct ListedTransaction {
    pub id: String,
    pub description: TransactionDescription,
}

impl Listing for ListGroups {
    type Machine = GroupShard;
    type Row = ListedGroup;

    fn encode_rows(&self, shard: &ShardView<'_, GroupShard>) -> Bytes {
        let groups = shard.machine.summaries(shard.hard);
        let add = |rows: Encoder, group| rows.put(&self.row(group, shard));
        groups.fold(Encoder(StructWriter::default()), add).finish()
    }

    fn decode_rows(bytes: &[u8], visit: &mut dyn FnMut(ListedGroup)) -> Option<()> {
        let mut rows = Decoder::new(bytes);
        while !rows.0.rest().is_empty() {
            visit(rows.get()?);
        }
        Some(())
    }
}

impl ListGroups {
    fn row(&self, group: GroupSummary<'_>, shard: &ShardView<'_, GroupShard>) -> ListedGroup {
        let all = self.has_offsets.then(|| shard.hard.offsets.of_group(group.id));
        let is_selected = |name: &str| self.topic.as_ref().is_none_or(|topic| topic == name);
        let selected = all.into_iter().flatten().filter(|at| is_selected(at.topic.as_str()));
        let offsets = selected.map(|at| CommittedOffset {
            topic: at.topic.to_string(),
            partition: at.partition,
            offset: at.offset,
        });
        ListedGroup {
            id: group.id.to_owned(),
            group_type: group.group_type.to_owned(),
            state: group.state.to_owned(),
            protocol_type: group.protocol_type.to_owned(),
            members: group.members.try_into().unwrap_or(i64::MAX),
            offsets: offsets.collect(),
        }
    }
}

impl Listing for ListTransactions {
    type Machine = TransactionShard;
    type Row = ListedTransaction;

    fn encode_rows(&self, shard: &ShardView<'_, TransactionShard>) -> Bytes {
        let states = self.states.iter().filter_map(|name| TransactionState::from_name(name));
        let filter = ListFilter { states: states.collect(), ..ListFilter::default() };
        let mut rows = StructWriter::default();
        let add = |id: &str, transaction: &Transaction| {
            if id.starts_with(&self.prefix) {
                let row = Encoder(std::mem::take(&mut rows)).text(id);
                rows = row.description(&transaction.into()).0;
            }
        };
        for_each_listed(shard.hard, &filter, shard.now.wall, add).expect("only a pattern can fail");
        Encoder(rows).finish()
    }

    fn decode_rows(bytes: &[u8], visit: &mut dyn FnMut(ListedTransaction)) -> Option<()> {
        let mut rows = Decoder::new(bytes);
        while !rows.0.rest().is_empty() {
            visit(ListedTransaction { id: rows.text()?, description: rows.description()? });
        }
        Some(())
    }
}
