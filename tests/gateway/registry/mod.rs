//! The schema registry. Shapes, codes and messages are those of Confluent Schema Registry 8.3,
//! with the error codes of 7.9.

mod api;
mod caches;
mod commands;
mod contexts;
mod contracts;
mod doubts;
mod ids;
pub(crate) mod losses;
mod references;
mod reloads;
mod rights;
mod shared_ids;
mod state;
pub(crate) mod store;
mod takeover;
pub(crate) mod texts;
mod validation;
mod values;

use std::time::Duration;

use axum::body::Body;
use highwater::testing::TestBroker;
use highwater_app::StartArgs;
use highwater_env::Env;
use kafka_protocol::messages::IncrementalAlterConfigsRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use serde_json::{Value, json};

use crate::client::{Client, Reply};
use crate::raw::Connection;
use crate::support::settings::parse_settings;

const V1: &str = "application/vnd.schemaregistry.v1+json";

/// Each context counts its ids from 1, as in a registry that was taken over from Confluent.
const SHARED_IDS: (&str, &str) = ("highwater.schema.ids.distinct", "false");

const DELETABLE: (&str, &str) = ("highwater.schema.topic.deletable", "true");

fn post(client: &Client, path: &str, body: &Value) -> Reply {
    client.post(path, V1, body)
}

fn put(client: &Client, path: &str, body: Value) -> Reply {
    client.with("content-type", V1).send("PUT", path, body.to_string().into()).unwrap()
}

fn remove(client: &Client, path: &str) -> Reply {
    client.send("DELETE", path, Body::empty()).unwrap()
}

fn register(client: &Client, subject: &str, schema: &Value) -> Reply {
    post(client, &format!("/subjects/{subject}/versions"), schema)
}

#[track_caller]
fn id_of(client: &Client, subject: &str, schema: &Value) -> i64 {
    register(client, subject, schema).ok()["id"].as_i64().unwrap()
}

/// Only the members that a request has.
fn as_request(mut schema: Value) -> Value {
    let names = ["schemaType", "schema", "references", "metadata", "ruleSet"];
    let members = schema.as_object_mut().unwrap();
    members.retain(|name, value| names.contains(&name.as_str()) && value != "AVRO");
    schema
}

/// Deletes softly, and then permanently.
fn purge(client: &Client, path: &str) {
    remove(client, path).ok();
    remove(client, &format!("{path}?permanent=true")).ok();
}

fn avro(schema: Value) -> Value {
    json!({ "schema": schema.to_string() })
}

/// A different schema for each `size`.
fn fixed(size: usize) -> Value {
    avro(json!({ "type": "fixed", "name": "f", "size": size }))
}

fn with(mut request: Value, field: &str, value: impl Into<Value>) -> Value {
    request[field] = value.into();
    request
}

/// A broker on a data directory that outlives it. It has no gateway if `gateway` is empty.
fn start_in(directory: &str, gateway: &str) -> TestBroker {
    let flags = [
        ("listeners", "PLAINTEXT://127.0.0.1:0"),
        ("log.dirs", directory),
        ("highwater.gateway.listen", gateway),
    ];
    let settings = parse_settings(&flags);
    TestBroker::start_with(StartArgs { env: Env::system(), settings }).unwrap()
}

/// A connection to the first listener.
fn connect(broker: &TestBroker) -> Connection {
    Connection::open(&broker.addresses()[0].to_string(), Duration::from_secs(60)).unwrap()
}

/// Sets a config of a topic, and returns the error code.
fn set_config(
    broker: &TestBroker,
    topic: &'static str,
    name: &'static str,
    value: &'static str,
) -> i16 {
    let config = AlterableConfig::default().with_name(name.into()).with_value(Some(value.into()));
    let resource = AlterConfigsResource::default().with_resource_type(2);
    let resource = resource.with_resource_name(topic.into()).with_configs(vec![config]);
    let request = IncrementalAlterConfigsRequest::default().with_resources(vec![resource]);
    connect(broker).call(1, &request).unwrap().responses[0].error_code
}
