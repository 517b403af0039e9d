//! Java's string hash, and the order of a `HashMap`, on which some of Kafka's results depend.

/// The buckets of a `HashMap` that was created without a capacity.
pub const DEFAULT_BUCKETS: usize = 16;

/// `String.hashCode`.
pub fn string_hash(text: &str) -> i32 {
    text.encode_utf16().fold(0, |hash, unit| hash.wrapping_mul(31).wrapping_add(unit.into()))
}

/// The bucket of `key` in a `HashMap` that has grown from `buckets_min` to hold `entries`. An
/// iteration visits the buckets in ascending order.
pub fn bucket_of(key: &str, entries: usize, buckets_min: usize) -> usize {
    let buckets = (entries * 4).div_ceil(3).next_power_of_two().max(buckets_min);
    let hash = string_hash(key).cast_unsigned();
    (hash ^ (hash >> 16)) as usize % buckets
}
