//! Short and long forms of the tests that repeat something many times.
//!
//! `cargo test` runs the short forms. `.ci/long-tests` sets `HIGHWATER_LONG_TESTS=1`, which selects
//! the long forms. Both run the same code and the same assertions.

/// Whether the long forms were requested.
pub fn is_long() -> bool {
    std::env::var_os("HIGHWATER_LONG_TESTS").is_some_and(|value| value != "0")
}

/// Selects the size of a test: a number of rounds or seeds, a stride or a duration.
pub fn short_or_long<T>(short: T, long: T) -> T {
    if is_long() { long } else { short }
}
