use std::collections::HashMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MapKey, MessageDescriptor, Value};

use super::super::fuzz::{Random, setting};
use super::*;

const ALL: &str = r#"
    syntax = "proto3";
    import "google/protobuf/any.proto";
    import "google/protobuf/duration.proto";
    import "google/protobuf/field_mask.proto";
    import "google/protobuf/struct.proto";
    import "google/protobuf/timestamp.proto";
    import "google/protobuf/wrappers.proto";
    import "google/type/date.proto";
    import "google/type/timeofday.proto";
    import "confluent/type/decimal.proto";
    message All {
      enum State { NEW = 0; PAID = 1; }
      message Line { sint32 count = 1; }
      string note = 20;
      int64 order_id = 1;
      uint64 big = 2;
      int32 negative = 3;
      float ratio = 4;
      double exact = 5;
      fixed32 hash = 6;
      sfixed64 delta = 7;
      bytes token = 8;
      State state = 9;
      repeated sint64 packed = 10;
      repeated Line lines = 11;
      map<string, int32> stock = 12;
      map<bool, Line> flags = 13;
      optional bool is_gift = 14;
      optional string coupon = 15;
      oneof payment { string card = 16; uint32 points = 17; }
      google.protobuf.Timestamp at = 21;
      google.protobuf.Duration took = 22;
      google.protobuf.Int64Value limit = 23;
      google.protobuf.Struct extra = 24;
      google.protobuf.FieldMask mask = 25;
      google.protobuf.Any detail = 26;
      google.type.Date day = 27;
      google.type.TimeOfDay time = 28;
      confluent.type.Decimal amount = 29;
      All next = 30;
    }"#;

/// As Protobuf 7.37.1 for Python writes `ALL_JSON`.
const ALL_BYTES: &str = "\
    08818080808080801010ffffffffffffffffff0118ffffffffffffffffff0125cdcccc3d29000000000000008035\
    0700000039feffffffffffffff4202ff00480152040100d8045a0208055a0062050a016d100162050a0161100562\
    050a017a10006a04080012007000880100a20102c3a9aa011108ffffffffffffffffff011080cab5ee01b2011608\
    ffffffffffffffffff011080b6ca91feffffffff01ba0100c201250a230a0162121e321c0a0911000000000000f8\
    3f0a0208000a031a01780a0220010a022a00ca01170a086f726465725f69640a0b6c696e65732e636f756e74d201\
    220a1c747970652e676f6f676c65617069732e636f6d2f416c6c2e4c696e6512020804da010708ea0f100c181ce2\
    0107080e20c096b102ea01080a0207c610041802";

const ALL_JSON: &str = concat!(
    r#"{"order_id":9007199254740993,"big":18446744073709551615,"negative":-1,"ratio":0.1,"#,
    r#""exact":-0.0,"hash":7,"delta":-2,"token":"/wA=","state":"PAID","packed":[-1,0,300],"#,
    r#""lines":[{"count":-3},{"count":0}],"stock":{"m":1,"a":5,"z":0},"#,
    r#""flags":{"false":{"count":0}},"is_gift":false,"coupon":null,"points":0,"note":"é","#,
    r#""at":"1969-12-31T23:59:59.5Z","took":"-1.500s","limit":0,"#,
    r#""extra":{"b":[1.5,null,"x",true,{}]},"mask":"order_id,lines.count","#,
    r#""detail":{"@type":"type.googleapis.com/All.Line","count":2},"day":"2026-12-28","#,
    r#""time":"14:00:00.005","amount":19.90,"next":null}"#,
);

fn proto(text: &str) -> Schema {
    parse(Format::Protobuf, text)
}

#[test]
fn every_type_is_shown_and_written_as_googles_library_has_it() {
    assert_both_ways(&proto(ALL), &hex(&format!("00{ALL_BYTES}")), ALL_JSON);
}

