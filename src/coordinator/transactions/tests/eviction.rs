//! Under memory pressure the longest-idle transactional ids expire early.

use super::*;

#[test]
fn eviction_removes_the_longest_idle_ids_and_spares_recent_or_open_ones() {
    let mut it = TestCoordinator::new(2);
    let open = it.init("open", None).unwrap();
    it.add("open", open, &[at("t", 0)], V1).unwrap();
    for n in 0..800 {
        it.init(&format!("old-{n}"), None).unwrap();
        it.advance_ms(1);
    }
    assert_eq!(it.turn(TransactionShard::evict_idle), 0, "all were used recently");
    it.advance_ms(30_000);
    (0..80).for_each(|n| _ = it.init(&format!("new-{n}"), None).unwrap());
    assert_eq!(it.turn(TransactionShard::evict_idle), 110);
    let is_known = |it: &TestCoordinator, id: String| it.hard.lookup(&id).is_some();
    assert!((0..800).all(|n| is_known(&it, format!("old-{n}")) == (n >= 110)));
    while it.turn(TransactionShard::evict_idle) > 0 {}
    it.restart();
    assert_eq!(it.hard.iter().count(), 81);
    assert!((0..80).all(|n| is_known(&it, format!("new-{n}"))));
    assert_eq!(it.get("open").state, S::Ongoing);
}
