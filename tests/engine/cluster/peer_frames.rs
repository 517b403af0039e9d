//! The header of the frames between brokers.

use std::time::Duration;

use highwater_broker::peers::frame::{HEADER_BYTES, Header, Kind};
use highwater_env::{Random, SeededRandom};

#[test]
fn a_header_has_the_documented_layout() {
    let bytes = [0, 0, 1, 2, 4, 0, 7, 0, 1, 0, 0, 0, 0, 0, 0, 0, 9, 0, 0, 3, 232];
    let timeout = Duration::from_secs(1);
    let header =
        Header { body_bytes: 258, kind: Kind::Request, key: 7, version: 1, id: 9, timeout };
    assert_eq!((header.encode(), Header::decode(&bytes)), (bytes, Ok(header)));
}

#[test]
fn random_headers_are_rejected_or_within_the_limits_and_round_trip() {
    let random = SeededRandom::new(27);
    let mut accepted = 0;
    for _ in 0..20_000 {
        let mut bytes = [0; HEADER_BYTES].map(|_| random.next_u64() as u8);
        // Uniform bytes would almost never have a valid size and kind.
        bytes[..random.next_u64() as usize % 5].fill(0);
        bytes[4] %= 9;
        let Ok(header) = Header::decode(&bytes) else { continue };
        let has_body = matches!(bytes[4], 4 | 5);
        assert!(header.body_bytes <= if has_body { 128 << 20 } else { 0 }, "{bytes:?}");
        assert_eq!(header.encode(), bytes);
        accepted += 1;
    }
    assert!((2_000..18_000).contains(&accepted), "{accepted}");
}
