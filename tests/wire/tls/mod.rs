//! SSL listeners, with the stores in `tests/golden/tls`. `compat/run tls` tests them with Java's
//! client, librdkafka and OpenSSL.

pub(crate) mod client;
mod handshakes;
mod reload;
mod transfer;

use std::net::SocketAddr;

use highwater_config::{BrokerSettings, Listener};

use crate::broker::TestBroker;
use crate::support::settings::parse_settings;

const KEY_STORE: &str = "ssl.keystore.location";
const TRUST_STORE: &str = "ssl.truststore.location";

fn fixture(file: &str) -> String {
    format!("{}/tests/golden/tls/{file}", env!("CARGO_MANIFEST_DIR"))
}

/// Returns the concatenated content of fixtures.
fn pem(files: &[&str]) -> String {
    files.iter().map(|file| std::fs::read_to_string(fixture(file)).unwrap()).collect()
}

/// Returns settings with a plaintext and an SSL listener. `overrides` may replace the stores.
fn settings(overrides: &[(&str, &str)]) -> BrokerSettings {
    let keys = fixture("openssl-plain.p12");
    let trust = fixture("trust.jks");
    let mut flags = vec![
        ("listeners", "PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0"),
        ("highwater.http.listen", "127.0.0.1:0"),
        (KEY_STORE, &keys),
        (TRUST_STORE, &trust),
    ];
    flags.retain(|(key, _)| overrides.iter().all(|(given, _)| given != key));
    parse_settings(&[&flags[..], overrides].concat())
}

async fn start(overrides: &[(&str, &str)]) -> TestBroker {
    start_in(highwater_env::Env::system(), overrides).await
}

async fn start_in(env: highwater_env::Env, overrides: &[(&str, &str)]) -> TestBroker {
    let settings = settings(overrides);
    let listeners: Vec<Listener> = settings.listeners.clone();
    TestBroker::start_in(env, settings, |settings| settings.listeners = listeners).await
}

fn ssl_address(broker: &TestBroker) -> SocketAddr {
    broker.addresses()[1]
}

async fn metric(broker: &TestBroker, series: &str) -> f64 {
    crate::operator::value(&crate::operator::metrics(broker).await, series).expect(series)
}

/// Polls a metric, which changes without an event that a client could wait for.
async fn wait_for_metric(broker: &TestBroker, series: &str, is_reached: impl Fn(f64) -> bool) {
    let reached = async { while !is_reached(metric(broker, series).await) {} };
    tokio::time::timeout(std::time::Duration::from_secs(120), reached).await.expect(series);
}
