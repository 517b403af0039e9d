//! The JSON form of a record, which `consume --json` writes and `produce --json` reads.
//!
//! `key`, `value` and `headers` hold text. If one of them is not UTF-8, `keyBase64`, `valueBase64`
//! or `headersBase64` holds the exact bytes, and the two must agree. With a format, `key` and
//! `value` are instead objects: the payloads of docs/gateway/values.md.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_types::{PartitionIndex, Timestamp};
use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};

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

/// The fields of `kcat -J` that have another name here.
const KCAT_NAMES: [(&str, &str); 2] = [("payload", "value"), ("ts", "timestamp")];

/// Those that say where and how kcat has read the record.
const KCAT_IGNORED: [&str; 2] = ["broker", "tstype"];

/// The fields that may be payloads.
#[cfg(feature = "gateway")]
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
    /// It has an offset, so it has been read from a topic.
    pub is_copy: bool,
}

/// The members of an object. A `Map` alone would keep the last value of a repeated name.
enum Fields {
    Distinct(Map<String, Value>),
    Repeated(String),
}

/// How a JSON string represents bytes.
#[derive(Clone, Copy)]
enum Encoding {
    Text,
    Base64,
}

pub(crate) fn encode(topic: &str, partition: PartitionIndex, record: &Record) -> Value {
    let mut object = json!({
        "topic": topic,
        "partition": partition.get(),
        "offset": record.offset.get(),
        "timestamp": record.timestamp.get(),
        "key": text(&record.key),
        "value": text(&record.value),
        "headers": shown_headers(&record.headers),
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
    let mut fields = parse_fields(line)?;
    let payloads =
        [take_payload(&mut fields, "key", line)?, take_payload(&mut fields, "value", line)?];
    let object = Value::Object(fields);
    let partition = integer(&object, "partition", 0, i32::MAX.into())?;
    Ok(JsonRecord {
        partition: partition.map(|index| PartitionIndex::new(index as i32)),
        timestamp: integer(&object, "timestamp", -1, i64::MAX)?.map(Timestamp::new),
        key: exact(&object, "key", bytes, shown_bytes)?,
        value: exact(&object, "value", bytes, shown_bytes)?,
        headers: exact(&object, "headers", headers, |headers| shown_headers(headers))?,
        payloads,
        is_copy: object["offset"].is_number(),
    })
}

/// Returns the fields under the names of [`FIELDS`].
fn parse_fields(line: &[u8]) -> Result<Map<String, Value>, String> {
    let mut fields = match serde_json::from_slice(line) {
        Ok(Fields::Distinct(fields)) => fields,
        Ok(Fields::Repeated(name)) => return Err(format!("the field {name:?} occurs twice")),
        Err(_) if str::from_utf8(line).is_err() => {
            return Err("it is not UTF-8; save the file as UTF-8".to_owned());
        }
        Err(error) if error.is_data() => {
            return Err("expected a JSON object; `jq -c '.[]'` splits an array".to_owned());
        }
        Err(error) if error.is_eof() => {
            let advice = "each record must be on one line, as `jq -c .` writes it";
            return Err(format!("invalid JSON: it ends early; {advice}"));
        }
        Err(error) => return Err(format!("invalid JSON at column {}", error.column())),
    };
    fields.retain(|name, _| !KCAT_IGNORED.contains(&name.as_str()));
    for (synonym, name) in KCAT_NAMES {
        let Some(value) = fields.remove(synonym) else { continue };
        if value.is_object() {
            return Err(format!("{synonym}: expected no object"));
        }
        if fields.insert(name.to_owned(), value).is_some() {
            return Err(format!("{synonym} and {name} exclude each other"));
        }
    }
    match fields.keys().find(|name| !FIELDS.contains(&name.as_str())) {
        Some(unknown) => Err(format!("unknown field {unknown:?}; expected {}", FIELDS.join(", "))),
        None => Ok(fields),
    }
}

impl<'de> Deserialize<'de> for Fields {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Fields, A::Error> {
        let mut fields = Map::new();
        let mut repeated = None;
        while let Some((name, value)) = members.next_entry::<String, Value>()? {
            if fields.contains_key(&name) {
                repeated = Some(name);
            } else {
                fields.insert(name, value);
            }
        }
        Ok(repeated.map_or(Fields::Distinct(fields), Fields::Repeated))
    }
}

/// Returns the JSON of a key or value that is an object, as `line` has it. A `Value` would round
/// its numbers.
fn take_payload(
    fields: &mut Map<String, Value>,
    name: &str,
    line: &[u8],
) -> Result<Option<String>, String> {
    let Some(Value::Object(payload)) = fields.get(name) else { return Ok(None) };
    if !payload.contains_key("encoding") {
        return Err(format!(
            "{name}: an object must be a payload with an encoding; to store the object itself, \
             write it as a string, as `jq -c '.{name} |= tojson'` does"
        ));
    }
    if fields.get(&format!("{name}Base64")).is_some_and(|exact| !exact.is_null()) {
        return Err(format!("{name}: an object and {name}Base64 exclude each other"));
    }
    fields.remove(name);
    let written: HashMap<String, &RawValue> =
        serde_json::from_slice(line).map_err(|error| format!("invalid JSON: {error}"))?;
    Ok(written.get(name).map(|json| json.get().to_owned()))
}

/// Reads the field `name`, or its Base64 form if that is not null. The two agree if the text is
/// what `show` gives for the bytes.
fn exact<T>(
    object: &Value,
    name: &str,
    read: fn((&Value, Encoding)) -> Result<T, &'static str>,
    show: fn(&T) -> Value,
) -> Result<T, String> {
    let invalid = |cause| format!("{name}: {cause}");
    let text = read((&object[name], Encoding::Text)).map_err(invalid)?;
    let base64 = &object[format!("{name}Base64")];
    if base64.is_null() {
        return Ok(text);
    }
    let exact = read((base64, Encoding::Base64)).map_err(invalid)?;
    if object.get(name).is_some() && show(&text) != show(&exact) {
        return Err(format!("{name} and {name}Base64 disagree; remove the one that is not meant"));
    }
    Ok(exact)
}

fn shown_bytes(bytes: &Option<Vec<u8>>) -> Value {
    json!(text(bytes))
}

fn shown_headers(headers: &[Header]) -> Value {
    headers.iter().map(|(name, value)| json!([name, text(value)])).collect()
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
    let pairs: Vec<&[Value]> = match list {
        Value::Null => Vec::new(),
        // kcat writes names and values in turn.
        Value::Array(items) if items.first().is_some_and(Value::is_string) => {
            items.chunks(2).collect()
        }
        Value::Array(items) => {
            items.iter().map(|pair| pair.as_array().map_or(&[][..], Vec::as_slice)).collect()
        }
        _ => return Err(EXPECTED),
    };
    let headers = pairs.into_iter().map(|pair| match pair {
        [Value::String(name), value] => Ok((name.clone(), bytes((value, encoding))?)),
        _ => Err(EXPECTED),
    });
    headers.collect()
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
            let expected =
                JsonRecord { partition, timestamp, key, value, headers, payloads, is_copy: true };
            prop_assert_eq!(decode(&line), Ok(expected));
            *at.get_mut(&mut line) = byte;
            let _ = decode(&line);
        }
    }

    #[test]
    fn other_spellings_give_the_same_record() {
        let expected = decode(br#"{"timestamp":5,"key":"k","value":"v","headers":[["h",null]]}"#);
        assert_eq!(expected.as_ref().unwrap().value.as_deref(), Some(&b"v"[..]));
        for line in [
            r#"{"tstype":"create","ts":5,"broker":1,"headers":["h",null],"key":"k","payload":"v"}"#,
            r#"{"timestamp":5,"keyBase64":"aw==","value":"v","valueBase64":null,
                "headers":[["h",null]],"headersBase64":null}"#,
        ] {
            assert_eq!(decode(line.as_bytes()), expected, "{line}");
        }
    }

    #[test]
    fn invalid_field_is_named() {
        for (line, cause) in [
            ("{", "invalid JSON"),
            ("[]", "expected a JSON object"),
            (r#"{"body":"x"}"#, "unknown field \"body\""),
            (r#"{"payload":"x","value":"y"}"#, "payload and value exclude each other"),
            (r#"{"value":{"id":1}}"#, "value: an object must be a payload"),
            (r#"{"value":"masked","valueBase64":"/w=="}"#, "value and valueBase64 disagree"),
            (r#"{"key":null,"keyBase64":"/w=="}"#, "key and keyBase64 disagree"),
            (r#"{"headers":[],"headersBase64":[["h","/w=="]]}"#, "headers and headersBase64"),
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
