//! Under memory pressure the longest-idle transactional ids expire early.

use super::*;

#[test]
fn eviction_removes_the_longest_idle_ids_and_spares_recent_or_open_ones() {
    let mut coordinator = TestCoordinator::new(2);
    let open = coordinator.init("open", None).unwrap();
    coordinator.add("open", open, &[at("t", 0)], V1).unwrap();
    for n in 0..800 {
        coordinator.init(&format!("old-{n}"), None).unwrap();
        coordinator.advance_ms(1);
    }
    assert_eq!(coordinator.turn(TransactionShard::evict_idle), 0, "all were used recently");
    coordinator.advance_ms(30_000);
    (0..80).for_each(|n| _ = coordinator.init(&format!("new-{n}"), None).unwrap());
    assert_eq!(coordinator.turn(TransactionShard::evict_idle), 110);
    let is_known =
        |coordinator: &TestCoordinator, id: String| coordinator.hard.lookup(&id).is_some();
    assert!((0..800).all(|n| is_known(&coordinator, format!("old-{n}")) == (n >= 110)));
    while coordinator.turn(TransactionShard::evict_idle) > 0 {}
    coordinator.restart();
    assert_eq!(coordinator.hard.active().count() + coordinator.hard.idle().count(), 81);
    assert!((0..80).all(|n| is_known(&coordinator, format!("new-{n}"))));
    assert_eq!(coordinator.get("open").state, S::Ongoing);
}
