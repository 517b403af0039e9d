use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_env::SystemRandom;
use highwater_types::Timestamp;
use proptest::prelude::*;

use super::user_spec::InvalidUserSpec;
use super::*;
use crate::Principal;
use crate::sasl::step::{Context, Rejection, RejectionCause, Step};

// RFC 7677, section 3.
const USER: &str = "SCRAM-SHA-256=[name=user,password=pencil,salt=W22ZaJ0SNY7soEsUEjb6gQ==]";
const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
const CLIENT_FIRST: &str = "n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
const SERVER_FIRST: &str =
    "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096";
const CLIENT_FINAL: &str = "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,\
                            p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";
const SERVER_FINAL: &str = "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=";

static RFC_USER: std::sync::LazyLock<ScramUser> =
    std::sync::LazyLock::new(|| parse_user(USER, &SystemRandom).unwrap());

impl Credentials for Option<&ScramUser> {
    fn find(&self, user: &str, mechanism: ScramMechanism) -> Option<ScramCredential> {
        let found = self.filter(|stored| stored.name == user && stored.mechanism == mechanism);
        found.map(|stored| stored.credential.clone())
    }
}

fn context(user: Option<&ScramUser>) -> Context<'static, Option<&ScramUser>> {
    Context {
        credentials: user,
        node_secret: b"node",
        random: &SystemRandom,
        now: Timestamp::new(0),
    }
}

fn begin(first: &[u8]) -> Result<(ScramExchange, String), Rejection> {
    let mut exchange = ScramExchange::new(ScramMechanism::Sha256);
    match exchange.challenge(first, SERVER_NONCE, &context(Some(&RFC_USER)))? {
        Step::Challenge(token) => Ok((exchange, String::from_utf8(token).unwrap())),
        step => panic!("{step:?}"),
    }
}

fn login(first: &[u8], last: &[u8]) -> Result<Step, Rejection> {
    begin(first)?.0.step(last, &context(Some(&RFC_USER)))
}

/// Completes a final message of the RFC's exchange with a valid proof.
fn with_proof(without_proof: &str) -> String {
    let sha256 = ScramMechanism::Sha256;
    let credential = &RFC_USER.credential;
    let salted = sha256.salt_password(b"pencil", &credential.salt, 4096);
    let signed = format!("{},{SERVER_FIRST},{without_proof}", &CLIENT_FIRST[3..]);
    let key = sha256.hmac(salted.expose(), b"Client Key");
    let signature = sha256.hmac(credential.stored_key.expose(), signed.as_bytes());
    let proof: Vec<u8> = key.expose().iter().zip(signature.expose()).map(|(a, b)| a ^ b).collect();
    format!("{without_proof},p={}", STANDARD.encode(proof))
}

#[test]
fn the_exchange_of_rfc_7677_is_reproduced() {
    assert_eq!(begin(CLIENT_FIRST.as_bytes()).unwrap().1, SERVER_FIRST);
    let principal = Principal::user("user".to_owned());
    let last = login(CLIENT_FIRST.as_bytes(), CLIENT_FINAL.as_bytes());
    assert_eq!(
        last,
        Ok(Step::Authenticated { token: SERVER_FINAL.into(), principal, valid_for: None })
    );
}

#[test]
fn only_the_servers_nonce_and_librdkafkas_doubled_one_are_accepted() {
    let nonce = format!("{CLIENT_NONCE}{SERVER_NONCE}");
    for (start, is_accepted) in [
        (format!("c=biws,r={nonce}"), true),
        (format!("c=biws,r={CLIENT_NONCE}{nonce}"), true),
        (format!("c=biws,r={nonce},x=y"), true),
        (format!("c=biws,r=other{nonce}"), false),
        (format!("c=biws,r={nonce}more"), false),
        (format!("c=biws,r={CLIENT_NONCE}"), false),
        (format!("c=eSws,r={nonce}"), false),
    ] {
        let last = login(CLIENT_FIRST.as_bytes(), with_proof(&start).as_bytes());
        assert_eq!(last.is_ok(), is_accepted, "{start}");
    }
}

#[test]
fn a_recorded_login_cannot_be_replayed() {
    let mut exchange = ScramExchange::new(ScramMechanism::Sha256);
    exchange.step(CLIENT_FIRST.as_bytes(), &context(Some(&RFC_USER))).unwrap();
    assert!(exchange.step(CLIENT_FINAL.as_bytes(), &context(Some(&RFC_USER))).is_err());
}

