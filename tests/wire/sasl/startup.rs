//! The settings and JAAS files with which a SASL listener starts, and those with which it does not.

use highwater_app::{Running, StartArgs, StartError};
use highwater_config::{Sources, load};
use highwater_env::Env;
use tempfile::TempDir;

use super::client::*;
use super::{FLAGS, INITIAL_USERS, PLAIN_JAAS, PLAIN_MODULE};
use crate::peer::Peer;

/// Starts a broker whose `KAFKA_OPTS` name a JAAS file with the content `jaas`.
async fn try_start(
    jaas: &str,
    overrides: &[(&str, &str)],
) -> (Result<Running, StartError>, TempDir) {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("jaas.conf");
    let data = directory.path().join("data");
    std::fs::write(&file, jaas).unwrap();
    let own = [("log.dirs", data.to_str().unwrap())];
    let flags = FLAGS.iter().filter(|(key, _)| *key != PLAIN_JAAS).chain(&own).chain(overrides);
    let flags = flags.map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    let options = format!("-Xmx1g -Djava.security.auth.login.config={} -Da=b", file.display());
    let variables = vec![("KAFKA_OPTS".to_owned(), options)];
    let settings = load(Sources { flags, variables, ..Sources::default() }).unwrap().settings;
    (highwater_app::start(StartArgs { env: Env::system(), settings }).await, directory)
}

fn entry(user: &str) -> String {
    format!("{PLAIN_MODULE} required user_{user}=\"hunter2\";")
}

#[tokio::test(flavor = "multi_thread")]
async fn inline_jaas_precedes_the_listeners_section_which_precedes_the_common_one() {
    let common =
        format!("Client {{ com.example.Other required; }}; KafkaServer {{ {} }};", entry("common"));
    let both = format!("{common} sasl_plaintext.KafkaServer {{ {} }};", entry("own"));
    let inline = entry("inline");
    for (file, key, expected) in [
        (&both, PLAIN_JAAS, "inline"),
        (&both, "sasl.jaas.config", "own"),
        (&common, "listener.name.sasl_plaintext.sasl.jaas.config", "common"),
    ] {
        let (broker, _directory) = try_start(file, &[(key, &inline)]).await;
        let broker = broker.unwrap();
        for user in ["inline", "own", "common"] {
            let mut peer = Peer::connect(broker.addresses()[1]).await;
            let response = login(&mut peer, "PLAIN", &format!("\0{user}\0hunter2")).await;
            assert_eq!(response.error_code == 0, user == expected, "{user} with {key}");
        }
        broker.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_cannot_be_honoured_stops_the_start_and_is_named() {
    let valid = format!("KafkaServer {{ {} }};", entry("a"));
    let handler = "listener.name.sasl_plaintext.scram-sha-256.sasl.server.callback.handler.class";
    let none = ("num.partitions", "1");
    let gssapi = if cfg!(feature = "gssapi") { "option keyTab" } else { "--features gssapi" };
    for (file, setting, named) in [
        (&*valid, (PLAIN_JAAS, "com.example.Ldap required key=hunter2;"), "com.example.Ldap"),
        (&valid.replace("};", "com.example.Otp required; };"), none, "com.example.Otp"),
        (&valid, (handler, "com.example.Handler"), "com.example.Handler"),
        (&valid, ("principal.builder.class", "com.example.Builder"), "com.example.Builder"),
        (&valid, ("sasl.enabled.mechanisms", "GSSAPI"), gssapi),
        (&valid, ("highwater.jaas.file", "/nonexistent/jaas.conf"), "/nonexistent/jaas.conf"),
        (&valid, (INITIAL_USERS, "SCRAM-SHA-256=[name=a,hunter2]"), INITIAL_USERS),
        (&valid.replace("\";", "\"\n"), none, "line 2"),
        (&valid.replace("hunter2", "${hunter2}"), none, "user_a refers to a Java system property"),
        (
            &valid,
            ("sasl.enabled.mechanisms", "OAUTHBEARER"),
            "jwks.endpoint.url: OAUTHBEARER needs",
        ),
        ("", ("sasl.enabled.mechanisms", "PLAIN"), "PLAIN has no users"),
    ] {
        let (broker, directory) = try_start(file, &[setting]).await;
        let error = broker.map(drop).expect_err(named).to_string();
        assert!(error.contains(named) && !error.contains("hunter2"), "{error}");
        assert!(!directory.path().join("data/meta.properties").exists(), "{named}");
    }
}

/// Kafka's `PlainServerCallbackHandler` needs no user either.
#[tokio::test(flavor = "multi_thread")]
async fn plain_without_users_beside_another_mechanism_starts_and_admits_nobody() {
    let (broker, _directory) = try_start("", &[]).await;
    let broker = broker.unwrap();
    for token in ["\0a\0hunter2", "\0a\0", "\0\0"] {
        let mut peer = Peer::connect(broker.addresses()[1]).await;
        assert_ne!(login(&mut peer, "PLAIN", token).await.error_code, 0, "{token:?}");
    }
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_jwks_needs_an_audience_an_issuer_and_a_readable_file() {
    let mut settings = vec![
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", "file:/nonexistent/jwks.json"),
    ];
    for (named, remedy) in [
        ("expected.audience", ("sasl.oauthbearer.expected.audience", "kafka")),
        ("expected.issuer", ("sasl.oauthbearer.allow.unverified.issuer", "true")),
        ("/nonexistent/jwks.json", ("sasl.oauthbearer.jwt.validator.class", "com.example.Jwt")),
        ("com.example.Jwt", ("", "")),
    ] {
        let error = try_start("", &settings).await.0.map(drop).expect_err(named).to_string();
        assert!(error.contains(named), "{error}");
        settings.push(remedy);
    }
}
