use apache_avro::types::Value;

use super::*;

fn avro(text: &str) -> Schema {
    parse(Format::Avro, text)
}

fn record(fields: &str) -> String {
    format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)
}

pub(super) const ORDER: &str = r#"{
    "zeta": {"b": 1.50, "a": 1e10}, "aliases": ["shop.Old", "other.Older"], "doc": "An order",
    "name": "shop.Order", "type": "record", "alpha": true,
    "fields": [
        {"aliases": ["key", "code"], "order": "DESCENDING", "type": {"type": "long"}, "name": "id"},
        {"default": "A", "doc": "State", "name": "state", "order": "ascending", "type":
            {"default": "A", "symbols": ["A", "B"], "name": "State", "namespace": "shop", "type": "enum"}},
        {"name": "hash", "type": {"size": 2, "name": "Hash", "namespace": "", "type": "fixed"}},
        {"name": "price", "type": {"scale": 2, "precision": 9, "logicalType": "decimal", "type": "bytes"}},
        {"name": "next", "type": ["null", "shop.Order"], "default": null},
        {"name": "tags", "type": {"values": {"items": "shop.State", "type": "array"}, "type": "map"}}
    ]}"#;

/// The expected text is the output of `Schema.toString()` of Avro 1.12.0 for Java.
#[test]
fn the_canonical_text_is_what_java_prints() {
    let expected = concat!(
        r#"{"type":"record","name":"Order","namespace":"shop","doc":"An order","fields":["#,
        r#"{"name":"id","type":"long","order":"descending","aliases":["key","code"]},"#,
        r#"{"name":"state","type":{"type":"enum","name":"State","symbols":["A","B"],"#,
        r#""default":"A"},"doc":"State","default":"A"},"#,
        r#"{"name":"hash","type":{"type":"fixed","name":"Hash","namespace":"","size":2}},"#,
        r#"{"name":"price","type":{"type":"bytes","scale":2,"precision":9,"logicalType":"decimal"}},"#,
        r#"{"name":"next","type":["null","Order"],"default":null},"#,
        r#"{"name":"tags","type":{"type":"map","values":{"type":"array","items":"State"}}}],"#,
        r#""zeta":{"b":1.5,"a":1.0E10},"alpha":true,"aliases":["Old","other.Older"]}"#,
    );
    assert_eq!(avro(ORDER).canonical(), expected);
    assert_eq!(avro(r#" {"type": "string"} "#).canonical(), r#""string""#);
}

#[test]
fn normalization_sorts_properties_and_aliases() {
    let schema = avro(ORDER);
    for part in [
        r#""aliases":["code","key"]"#,
        r#"{"type":"bytes","logicalType":"decimal","precision":9,"scale":2}"#,
        r#""alpha":true,"zeta":{"a":1.0E10,"b":1.5},"aliases":["other.Older","Old"]}"#,
    ] {
        assert!(schema.normalized().contains(part), "{}", schema.normalized());
    }
}

/// As in Java, a type is defined where it is first used, in the namespace that it had.
#[test]
fn inlining_defines_each_referenced_type_that_is_used_once() {
    let user = r#"{"type":"record","name":"b.User","fields":[
        {"name":"id","type":{"type":"fixed","name":"Id","size":1}},
        {"name":"boss","type":["null","User"]}]}"#;
    let named = [("b.User", user), ("Unused", r#"{"type":"fixed","name":"Unused","size":1}"#)];
    let schema = parse_with(Format::Avro, r#"["b.Id", "b.User"]"#, &named);
    let expected = concat!(
        r#"[{"type":"fixed","name":"Id","namespace":"b","size":1},"#,
        r#"{"type":"record","name":"User","namespace":"b","fields":["#,
        r#"{"name":"id","type":"Id"},{"name":"boss","type":["null","User"]}]}]"#,
    );
    assert_eq!(schema.inlined(), Some(expected));
}

#[test]
fn inlining_a_long_chain_of_types_stops_at_the_limit_of_nesting() {
    let link = |index: usize| {
        let field = format!(r#"{{"name":"f","type":"R{}"}}"#, index.saturating_sub(1));
        format!(r#"{{"type":"record","name":"R{index}","fields":[{field}]}}"#)
    };
    let chain = format!("[{}]", (0..5000).map(link).collect::<Vec<_>>().join(","));
    let schema = parse_with(Format::Avro, r#""R4999""#, &[("chain", &chain)]);
    assert_eq!(schema.inlined().unwrap().matches("record").count(), 100);
}

#[test]
fn referenced_types_are_used_by_name_and_stay_names() {
    let id = r#"{"type":"fixed","name":"a.Id","size":1}"#;
    let user = r#"{"type":"record","name":"b.User","fields":[{"name":"id","type":"a.Id"}]}"#;
    let named = [("a.Id", id), ("b.User", user)];
    let schema = parse_with(Format::Avro, r#"["a.Id", {"type": "b.User"}]"#, &named);
    assert_eq!(schema.canonical(), r#"["a.Id","b.User"]"#);
    assert_eq!(schema.encode(r#"{"b.User":{"id":"x"}}"#, None).unwrap(), b"\x02x");
    assert_eq!(parse_with(Format::Avro, &format!("[{id}]"), &named).canonical(), r#"["a.Id"]"#);
    assert_fails(
        Schema::parse(Format::Avro, r#""b.User""#, &references(&named[1..])),
        "reference 'b.User': type 'b.User': field 'id': undefined type 'a.Id'",
    );
}

/// The rules are those of the specification's section "Schema Declaration".
#[test]
fn invalid_schemas_are_refused_with_their_cause() {
    let fixed = r#"{"type":"fixed","name":"F","size":1}"#;
    for (text, cause) in [
        ("{", "invalid JSON"),
        ("7", "expected a type, found a number"),
        (r#""integer""#, "undefined type 'integer'"),
        (r#"{"type":"array"}"#, "'items' is missing"),
        (r#"["int",{"type":"int","logicalType":"date"}]"#, "contains 'int' twice"),
        (r#"[["int"]]"#, "cannot contain a union"),
        (r#"{"type":"enum","name":"E","symbols":["A","A"]}"#, "'A' is defined twice"),
        (r#"{"type":"enum","name":"E","symbols":["A"],"default":"B"}"#, "not one of the symbols"),
        (r#"{"type":"fixed","name":"a.","size":1}"#, "cannot be named 'a.'"),
        (r#"{"type":"fixed","name":"int","size":1}"#, "cannot be named 'int'"),
        (r#"{"type":"fixed","name":"F","size":-1}"#, "'size' must be"),
        (
            &format!(r#"[{fixed},{{"type":"enum","name":"F","symbols":[]}}]"#),
            "'F' is defined twice",
        ),
        (&record(r#"{"name":"a","type":"int"},{"name":"a","type":"int"}"#), "'a' is defined twice"),
        (&record(r#"{"name":"a","type":"int","order":"up"}"#), "field 'a': unknown order"),
    ] {
        assert_invalid(Format::Avro, text, cause);
    }
}

#[test]
fn only_a_new_schema_needs_valid_defaults_and_names() {
    let field = |of: &str, default: &str| {
        avro(&record(&format!(r#"{{"name":"a","type":{of},"default":{default}}}"#))).check_new()
    };
    assert_fails(field(r#""string""#, "null"), "field 'a': null is no default for string");
    assert_fails(field(r#""int""#, "2147483648"), "no default for int");
    assert_fails(field(r#"{"type":"array","items":"int"}"#, r#"[1,"2"]"#), "no default for array");
    let inner = r#"{"type":"record","name":"I","fields":[{"name":"b","type":"int"}]}"#;
    assert_fails(field(inner, "{}"), "no default for I");
    assert_eq!(field(inner, r#"{"b":1}"#), Ok(()));
    assert_eq!(field(r#"["string","null"]"#, "null"), Ok(()));
    let hyphen = avro(r#"{"type":"fixed","name":"F","namespace":"my-db","size":1}"#);
    assert_fails(hyphen.check_new(), "'my-db.F' is not a valid name");
    assert_fails(avro(r#"{"type":"fixed","name":"1F","size":1}"#).check_new(), "'1F' is not");
    for name in ["user-id", "a.b", "say \"hi\""] {
        let name_json = serde_json::to_string(name).unwrap();
        let of = format!(r#"{{"type":"enum","name":"E","symbols":[{name_json}]}}"#);
        let schema = avro(&record(&format!(r#"{{"name":{name_json},"type":{of}}}"#)));
        assert_fails(schema.check_new(), &format!("'{name}' is not a valid name"));
        assert_eq!(schema.decode(&[0]).unwrap(), format!("{{{name_json}:{name_json}}}"));
    }
}

/// The examples of the specification's section "Binary Encoding", and the limits of each type.
#[test]
fn values_convert_in_both_directions() {
    let test = record(r#"{"name":"a","type":"long"},{"name":"b","type":"string"}"#);
    let cases: &[(&str, &str, &[u8])] = &[
        (r#""long""#, "-64", b"\x7f"),
        (r#""long""#, "64", b"\x80\x01"),
        (r#""long""#, "-9223372036854775808", b"\xff\xff\xff\xff\xff\xff\xff\xff\xff\x01"),
        (r#""string""#, r#""foo""#, b"\x06foo"),
        (&test, r#"{"a":27,"b":"foo"}"#, b"\x36\x06foo"),
        (r#"{"type":"array","items":"long"}"#, "[3,27]", b"\x04\x06\x36\x00"),
        (r#"["null","string"]"#, "null", b"\x00"),
        (r#"["null","string"]"#, r#"{"string":"a"}"#, b"\x02\x02a"),
        (r#"["bytes"]"#, r#"{"bytes":"\u0000ÿ"}"#, b"\x00\x04\x00\xff"),
        (r#""float""#, "0.1", b"\xcd\xcc\xcc\x3d"),
        (r#""float""#, r#""-Infinity""#, b"\x00\x00\x80\xff"),
        (r#""double""#, r#""NaN""#, b"\0\0\0\0\0\0\xf8\x7f"),
        // Confluent's serializers omit the length at the top level.
        (r#""bytes""#, r#""abc""#, b"abc"),
    ];
    for &(schema, json, payload) in cases {
        assert_eq!(avro(schema).encode(json, None).unwrap(), payload, "{json}");
        assert_eq!(avro(schema).decode(payload).unwrap(), json);
    }
}

pub(super) const ORDER_JSON: &str = concat!(
    r#"{"id":1,"state":"B","hash":"ab","price":"\u0001","next":{"shop.Order":{"id":-2,"#,
    r#""state":"A","hash":"cd","price":"","next":null,"tags":{}}},"tags":{"k":["A","B"]}}"#
);

#[test]
fn apache_avro_reads_the_canonical_text_and_the_payload() {
    let schema = avro(&ORDER.replace(r#""logicalType": "decimal","#, ""));
    let theirs = apache_avro::Schema::parse_str(schema.canonical()).unwrap();
    let payload = schema.encode(ORDER_JSON, None).unwrap();
    let reader = apache_avro::reader::datum::GenericDatumReader::builder(&theirs).build().unwrap();
    let Value::Record(fields) = reader.read_value(&mut payload.as_slice()).unwrap() else {
        panic!()
    };
    assert_eq!(fields[1].1, Value::Enum(1, "B".into()));
    assert_eq!(fields[2].1, Value::Fixed(2, b"ab".into()));
    let writer = apache_avro::writer::datum::GenericDatumWriter::builder(&theirs).build().unwrap();
    let rewritten = writer.write_value_to_vec(Value::Record(fields)).unwrap();
    assert_eq!(schema.decode(&rewritten).unwrap(), ORDER_JSON);
}

#[test]
fn blocks_with_a_size_are_read() {
    let longs = avro(r#"{"type":"array","items":"long"}"#);
    assert_eq!(longs.decode(b"\x03\x04\x06\x36\x02\x01\x00").unwrap(), "[3,27,-1]");
}

#[test]
fn a_value_of_the_wrong_type_is_refused_with_its_place() {
    for (from, to, cause) in [
        (r#""id":-2"#, r#""id":"2""#, "expected long, found a string at /next/shop.Order/id"),
        (r#""id":1,"#, r#""id":1.5,"#, "expected long, found 1.5 at /id"),
        (r#""id":1,"#, "", "missing field 'id'"),
        (r#"["A","B"]"#, r#"["A","C"]"#, r#"a symbol of shop.State, found "C" at /tags/k/1"#),
        (r#""ab""#, r#""abc""#, "expected 2 bytes, found 3 at /hash"),
        (r#""ab""#, r#""a€""#, "U+00FF, found € at /hash"),
        ("shop.Order", "Order", r#"expected a union: null or {"shop.Order": ...} at /next"#),
    ] {
        assert_fails(avro(ORDER).encode(&ORDER_JSON.replace(from, to), None), cause);
    }
    assert_fails(avro(r#""int""#).encode("2147483648", None), "expected int");
    assert_fails(avro(r#""float""#).encode("1e39", None), "expected float");
}

#[test]
fn a_malformed_payload_is_refused() {
    let cases: &[(&str, &[u8], &str)] = &[
        (r#""string""#, b"\x06fo", "expected 3 bytes, found 2"),
        (r#""string""#, b"\x01", "invalid length or index -1"),
        (r#""int""#, b"\x80", "truncated or malformed integer"),
        (r#""int""#, b"\x80\x80\x80\x80\x10", "exceeds 32 bits"),
        (r#""int""#, b"\x00\x00\x00", "2 bytes follow the end"),
        (r#""boolean""#, b"\x02", "invalid boolean"),
        (r#"["null"]"#, b"\x02", "no symbol or branch has the index 1"),
    ];
    for (schema, payload, cause) in cases {
        assert_fails(avro(schema).decode(payload), cause);
    }
}

#[test]
fn comments_are_dropped_outside_strings() {
    let plain = r#"{"type":"enum","name":"E","doc":"a // b /* c \" */","symbols":["A"]}"#;
    let commented = format!("// Zoë\r/* \" \n */ {}// end", plain.replacen(',', ", /**/", 1));
    assert_eq!(avro(&commented).canonical(), plain);
    assert_invalid(Format::Avro, r#""int" /* open"#, "invalid JSON");
    assert_invalid(Format::Avro, r#"/ "int""#, "invalid JSON");
}
