//! Short and long forms of the tests that repeat something many times.
//!
//! `cargo test` runs the short forms. `.ci/long-tests` sets `LONG_TESTS=1`, which selects
//! the long forms. Both run the same code and the same assertions.

use std::ops::Range;

/// Whether the long forms were requested.
pub fn is_long() -> bool {
    std::env::var_os("LONG_TESTS").is_some_and(|value| value != "0")
}

/// Selects the size of a test: a number of rounds or seeds, a stride or a duration.
pub fn short_or_long<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}

/// The seeds of a simulation: `0..count` in the long form, the first fifth in the short form.
pub fn seeds(count: u64) -> Range<u64> {
    let seeds = 0..short_or_long(count.div_ceil(5), count);
    println!("seeds {seeds:?}");
    seeds
}

/// The distance between the fault points that a sweep tries: 1 in the long form. The short stride
/// is prime, so that it does not keep hitting the same step of a repeating sequence of operations.
pub fn sweep_stride() -> usize {
    short_or_long(7, 1)
}

/// The cases of a test with two parameters: every pair of values in the long form, and each value
/// at least once in the short form.
pub fn pairs<A: Copy, B: Copy>(firsts: &[A], seconds: &[B]) -> Vec<(A, B)> {
    if is_long() {
        let with_each = |&first| seconds.iter().map(move |&second| (first, second));
        return firsts.iter().flat_map(with_each).collect();
    }
    let pairs = firsts.iter().copied().cycle().zip(seconds.iter().copied().cycle());
    pairs.take(firsts.len().max(seconds.len())).collect()
}
