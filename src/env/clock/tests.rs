use std::future::{pending, ready};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Waker};

use super::*;
use crate::spawn;

const MILLISECOND: Duration = Duration::from_millis(1);
const SECOND: Duration = Duration::from_secs(1);

fn manual_clock() -> ManualClock {
    ManualClock::with_timers(Timestamp::new(0))
}

fn has_fired(sleep: Pin<&mut Sleep>) -> bool {
    sleep.poll(&mut Context::from_waker(Waker::noop())).is_ready()
}

#[test]
fn manual_timer_fires_when_the_monotonic_clock_reaches_its_deadline() {
    let clock = manual_clock();
    let mut sleep = pin!(clock.sleep(SECOND));
    clock.step_wall_ms(5000);
    clock.advance_ms(999);
    assert!(!has_fired(sleep.as_mut()));
    assert_eq!(clock.pending_timers(), [MILLISECOND]);
    clock.advance_ms(1);
    assert!(has_fired(sleep));
    assert!(clock.pending_timers().is_empty());
}

#[test]
fn manual_timer_accepts_zero_and_maximum_durations() {
    let clock = manual_clock();
    clock.advance_ms(1);
    assert!(has_fired(pin!(clock.sleep(Duration::ZERO))));
    assert!(!has_fired(pin!(clock.sleep(Duration::MAX))));
}

#[test]
fn dropped_timer_is_deregistered() {
    let clock = manual_clock();
    let first = clock.sleep(SECOND);
    let _second = clock.sleep(SECOND);
    drop(first);
    assert_eq!(clock.pending_timers(), [SECOND]);
}

#[test]
fn reset_postpones_a_pending_timer_and_rearms_a_fired_one() {
    let clock = manual_clock();
    let mut sleep = pin!(clock.sleep(SECOND));
    clock.advance_ms(600);
    sleep.as_mut().reset(SECOND);
    assert_eq!(clock.pending_timers(), [SECOND]);
    clock.advance_ms(1000);
    assert!(sleep.is_elapsed() && has_fired(sleep.as_mut()));
    sleep.as_mut().reset(SECOND);
    assert!(!sleep.is_elapsed());
    assert!(!has_fired(sleep));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn advancing_after_wait_for_timer_never_loses_a_wake_up() {
    const ROUNDS: usize = 500;
    let clock = Arc::new(manual_clock());
    let task_clock = Arc::clone(&clock);
    let sleeper = spawn(async move {
        for _ in 0..ROUNDS {
            task_clock.sleep(SECOND).await;
        }
    });
    for _ in 0..ROUNDS {
        clock.wait_for_timer(SECOND).await;
        clock.advance_ms(1000);
    }
    sleeper.await.unwrap();
}

#[tokio::test]
async fn timeout_prefers_a_ready_future_and_fails_a_pending_one() {
    let manual = manual_clock();
    let clock: &dyn Clock = &manual;
    assert_eq!(clock.timeout(Duration::ZERO, ready(7)).await, Ok(7));
    let timeout = clock.timeout(SECOND, pending::<()>());
    manual.advance_ms(1000);
    assert_eq!(timeout.await, Err(Elapsed));
}

#[tokio::test]
async fn timeout_expires_while_its_future_exhausts_the_cooperative_budget() {
    let clock: &dyn Clock = &SystemClock::default();
    let busy = async {
        loop {
            tokio::task::coop::consume_budget().await;
        }
    };
    assert_eq!(clock.timeout(MILLISECOND, busy).await, Err::<(), _>(Elapsed));
}

#[tokio::test]
async fn manual_clock_without_timers_sleeps_on_real_time() {
    let clock = ManualClock::new(Timestamp::new(0));
    let mut sleep = pin!(clock.sleep(SECOND));
    sleep.as_mut().reset(Duration::MAX);
    clock.advance_ms(1000);
    assert!(!has_fired(sleep.as_mut()));
    sleep.as_mut().reset(MILLISECOND);
    sleep.await;
}

#[test]
fn a_timer_can_be_shared_between_threads() {
    fn is_shareable<T: Send + Sync + 'static>() {}
    is_shareable::<Sleep>();
}
