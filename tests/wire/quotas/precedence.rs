//! Which quota applies, and who shares it, by the rules of Kafka's documentation.

use highwater_env::Env;
use kafka_protocol::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};

use super::*;
use crate::support::settings::parse_settings;

const ALICE: (&str, Option<&str>) = ("user", Some("alice"));
const ANY_USER: (&str, Option<&str>) = ("user", None);
const APP: (&str, Option<&str>) = ("client-id", Some("app"));
const ANY_CLIENT: (&str, Option<&str>) = ("client-id", None);

/// In descending precedence.
const LEVELS: [Entity<'_>; 8] = [
    &[ALICE, APP],
    &[ALICE, ANY_CLIENT],
    &[ALICE],
    &[ANY_USER, APP],
    &[ANY_USER, ANY_CLIENT],
    &[ANY_USER],
    &[APP],
    &[ANY_CLIENT],
];

async fn start_with_users() -> Session {
    let settings = parse_settings(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required
               user_alice="secret" user_bob="secret";"#,
        ),
    ]);
    let clock = Arc::new(ManualClock::with_timers(Env::system().clock.wall()));
    let env = Env { clock, ..Env::system() };
    let listeners = settings.listeners.clone();
    let broker =
        TestBroker::start_in(env, settings, |settings| settings.listeners = listeners).await;
    let mut admin = Session::with(broker).await;
    admin.create("t", 1, &[]).await;
    admin
}

/// Produces on a new connection, and returns the throttle time.
async fn produce(admin: &Session, user: &str, client_id: &str, bytes: usize) -> i32 {
    let mut tenant = Tenant::connect(admin.broker.addresses()[1], client_id).await;
    let handshake = SaslHandshakeRequest::default().with_mechanism(text("PLAIN"));
    let _: SaslHandshakeResponse = tenant.call(17, 1, &handshake).await;
    let token =
        SaslAuthenticateRequest::default().with_auth_bytes(format!("\0{user}\0secret").into());
    assert_eq!(tenant.call::<SaslAuthenticateResponse>(36, 2, &token).await.error_code, 0);
    tenant.produce(bytes).await
}

#[tokio::test(flavor = "multi_thread")]
async fn the_most_specific_quota_applies() {
    let mut admin = start_with_users().await;
    // A quota of another kind hides nothing.
    set(&mut admin, LEVELS[0], FETCH_RATE, Some(1.0)).await;
    let rates = [100, 200, 250, 400, 500, 800, 1_000, 1_250];
    for (level, rate) in rates.into_iter().enumerate() {
        for (entity, rate) in LEVELS.into_iter().zip(rates).skip(level) {
            set(&mut admin, entity, PRODUCE_RATE, Some(rate.into())).await;
        }
        let throttle_ms = produce(&admin, "alice", "app", 20_000).await;
        assert_eq!(throttle_ms, 20_000 * 1_000 / rate - 10_000, "{:?}", LEVELS[level]);
        for entity in LEVELS {
            set(&mut admin, entity, PRODUCE_RATE, None).await;
        }
    }
    admin.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_share_a_quota_if_they_agree_in_the_parts_of_its_entity() {
    let mut admin = start_with_users().await;
    for entity in LEVELS {
        set(&mut admin, entity, PRODUCE_RATE, Some(100.0)).await;
        assert_eq!(produce(&admin, "alice", "app", 1_000).await, 0);
        let lacks = |entity_type| entity.iter().all(|part| part.0 != entity_type);
        for (user, client_id, is_shared) in [
            ("alice", "app", true),
            ("alice", "other", lacks("client-id")),
            ("bob", "app", lacks("user")),
            ("bob", "other", false),
        ] {
            let is_throttled = produce(&admin, user, client_id, 200).await > 0;
            assert_eq!(is_throttled, is_shared, "{entity:?}: {user} with {client_id}");
        }
        set(&mut admin, entity, PRODUCE_RATE, None).await;
    }
    admin.broker.stop().await;
}