#[test]
fn an_unknown_user_gets_a_steady_salt_of_its_own_and_fails_at_the_proof() {
    let challenge = |user| begin(format!("n,,n={user},r=x").as_bytes()).unwrap().1;
    assert_eq!(challenge("nobody"), challenge("nobody"));
    assert_ne!(challenge("nobody"), challenge("noone"));
    let first = CLIENT_FIRST.replace("user", "nobody");
    let last = login(first.as_bytes(), CLIENT_FINAL.as_bytes());
    assert_eq!(last, Err(RejectionCause::UnknownUser.of("nobody")));
}

#[test]
fn decoy_salts_have_the_range_of_kafkas() {
    assert_eq!(credential::printable([0; 17]), "0");
    assert_eq!(credential::printable([0xff; 17]), "1omfro7zwmumr3umxudzyj6scf");
    let has_26_digits = |number: &usize| {
        let challenge = begin(format!("n,,n=nobody{number},r=x").as_bytes()).unwrap().1;
        let salt = challenge.split(',').find_map(|field| field.strip_prefix("s=")).unwrap();
        STANDARD.decode(salt).unwrap().len() == 26
    };
    // Of the numbers below 2^130, 40.6% are at least 36^25.
    let count = (0..1000).filter(has_26_digits).count();
    assert!((340..470).contains(&count), "{count}");
}

#[test]
fn a_user_who_is_deleted_during_the_exchange_is_rejected() {
    let (mut exchange, _) = begin(CLIENT_FIRST.as_bytes()).unwrap();
    let last = exchange.step(CLIENT_FINAL.as_bytes(), &context(None));
    assert_eq!(last, Err(RejectionCause::UnknownUser.of("user")));
}

#[test]
fn first_messages_are_validated() {
    for valid in ["n,a=user,n=user,r=x", "n,,n=a=2Cb=3D,r=x", "n,,n=Böb,r=x,tokenauth=false"] {
        assert!(begin(valid.as_bytes()).is_ok(), "{valid}");
    }
    for invalid in [
        "n,a=admin,n=user,r=x",
        "p=tls-unique,,n=user,r=x",
        "n,,m=required,n=user,r=x",
        "n,,n=a=b,r=x",
        "n,,n=,r=x",
        "n,,n=user,r=",
        &format!("n,,n=user,r={}", "x".repeat(10_000)),
    ] {
        assert!(begin(invalid.as_bytes()).is_err(), "{invalid}");
    }
}

#[test]
fn users_are_parsed_in_the_notation_of_kafka_storage() {
    let salt = STANDARD.encode(&RFC_USER.credential.salt);
    let salted = ScramMechanism::Sha256.salt_password(b"pencil", &RFC_USER.credential.salt, 4096);
    let salted = STANDARD.encode(salted.expose());
    let list = format!(
        r#"SCRAM-SHA-256=[name="user",salt="{salt}",saltedpassword="{salted}"];
           SCRAM-SHA-512=[name=b,password=a;b=c,iterations=5000];"#
    );
    let users = parse_users(&list, &SystemRandom).unwrap();
    assert_eq!((users.len(), &users[0]), (2, &*RFC_USER));
    assert_eq!((users[1].mechanism as i8, users[1].credential.iterations), (2, 5000));
    for (fields, error) in [
        ("name=a", InvalidUserSpec::Password),
        ("name=a,saltedpassword=YQ==", InvalidUserSpec::Password),
        ("name=a,password=b,c", InvalidUserSpec::Field),
        ("name=a,name=b,password=c", InvalidUserSpec::Field),
        ("password=b", InvalidCredential::EmptyName.into()),
        ("name=a,password=b,iterations=-1", InvalidCredential::TooFewIterations.into()),
    ] {
        assert_eq!(parse_user(&format!("SCRAM-SHA-256=[{fields}]"), &SystemRandom), Err(error));
    }
}

proptest! {
    #[test]
    fn any_change_to_the_signed_messages_fails_the_login(
        in_first: bool,
        at: prop::sample::Index,
        removed in 0..3_usize,
        inserted in prop::collection::vec(prop_oneof![Just(b','), Just(b'='), any::<u8>()], 0..3),
    ) {
        let original = [CLIENT_FIRST, CLIENT_FINAL].map(|text| text.as_bytes().to_vec());
        let mut messages = original.clone();
        let message = &mut messages[usize::from(!in_first)];
        let at = at.index(message.len() + 1);
        message.splice(at..message.len().min(at + removed), inserted);
        prop_assert_eq!(login(&messages[0], &messages[1]).is_ok(), messages == original);
    }

    #[test]
    fn no_user_notation_panics(spec in r#"(SCRAM-SHA-256=\[)?(name|salt|password|[=,"\];]|\PC){0,12}\]?"#) {
        let _ = parse_users(&spec, &SystemRandom);
    }
}
