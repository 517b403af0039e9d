//! Empty groups are stored packed, and unpacked while a command or timer operates on them.
//!
//! Packing changes the representation of the hard state, never its meaning. It also happens during
//! replay, so loading a shard needs no more memory than running it. The most recently used group
//! stays unpacked until another group is used.

use highwater_types::Timestamp;

use super::classic::group::ClassicGroup;
use super::classic::records::{ClassicGroupValue, restore_group};
use super::consumer::group::ConsumerGroup;
use super::{GroupKind, GroupShard, GroupTurn, GroupsHard, HardGroup};
use crate::GroupId;
use crate::packed::{Packer, Unpacker};

const CLASSIC: usize = 0;
const CONSUMER: usize = 1;

/// The fields of a packed group that listing and offset expiration read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct IdleGroup<'a> {
    pub(crate) kind: GroupKind,
    pub(crate) protocol_type: &'a str,
    /// When the last member of a classic group left; negative if unknown.
    pub(crate) empty_since: Timestamp,
}

/// Runs `work` with the group `id` unpacked, if it exists.
pub(crate) fn with_group<T>(
    shard: &mut GroupShard,
    turn: &mut GroupTurn<'_>,
    id: &str,
    work: impl FnOnce(&mut GroupShard, &mut GroupTurn<'_>) -> T,
) -> T {
    let previously_used = turn.hard().last_used.clone();
    if !turn.hard().groups.contains_key(id) && turn.hard().idle.contains(id) {
        let id = GroupId::new(id);
        turn.hard_representation_mut().unpack(&id);
        restore_if_missing(shard, turn.hard(), &id);
    }
    let result = work(shard, turn);
    if let Some(before) = previously_used.filter(|before| !turn.hard().groups.contains_key(before))
    {
        drop_soft_state(shard, &before);
    }
    result
}

/// Rebuilds the soft state of a classic group that was just unpacked.
fn restore_if_missing(shard: &mut GroupShard, hard: &GroupsHard, id: &GroupId) {
    if let Some(HardGroup::Classic(value)) = hard.groups.get(id)
        && !shard.classic.contains_key(id)
    {
        shard.classic.insert(id.clone(), restore_group(id, value, &shard.footprint));
    }
}

/// Drops the soft state of a group that was packed or deleted. A classic group is kept if it has
/// members that are not in its record yet.
fn drop_soft_state(shard: &mut GroupShard, id: &GroupId) {
    shard.consumer.remove(id);
    if shard.classic.get(id).is_some_and(ClassicGroup::is_idle) {
        shard.classic.remove(id);
        if shard.classic.capacity() > 4 * shard.classic.len() + 16 {
            shard.classic.shrink_to(2 * shard.classic.len() + 4);
        }
    }
}

impl GroupsHard {
    /// Makes `id` the most recently used group: packs the previous one if it is empty, and unpacks
    /// `id` if it is packed.
    pub(crate) fn unpack(&mut self, id: &GroupId) {
        if self.last_used.as_ref() == Some(id) {
            return;
        }
        self.pack_last_used();
        self.last_used = Some(id.clone());
        if let Some(packed) = self.idle.remove(id.as_str()) {
            self.put(id, unpack(&packed));
        }
    }

    pub(crate) fn pack_last_used(&mut self) {
        let Some(id) = self.last_used.take() else { return };
        if let Some(packed) = self.groups.get(&id).and_then(pack) {
            self.remove(&id);
            self.idle.insert(id.as_str(), packed.as_bytes());
        }
    }
}

impl<'a> IdleGroup<'a> {
    pub(crate) fn of(packed: &'a [u8]) -> Self {
        let mut fields = Unpacker::new(packed);
        if fields.count() == CONSUMER {
            let kind = GroupKind::Consumer;
            return Self { kind, protocol_type: "consumer", empty_since: Timestamp::NONE };
        }
        Self {
            kind: GroupKind::Classic,
            protocol_type: fields.text(),
            empty_since: Timestamp::new(fields.int()),
        }
    }
}

/// Returns `None` if the group is not empty.
fn pack(group: &HardGroup) -> Option<Packer> {
    let mut packer = Packer::default();
    match group {
        HardGroup::Classic(value) if value.members.is_empty() => {
            packer.count(CLASSIC);
            packer.bytes(value.protocol_type.as_bytes());
            packer.int(value.current_state_timestamp.get());
            packer.int(value.generation);
            packer.count(usize::from(value.protocol.is_some()));
            value.protocol.iter().for_each(|protocol| packer.bytes(protocol.as_bytes()));
        }
        HardGroup::Consumer(group) if group.is_idle() => {
            packer.count(CONSUMER);
            group.pack(&mut packer);
        }
        HardGroup::Classic(_) | HardGroup::Consumer(_) => return None,
    }
    Some(packer)
}

fn unpack(packed: &[u8]) -> HardGroup {
    let mut fields = Unpacker::new(packed);
    if fields.count() == CONSUMER {
        return HardGroup::Consumer(Box::new(ConsumerGroup::unpack(&mut fields)));
    }
    HardGroup::Classic(ClassicGroupValue {
        protocol_type: fields.text().to_owned(),
        current_state_timestamp: Timestamp::new(fields.int()),
        generation: fields.int(),
        protocol: (fields.count() == 1).then(|| fields.text().to_owned()),
        leader: None,
        members: Vec::new(),
    })
}
