//! The limits and the access control of the gRPC API. `compat/run gateway-grpc` tests its methods
//! with real clients.

pub(crate) mod call;
mod generate;
mod limits;
mod parsers;
mod rights;
mod streams;

use serde_json::{Value, json};

use crate::client::base64;

/// A request to produce one record of this size to the topic `t`.
fn one_record(bytes: usize) -> Value {
    json!({ "topic": "t", "records": [{ "value": base64(vec![0; bytes]) }] })
}
