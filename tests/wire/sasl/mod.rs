//! SASL listeners and SCRAM users. `compat/run sasl` tests them with Java's client and librdkafka.

mod client;
mod logins;
mod oauth;
mod recorded;
mod revocation;
mod sessions;
mod startup;
mod stored_secrets;
mod tokens;
mod users;
mod vulnerabilities;

use std::net::SocketAddr;
use std::sync::Arc;

use highwater_env::{Env, ManualClock};

use crate::broker::TestBroker;
use crate::operator;
use crate::support::settings::parse_settings;

const PLAIN_JAAS: &str = "listener.name.sasl_plaintext.plain.sasl.jaas.config";
const INITIAL_USERS: &str = "highwater.scram.initial.users";
const FAILURE_DELAY: &str = "connection.failed.authentication.delay.ms";
const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";

/// A plaintext and a SASL listener, with the PLAIN users `testuser` and `other`.
const FLAGS: [(&str, &str); 5] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("highwater.http.listen", "127.0.0.1:0"),
    // The order in which the recorded Kafka lists them.
    ("sasl.enabled.mechanisms", "PLAIN,SCRAM-SHA-512,SCRAM-SHA-256"),
    (FAILURE_DELAY, "0"),
    (
        PLAIN_JAAS,
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required
           username="broker" password="own" user_testuser="testpass" user_other="otherpass";"#,
    ),
];

async fn start(overrides: &[(&str, &str)]) -> TestBroker {
    start_in(Env::system(), overrides).await
}

async fn start_on_manual_clock(overrides: &[(&str, &str)]) -> (TestBroker, Arc<ManualClock>) {
    let clock = Arc::new(ManualClock::with_timers(Env::system().clock.wall()));
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
    (start_in(env, overrides).await, clock)
}

async fn start_in(env: Env, overrides: &[(&str, &str)]) -> TestBroker {
    let settings = parse_settings(&[&FLAGS[..], overrides].concat());
    let listeners = settings.listeners.clone();
    TestBroker::start_in(env, settings, |settings| settings.listeners = listeners).await
}

fn sasl_address(broker: &TestBroker) -> SocketAddr {
    broker.addresses()[1]
}

async fn counter(broker: &TestBroker, name: &str) -> f64 {
    let series =
        format!("kafka_server_socket_server_metrics_{name}{{listener=\"SASL_PLAINTEXT\"}}");
    operator::value(&operator::metrics(broker).await, &series).expect(&series)
}
