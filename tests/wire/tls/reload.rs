//! Loading stores at startup, and replacing them while the broker runs.

use std::path::Path;

use highwater_app as app;
use highwater_app::StartArgs;
use highwater_config::BrokerSettings;
use highwater_env::Env;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{DescribeConfigsRequest, DescribeConfigsResponse};

use super::client::{ANONYMOUS, Client, certificate, ping};
use super::{
    KEY_STORE, TRUST_STORE, fixture, metric, pem, settings, ssl_address, start, wait_for_metric,
};
use crate::calls::Session;
use crate::configs::try_set;
use crate::member::text;

const BROKER: i8 = 4;
const INVALID_REQUEST: i16 = 42;
const OWN_KEY_STORE: &str = "listener.name.ssl.ssl.keystore.location";
const EXPIRY: &str =
    "highwater_tls_certificate_expiry_seconds{listener=\"SSL\",store=\"keystore\"}";
const RELOAD_FAILED: &str = "highwater_tls_reload_failed{listener=\"SSL\"}";
const NO_WATCHING: (&str, &str) = ("highwater.ssl.reload.interval.ms", "0");

fn in_directory(directory: &Path, overrides: &[(&str, &str)]) -> BrokerSettings {
    settings(&[&[("log.dirs", directory.to_str().unwrap())], overrides].concat())
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_settings_stop_the_start_before_anything_is_written() {
    let encrypted = fixture("keytool.p12");
    for (overrides, expected) in [
        (&[(KEY_STORE, "")][..], "ssl.keystore.location: a TLS listener needs this setting"),
        (
            &[(OWN_KEY_STORE, &*encrypted), ("ssl.keystore.password", "hunter2")],
            "listener.name.ssl.ssl.keystore.location: cannot use",
        ),
        (&[("ssl.client.auth", "required"), (TRUST_STORE, "")], "ssl.client.auth: it needs"),
        (&[("principal.builder.class", "com.example.Builder")], "com.example.Builder"),
        (&[("listener.name.ssl.ssl.engine.factory.class", "com.example.Ssl")], "com.example.Ssl"),
        (&[("ssl.principal.mapping.rules", "DEFAULT,RULE:x")], "rule 2 is neither"),
        (&[("ssl.enabled.protocols", "TLSv1.1")], "ssl.enabled.protocols: no entry is supported"),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let settings = in_directory(directory.path(), overrides);
        let error = app::start(StartArgs { env: Env::system(), settings }).await.unwrap_err();
        let error = error.to_string();
        assert!(error.contains(expected) && !error.contains("hunter2"), "{error}");
        assert!(!directory.path().join("meta.properties").exists());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn alter_configs_reloads_a_file_and_a_bad_store_leaves_the_old_one() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    std::fs::write(path, pem(&["broker.key", "broker.pem"])).unwrap();
    let mut session = Session::with(start(&[NO_WATCHING]).await).await;
    let address = ssl_address(&session.broker);
    assert_eq!(try_set(&mut session, BROKER, "1", OWN_KEY_STORE, Some(path)).await.0, 0);
    let mut open = ANONYMOUS.connect(address).await.unwrap();

    for (files, cause) in [
        (["broker.key", "renewed.pem"], "does not belong to the first certificate"),
        (["broker.key", "broker-expired.pem"], "the new certificate expired at"),
        (["broker.key", "broker-renamed.pem"], "ssl.allow.dn.changes"),
        (["broker.key", "broker-fewer-names.pem"], "ssl.allow.san.changes"),
        (["subjects.tsv", "subjects.tsv"], "it is not a PEM, PKCS#12 or JKS store"),
    ] {
        std::fs::write(path, pem(&files)).unwrap();
        let (code, message) = try_set(&mut session, BROKER, "1", OWN_KEY_STORE, Some(path)).await;
        assert!(code == INVALID_REQUEST && message.contains(cause), "{message}");
        assert_eq!(ANONYMOUS.served_by(address).await, certificate("broker.pem"));
    }
    assert_eq!(try_set(&mut session, BROKER, "1", "max.connections", Some("99")).await.0, 0);

    std::fs::write(path, pem(&["renewed.key", "renewed.pem"])).unwrap();
    assert_eq!(try_set(&mut session, BROKER, "1", OWN_KEY_STORE, Some(path)).await.0, 0);
    assert_eq!(ANONYMOUS.served_by(address).await, certificate("renewed.pem"));
    ping(&mut open).await.unwrap();

    assert_eq!(try_set(&mut session, BROKER, "1", OWN_KEY_STORE, None).await.0, 0);
    assert_eq!(ANONYMOUS.served_by(address).await, certificate("broker.pem"));
    for (broker, key) in
        [("1", KEY_STORE), ("", OWN_KEY_STORE), ("1", "listener.name.ssl.ssl.cipher.suites")]
    {
        let (code, message) = try_set(&mut session, BROKER, broker, key, Some(path)).await;
        assert!(code == INVALID_REQUEST && message.contains(key), "{message}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_trust_store_applies_to_new_connections() {
    let mut session = Session::with(start(&[("ssl.client.auth", "required")]).await).await;
    let address = ssl_address(&session.broker);
    let [old, new] =
        [&["client.pem"], &["client-untrusted.pem"]].map(|chain| Client { chain, ..ANONYMOUS });
    assert!(old.connect(address).await.is_ok() && new.connect(address).await.is_err());
    let key = "listener.name.ssl.ssl.truststore.location";
    let other = fixture("other-ca.pem");
    assert_eq!(try_set(&mut session, BROKER, "1", key, Some(&other)).await.0, 0);
    assert!(old.connect(address).await.is_err() && new.connect(address).await.is_ok());
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_swapped_symbolic_link_is_noticed() {
    let directory = tempfile::tempdir().unwrap();
    let link = directory.path().join("current");
    let swap = |name: &str, files: &[&str]| {
        let target = directory.path().join(name);
        let staged = directory.path().join("staged");
        std::fs::write(&target, pem(files)).unwrap();
        std::os::unix::fs::symlink(target, &staged).unwrap();
        std::fs::rename(staged, &link).unwrap();
    };
    swap("first", &["broker.key", "broker.pem"]);
    let interval = ("highwater.ssl.reload.interval.ms", "10");
    let broker = start(&[(KEY_STORE, link.to_str().unwrap()), interval]).await;
    let expiry = metric(&broker, EXPIRY).await;

    swap("mismatched", &["broker.key", "renewed.pem"]);
    wait_for_metric(&broker, RELOAD_FAILED, |failed| failed == 1.0).await;
    assert_eq!(ANONYMOUS.served_by(ssl_address(&broker)).await, certificate("broker.pem"));

    swap("renewed", &["renewed.key", "renewed.pem"]);
    wait_for_metric(&broker, RELOAD_FAILED, |failed| failed == 0.0).await;
    assert_eq!(ANONYMOUS.served_by(ssl_address(&broker)).await, certificate("renewed.pem"));
    let gained_days = (metric(&broker, EXPIRY).await - expiry) / 86_400.0;
    assert_eq!(gained_days.round(), 100.0);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stored_configs_act_at_startup_and_passwords_are_never_shown() {
    const PASSWORD: &str = "listener.name.ssl.ssl.key.password";
    const STATIC_PASSWORD: &str = "listener.name.ssl.ssl.truststore.password";
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let store = directory.path().join("store.pem");
    std::fs::write(&store, pem(&["broker-aes256.key", "broker.pem"])).unwrap();
    let base = in_directory(&data, &[(STATIC_PASSWORD, "store-secret")]);
    let broker =
        crate::broker::TestBroker::start_from(base.clone(), |settings| *settings = base).await;
    let mut session = Session::with(broker).await;
    for (key, value) in [(PASSWORD, "key-secret"), (OWN_KEY_STORE, store.to_str().unwrap())] {
        assert_eq!(try_set(&mut session, BROKER, "1", key, Some(value)).await.0, 0);
    }

    let resource = DescribeConfigsResource::default().with_resource_type(BROKER);
    let resource = resource.with_resource_name(text("1")).with_configuration_keys(None);
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    let response: DescribeConfigsResponse =
        session.call(32, 4, &request.with_include_synonyms(true)).await;
    for key in [PASSWORD, STATIC_PASSWORD] {
        let config =
            response.results[0].configs.iter().find(|config| config.name.as_str() == key).unwrap();
        assert!(config.is_sensitive && config.value.is_none());
    }
    assert!(!format!("{response:?}").contains("-secret"));
    session.broker.stop().await;

    let segment = data.join("__cluster_metadata-0/00000000000000000000.log");
    for (flags, is_shown) in [(&[][..], false), (&["--secrets"], true)] {
        let mut dump = std::process::Command::new(env!("CARGO_BIN_EXE_highwater"));
        let output = dump.args(["dump", "--records"]).args(flags).arg(&segment).output().unwrap();
        let output = String::from_utf8(output.stdout).unwrap();
        assert!(output.contains(PASSWORD), "{output}");
        assert_eq!(output.contains("key-secret"), is_shown);
    }

    let settings = in_directory(&data, &[(KEY_STORE, "/absent")]);
    let running = app::start(StartArgs { env: Env::system(), settings }).await.unwrap();
    assert_eq!(ANONYMOUS.served_by(running.addresses()[1]).await, certificate("broker.pem"));
    running.stop().await.unwrap();
}
