use highwater_log::{RecordPart, SchemaId};

use super::super::fuzz::{Random, setting};
use super::*;
use crate::payload::{Encoding, Payload, PayloadFormat, Registered, Rendered};

/// A topic as Debezium wrote it, its Avro form, and the inserted rows as PostgreSQL prints them.
const EVENTS: &str = include_str!("../../../../../tests/golden/debezium/orders.tsv");
const AVRO_EVENTS: &str = include_str!("../../../../../tests/golden/debezium/orders-avro.tsv");
const AVRO_SCHEMA: &str = include_str!("../../../../../tests/golden/debezium/orders-value.avsc");
const ROWS: &str = include_str!("../../../../../tests/golden/debezium/rows.jsonl");

fn shown(bytes: &[u8], format: PayloadFormat) -> Payload {
    match Rendered::of(bytes, format) {
        Some(Ok(rendered)) => {
            Payload::rendered(bytes, rendered, usize::MAX).reproducing(bytes, None)
        }
        _ => Payload::plain(bytes, format, usize::MAX),
    }
}

/// Passes it through its JSON, as a client does.
fn edited(payload: &Payload, from: &str, to: &str) -> Payload {
    serde_json::from_str(&serde_json::to_string(payload).unwrap().replacen(from, to, 1)).unwrap()
}

fn values() -> impl Iterator<Item = &'static str> {
    EVENTS.lines().map(|line| line.split_once('\t').unwrap().1).filter(|value| !value.is_empty())
}

