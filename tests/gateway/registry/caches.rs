//! The caches of parsed schemas and of texts, without a broker.

use std::sync::Arc;
use std::time::Duration;

use highwater_env::{ByteBudget, ManualClock, Pool};
use highwater_gateway_registry::store::model::{Digest, digest_of};
use highwater_gateway_registry::store::{Cache, Retention, TextCache};
use highwater_gateway_schema::{Format, Schema};
use highwater_types::Timestamp;

const BUDGET_BYTES: usize = 4 << 20;
const LARGE: usize = 100_000;

fn cache() -> (Arc<ByteBudget>, Cache) {
    let budget = ByteBudget::new(BUDGET_BYTES);
    let cache = Cache::new(budget.pool(Pool::Schemas));
    (budget, cache)
}

fn insert(cache: &Cache, note_bytes: usize) -> Digest {
    let text = format!(r#"{{"type":"int","note":"{}"}}"#, "n".repeat(note_bytes));
    let key = digest_of([text.as_bytes()]);
    cache.insert(key, Schema::parse(Format::Avro, &text, &[]), Retention::Keep).unwrap();
    key
}

#[test]
fn small_schemas_stay_within_their_share_and_evict_no_large_one() {
    let (budget, cache) = cache();
    let large = insert(&cache, LARGE);
    let large_bytes = budget.used_bytes();
    let small: Vec<_> = (0..200).map(|bytes| insert(&cache, bytes)).collect();
    assert!(budget.used_bytes() - large_bytes <= BUDGET_BYTES / 16);
    let is_kept = [large, small[0], small[199]].map(|key| cache.get(key).is_some());
    assert_eq!(is_kept, [true, false, true]);
}

#[test]
fn the_four_large_schemas_that_were_used_last_are_kept() {
    let (_, cache) = cache();
    let keys = [0, 1, 2, 3].map(|more| insert(&cache, LARGE + more));
    cache.get(keys[0]);
    insert(&cache, LARGE + 4);
    assert_eq!(keys.map(|key| cache.get(key).is_some()), [true, false, true, true]);
}

#[test]
fn large_schemas_take_more_than_half_of_the_budget_only_alone_or_if_two_alternate() {
    let (budget, cache) = cache();
    let size_of = |key| cache.get(key).map(|parsed| parsed.unwrap().memory_bytes());
    let keys = [0, 1].map(|more| insert(&cache, 3 * LARGE + more));
    assert_eq!(keys.map(size_of), [None, Some(budget.used_bytes())]);
    insert(&cache, 3 * LARGE);
    let sizes = keys.map(|key| size_of(key).unwrap());
    assert_eq!(budget.used_bytes(), sizes[0] + sizes[1]);
    assert!(budget.used_bytes() > BUDGET_BYTES / 2);

    assert!(size_of(insert(&cache, 10 * LARGE)) > Some(budget.used_bytes()));
    assert_eq!(budget.used_bytes(), BUDGET_BYTES - BUDGET_BYTES / 8);
}

#[test]
fn a_large_schema_is_charged_in_full_once_other_state_has_made_room() {
    let (budget, cache) = cache();
    let mut other_state = budget.pool(Pool::Schemas).empty_permit();
    other_state.resize(BUDGET_BYTES);
    let key = insert(&cache, LARGE);
    drop(other_state);
    assert_eq!(cache.get(key).unwrap().unwrap().memory_bytes(), budget.used_bytes());
}

#[test]
fn an_evicted_schema_is_charged_until_its_last_user_drops_it() {
    let (budget, cache) = cache();
    let in_use = cache.get(insert(&cache, LARGE));
    drop(cache);
    assert!(budget.used_bytes() >= LARGE);
    drop(in_use);
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test]
async fn large_schemas_are_dropped_when_they_are_idle_or_their_memory_is_needed() {
    let (budget, cache) = cache();
    let clock = ManualClock::with_timers(Timestamp::new(0));
    let users = async {
        insert(&cache, LARGE);
        assert!(budget.take(BUDGET_BYTES).await.is_some());
        insert(&cache, LARGE);
        while budget.try_take(BUDGET_BYTES).is_none() {
            tokio::task::yield_now().await;
        }
        insert(&cache, LARGE);
        while budget.used_bytes() > 0 {
            clock.advance_ms(1_000);
            tokio::task::yield_now().await;
        }
    };
    tokio::select! {
        () = cache.drop_large_schemas(&clock) => unreachable!("it runs until it is cancelled"),
        done = tokio::time::timeout(Duration::from_secs(60), users) => done.unwrap(),
    }
}

#[test]
fn a_text_in_use_outlasts_any_number_of_others_within_the_limit() {
    let budget = ByteBudget::new(1 << 20);
    let mut cache = TextCache::new(budget.pool(Pool::Schemas).empty_permit());
    cache.set_limit(10_000);
    for key in 0..=255 {
        cache.insert([key; 32], "t".repeat(1_000).into());
        assert!(cache.get(&[0; 32]).is_some() && cache.peek(&[key; 32]).is_some());
        assert!((1_000..=10_000).contains(&budget.used_bytes()));
    }
    cache.insert([1; 32], "t".repeat(10_000).into());
    assert_eq!([1, 255].map(|key| cache.peek(&[key; 32]).is_some()), [false, true]);
    cache.set_limit(0);
    assert_eq!(budget.used_bytes(), 0);
}
