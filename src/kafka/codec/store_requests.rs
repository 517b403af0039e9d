//! A tagged field of DescribeCluster that Kafka does not have, for `highwater cluster status`.
//!
//! A request has it without content. A broker of a cluster then responds with its PUT, GET, LIST
//! and DELETE requests to the object store per hour, each as a big-endian 64-bit number.

use bytes::Bytes;

/// Far above those of Kafka, which counts from 0.
pub const TAG: i32 = 18_519;

pub fn encode(per_hour: [u64; 4]) -> Bytes {
    per_hour.iter().flat_map(|count| count.to_be_bytes()).collect()
}

/// Ignores what a later release may append.
pub fn decode(field: &[u8]) -> Option<[u64; 4]> {
    let (counts, _) = field.as_chunks();
    Some(counts.first_chunk()?.map(u64::from_be_bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_of_any_length_is_read_or_refused() {
        let field = Vec::from_iter((0..48).map(|at| u8::from(at == 7) + 2 * u8::from(at == 30)));
        for len in 0..field.len() {
            assert_eq!(decode(&field[..len]), (len >= 32).then_some([1, 0, 0, 512]));
        }
        assert_eq!(encode([1, 0, 0, 512]), field[..32]);
    }
}
