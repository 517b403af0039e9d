//! The JSON form of a record, which `consume --json` writes and `produce --json` reads.
//!
//! `key`, `value` and `headers` hold text. If one of them is not UTF-8, `keyBase64`, `valueBase64`
//! or `headersBase64` holds the exact bytes and takes precedence. With a format, `key` and `value`
//! are instead objects: the payloads of docs/gateway/values.md.

use std::borrow::Cow;
use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_types::{PartitionIndex, Timestamp};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::{Header, Record};

/// The fields that may occur. `topic` and `offset` are ignored on input.
const FIELDS: [&str; 10] = [
    "topic",
    "partition",
    "offset",
    "timestamp",
    "key",
    "value",
    "headers",
    "keyBase64",
    "valueBase64",
    "headersBase64",
];

/// The fields that may be payloads.
const PAYLOADS: [&str; 2] = ["key", "value"];

/// A record read from JSON, in which every field is optional.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct JsonRecord {
    pub partition: Option<PartitionIndex>,
    pub timestamp: Option<Timestamp>,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
    pub headers: Vec<Header>,
    /// The JSON of a key and a value that are objects, and have yet to be encoded.
    pub payloads: [Option<String>; 2],
}

/// How a JSON string represents bytes.
#[derive(Clone, Copy)]
enum Encoding {
    Text,
    Base64,
}

pub(crate) fn encode(topic: &str, partition: PartitionIndex, record: &Record) -> Value {
    let headers: Vec<Value> =
        record.headers.iter().map(|(name, value)| json!([name, text(value)])).collect();
    let mut object = json!({
        "topic": topic,
        "partition": partition.get(),
        "offset": record.offset.get(),
        "timestamp": record.timestamp.get(),
        "key": text(&record.key),
        "value": text(&record.value),
        "headers": headers,
    });
    for (name, bytes) in [("keyBase64", &record.key), ("valueBase64", &record.value)] {
        if is_binary(bytes) {
            object[name] = json!(base64(bytes));
        }
    }
    if record.headers.iter().any(|(_, value)| is_binary(value)) {
        let headers = record.headers.iter().map(|(name, value)| json!([name, base64(value)]));
        object["headersBase64"] = headers.collect();
    }
    object
}

/// Like [`encode`], with the JSON of these payloads for the key and the value.
#[cfg(feature = "gateway")]
pub(crate) fn with_payloads(
    topic: &str,
    partition: PartitionIndex,
    record: &Record,
    payloads: [Option<String>; 2],
) -> String {
    let mut object = encode(topic, partition, record);
    let fields = object.as_object_mut().expect("it was built as one");
    // They stay text, because a `Value` would round their numbers.
    let mut members = String::new();
    for (name, payload) in PAYLOADS.into_iter().zip(payloads) {
        let Some(payload) = payload else { continue };
        fields.remove(name);
        fields.remove(&format!("{name}Base64"));
        members.extend([",\"", name, "\":", &payload]);
    }
    let mut line = object.to_string();
    line.insert_str(line.len() - 1, &members);
    line
}

/// The error is a message for the user.
pub(crate) fn decode(line: &[u8]) -> Result<JsonRecord, String> {
    let mut object: Value = serde_json::from_slice(line)
        .map_err(|error| format!("invalid JSON at column {}", error.column()))?;
    let payloads = PAYLOADS.map(|name| {
        object.get_mut(name).filter(|field| field.is_object())?.take();
        let fields: HashMap<String, &RawValue> = serde_json::from_slice(line).ok()?;
        Some(fields.get(name)?.get().to_owned())
    });
    let fields = object.as_object().ok_or("expected a JSON object")?;
    for (name, _) in PAYLOADS.iter().zip(&payloads).filter(|(_, payload)| payload.is_some()) {
        if fields.contains_key(&format!("{name}Base64")) {
            return Err(format!("{name}: an object and {name}Base64 exclude each other"));
        }
    }
    if let Some(unknown) = fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        return Err(format!("unknown field {unknown:?}; expected {}", FIELDS.join(", ")));
    }
    let field = |name: &str| match object.get(format!("{name}Base64")) {
        Some(exact) => (exact, Encoding::Base64),
        None => (&object[name], Encoding::Text),
    };
    let partition = integer(&object, "partition", 0, i32::MAX.into())?;
    Ok(JsonRecord {
        partition: partition.map(|index| PartitionIndex::new(index as i32)),
        timestamp: integer(&object, "timestamp", -1, i64::MAX)?.map(Timestamp::new),
        key: bytes(field("key")).map_err(|cause| format!("key: {cause}"))?,
        value: bytes(field("value")).map_err(|cause| format!("value: {cause}"))?,
        headers: headers(field("headers")).map_err(|cause| format!("headers: {cause}"))?,
        payloads,
    })
}