/// The bytes are those of Java's `DataOutput`, which Kafka's serializers equal.
#[test]
fn the_numbers_of_kafkas_serializers_are_shown_and_written() {
    let uuid = "00010203-0405-0607-0809-0a0b0c0d0e0f";
    for (format, bytes, json) in [
        (PayloadFormat::Short, hex("ff85"), "-123"),
        (PayloadFormat::Int, hex("0000002a"), "42"),
        (PayloadFormat::Long, hex("7fffffffffffffff"), "9223372036854775807"),
        (PayloadFormat::Float, hex("3dcccccd"), "0.1"),
        (PayloadFormat::Double, hex("c004000000000000"), "-2.5"),
        (PayloadFormat::Double, hex("7ff8000000000000"), r#""NaN""#),
        (PayloadFormat::Uuid, uuid.into(), &format!(r#""{uuid}""#)),
        (PayloadFormat::UuidBinary, hex(&uuid.replace('-', "")), &format!(r#""{uuid}""#)),
    ] {
        let payload = shown(&bytes, format);
        assert_eq!((payload.data.get(), &payload.stored), (json, &None));
        assert_eq!(payload.to_bytes(None).unwrap(), bytes);
    }
    assert_fails(Rendered::of(b"abc", PayloadFormat::Long).unwrap(), "expected 8 bytes, found 3");
}

#[test]
fn a_debezium_event_shows_the_values_of_its_row_in_json_and_in_avro() {
    let schema = parse(Format::Avro, AVRO_SCHEMA);
    for ((row, value), line) in ROWS.lines().zip(values()).zip(AVRO_EVENTS.lines()) {
        let payload = shown(value.as_bytes(), PayloadFormat::Readable);
        assert_eq!((payload.encoding, &payload.stored), (Encoding::Connect, &None));
        let event = payload.data.get();
        assert_both_ways(&schema, &hex(line.split_once('\t').unwrap().1), event);

        assert!(event.contains(row.split_once(r#","rate""#).unwrap().0), "{row}\n{event}");
        let [row, event] = [row, event].map(|json| json.parse::<serde_json::Value>().unwrap());
        // Debezium writes infinity and 24:00 as numbers beyond the calendar.
        let is_finite = !row.to_string().contains("infinity");
        let names = ["rate", "ordered_on", "token", "note", "created_at", "cutoff"];
        for name in &names[..if is_finite { 6 } else { 4 }] {
            assert_eq!(event["after"][name], row[name], "{name}");
        }
    }
}

#[test]
fn an_edited_debezium_event_is_checked_by_its_schema() {
    let value = values().next().unwrap();
    let payload = shown(value.as_bytes(), PayloadFormat::Readable);
    let bytes = edited(&payload, "19.99", "2.56").to_bytes(None).unwrap();
    assert_eq!(String::from_utf8(bytes).unwrap(), value.replace(r#""B88=""#, r#""AQA=""#));
    assert_fails(edited(&payload, "19.99", "1.234").to_bytes(None), "at /after/amount");
    assert_fails(edited(&payload, r#""id":1"#, r#""id":"1""#).to_bytes(None), "at /after/id");
}

#[test]
fn any_bytes_in_any_reversible_format_are_produced_again() {
    use PayloadFormat::*;
    let mut random = Random::seeded();
    let event = values().next().unwrap();
    for _ in 0..setting("FUZZ_ROUNDS", 150) {
        let samples = [
            random.mutate_tokens(event).into_bytes(),
            random.mutate_bytes(event.as_bytes()),
            random.mutate_bytes(b" {\"a\": [1.0,\r\n \"\\u00e9\"]}\n"),
            random.mutate_bytes(&hex("7ff8000000000001")),
            random.mutate_bytes(b"00010203-0405-0607-0809-0A0B0C0D0E0F"),
        ];
        for bytes in samples {
            for format in
                [Readable, Text, Base64, Short, Int, Long, Float, Double, Uuid, UuidBinary]
            {
                let payload = edited(&shown(&bytes, format), "", "");
                assert_eq!(payload.to_bytes(None).as_ref(), Ok(&bytes), "{payload:?}");
            }
        }
    }
}

#[test]
fn an_unusual_encoding_is_kept_until_the_data_is_changed() {
    let schema = parse(
        Format::Protobuf,
        "message A {} message B { optional int32 x = 1; optional int32 y = 2; }",
    );
    let header =
        [(RecordPart::Value.header_name().to_owned(), Some(SchemaId::Number(7).frame(&[2, 2])))];
    for (headers, prefix) in [(&header[..], ""), (&[], "00000000070202")] {
        let registered =
            Registered { id: 7, guid: None, schema: &schema, part: RecordPart::Value, headers };
        // The second field comes first.
        let bytes = hex(&format!("{prefix}10050804"));
        let framed = RecordPart::Value.unframe_owned(headers, &bytes).unwrap();
        let rendered = schema.render(framed, Notation::Readable, usize::MAX).unwrap();
        let payload =
            Payload::rendered(&bytes, rendered, usize::MAX).reproducing(&bytes, Some(registered));
        assert_eq!(payload.data.get(), r#"{"@type":"B","x":4,"y":5}"#);
        assert_eq!(payload.to_bytes(Some(registered)).unwrap(), bytes);
        let changed = edited(&payload, r#""x":4"#, r#""x":6"#).to_bytes(Some(registered));
        assert_eq!(changed.unwrap(), hex(&format!("{prefix}08061005")));
    }
}

#[test]
fn what_cannot_give_the_stored_bytes_is_refused() {
    assert_fails(Payload::plain(b"abc", PayloadFormat::Text, 2).to_bytes(None), "truncated");
    let standard = Payload::string(Encoding::Schema, "19.99");
    assert_fails(standard.to_bytes(None), "format=readable");
    let too_deep = Payload { schema_id: Some(1), ..Payload::string(Encoding::Text, "[[]]") };
    assert_fails(too_deep.to_bytes(None), "only the encoding readable");
}

fn envelope(of: &str, payload: &str) -> String {
    format!(
        r#"{{"schema":{{"type":"struct","fields":[{{{of},"field":"f"}}]}},"payload":{payload}}}"#
    )
}

fn connect_decimal(scale: i32) -> String {
    let name = r#""type":"bytes","name":"org.apache.kafka.connect.data.Decimal""#;
    format!(r#"{name},"parameters":{{"scale":"{scale}"}}"#)
}

/// `JsonConverter` fails on each of these, or silently reads another value.
#[test]
fn an_envelope_takes_only_data_of_its_schema() {
    for (of, valid, invalid, expected) in [
        (r#""type":"int8""#, "-128", "128", "expected int8, found 128 at /f"),
        (r#""type":"int64""#, "2", "1.5", "expected int64"),
        (r#""type":"int64""#, "2", "null", "expected int64, found null"),
        (r#""type":"double""#, r#""NaN""#, r#""abc""#, "expected a number"),
        (r#""type":"bytes""#, r#""AA==""#, r#""no!""#, "base64"),
        (r#""type":"int8""#, "1", r#"1,"\u0066":2"#, "the field is repeated at /f"),
        (
            r#""type":"string","name":"io.debezium.data.Uuid""#,
            r#""00010203-0405-0607-0809-0a0b0c0d0e0f""#,
            r#""x""#,
            "a UUID",
        ),
        (
            r#""type":"string","name":"io.debezium.time.ZonedTimestamp""#,
            r#""+10000-01-01T00:00:00Z""#,
            r#""2026-12-28T09:16:30""#,
            "with an offset",
        ),
    ] {
        let valid = format!(r#"{{"f":{valid}}}"#);
        let payload = shown(envelope(of, &valid).as_bytes(), PayloadFormat::Readable);
        let invalid = format!(r#"{{"f":{invalid}}}"#);
        assert_fails(edited(&payload, &valid, &invalid).to_bytes(None), expected);
        assert_fails(edited(&payload, &valid, "{}").to_bytes(None), "missing field 'f'");
    }
}

#[test]
fn an_envelope_keeps_numeric_decimals_and_is_found_in_any_layout() {
    let numeric = envelope(&connect_decimal(2), r#"{"f":19.99}"#);
    let payload = shown(numeric.as_bytes(), PayloadFormat::Readable);
    let bytes = edited(&payload, "19.99", "5").to_bytes(None).unwrap();
    assert_eq!(bytes, numeric.replace("19.99", "5.00").as_bytes());

    let spaced = format!(r#"{{ "payload": "B88=", "schema": {{{}}} }}"#, connect_decimal(2));
    assert_eq!(shown(spaced.as_bytes(), PayloadFormat::Readable).data.get(), "19.99");
}

#[test]
fn short_decimals_cannot_bloat_a_record() {
    let items = |text: &str| format!("[{}]", vec![text; 40_000].join(","));
    let of = |scale| format!(r#""type":"array","items":{{{}}}"#, connect_decimal(scale));
    let stored = envelope(&of(1200), &format!(r#"{{"f":{}}}"#, items(r#""""#)));
    assert_fails(Rendered::of(stored.as_bytes(), PayloadFormat::Readable).unwrap(), "too long");
    let payload = shown(envelope(&of(0), r#"{"f":[]}"#).as_bytes(), PayloadFormat::Readable);
    assert_fails(edited(&payload, "[]", &items("1e1199")).to_bytes(None), "too long");

    let fixed = r#"{"type":"fixed","name":"F","size":512,"logicalType":"decimal","precision":9}"#;
    let avro = parse(Format::Avro, &format!(r#"{{"type":"array","items":{fixed}}}"#));
    assert_fails(store(&avro, &items("0")), "exceeds the limit");
}

#[test]
fn a_record_that_is_too_deep_for_clients_is_shown_as_its_bytes() {
    let rendered = Rendered::new(Encoding::Readable, "[".repeat(70) + &"]".repeat(70));
    let payload = Payload::rendered(b"\0\x01", rendered, usize::MAX);
    assert!(payload.error.is_some());
    assert_eq!(payload.to_bytes(None).unwrap(), b"\0\x01");
}
