//! `highwater schema register` and `check`.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, read_input, usage};
use highwater_cli_records::schema::client::escape;
use highwater_config::decode_commented_text;
use highwater_env::Disk;
use highwater_gateway_schema::SCHEMA_BYTES_MAX;
use serde_json::{Value, json};

use super::{SharedArguments, version};

/// The values of `type` that Avro has and JSON Schema has not.
const AVRO_TYPES: [&str; 9] =
    ["record", "enum", "fixed", "map", "int", "long", "float", "double", "bytes"];

/// A JSON Schema without any of these at its top accepts almost every value.
const JSON_SCHEMA_KEYWORDS: [&str; 13] = [
    "$schema",
    "$ref",
    "$defs",
    "definitions",
    "type",
    "properties",
    "items",
    "required",
    "enum",
    "const",
    "allOf",
    "anyOf",
    "oneOf",
];

#[derive(Debug, Args)]
pub struct RegisterArguments {
    #[command(flatten)]
    schema: SchemaArguments,
    /// In the mode IMPORT, the id that the schema must get
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    id: Option<i32>,
    /// The version that the schema must get
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    version: Option<i32>,
    #[command(flatten)]
    shared: SharedArguments,
}

#[derive(Debug, Args)]
pub struct CheckArguments {
    #[command(flatten)]
    schema: SchemaArguments,
    /// Compare only with this version (default: with those that registering would)
    #[arg(long, value_name = "N", value_parser = version)]
    version: Option<String>,
    #[command(flatten)]
    shared: SharedArguments,
}

