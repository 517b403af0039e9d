//! Pending members, which have a member id but have not joined with it.

use super::*;
use crate::groups::classic::member::PENDING_MAX;

#[test]
fn oldest_pending_member_is_evicted_at_the_limit() {
    let (mut fixture, members) = Fixture::stable(1);
    let ids: Vec<String> =
        (0..PENDING_MAX + 2).map(|_| fixture.new_member_id(&Consumer::new())).collect();
    assert_eq!(fixture.group().pending.iter().count(), PENDING_MAX);
    for forgotten in &ids[..2] {
        let refused = fixture.join_error(&Consumer::new().as_member(forgotten));
        assert_eq!(refused, (ErrorCode::UnknownMemberId, forgotten.clone()));
    }
    let newest = fixture.join(&Consumer::new().as_member(&ids[PENDING_MAX + 1]));
    let first = fixture.join(&members[0]);
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!(fixture.join_response(newest).generation_id, 2);
    assert_eq!(fixture.join_response(first).generation_id, 2);
    assert!(fixture.group().pending.is_empty());
}

#[test]
fn abandoned_member_ids_expire_without_records() {
    let (mut fixture, members) = Fixture::stable(2);
    let before = fixture.shard.log.len();
    for _ in 0..500 {
        fixture.new_member_id(&Consumer::new());
        fixture.advance_with_heartbeats(10, &[&members[0], &members[1]]);
    }
    fixture.advance_with_heartbeats(SESSION_MS as u64, &[&members[0], &members[1]]);
    assert!(fixture.group().pending.is_empty());
    assert_eq!((fixture.state(), fixture.size()), ("Stable", 2));
    assert_eq!(fixture.shard.log.len(), before, "pending members are not persisted");
}

#[test]
fn duplicate_member_id_delays_a_rebalance_until_it_expires_or_leaves() {
    for leaves in [false, true] {
        let mut fixture = Fixture::new();
        let abandoned_id = fixture.new_member_id(&Consumer::new());
        let member = fixture.new_member_id(&Consumer::new());
        if leaves {
            assert_eq!(fixture.leave_one(&Consumer::new().as_member(&abandoned_id)), 0);
        }
        // The first generation does not wait for pending members; the next one does.
        let first = fixture.join(&Consumer::new().as_member(&member));
        let generation = fixture.join_response(first).generation_id;
        let other = fixture.join(&Consumer { version: 3, ..Consumer::new() });
        let again = fixture.join(&Consumer::new().as_member(&member));
        assert_eq!(fixture.try_join_response(again).is_some(), leaves);
        if !leaves {
            fixture.shard.advance_ms(SESSION_MS as u64 - 1);
            assert!(fixture.try_join_response(other).is_none());
            fixture.shard.advance_ms(1);
        }
        assert_eq!(fixture.join_response(other).generation_id, generation + 1);
    }
}

#[test]
fn group_becomes_empty_when_its_last_member_expires_despite_a_pending_one() {
    let (mut fixture, members) = Fixture::stable(1);
    // A pending member that never joins, with a longer session timeout than the real member.
    let silent = Consumer { session_timeout_ms: 4 * SESSION_MS, ..Consumer::new() };
    let pending = fixture.new_member_id(&silent);
    fixture.shard.advance_ms(SESSION_MS as u64);
    assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
    assert_eq!(fixture.group().generation, members[0].generation + 1);
    let written = fixture.written().expect("a group");
    assert_eq!((written.generation, written.members.len()), (2, 0));
    let token = fixture.join(&Consumer { version: 3, ..Consumer::new() });
    let joined = fixture.join_response(token);
    assert_eq!((joined.error_code, joined.members.len()), (0, 1));
    assert!(fixture.group().pending.get(&pending).is_some());
}

#[test]
fn rebalance_blocked_by_a_pending_member_always_completes() {
    for leaves in [false, true] {
        let (mut fixture, members) = Fixture::stable(2);
        let pending = fixture.new_member_id(&Consumer::new());
        let waiting = fixture.join(&members[0]);
        assert!(
            fixture.try_join_response(waiting).is_none(),
            "the join waits for the other member and the pending one"
        );
        if leaves {
            for member in &members {
                assert_eq!(fixture.leave_one(member), 0);
            }
        }
        fixture.shard.advance_ms(REBALANCE_MS as u64 * 6);
        assert_eq!(
            fixture.try_join_response(waiting).map(|response| response.error_code != 0),
            Some(leaves)
        );
        assert!(fixture.group().pending.get(&pending).is_none());
        assert_ne!(fixture.state(), "PreparingRebalance");
        if leaves {
            assert_eq!((fixture.state(), fixture.size()), ("Empty", 0));
        }
    }
}
