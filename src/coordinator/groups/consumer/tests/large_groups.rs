//! Large groups.

use super::*;

#[test]
fn thousand_members_join_and_converge() {
    let mut fixture = Fixture::with(GroupSettings::default());
    fixture.shard.topic("t", 2_000);
    let mut members: Vec<_> =
        (0..1_000).map(|n| Consumer::new(&format!("member-{n:04}"), &["t"])).collect();
    for member in &mut members {
        fixture.join(member);
    }
    for _ in 0..4 {
        fixture.shard.advance_ms(5_000);
        for member in &mut members {
            fixture.heartbeat_owning(member);
        }
    }
    assert!(members.iter().all(|member| member.owned.len() == 2));
    assert_eq!(fixture.group().state(), "Stable");
    let mark = fixture.log_len();
    for member in &mut members {
        fixture.heartbeat_owning(member);
    }
    assert_eq!(fixture.log_len(), mark);
    // When one member leaves, its partitions are reassigned and no other partition moves.
    let leaving = members.remove(500);
    fixture.send(Consumer { epoch: -1, ..leaving }.delta());
    fixture.shard.advance_ms(5_000);
    let before: Vec<_> = members.iter().map(|member| member.owned.clone()).collect();
    for member in &mut members {
        fixture.heartbeat_owning(member);
    }
    assert!(members.iter().zip(&before).all(|(member, before)| before.is_subset(&member.owned)));
    assert_eq!(members.iter().map(|member| member.owned.len()).sum::<usize>(), 2_000);
}