#[derive(Debug, Args)]
struct SchemaArguments {
    /// Subject, such as orders-value
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// File with the schema; may be a pipe, such as /dev/stdin
    file: PathBuf,
    /// Type of the schema (default: by the extension .avsc or .proto, or by what a .json file
    /// holds)
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    schema_type: Option<SchemaType>,
    /// A schema that this one imports under NAME; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    references: Vec<Value>,
    /// Ignore differences of order and qualification
    #[arg(long)]
    normalize: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum SchemaType {
    Avro,
    Protobuf,
    Json,
}

pub(super) async fn register(
    arguments: &RegisterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let RegisterArguments { schema, id, version, shared } = arguments;
    let mut request = schema.request()?;
    let client = shared.client()?;
    let subject = escape(&schema.subject);
    let normalize = schema.normalize;
    for (name, number) in [("id", id), ("version", version)] {
        if let Some(number) = number {
            request[name] = json!(number);
        }
    }
    let path = format!("/subjects/{subject}/versions?normalize={normalize}");
    // The registry also reports success for a schema that the subject has, and adds no version.
    let before = client.try_call("GET", &format!("/subjects/{subject}/versions"), None).await?;
    let latest = before.ok().and_then(|versions| versions.as_array()?.last()?.as_i64());
    let registered = client.call("POST", &path, Some(&request)).await?;
    let is_import = id.is_some();
    let id = &registered["id"];
    let name = printable(&schema.subject);
    let text = |out: &mut dyn Write| match (registered["version"].as_i64(), latest) {
        (Some(version), Some(latest)) if version < latest && !is_import => writeln!(
            out,
            "schema {id} is already version {version} of {name}; the latest is still {latest}"
        ),
        _ => writeln!(out, "registered schema {id} under {name}"),
    };
    Ok(shared.output.write(out, || json!({ "subject": schema.subject, "id": id }), text)?)
}

pub(super) async fn check(
    arguments: &CheckArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let CheckArguments { schema, version, shared } = arguments;
    let request = schema.request()?;
    let client = shared.client()?;
    let subject = escape(&schema.subject);
    let normalize = schema.normalize;
    let version = version.as_ref().map(|version| format!("/{version}")).unwrap_or_default();
    let query = format!("verbose=true&normalize={normalize}");
    let path = format!("/compatibility/subjects/{subject}/versions{version}?{query}");
    let verdict = client.call("POST", &path, Some(&request)).await?;
    let is_compatible = verdict["is_compatible"] == true;
    let messages = &verdict["messages"];
    let text = |out: &mut dyn Write| {
        let messages = messages.as_array().into_iter().flatten().filter_map(Value::as_str);
        for message in messages.filter(|message| !message.starts_with("{oldSchema:")) {
            writeln!(out, "{}", printable(message))?;
        }
        if is_compatible { writeln!(out, "the schema is compatible") } else { Ok(()) }
    };
    let json = || json!({ "compatible": is_compatible, "messages": messages });
    shared.output.write(out, json, text)?;
    let failure = || format!("the schema is not compatible with {}", printable(&schema.subject));
    if is_compatible { Ok(()) } else { Err(CommandError::Failed(failure())) }
}

impl SchemaArguments {
    fn request(&self) -> Result<Value, CommandError> {
        let unreadable = |cause: &dyn std::fmt::Display| {
            usage(format!("cannot read {}: {cause}", self.file.display()))
        };
        let bytes = read_input(&Disk, &self.file, SCHEMA_BYTES_MAX as u64);
        let bytes = bytes.map_err(|error| unreadable(&error))?;
        let text = decode_commented_text(&bytes).map_err(|error| unreadable(&error))?;
        let schema_type = select_type(self.schema_type, &self.file, &text)
            .map_err(|cause| usage(format!("{}: {cause}", self.file.display())))?;
        let schema_type = match schema_type {
            SchemaType::Avro => "AVRO",
            SchemaType::Protobuf => "PROTOBUF",
            SchemaType::Json => "JSON",
        };
        Ok(json!({ "schemaType": schema_type, "schema": text, "references": self.references }))
    }
}

fn select_type(
    given: Option<SchemaType>,
    file: &Path,
    text: &str,
) -> Result<SchemaType, &'static str> {
    let json: Value = serde_json::from_str(text).unwrap_or_default();
    let has_keyword = JSON_SCHEMA_KEYWORDS.iter().any(|keyword| json.get(keyword).is_some());
    if json.get("schema").is_some() && !has_keyword {
        return Err(
            "it is no schema, but has one in its member schema, as a request to a registry \
                    does; extract it with `jq -r .schema`",
        );
    }
    if let Some(given) = given {
        return Ok(given);
    }
    let is_avro = json.is_array()
        || json.is_string()
        || json["type"].as_str().is_some_and(|name| AVRO_TYPES.contains(&name));
    match file.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("avsc") => Ok(SchemaType::Avro),
        Some("proto") => Ok(SchemaType::Protobuf),
        Some("json") if is_avro => Ok(SchemaType::Avro),
        Some("json") if has_keyword => Ok(SchemaType::Json),
        Some("json") => Err("it is not evidently an Avro schema or a JSON Schema; give --type"),
        _ => Err("the file's extension does not tell the type of the schema; give --type"),
    }
}

fn reference(text: &str) -> Result<Value, &'static str> {
    let parts = text.split_once('=').and_then(|(name, rest)| Some((name, rest.rsplit_once(':')?)));
    let (name, (subject, number)) = parts.ok_or("expected NAME=SUBJECT:VERSION")?;
    let number: i32 = version(number)?.parse().unwrap_or(-1);
    Ok(json!({ "name": name, "subject": subject, "version": number }))
}

#[test]
fn the_type_of_a_json_file_is_that_of_its_content() {
    let file = Path::new("order.json");
    for (text, expected) in [
        (r#"{"type":"record","name":"Order","fields":[]}"#, Some(SchemaType::Avro)),
        (r#"["null","string"]"#, Some(SchemaType::Avro)),
        (r#"{"type":"object"}"#, Some(SchemaType::Json)),
        (r#"{"count":3}"#, None),
    ] {
        assert_eq!(select_type(None, file, text).ok(), expected, "{text}");
    }
    for given in [None, Some(SchemaType::Json)] {
        let refused = select_type(given, file, r#"{"schema":"{}","schemaType":"JSON"}"#);
        assert!(refused.unwrap_err().contains("jq -r .schema"));
    }
}
