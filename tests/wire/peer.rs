//! The raw client, with APIs named by their rows in the broker's table.

use highwater_kafka::api_table::Api;

pub(crate) use crate::support::raw::framing::{encoded, framed};
pub(crate) use crate::support::raw::peer::{Peer, body_of, request};

/// The API with this key.
pub(crate) fn api(key: i16) -> &'static Api {
    Api::find(key).expect("a supported API")
}
