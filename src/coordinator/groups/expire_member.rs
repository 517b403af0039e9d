//! Ends the session of one member ahead of its time, for test brokers.

use super::timers::{ClassicTimer, ConsumerTimer};
use super::{GroupShard, GroupTimer, GroupTurn};
use crate::GroupId;

/// Returns the number of members that have `name` as their member id, client id or instance id. If
/// that is one, its session timer becomes due, and so fires before the next command.
pub(super) fn expire(
    shard: &GroupShard,
    turn: &mut GroupTurn<'_>,
    group: &GroupId,
    name: &str,
) -> usize {
    let hard = turn.hard();
    let mut sessions = Vec::new();
    for (id, member) in shard.classic.get(group.as_str()).iter().flat_map(|found| found.members()) {
        let instance = member.instance.as_ref().map(|instance| instance.as_str());
        if is_named(name, id.as_str(), &member.client.id, instance) {
            sessions.push(GroupTimer::Classic(group.clone(), ClassicTimer::Session(id.clone())));
        }
    }
    for (id, member) in hard.consumer_group(group.as_str()).iter().flat_map(|found| found.members())
    {
        let instance = member.instance().map(|instance| instance.as_str());
        if is_named(name, id.as_str(), &member.subscription.client_id, instance) {
            sessions.push(ConsumerTimer::Session.of(group, id));
        }
    }
    for (id, client_id) in hard.share.clients(group.as_str()) {
        if is_named(name, id.as_str(), client_id, None) {
            sessions.push(GroupTimer::ShareSession(group.clone(), id.clone()));
        }
    }
    for (id, member) in
        hard.streams.get(group.as_str()).into_iter().flat_map(|found| &found.members)
    {
        let metadata = &member.metadata;
        if is_named(name, id.as_str(), &metadata.client_id, metadata.instance_id.as_deref()) {
            sessions.push(GroupTimer::StreamsSession(group.clone(), id.clone()));
        }
    }
    if let [session] = &sessions[..] {
        turn.set_timer(session.clone(), 0);
    }
    sessions.len()
}

fn is_named(name: &str, member_id: &str, client_id: &str, instance_id: Option<&str>) -> bool {
    name == member_id || name == client_id || instance_id == Some(name)
}
