//! The gateway, through HTTP clients.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, reason = "tests")]

mod admin;
mod browsers;
mod client;
mod console;
mod dev;
mod grpc;
mod limits;
mod logins;
mod port;
#[allow(dead_code, reason = "shared with other test binaries")]
#[path = "../support/process.rs"]
mod process;
mod queues;
mod quotas;
#[allow(dead_code, reason = "shared with other test binaries")]
#[path = "../support/raw.rs"]
mod raw;
mod records;
mod registry;
mod streams;
mod v2;

use highwater::testing::{TestBroker, TestBrokerBuilder};

use self::client::Client;

/// A broker with a gateway and the topic `t`, which has one partition.
fn builder(settings: &[(&str, &str)]) -> TestBrokerBuilder {
    let builder = TestBroker::builder().set("highwater.gateway.listen", "127.0.0.1:0");
    settings.iter().fold(builder.topic("t", 1), |builder, (key, value)| builder.set(key, value))
}

fn start(settings: &[(&str, &str)]) -> (TestBroker, Client) {
    let broker = builder(settings).start().unwrap();
    let client = Client::of(&broker);
    (broker, client)
}
