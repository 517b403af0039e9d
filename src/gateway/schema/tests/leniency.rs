//! What Confluent's Schema Registry and REST Proxy 8.3.1 accept, although stricter tools do not.
//! The bytes follow the specifications of Avro and Protobuf.

use super::{Format, Schema, assert_fails, assert_invalid, findings, parse};

fn proto3(body: &str) -> Schema {
    parse(Format::Protobuf, &format!("syntax = 'proto3'; {body}"))
}

#[test]
fn protobuf_fields_may_differ_only_in_case_and_underscores() {
    for (second, json_name) in
        [("user_name", "userName"), ("_username", "Username"), ("USERNAME", "USERNAME")]
    {
        let schema = proto3(&format!(
            "message M {{ message N {{}} int32 username = 1; int32 {second} = 2; }}"
        ));
        let json = format!(r#"{{"username":3,"{json_name}":4}}"#);
        let payload = [0, 8, 3, 16, 4];
        assert_eq!(schema.encode(&json, None).unwrap(), payload);
        assert_eq!(schema.decode(&payload).unwrap(), json);
        assert!(schema.top_level_fields().contains(second));
        let from_descriptor = parse(Format::Protobuf, &schema.serialized().unwrap());
        assert_eq!(from_descriptor.canonical(), schema.canonical());
        assert_eq!(findings(&proto3("message M { message N {} }"), &schema), "");
    }
    assert_invalid(
        Format::Protobuf,
        "syntax = 'proto3'; message M { int32 a = 1; int32 a = 2; }",
        "'a'",
    );
}

#[test]
fn a_protobuf_schema_whose_json_is_ambiguous_is_valid_but_converts_no_record() {
    for body in [
        "message M { A a = 1; B b = 2; } enum A { NONE = 0; } enum B { NONE = 0; }",
        "message M { int32 a_b = 1; int32 aB = 2; }",
    ] {
        let schema = proto3(body);
        let from_descriptor = parse(Format::Protobuf, &schema.serialized().unwrap());
        assert_eq!(from_descriptor.normalized(), schema.normalized());
        assert_fails(schema.decode(&[0]), "in JSON");
        assert_fails(schema.encode("{}", None), "in JSON");
    }
}

#[test]
fn a_protobuf_import_is_needed_only_for_types_that_are_not_standard() {
    let unimported = proto3("message M { google.protobuf.Timestamp at = 1; }");
    assert_eq!(unimported.decode(&[0, 10, 2, 8, 1]).unwrap(), r#"{"at":"1970-01-01T00:00:01Z"}"#);
    assert!(!unimported.canonical().contains("import"));
    assert!(
        proto3("import public 'unused.proto'; message M {}").canonical().contains("unused.proto")
    );
    let used = "syntax = 'proto3'; import 'money.proto'; message M { Money price = 1; }";
    assert_invalid(Format::Protobuf, used, "no reference is named 'money.proto'");
}

#[test]
fn only_a_protobuf_package_may_have_hyphens() {
    let schema = proto3("package my-shop.v1; message M { N n = 1; } message N { int32 a = 1; }");
    assert_eq!(schema.record_name().unwrap(), "my-shop.v1.M");
    assert_eq!(schema.decode(&[0, 10, 2, 8, 3]).unwrap(), r#"{"n":{"a":3}}"#);
    for text in [schema.canonical(), schema.normalized(), &schema.serialized().unwrap()] {
        assert_eq!(parse(Format::Protobuf, text).normalized(), schema.normalized());
    }
    assert_invalid(Format::Protobuf, "message M { optional int32 a-b = 1; }", "'-'");
}

#[test]
fn the_notations_of_other_printers_are_comparable() {
    let repeated = proto3("option (o) = { a { n: 1 } a { n: 2 } b: 3 }; message M {}");
    let listed = |last| {
        proto3(&format!(
            "option (o) = {{ b: 3, a: [{{ n: 1 }}, {{ n: {last} }}] }}; message M {{}}"
        ))
    };
    assert_eq!(repeated.comparable(), listed(2).comparable());
    assert_ne!(repeated.comparable(), listed(3).comparable());

    let maximum = |number| parse(Format::Json, &format!(r#"{{"maximum":{number}}}"#));
    for (a, b, is_equal) in
        [("1.79769e308", "1.79769E+308", true), ("100.0", "1E+2", true), ("0.10", "0.01", false)]
    {
        assert_eq!(maximum(a).comparable() == maximum(b).comparable(), is_equal, "{a}");
        assert_eq!(
            maximum(a).comparable_normalized() == maximum(b).comparable_normalized(),
            is_equal
        );
    }
}

#[test]
fn an_avro_type_may_be_used_before_its_definition_or_defined_twice() {
    let record = |a: &str, b: &str| {
        format!(
            r#"{{"type":"record","name":"R","fields":[{{"name":"a","type":{a}}},{{"name":"b","type":{b}}}]}}"#
        )
    };
    let definition = r#"{"type":"enum","name":"E","symbols":["X","Y"]}"#;
    let usual = record(definition, r#""E""#);
    for text in [record(r#""E""#, definition), record(definition, definition)] {
        let schema = parse(Format::Avro, &text);
        assert_eq!(schema.canonical(), usual);
        assert_eq!(schema.encode(r#"{"a":"Y","b":"X"}"#, None).unwrap(), [2, 0]);
    }
    assert_invalid(
        Format::Avro,
        &record(definition, &definition.replace('Y', "Z")),
        "defined twice",
    );
}

#[test]
fn a_schema_with_early_uses_means_the_same_as_its_stored_text() {
    let text = r#"{"type":"record","name":"a.R","fields":[
        {"name":"early","type":"a.B"},
        {"name":"outer","type":{"type":"fixed","name":"X","namespace":"","size":1}},
        {"name":"b","type":{"type":"record","name":"B","fields":[{"name":"x","type":"X"}]}},
        {"name":"inner","type":{"type":"fixed","name":"X","size":9}}]}"#;
    let schema = parse(Format::Avro, text);
    assert_eq!(findings(&schema, &parse(Format::Avro, schema.canonical())), "");
}

#[test]
fn early_uses_cannot_nest_the_stored_text_beyond_the_limit() {
    let link = |n: usize| {
        format!(
            r#"{{"type":"record","name":"R{n}","fields":[{{"name":"next","type":"R{}"}}]}}"#,
            (n + 1) % 500
        )
    };
    let chain = format!("[{}]", (0..500).map(link).collect::<Vec<_>>().join(","));
    assert_invalid(Format::Avro, &chain, "nesting");
}

#[test]
fn an_avro_record_may_have_aliases_and_exponents_but_no_other_members() {
    let schema = parse(
        Format::Avro,
        r#"{"type":"record","name":"R","fields":[{"name":"a","type":"long","aliases":["old"]}]}"#,
    );
    assert_fails(schema.encode(r#"{"a":10,"other":true}"#, None), "unknown field 'other'");
    assert_fails(schema.encode(r#"{"old":1,"a":10}"#, None), "unknown field 'old'");
    for json in [r#"{"old":10}"#, r#"{"a":1e+1}"#, r#"{"a":1000e-2}"#] {
        assert_eq!(schema.encode(json, None).unwrap(), [20], "{json}");
    }
    for number in ["1e-1", "1e19", "1e999999999"] {
        assert_fails(schema.encode(&format!(r#"{{"a":{number}}}"#), None), "expected long");
    }
}
