//! The gateway, through HTTP clients.

#![allow(clippy::unwrap_used, clippy::disallowed_methods, clippy::print_stdout, reason = "tests")]

mod admin;
#[expect(dead_code, reason = "the wire tests use the rest")]
#[path = "../wire/allocations.rs"]
mod allocations;
mod audit;
mod browsers;
mod client;
mod cluster;
mod console;
mod dev;
mod grpc;
mod json_text;
mod limits;
mod logins;
mod metrics;
mod port;
mod queues;
mod quotas;
mod records;
mod registry;
mod streams;
mod v2;

use highwater::testing::{TestBroker, TestBrokerBuilder};
use highwater_test_support as support;

use self::client::Client;
use self::support::{process, raw};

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
