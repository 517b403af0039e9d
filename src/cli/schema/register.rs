//! `highwater schema register` and `check`.

use std::io::Write;
use std::path::{Path, PathBuf};

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, ValueEnum};
use highwater_config::decode_text;
use highwater_env::{Disk, FileSystem};
use highwater_gateway_schema::SCHEMA_BYTES_MAX;
use serde_json::{Value, json};

use super::client::escape;
use super::{SharedArguments, version};
use crate::CommandError;
use crate::output::table::printable;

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
    /// Type of the schema (default: by the extension .avsc, .proto or .json)
    #[arg(long = "type", value_name = "TYPE", value_enum, ignore_case = true)]
    schema_type: Option<SchemaType>,
    /// A schema that this one imports under NAME; may be repeated
    #[arg(long = "reference", value_name = "NAME=SUBJECT:VERSION", value_parser = reference)]
    references: Vec<Value>,
    /// Ignore differences of order and qualification
    #[arg(long)]
    normalize: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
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
    let id = client.call("POST", &path, Some(&request)).await?["id"].take();
    let text = |out: &mut dyn Write| {
        writeln!(out, "registered schema {id} under {}", printable(&schema.subject))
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
        let schema_type = match self.schema_type.or_else(|| type_by_extension(&self.file)) {
            Some(SchemaType::Avro) => "AVRO",
            Some(SchemaType::Protobuf) => "PROTOBUF",
            Some(SchemaType::Json) => "JSON",
            None => {
                let cause =
                    "the file's extension does not tell the type of the schema; give --type";
                return Err(CommandError::Usage(cause.to_owned()));
            }
        };
        let unreadable = |cause: &dyn std::fmt::Display| {
            CommandError::Usage(format!("cannot read {}: {cause}", self.file.display()))
        };
        let bytes = Disk.read_stream(&self.file, SCHEMA_BYTES_MAX as u64);
        let bytes = bytes
            .map_err(|error| unreadable(&error))?
            .ok_or_else(|| unreadable(&"no such file"))?;
        let text = decode_text(&bytes).map_err(|error| unreadable(&error))?;
        Ok(json!({ "schemaType": schema_type, "schema": text, "references": self.references }))
    }
}

fn type_by_extension(file: &Path) -> Option<SchemaType> {
    match file.extension()?.to_str()?.to_ascii_lowercase().as_str() {
        "avsc" => Some(SchemaType::Avro),
        "proto" => Some(SchemaType::Protobuf),
        "json" => Some(SchemaType::Json),
        _ => None,
    }
}

fn reference(text: &str) -> Result<Value, &'static str> {
    let parts = text.split_once('=').and_then(|(name, rest)| Some((name, rest.rsplit_once(':')?)));
    let (name, (subject, number)) = parts.ok_or("expected NAME=SUBJECT:VERSION")?;
    let number: i32 = version(number)?.parse().unwrap_or(-1);
    Ok(json!({ "name": name, "subject": subject, "version": number }))
}