#[test]
fn unknown_fields_groups_and_similar_names_survive() {
    let schema =
        proto("message M { optional group G = 1 { required int32 a = 2; } repeated int32 b = 3; }");
    let json = r#"{"g":{"a":1},"b":[1,2],"@unknown":"SAc="}"#;
    assert_both_ways(&schema, &hex("000b10010c180118024807"), json);
    assert_fails(store(&schema, r#"{"g":{}}"#), "missing field 'a' at /g");

    let schema = proto(
        "syntax = 'proto3'; enum A { X = 0; } enum B { Y = 0; X = 1; }
        message M { int32 user_name = 1; int32 userName = 2; B b = 3; }",
    );
    assert_both_ways(&schema, &hex("00080110021801"), r#"{"user_name":1,"userName":2,"b":"X"}"#);
}

/// From the section "Last One Wins" of Protobuf's encoding guide.
#[test]
fn repeated_occurrences_are_merged() {
    let schema = proto("syntax = 'proto3';
        message M { int32 a = 1; M m = 2; oneof c { int32 x = 3; int32 y = 4; } repeated int32 r = 5; }");
    let shown = show(&schema, &hex("000801080212020807120228012005180628012a020203")).unwrap();
    assert_eq!(shown, r#"{"a":2,"m":{"a":7,"m":null,"r":[1]},"x":6,"r":[1,2,3]}"#);
}

#[test]
fn bad_input_is_refused_with_the_name_of_its_field() {
    let schema = proto(ALL);
    for (json, expected) in [
        (r#"{"at":"2026-12-28T14:30:00"}"#, r#"found "2026-12-28T14:30:00" at /at"#),
        (r#"{"at":1798468200}"#, "expected a timestamp with an offset"),
        (r#"{"card":"x","points":1}"#, "'card' and 'points' exclude each other"),
        (r#"{"order_id":1,"orderId":2}"#, "'order_id' and 'orderId' exclude each other"),
        (r#"{"lines":[{"cuont":1}]}"#, "unknown field 'cuont' at /lines/0"),
        (r#"{"stock":{"a":2147483648}}"#, "expected int32, found 2147483648 at /stock/a"),
        (r#"{"took":"1.0000000001s"}"#, "a duration"),
        (r#"{"took":"999999999999999s"}"#, "a duration"),
        (r#"{"flags":{"yes":{}}}"#, "a key of type bool"),
        (r#"{"@unknown":"CAE="}"#, "a field of the schema"),
        (r#"{"@type":"Other"}"#, "no message 'Other'"),
        (r#"{"token":"19.99"}"#, "base64"),
        (r#"{"@unknown":"/w=="}"#, "varint"),
    ] {
        assert_fails(store(&schema, json), expected);
    }
}

#[test]
fn an_example_has_every_field_and_can_be_produced() {
    let schema = proto(ALL);
    let example = schema.example(NOW_MS).unwrap();
    for part in [r#""at":"2026-12-28T14:30:00Z""#, r#""card":"text""#, r#""lines":[{"count":0}]"#] {
        assert!(example.contains(part), "{example}");
    }
    assert_eq!(show(&schema, &store(&schema, &example).unwrap()).unwrap(), example);
}

/// prost-reflect omits the defaults in map entries, so its messages are compared, and our bytes.
#[test]
fn random_messages_are_produced_again_as_they_were() {
    let schema = proto(ALL);
    let crate::Model::Protobuf(model) = &schema.model else { panic!("another format") };
    let of = model.first_message();
    let mut random = Random::seeded();
    for _ in 0..setting("FUZZ_ROUNDS", 150) * 2 {
        let message = random_message(&of, &mut random, 0);
        let bytes = [vec![0], message.encode_to_vec()].concat();
        let json = show(&schema, &bytes).unwrap();
        let again = store(&schema, &json).unwrap();
        let decode = |bytes: &[u8]| DynamicMessage::decode(of.clone(), &bytes[1..]).unwrap();
        assert_eq!(schema_json(&decode(&again)), schema_json(&decode(&bytes)), "{json}");
        assert_both_ways(&schema, &again, &json);
    }
}

/// The fields that are set, by name. Unlike a message, this is equal for an absent default.
fn schema_json(message: &DynamicMessage) -> serde_json::Value {
    fn json(value: &Value) -> serde_json::Value {
        match value {
            Value::Message(message) => schema_json(message),
            Value::List(items) => items.iter().map(json).collect(),
            Value::Map(entries) => {
                entries.iter().map(|(key, of)| (format!("{key:?}"), json(of))).collect()
            }
            Value::Bytes(bytes) => STANDARD.encode(bytes).into(),
            other => format!("{other:?}").into(),
        }
    }
    message.fields().map(|(field, value)| (field.name().to_owned(), json(value))).collect()
}

fn random_message(of: &MessageDescriptor, random: &mut Random, depth: usize) -> DynamicMessage {
    let mut message = DynamicMessage::new(of.clone());
    if of.full_name() == "google.protobuf.Value" {
        message.set_field_by_name("bool_value", Value::Bool(true));
    }
    for field in of.fields() {
        // A decimal's precision follows from its value.
        let is_skipped =
            field.name() == "amount" || depth > 2 && field.kind().as_message().is_some();
        if !is_skipped && random.below(3) > 0 {
            message.set_field(&field, random_field(&field, random, depth));
        }
    }
    message
}

fn random_field(field: &FieldDescriptor, random: &mut Random, depth: usize) -> Value {
    let count = 0..random.below(3);
    match field.kind() {
        Kind::Message(entry) if field.is_map() => {
            let entries = count.map(|_| {
                let key = random_value(&entry.map_entry_key_field().kind(), random, depth);
                let value = random_value(&entry.map_entry_value_field().kind(), random, depth);
                (key.into_map_key().unwrap(), value)
            });
            Value::Map(entries.collect::<HashMap<MapKey, _>>())
        }
        kind if field.is_list() => {
            Value::List(count.map(|_| random_value(&kind, random, depth)).collect())
        }
        kind => random_value(&kind, random, depth),
    }
}

fn random_value(kind: &Kind, random: &mut Random, depth: usize) -> Value {
    let bits =
        [0, 1, 12, 2026, u64::MAX, 1 << 63, random.below(usize::MAX) as u64][random.below(7)];
    match kind {
        Kind::Double => Value::F64(bits as f64 / 7.0),
        Kind::Float => Value::F32(bits as f32 / 7.0),
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(bits as i32),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(bits as i64),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(bits as u32),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(bits),
        Kind::Bool => Value::Bool(bits % 2 == 1),
        Kind::String => Value::String(["", "a,b", "\"é\n", "@type"][random.below(4)].into()),
        Kind::Bytes => Value::Bytes(bits.to_le_bytes()[..random.below(8)].to_vec().into()),
        Kind::Enum(of) if of.name() == "NullValue" => Value::EnumNumber(0),
        Kind::Enum(_) => Value::EnumNumber(bits as i32),
        Kind::Message(of) => Value::Message(random_message(of, random, depth + 1)),
    }
}
