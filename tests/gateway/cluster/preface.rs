//! The encoding of what precedes the client's bytes on a stream from one broker to another.

use highwater_gateway::preface::{Origin, decode, encode};
use highwater_security::Principal;

fn origin() -> Origin {
    Origin {
        client: "[2001:db8::1]:40000".parse().unwrap(),
        local_address: "192.0.2.1".parse().unwrap(),
        principal: Principal::user("CN=alice".to_owned()),
        has_tls: true,
        security: "SECURE://SSL".to_owned(),
        hosts: vec!["broker-2".to_owned()],
    }
}

#[test]
fn a_preface_is_read_as_it_was_written() {
    assert_eq!(decode(&encode(&origin())).unwrap(), origin());
    assert!(decode(&[0, 0, 0xff]).is_err(), "a null origin");
}

#[test]
fn a_truncated_preface_is_an_error_and_no_changed_byte_causes_a_panic() {
    let preface = encode(&origin());
    for position in 0..preface.len() {
        assert!(decode(&preface[..position]).is_err(), "truncated at {position}");
        for byte in 0..=u8::MAX {
            let mut changed = preface.clone();
            changed[position] = byte;
            let _ = decode(&changed);
        }
    }
}
