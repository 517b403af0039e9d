//! The keyword `format`, which boon checks.

use std::sync::LazyLock;

use boon::{Compiler, Draft, SchemaIndex, Schemas};
use serde_json::{Value, json};

/// The formats that Confluent validates, except `regex`, which takes quadratic time in boon.
pub(super) const FORMATS: [&str; 12] = [
    "date-time",
    "date",
    "time",
    "email",
    "hostname",
    "ipv4",
    "ipv6",
    "uri",
    "uri-reference",
    "uri-template",
    "json-pointer",
    "relative-json-pointer",
];

/// boon has no other way to a format than a schema.
static SCHEMAS: LazyLock<(Schemas, [SchemaIndex; FORMATS.len()])> = LazyLock::new(|| {
    let mut compiler = Compiler::new();
    compiler.set_default_draft(Draft::V2020_12);
    compiler.enable_format_assertions();
    let mut schemas = Schemas::new();
    let indexes = FORMATS.map(|name| {
        let url = format!("urn:{name}");
        let added = compiler.add_resource(&url, json!({ "format": name }));
        added.expect("the URL is valid");
        compiler.compile(&url, &mut schemas).expect("the schema is valid")
    });
    (schemas, indexes)
});

/// Why `text` does not have the format `name`.
pub(super) fn problem(name: &str, text: &str) -> Option<String> {
    let (schemas, indexes) = &*SCHEMAS;
    let index = indexes[FORMATS.iter().position(|format| *format == name)?];
    let value = Value::from(text);
    let error = schemas.validate(&value, index).err()?;
    Some(error.causes.first().unwrap_or(&error).kind.to_string())
}
