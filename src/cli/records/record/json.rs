//! The JSON form of a record, which `consume --json` writes and `produce --json` reads.
//!
//! `key`, `value` and `headers` hold text. If one of them is not UTF-8, `keyBase64`, `valueBase64`
//! or `headersBase64` holds the exact bytes, and the two must agree. With a format, `key` and
//! `value` are instead objects: the payloads of docs/gateway/values.md.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use highwater_types::{PartitionIndex, Timestamp};
use serde::de::{Deserialize, Deserializer, IgnoredAny, MapAccess, Visitor};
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

/// The members of an object, still as text, because a tree takes up to 16 times as much memory.
type Members<'a> = BTreeMap<&'static str, &'a RawValue>;

/// The members under the names of [`FIELDS`], or a message about the first invalid name.
struct Fields<'a>(Result<Members<'a>, String>);

/// An object whose other members are checked when it is encoded.
#[derive(serde::Deserialize)]
struct Payload {
    encoding: Option<IgnoredAny>,
}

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
    let payloads = [take_payload(&mut fields, "key")?, take_payload(&mut fields, "value")?];
    let object = fields.into_iter().map(|(name, json)| Ok((name, parse_field(name, json)?)));
    let object: Value = object.collect::<Result<_, String>>()?;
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

fn parse_fields(line: &[u8]) -> Result<Members<'_>, String> {
    match serde_json::from_slice(line) {
        Ok(Fields(fields)) => fields,
        Err(_) if str::from_utf8(line).is_err() => {
            Err("it is not UTF-8; save the file as UTF-8".to_owned())
        }
        Err(error) if error.is_data() => {
            Err("expected a JSON object; `jq -c '.[]'` splits an array".to_owned())
        }
        Err(error) if error.is_eof() => {
            let advice = "each record must be on one line, as `jq -c .` writes it";
            Err(format!("invalid JSON: it ends early; {advice}"))
        }
        Err(error) => Err(format!("invalid JSON at column {}", error.column())),
    }
}

/// Only headers are a list. Any other list or object is read as an empty one, for its error.
fn parse_field(name: &str, json: &RawValue) -> Result<Value, String> {
    let is_headers = name.starts_with("headers") && json.get().starts_with('[');
    if !is_headers && json.get().starts_with(['[', '{']) {
        return Ok(json!({}));
    }
    serde_json::from_str(json.get()).map_err(|error| format!("{name}: invalid JSON: {error}"))
}

impl<'de> Deserialize<'de> for Fields<'de> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(FieldsVisitor)
    }
}

struct FieldsVisitor;

impl<'de> Visitor<'de> for FieldsVisitor {
    type Value = Fields<'de>;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
        let mut fields = Members::new();
        let mut checked = Ok(());
        while let Some((name, json)) = members.next_entry::<String, &RawValue>()? {
            checked = checked.and_then(|()| add_field(&mut fields, &name, json));
        }
        Ok(Fields(checked.and_then(|()| rename_kcat_fields(fields))))
    }
}

fn add_field<'a>(fields: &mut Members<'a>, name: &str, json: &'a RawValue) -> Result<(), String> {
    let synonyms = KCAT_NAMES.map(|(synonym, _)| synonym);
    let mut known = FIELDS.into_iter().chain(synonyms).chain(KCAT_IGNORED);
    let Some(name) = known.find(|known| *known == name) else {
        return Err(format!("unknown field {name:?}; expected {}", FIELDS.join(", ")));
    };
    match fields.insert(name, json) {
        Some(_) => Err(format!("the field {name:?} occurs twice")),
        None => Ok(()),
    }
}

fn rename_kcat_fields(mut fields: Members<'_>) -> Result<Members<'_>, String> {
    for (synonym, name) in KCAT_NAMES {
        let Some(json) = fields.remove(synonym) else { continue };
        if json.get().starts_with('{') {
            return Err(format!("{synonym}: expected no object"));
        }
        if fields.insert(name, json).is_some() {
            return Err(format!("{synonym} and {name} exclude each other"));
        }
    }
    Ok(fields)
}

/// Returns the JSON of a key or value that is an object, as the line has it. A `Value` would round
/// its numbers.
fn take_payload(fields: &mut Members<'_>, name: &str) -> Result<Option<String>, String> {
    let json = fields.get(name).map(|json| json.get());
    let Some(json) = json.filter(|json| json.starts_with('{')) else { return Ok(None) };
    if let Ok(Payload { encoding: None }) = serde_json::from_str(json) {
        return Err(format!(
            "{name}: an object must be a payload with an encoding; to store the object itself, \
             write it as a string, as `jq -c '.{name} |= tojson'` does"
        ));
    }
    if fields.get(&*format!("{name}Base64")).is_some_and(|exact| exact.get() != "null") {
        return Err(format!("{name}: an object and {name}Base64 exclude each other"));
    }
    fields.remove(name);
    Ok(Some(json.to_owned()))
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
            (r#"{"value":"a","value":"b"}"#, "the field \"value\" occurs twice"),
            (r#"{"value":[7]}"#, "value: expected a string or null"),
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
