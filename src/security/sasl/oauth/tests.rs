use std::time::Duration;

use highwater_types::Timestamp;
use proptest::prelude::*;

use super::exchange::OAuthExchange;
use super::jwt::Validator;
use super::key_source::{KeySet, Unverified, decode_base64};
use crate::Principal;
use crate::sasl::step::Step;

/// RFC 7519, section 6.1. It is issued by `joe` and expires at 1300819380.
const UNSIGNED: &str = "eyJhbGciOiJub25lIn0.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.";
const EXPIRY_MS: i64 = 1_300_819_380_000;

// RFC 8037, appendix A.
const ED25519_SET: &str =
    r#"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}]}"#;
const SIGNED: &[u8] = b"eyJhbGciOiJFZERTQSJ9.RXhhbXBsZSBvZiBFZDI1NTE5IHNpZ25pbmc";
const SIGNATURE: &str =
    "hgyY0il_MGCjP0JzlnLWG1PPOt7-09PGcvMg3AIbQR6dWbhijcNR4ki4iylGjg5BhVsPt9g7sVvpAr_MuM0KAg";

fn unsigned() -> OAuthExchange {
    OAuthExchange::new(Validator {
        keys: None,
        audiences: Vec::new(),
        issuer: None,
        subject_claim: "iss".to_owned(),
        clock_skew: Duration::from_secs(30),
    })
}

#[test]
fn the_signature_of_rfc_8037_verifies_only_with_its_own_algorithm() {
    let keys = KeySet::parse(ED25519_SET.as_bytes()).unwrap();
    let verify = |id, algorithm, signed| {
        keys.verify(id, algorithm, signed, &decode_base64(SIGNATURE).unwrap())
    };
    assert_eq!(verify(None, "EdDSA", SIGNED), Ok(()));
    assert_eq!(verify(None, "EdDSA", &SIGNED[1..]), Err(Unverified::Signature));
    assert_eq!(verify(None, "HS256", SIGNED), Err(Unverified::Signature));
    assert_eq!(verify(Some("other"), "EdDSA", SIGNED), Err(Unverified::UnknownKey));
}

#[test]
fn a_session_lasts_as_long_as_its_token() {
    let message = format!("n,a=joe,\x01host=example.com\x01auth=Bearer {UNSIGNED}\x01\x01");
    let step = |late_ms| unsigned().step(message.as_bytes(), Timestamp::new(EXPIRY_MS + late_ms));
    for (late_ms, seconds) in [(-60_000, 60), (10_000, 20)] {
        let principal = Principal::user("joe".to_owned());
        assert_eq!(
            step(late_ms),
            Ok(Step::Authenticated {
                token: Vec::new(),
                principal,
                valid_for: Some(Duration::from_secs(seconds))
            })
        );
    }
    assert!(matches!(step(30_000), Ok(Step::Refused { .. })));
    assert!(
        unsigned().step(message.replace("a=joe", "a=root").as_bytes(), Timestamp::new(0)).is_err()
    );
}

proptest! {
    #[test]
    fn no_damaged_message_or_key_set_panics(
        at: prop::sample::Index,
        removed in 0..9_usize,
        inserted in prop::collection::vec(prop_oneof![Just(1), Just(b'.'), Just(b'"'), any::<u8>()], 0..4),
    ) {
        let damaged = |text: &str| {
            let mut bytes = text.as_bytes().to_vec();
            let at = at.index(text.len());
            bytes.splice(at..text.len().min(at + removed), inserted.clone());
            bytes
        };
        let message = format!("n,,\x01auth=Bearer {UNSIGNED}\x01\x01");
        let _ = unsigned().step(&damaged(&message), Timestamp::new(0));
        let _ = KeySet::parse(&damaged(ED25519_SET)).map(|keys| keys.verify(None, "EdDSA", SIGNED, &[0; 64]));
    }
}
