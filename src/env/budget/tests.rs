use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, Waker};

use super::*;

#[test]
fn overcommitted_budget_rejects_requests_until_the_permit_shrinks() {
    let budget = ByteBudget::new(10);
    let mut permit = budget.try_take(4).expect("within the budget");
    permit.resize(14);
    assert_eq!((budget.used_bytes(), permit.bytes()), (14, 14));
    assert!(budget.try_take(1).is_none());
    permit.resize(9);
    assert!(budget.try_take(1).is_some());
    drop(permit);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test]
async fn shrinking_a_permit_wakes_waiters() {
    let budget = ByteBudget::new(10);
    let mut permit = budget.try_take(10).expect("within the budget");
    let waiting = crate::spawn({
        let budget = Arc::clone(&budget);
        async move { budget.take(5).await.map(|permit| permit.bytes()) }
    });
    while !budget.has_waiters() {
        tokio::task::yield_now().await;
    }
    permit.resize(5);
    assert_eq!(waiting.await.expect("no panic"), Some(5));
    assert!(!budget.has_waiters());
}

#[test]
fn a_pool_is_held_to_its_own_limit_and_to_that_of_the_budget() {
    let budget = ByteBudget::new(100);
    let responses = budget.pool(Pool::Responses);
    let held = responses.try_take(20).expect("within a quarter");
    assert!(budget.pool(Pool::Responses).try_take(6).is_none());
    let _requests = budget.try_take(78).expect("within the budget");
    assert!(responses.try_take(5).is_none());
    assert_eq!((responses.used_bytes(), budget.used_bytes()), (20, 98));
    drop(held);
    assert_eq!((responses.used_bytes(), budget.used_bytes()), (0, 78));
}

type Taking<'a> = Pin<Box<dyn Future<Output = Option<BytePermit>> + 'a>>;

fn poll(taking: &mut Taking<'_>) -> Option<BytePermit> {
    match taking.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(permit) => Some(permit.expect("within the limit")),
        Poll::Pending => None,
    }
}

fn queued(budget: &Arc<ByteBudget>, bytes: usize) -> Taking<'_> {
    let mut taking: Taking<'_> = Box::pin(budget.take(bytes));
    assert!(poll(&mut taking).is_none(), "{bytes} bytes are not free");
    taking
}

#[test]
fn small_requests_do_not_starve_a_large_one() {
    let budget = ByteBudget::new(1_000);
    let mut load: std::collections::VecDeque<_> = (0..90).map(|_| budget.try_take(10)).collect();
    let mut large = queued(&budget, 800);
    // Each released small permit is immediately requested again.
    for _ in 0..90 {
        load.pop_front();
        load.push_back(budget.try_take(10));
    }
    assert!(poll(&mut large).is_some());
}

#[test]
fn waiters_of_equal_size_are_served_in_the_order_of_their_arrival() {
    let budget = ByteBudget::new(1_000);
    let mut held = budget.try_take(600);
    let mut waiters: Vec<_> = (0..5).map(|_| queued(&budget, 600)).collect();
    while !waiters.is_empty() {
        drop(held);
        assert!(budget.try_take(600).is_none(), "a new request queues after the waiters");
        assert!(waiters[1..].iter_mut().all(|later| poll(later).is_none()));
        held = poll(&mut waiters.remove(0));
        assert!(held.is_some());
    }
}

#[test]
fn small_requests_overtake_a_stalled_waiter_indefinitely() {
    let budget = ByteBudget::new(1_000);
    let _stalled = budget.try_take(600).expect("free");
    let _large = queued(&budget, 1_000);
    for _ in 0..1_000 {
        assert!(budget.try_take(10).is_some());
    }
}

#[test]
fn waiter_that_cannot_fit_does_not_block_others() {
    let budget = ByteBudget::new(1_000);
    let state = budget.pool(Pool::Coordinators).try_take(500).expect("half");
    let mut large = queued(&budget, 900);
    assert!(budget.try_take(500).is_some());
    assert!(!budget.is_exhausted(), "caches are not evicted for it");
    drop(state);
    assert!(poll(&mut large).is_some());
}

