//! What the small JSON objects that describe a store have in common.

use serde_json::Value;

pub(super) const FORMAT: u64 = 1;
pub(super) const SMALL_BYTES_MAX: u64 = 4 << 10;
/// The name of the one that says whose the store is.
pub(super) const MARKER: &str = "cluster";

pub(super) fn decode_object(bytes: &[u8]) -> Option<Value> {
    serde_json::from_slice::<Value>(bytes).ok().filter(|object| object["format"] == FORMAT)
}

pub(super) fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}
