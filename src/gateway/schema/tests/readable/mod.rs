//! The readable notation. The expected bytes come from other implementations.

mod avro;
mod payloads;
mod protobuf;

use super::*;
use crate::limits::TreeSize;
use crate::{InvalidRecord, Notation};

/// 2026-12-28T14:30:00Z.
const NOW_MS: i64 = 1_798_468_200_000;

fn hex(digits: &str) -> Vec<u8> {
    let byte = |at| u8::from_str_radix(&digits[at..at + 2], 16).unwrap();
    (0..digits.len()).step_by(2).map(byte).collect()
}

pub(super) fn show(schema: &Schema, payload: &[u8]) -> Result<String, InvalidRecord> {
    let rendered =
        schema.render_payload(payload, Notation::Readable.into(), &mut TreeSize::default());
    rendered.map(|rendered| rendered.json)
}

pub(super) fn store(schema: &Schema, json: &str) -> Result<Vec<u8>, InvalidRecord> {
    schema.compose(json).map(|parts| parts.concat())
}

#[track_caller]
fn assert_both_ways(schema: &Schema, payload: &[u8], json: &str) {
    assert_eq!(show(schema, payload).unwrap(), json);
    assert_eq!(store(schema, json).unwrap(), payload, "{json}");
}

#[test]
fn an_example_follows_a_json_schema_and_ends_its_recursion() {
    let schema = parse(
        Format::Json,
        r##"{"type":"object","required":["id"],"definitions":{"n":{"type":"integer","minimum":5}},
        "properties":{"id":{"$ref":"#/definitions/n"},"at":{"type":"string","format":"date-time"},
        "code":{"type":["null","string"],"maxLength":2},"state":{"enum":["new","paid"]},
        "price":{"oneOf":[{"type":"null"},{"type":"number","exclusiveMinimum":0}]},
        "next":{"$ref":"#"},"tags":{"type":"array","minItems":2,"items":{"type":"boolean"}}}}"##,
    );
    let example = schema.example(NOW_MS).unwrap();
    let expected = serde_json::json!({ "id": 5, "at": "2026-12-28T14:30:00Z", "code": "te",
        "state": "new", "price": 1, "tags": [false, false] });
    assert_eq!(serde_json::from_str::<serde_json::Value>(&example).unwrap(), expected);
    store(&schema, &example).unwrap();
}

#[test]
fn an_example_that_would_be_huge_or_endless_is_refused() {
    let doubling = (0..30).fold(r#""int""#.to_owned(), |inner, level| {
        let again = if level == 0 { "int".to_owned() } else { format!("R{}", level - 1) };
        let fields = format!(r#"{{"name":"a","type":{inner}}},{{"name":"b","type":"{again}"}}"#);
        format!(r#"{{"type":"record","name":"R{level}","fields":[{fields}]}}"#)
    });
    for (format, text, expected) in [
        (Format::Avro, doubling.as_str(), "too large"),
        (Format::Avro, r#"{"type":"fixed","name":"F","size":2000000000}"#, "too large"),
        (
            Format::Avro,
            r#"{"type":"record","name":"R","fields":[{"name":"r","type":"R"}]}"#,
            "nesting",
        ),
        (Format::Protobuf, "message M { required M m = 1; }", "nesting"),
        (Format::Json, r#"{"type":"string","minLength":2000000000}"#, "too large"),
        (Format::Json, r#"{"type":"array","items":true,"minItems":2000000000}"#, "too large"),
    ] {
        assert_fails(parse(format, text).example(NOW_MS), expected);
    }
}
