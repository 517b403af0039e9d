//! Tests through the module's interface. Each table names the source of its expected values.

mod avro;
mod avro_compatibility;
mod fuzz;
mod json;
mod json_compatibility;
mod leniency;
mod limits;
mod protobuf;
mod protobuf_compatibility;
mod readable;
mod strict_compatibility;

use super::{Format, Reference, Schema, Strictness};

fn references(named: &[(&str, &str)]) -> Vec<Reference> {
    named.iter().map(|&(name, text)| Reference { name: name.into(), text: text.into() }).collect()
}

#[track_caller]
fn parse_with(format: Format, text: &str, named: &[(&str, &str)]) -> Schema {
    match Schema::parse(format, text, &references(named)) {
        Ok(schema) => schema,
        Err(error) => panic!("{error}: {text:.2000}"),
    }
}

#[track_caller]
fn parse(format: Format, text: &str) -> Schema {
    parse_with(format, text, &[])
}

#[track_caller]
fn assert_fails<T, E: std::fmt::Display>(result: Result<T, E>, expected: &str) {
    let Err(error) = result else { panic!("no error, expected: {expected}") };
    assert!(error.to_string().contains(expected), "{error}\nexpected: {expected}");
}

#[track_caller]
fn assert_invalid(format: Format, text: &str, expected: &str) {
    assert_fails(Schema::parse(format, text, &[]), expected);
}

/// The kind and path of each incompatibility that Confluent's registry finds.
fn findings(reader: &Schema, writer: &Schema) -> String {
    findings_with(reader, writer, Strictness::Confluent)
}

fn findings_with(reader: &Schema, writer: &Schema, strictness: Strictness) -> String {
    let found = reader.incompatibilities(writer, strictness);
    found.iter().map(|of| format!("{} {}", of.kind, of.path)).collect::<Vec<_>>().join(", ")
}

#[test]
fn schemas_of_different_formats_are_incompatible() {
    let avro = parse(Format::Avro, r#""string""#);
    let json = parse(Format::Json, "{}");
    assert_eq!(findings(&json, &avro), "SCHEMA_TYPE_CHANGED /");
}

#[test]
fn each_format_has_a_record_name() {
    for (format, text, name) in [
        (Format::Avro, r#"{"type":"fixed","name":"F","namespace":"n","size":1}"#, Some("n.F")),
        (Format::Avro, r#""int""#, None),
        (Format::Protobuf, "package p; message A {} message B {}", Some("p.A")),
        (Format::Json, r#"{"title":"Order"}"#, Some("Order")),
    ] {
        assert_eq!(parse(format, text).record_name().as_deref(), name);
    }
}