fn integer(object: &Value, name: &str, min: i64, max: i64) -> Result<Option<i64>, String> {
    let number = object[name].as_i64().filter(|number| (min..=max).contains(number));
    if number.is_none() && !object[name].is_null() {
        return Err(format!("{name}: expected an integer from {min} to {max}"));
    }
    Ok(number)
}

fn bytes(field: (&Value, Encoding)) -> Result<Option<Vec<u8>>, &'static str> {
    match field {
        (Value::Null, _) => Ok(None),
        (Value::String(text), Encoding::Text) => Ok(Some(text.clone().into_bytes())),
        (Value::String(text), Encoding::Base64) => {
            STANDARD.decode(text).map(Some).map_err(|_| "invalid Base64")
        }
        _ => Err("expected a string or null"),
    }
}

fn headers((list, encoding): (&Value, Encoding)) -> Result<Vec<Header>, &'static str> {
    const EXPECTED: &str = "expected an array of [name, value] pairs";
    let header = |pair: &Value| match pair.as_array().map(Vec::as_slice) {
        Some([Value::String(name), value]) => Ok((name.clone(), bytes((value, encoding))?)),
        _ => Err(EXPECTED),
    };
    match list {
        Value::Null => Ok(Vec::new()),
        Value::Array(pairs) => pairs.iter().map(header).collect(),
        _ => Err(EXPECTED),
    }
}

fn text(bytes: &Option<Vec<u8>>) -> Option<Cow<'_, str>> {
    bytes.as_deref().map(String::from_utf8_lossy)
}

fn is_binary(bytes: &Option<Vec<u8>>) -> bool {
    bytes.as_deref().is_some_and(|bytes| str::from_utf8(bytes).is_err())
}

fn base64(bytes: &Option<Vec<u8>>) -> Option<String> {
    bytes.as_deref().map(|bytes| STANDARD.encode(bytes))
}

#[cfg(test)]
mod tests {
    use highwater_types::Offset;
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn nullable_bytes() -> impl Strategy<Value = Option<Vec<u8>>> {
        let text = "(?s).{0,8}".prop_map(String::into_bytes);
        proptest::option::of(prop_oneof![text, vec(any::<u8>(), 0..8)])
    }

    proptest! {
        #[test]
        fn every_record_survives_the_round_trip_and_damage_does_not_panic(
            (key, value) in (nullable_bytes(), nullable_bytes()),
            headers in vec(("(?s).{0,4}", nullable_bytes()), 0..3),
            (timestamp, partition) in (-1..=i64::MAX, 0..=i32::MAX),
            (at, byte) in any::<(prop::sample::Index, u8)>(),
        ) {
            let timestamp = Timestamp::new(timestamp);
            let partition = PartitionIndex::new(partition);
            let record = Record { offset: Offset::ZERO, timestamp, key, value, headers };
            let mut line = encode("t", partition, &record).to_string().into_bytes();
            prop_assert!(!line.contains(&b'\n') && !line.contains(&b'\r'));
            let Record { key, value, headers, .. } = record;
            let partition = Some(partition);
            let timestamp = Some(timestamp);
            let payloads = [None, None];
            let expected = JsonRecord { partition, timestamp, key, value, headers, payloads };
            prop_assert_eq!(decode(&line), Ok(expected));
            *at.get_mut(&mut line) = byte;
            let _ = decode(&line);
        }
    }

    #[test]
    fn invalid_field_is_named() {
        for (line, cause) in [
            ("{", "invalid JSON"),
            ("[]", "expected a JSON object"),
            (r#"{"payload":"x"}"#, "unknown field \"payload\""),
            (r#"{"value":7}"#, "value: expected a string or null"),
            (r#"{"keyBase64":"!"}"#, "key: invalid Base64"),
            (r#"{"partition":-1}"#, "partition: expected an integer"),
            (r#"{"headers":[["a"]]}"#, "headers: expected an array"),
        ] {
            let error = decode(line.as_bytes()).unwrap_err();
            assert!(error.starts_with(cause), "{line}: {error}");
        }
    }
}
