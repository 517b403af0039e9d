use apache_avro::Decimal;
use apache_avro::types::Value;
use apache_avro::writer::datum::GenericDatumWriter;
use serde_json::json;

use super::super::fuzz::{Random, setting};
use super::*;

const DECIMAL: &str = r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#;
const VARIABLE_SCALE: &str = r#"{"type":"record","name":"io.debezium.data.VariableScaleDecimal",
    "fields":[{"name":"scale","type":"int"},{"name":"value","type":"bytes"}]}"#;

fn avro(text: &str) -> Schema {
    parse(Format::Avro, text)
}

fn logical(underlying: &str, name: &str) -> String {
    format!(r#"{{"type":"{underlying}","logicalType":"{name}"}}"#)
}

/// A record with one field `f`, whose encoding is that of the field.
fn in_record(of: &str) -> Schema {
    avro(&format!(r#"{{"type":"record","name":"R","fields":[{{"name":"f","type":{of}}}]}}"#))
}

/// The bytes of dates, times and the fixed decimal are those of fastavro 1.16.0. The others follow
/// from the specification.
#[test]
fn logical_types_are_shown_and_written_as_such() {
    let fixed =
        r#"{"type":"fixed","name":"F","size":4,"logicalType":"decimal","precision":9,"scale":2}"#;
    let uuid = r#"{"type":"fixed","name":"U","size":16,"logicalType":"uuid"}"#;
    let connect = |scale: i32| {
        let name = r#""connect.name":"org.apache.kafka.connect.data.Decimal""#;
        let parameters = format!(r#""connect.parameters":{{"scale":"{scale}"}}"#);
        let avro = format!(r#""logicalType":"decimal","precision":4,"scale":{scale}"#);
        format!(r#"{{"type":"bytes",{name},{parameters},{avro}}}"#)
    };
    for (of, bytes, json) in [
        (DECIMAL, "0407cf", "19.99"),
        (&connect(-2), "0407cf", "1999e2"),
        (&connect(6), "0407cf", "0.001999"),
        (DECIMAL, "0280", "-1.28"),
        (DECIMAL, "040080", "1.28"),
        (DECIMAL, "0200", "0.00"),
        (fixed, "fffffffb", "-0.05"),
        (&logical("bytes", "big-decimal"), "080407c604", "19.90"),
        (VARIABLE_SCALE, "03020c", "12e2"),
        (&logical("int", "date"), "9ec502", r#""2026-12-28""#),
        (&logical("int", "date"), "c082e602", r#""9999-12-31""#),
        (&logical("long", "timestamp-millis"), "feeffea1fa9d73", r#""9999-12-31T23:59:59.999Z""#),
        (&logical("int", "date"), "feffffff0f", r#""2147483647 days""#),
        (&logical("int", "time-millis"), "f48ce431", r#""14:30:00.25""#),
        (&logical("long", "time-micros"), "feffbadd8305", r#""23:59:59.999999""#),
        (&logical("long", "timestamp-millis"), "8299f7d0d768", r#""2026-12-28T14:30:00.001Z""#),
        (
            &logical("long", "timestamp-micros"),
            "fdfbcd91c7b906",
            r#""1969-07-20T20:17:40.000001Z""#,
        ),
        (&logical("long", "local-timestamp-millis"), "8099f7d0d768", r#""2026-12-28T14:30:00""#),
        (r#"{"type":"int","connect.name":"io.debezium.time.Date"}"#, "9ec502", r#""2026-12-28""#),
        (uuid, "000102030405060708090a0b0c0d0e0f", r#""00010203-0405-0607-0809-0a0b0c0d0e0f""#),
        // An invalid logical type is ignored.
        (&logical("long", "date"), "02", "1"),
        (&logical("bytes", "decimal"), "0407cf", r#""B88=""#),
    ] {
        assert_both_ways(&in_record(of), &hex(bytes), &format!(r#"{{"f":{json}}}"#));
    }
    // Confluent's serializers write no length for a schema of bytes.
    assert_both_ways(&avro(DECIMAL), &hex("07cf"), "19.99");
}

#[test]
fn other_spellings_of_a_value_give_the_same_bytes() {
    for json in [r#""19.99""#, "1999e-2", "19.990"] {
        assert_eq!(store(&avro(DECIMAL), json).unwrap(), hex("07cf"), "{json}");
    }
    let timestamp = avro(&logical("long", "timestamp-millis"));
    for json in [r#""2026-12-28 15:30:00.001+01:00""#, r#""1798468200001 ms""#] {
        assert_eq!(store(&timestamp, json).unwrap(), hex("8299f7d0d768"), "{json}");
    }
}

#[test]
fn input_that_is_ambiguous_or_would_lose_digits_is_refused_with_its_field() {
    let timestamp = logical("long", "timestamp-millis");
    let local = logical("long", "local-timestamp-millis");
    let zoned = r#"{"type":"string","connect.name":"io.debezium.time.ZonedTimestamp"}"#;
    for (of, json, expected) in [
        (DECIMAL, "19.999", "at most 2 digits after the point"),
        (DECIMAL, "10000000", "at most 9 digits"),
        (DECIMAL, "1e999999999", "at most 9 digits"),
        (DECIMAL, r#""19,99""#, "a decimal such as 19.99"),
        (r#""bytes""#, r#""19.99""#, "base64"),
        (&timestamp, "1798468200", "a timestamp with an offset"),
        (&timestamp, r#""2026-12-28T14:30:00""#, "a timestamp with an offset"),
        (&timestamp, r#""2026-12-28T14:30:00.0001Z""#, "whole ms"),
        (&timestamp, r#""2016-12-31T23:59:60Z""#, "a timestamp"),
        (&local, r#""2026-12-28T14:30:00-05:00""#, "without an offset"),
        (&logical("int", "date"), r#""2026-12-28T14:30:00""#, "a date"),
        (&logical("int", "date"), r#""2147483648 days""#, "range"),
        (&logical("int", "time-millis"), r#""14:30:00+01:00""#, "a time of day"),
        (&logical("string", "uuid"), r#""x""#, "a UUID"),
        (zoned, r#""03/04/2026""#, "a timestamp with an offset"),
        (zoned, r#""+10001-02-29T00:00:00Z""#, "a timestamp with an offset"),
        (r#"["int","long"]"#, "5", r#"ambiguous; write {"int": ...} or {"long": ...}"#),
        (r#"["null","int"]"#, r#""5""#, "expected int"),
    ] {
        let error = store(&in_record(of), &format!(r#"{{"f":{json}}}"#)).unwrap_err().to_string();
        assert!(error.contains(expected) && error.ends_with(" at /f"), "{json}: {error}");
    }
}

#[test]
fn a_union_has_a_label_only_where_the_value_is_ambiguous() {
    let record = |name, field| {
        format!(
            r#"{{"type":"record","name":"{name}","fields":[{{"name":"{field}","type":"int"}}]}}"#
        )
    };
    let distinct = format!("[{},{}]", record("A", "a"), record("B", "b"));
    let alike = format!("[{},{}]", record("A", "a"), record("B", "a"));
    let named_like_label = format!(r#"["null",{}]"#, record("A", "A"));
    let map = r#"["null",{"type":"map","values":"int"}]"#;
    for (of, bytes, json) in [
        (r#"["null","string"]"#, "020278", r#""x""#),
        (r#"["null","string","long"]"#, "040a", "5"),
        (r#"["int","long"]"#, "020a", r#"{"long":5}"#),
        (r#"["int","long"]"#, "028080808020", "4294967296"),
        (&distinct, "020a", r#"{"b":5}"#),
        (&alike, "020a", r#"{"B":{"a":5}}"#),
        (&named_like_label, "020a", r#"{"A":{"A":5}}"#),
        (r#"["null",{"type":"map","values":"null"}]"#, "0202086e756c6c00", r#"{"null":null}"#),
        (map, "020202610a00", r#"{"a":5}"#),
        (map, "0202066d61700a00", r#"{"map":{"map":5}}"#),
    ] {
        assert_both_ways(&avro(of), &hex(bytes), json);
    }
}

#[test]
fn an_omitted_field_gets_its_default_and_an_unknown_one_is_refused() {
    let schema = avro(
        r#"{"type":"record","name":"R","fields":[{"name":"id","type":"int"},
        {"name":"note","type":["null","string"],"default":null},
        {"name":"tags","type":{"type":"array","items":"int"},"default":[]},
        {"name":"raw","type":["null","bytes"],"default":"\u00ff"}]}"#,
    );
    assert_eq!(store(&schema, r#"{"id":1}"#).unwrap(), hex("0200000202ff"));
    assert_fails(store(&schema, r#"{"id":1,"nite":"x"}"#), "unknown field 'nite'");
    assert_fails(store(&schema, "{}"), "missing field 'id'");
}

#[test]
fn defaults_cannot_bloat_a_record() {
    let field = json!({ "name": "f", "type": "string", "default": "x".repeat(100_000) });
    let items = json!({ "type": "record", "name": "R", "fields": [field] });
    let schema = avro(&json!({ "type": "array", "items": items }).to_string());
    assert_fails(store(&schema, &json!(vec![json!({}); 1000]).to_string()), "exceeds the limit");
}

#[test]
fn an_example_shows_every_field_once() {
    let example = avro(super::super::avro::ORDER).example(NOW_MS).unwrap();
    let expected =
        r#"{"id":0,"state":"A","hash":"AAA=","price":0.00,"next":null,"tags":{"text":["A"]}}"#;
    assert_eq!(example, expected);
    let optional = avro(&format!(r#"["null",{}]"#, logical("int", "date")));
    assert_eq!(optional.example(NOW_MS).unwrap(), r#""2026-12-28""#);
}

/// Names and texts come from a few words, so that they collide with labels and with each other.
const WORDS: [&str; 8] = ["int", "map", "a", "R1", "NaN", "AAAA", "string", "null"];

/// The apache-avro crate writes the bytes.
#[test]
fn random_records_of_random_schemas_are_produced_again_with_the_same_bytes() {
    let mut generator = Generator { random: Random::seeded(), names: 0 };
    for _ in 0..setting("FUZZ_ROUNDS", 150) * 20 {
        generator.names = 0;
        let (of, value) = generator.record(0);
        let theirs = apache_avro::Schema::parse(of.clone()).unwrap();
        let writer = GenericDatumWriter::builder(&theirs).validate(false).build().unwrap();
        let payload = writer.write_value_to_vec(value).unwrap();
        let schema = avro(&of.to_string());
        let json = show(&schema, &payload).unwrap();
        assert_eq!(store(&schema, &json), Ok(payload), "{of}\n{json}");
        store(&schema, &schema.example(NOW_MS).unwrap()).unwrap();
    }
}

struct Generator {
    random: Random,
    names: usize,
}

type Typed = (serde_json::Value, Value);

impl Generator {
    fn name(&mut self) -> String {
        self.names += 1;
        format!("R{}", self.names)
    }

    fn record(&mut self, depth: usize) -> Typed {
        let name = self.name();
        let first = self.random.below(4);
        let names = &WORDS[first..first + self.random.below(3) + usize::from(depth == 0)];
        let field = |name: &&str| {
            let (of, value) =
                if self.random.below(2) == 0 { self.union(depth) } else { self.plain(depth).1 };
            (json!({ "name": name, "type": of }), (name.to_string(), value))
        };
        let (fields, values): (Vec<_>, _) = names.iter().map(field).unzip();
        (json!({ "type": "record", "name": name, "fields": fields }), Value::Record(values))
    }

    fn union(&mut self, depth: usize) -> Typed {
        let mut branches: Vec<(&str, Typed)> = Vec::new();
        for _ in 0..=self.random.below(4) {
            let (label, typed) = self.plain(depth);
            if label.is_empty() || branches.iter().all(|(other, _)| *other != label) {
                branches.push((label, typed));
            }
        }
        let index = self.random.below(branches.len());
        let value = Value::Union(index as u32, branches[index].1.1.clone().into());
        (branches.into_iter().map(|(_, (of, _))| of).collect(), value)
    }

    /// Also returns the type's label, unless it has a name.
    fn plain(&mut self, depth: usize) -> (&'static str, Typed) {
        let any = self.random.below(usize::MAX) as i64 >> self.random.below(64);
        let number = [0, 5, -128, i64::MAX, any, any][self.random.below(6)];
        let word = WORDS[self.random.below(WORDS.len())];
        let primitive = |label, value| (label, (json!(label), value));
        let logical =
            |label, name, value| (label, (json!({ "type": label, "logicalType": name }), value));
        match self.random.below(if depth < 2 { 20 } else { 15 }) {
            0 => primitive("null", Value::Null),
            1 => primitive("boolean", Value::Boolean(number > 0)),
            2 => primitive("int", Value::Int(number as i32)),
            3 => primitive("long", Value::Long(number)),
            4 => primitive("float", Value::Float(number as f32 / 3.0)),
            5 => primitive(
                "double",
                Value::Double([f64::INFINITY, number as f64][self.random.below(2)]),
            ),
            6 => primitive("bytes", Value::Bytes(vec![0; self.random.below(4)])),
            7 => primitive("string", Value::String(word.into())),
            8 => primitive(
                "string",
                Value::String(["19.99", "2026-12-28"][self.random.below(2)].into()),
            ),
            9 => logical("int", "date", Value::Date(number as i32)),
            10 => logical("long", "time-micros", Value::TimeMicros(number)),
            11 => logical("long", "timestamp-millis", Value::TimestampMillis(number)),
            12 => logical("long", "local-timestamp-nanos", Value::LocalTimestampNanos(number)),
            13 => {
                let scale = self.random.below(20);
                let of = json!({ "type": "bytes", "logicalType": "decimal", "precision": 19, "scale": scale });
                let unscaled = num_bigint::BigInt::from(number).to_signed_bytes_be();
                ("bytes", (of, Value::Decimal(Decimal::new(unscaled).unwrap())))
            }
            14 => {
                let of = json!({ "type": "enum", "name": self.name(), "symbols": [word] });
                ("", (of, Value::Enum(0, word.into())))
            }
            15 => {
                let (of, value) = self.union(depth + 1);
                let items = vec![value; self.random.below(3)];
                ("array", (json!({ "type": "array", "items": of }), Value::Array(items)))
            }
            16 => {
                let (of, value) = self.union(depth + 1);
                let entries = [(word.to_owned(), value)].into_iter().take(self.random.below(2));
                ("map", (json!({ "type": "map", "values": of }), Value::Map(entries.collect())))
            }
            _ => ("", self.record(depth + 1)),
        }
    }
}