#[test]
fn requests_that_fill_the_budget_are_completed_one_at_a_time() {
    let budget = ByteBudget::new(1_000);
    let _frames = budget.try_take(1_000).expect("free");
    for pool in [Pool::DecodedRequests, Pool::Responses] {
        let pool = budget.pool(pool);
        let first = poll(&mut (Box::pin(pool.take(100)) as Taking<'_>)).expect("no deadlock");
        let mut second = queued(&pool, 100);
        drop(first);
        assert!(poll(&mut second).is_some());
    }
}

#[test]
fn state_and_caches_together_leave_an_eighth_to_requests() {
    let budget = ByteBudget::new(800);
    let fill = |pool| std::iter::from_fn(|| budget.pool(pool).try_take(1)).collect::<Vec<_>>();
    let pools = [Pool::TailCache, Pool::Cleaner, Pool::ProducerState, Pool::Coordinators];
    let _held = pools.map(fill);
    assert!(budget.try_take(100).is_some());
}

#[test]
fn state_borrows_what_the_others_leave_and_never_locks_them_out() {
    let budget = ByteBudget::new(8_000);
    let fill = |pool| std::iter::from_fn(|| budget.pool(pool).try_take(1)).collect::<Vec<_>>();
    let pools = [Pool::ProducerState, Pool::Coordinators, Pool::Metadata, Pool::ShareDelivery];
    for first in pools {
        let held = fill(first);
        assert_eq!(held.len(), 7_000 / 4 * 3, "{first:?}");
        let others = pools.into_iter().filter(|pool| *pool != first).map(fill);
        assert!(others.collect::<Vec<_>>().iter().all(|permits| !permits.is_empty()));
    }
}

#[test]
fn stored_state_above_its_limit_leaves_memory_to_requests_and_to_other_state() {
    let budget = ByteBudget::new(8_000);
    let mut stored = budget.pool(Pool::Metadata).empty_permit();
    stored.cover(1_000_000);
    let charged = stored.bytes();
    let _producers = budget.pool(Pool::ProducerState).try_take(1_000).expect("left over");
    assert!(budget.try_take(1_000).is_some());
    stored.cover(999_999);
    assert_eq!(stored.bytes(), charged, "a lower limit frees no memory");
    stored.cover(10);
    assert_eq!(stored.bytes(), 10);
}

#[test]
fn caches_do_not_grow_while_the_budget_is_exhausted() {
    let budget = ByteBudget::new(1_000);
    let _held = budget.try_take(600).expect("free");
    let large = queued(&budget, 600);
    assert!(budget.pool(Pool::TailCache).try_take(1).is_none());
    drop(large);
    assert!(budget.pool(Pool::TailCache).try_take(1).is_some());
}

#[test]
fn a_cancelled_waiter_returns_what_it_was_granted() {
    let budget = ByteBudget::new(1_000);
    let held = budget.try_take(600).expect("free");
    let first = queued(&budget, 600);
    let mut second = queued(&budget, 600);
    drop(held);
    drop(first);
    drop(poll(&mut second).expect("its turn"));
    assert_eq!((budget.used_bytes(), budget.has_waiters()), (0, false));
}

/// Two permits never fit together, so every acquisition races with another or with a release.
#[test]
fn racing_threads_never_exceed_the_limit_and_no_waiter_is_forgotten() {
    let budget = ByteBudget::new(10);
    let holders = AtomicUsize::new(0);
    let hold = |permit: Option<BytePermit>| {
        if permit.is_some() {
            assert_eq!(holders.fetch_add(1, Ordering::SeqCst), 0);
            holders.fetch_sub(1, Ordering::SeqCst);
        }
    };
    let race = || {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        for _ in 0..10_000 {
            hold(budget.try_take(6));
            hold(runtime.block_on(budget.take(6)));
        }
    };
    std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(race))));
    assert_eq!(budget.used_bytes(), 0);
}
