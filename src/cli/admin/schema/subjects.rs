//! `highwater schema list`, `get` and `delete`, and the settings `compatibility` and `mode`.

use std::io::Write;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use highwater_cli_base::output::joined;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_records::schema::client::{RegistryClient, escape, type_of};
use serde_json::{Value, json};

use super::{SharedArguments, version};

const LEVELS: [&str; 7] = [
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
    "NONE",
];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

#[derive(Debug, Args)]
pub struct ListArguments {
    /// List all versions of this subject
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Include deleted versions
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    shared: SharedArguments,
}

#[derive(Debug, Args)]
pub struct GetArguments {
    /// Subject, such as orders-value
    #[arg(required_unless_present = "id", value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Version of the subject
    #[arg(long, value_name = "N", default_value = "latest", value_parser = version)]
    version: String,
    /// The schema with this id
    #[arg(long, value_name = "N", conflicts_with_all = ["subject", "version"])]
    id: Option<u32>,
    #[command(flatten)]
    shared: SharedArguments,
}

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// Subject, such as orders-value
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Delete only this version
    #[arg(long, value_name = "N", value_parser = version)]
    version: Option<String>,
    /// Remove what has been deleted before, so that its ids no longer stand for its schemas
    #[arg(long)]
    permanent: bool,
    #[command(flatten)]
    shared: SharedArguments,
}

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let client = arguments.shared.client()?;
    let deleted = arguments.deleted;
    let found = match &arguments.subject {
        Some(subject) => versions_of(&client, subject, deleted).await?,
        None => {
            let path = format!("/schemas?latestOnly=true&deleted={deleted}&unusable=true");
            client.call("GET", &path, None).await?
        }
    };
    let found = || found.as_array().into_iter().flatten();
    let text = |out: &mut dyn Write| {
        let mut table = Table::new(["subject", "version", "id", "type"]);
        for version in found() {
            let subject = version["subject"].as_str().unwrap_or_default();
            table.push([&subject, &version["version"], &version["id"], &type_of(version)]);
        }
        table.write(out)
    };
    Ok(arguments.shared.output.write(out, || found().map(version_json).collect(), text)?)
}

fn version_json(version: &Value) -> Value {
    json!({ "subject": version["subject"], "version": version["version"], "id": version["id"], "type": type_of(version) })
}

/// Asks for each version, because only the registry knows which subject a name stands for.
async fn versions_of(
    client: &RegistryClient,
    subject: &str,
    deleted: bool,
) -> Result<Value, CommandError> {
    let path = format!("/subjects/{}/versions", escape(subject));
    let numbers = client.call("GET", &format!("{path}?deleted={deleted}"), None).await?;
    let mut versions = Vec::new();
    for number in numbers.as_array().into_iter().flatten().filter_map(Value::as_i64) {
        let path = format!("{path}/{number}?deleted={deleted}&unusable=true");
        versions.push(client.call("GET", &path, None).await?);
    }
    Ok(versions.into())
}

pub(super) async fn get(arguments: &GetArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let subject = escape(arguments.subject.as_deref().unwrap_or_default());
    let path = match arguments.id {
        Some(id) => format!("/schemas/ids/{id}"),
        None => format!("/subjects/{subject}/versions/{}", arguments.version),
    };
    let found = arguments.shared.client()?.call("GET", &path, None).await?;
    let json = || {
        json!({
            "subject": found["subject"],
            "version": found["version"],
            "id": arguments.id.map_or(found["id"].clone(), Value::from),
            "type": type_of(&found),
            "references": found.get("references").unwrap_or(&json!([])),
            "schema": found["schema"],
        })
    };
    let text = |out: &mut dyn Write| {
        let mut lines = found["schema"].as_str().unwrap_or_default().lines();
        lines
            .try_for_each(|line| writeln!(out, "{}", joined(line.split('\t').map(printable), "\t")))
    };
    Ok(arguments.shared.output.write(out, json, text)?)
}

pub(super) async fn delete(
    arguments: &DeleteArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let DeleteArguments { subject, version, permanent, shared } = arguments;
    let version =
        version.as_ref().map(|version| format!("/versions/{version}")).unwrap_or_default();
    let path = format!("/subjects/{}{version}?permanent={permanent}", escape(subject));
    let client = shared.client()?;
    let config = client.try_call("GET", &format!("/config/{}", escape(subject)), None).await?;
    if let Some(target) = config.unwrap_or_default()["alias"].as_str() {
        return Err(failed(format!(
            "{} is an alias of {}, whose versions would be deleted; name that subject, or remove the alias",
            printable(subject),
            printable(target)
        )));
    }
    let versions = match client.call("DELETE", &path, None).await? {
        Value::Array(versions) => versions,
        version => vec![version],
    };
    let text = |out: &mut dyn Write| {
        let verb = if *permanent { "permanently deleted" } else { "deleted" };
        let noun = if versions.len() == 1 { "version" } else { "versions" };
        writeln!(out, "{verb} {noun} {} of {}", joined(&versions, ", "), printable(subject))
    };
    Ok(shared.output.write(out, || json!({ "subject": subject, "versions": versions }), text)?)
}

#[derive(Debug, Args)]
pub struct CompatibilityArguments {
    /// The new level
    #[arg(long, value_name = "LEVEL", value_parser = LEVELS, ignore_case = true)]
    set: Option<String>,
    #[command(flatten)]
    scope: ScopeArguments,
}

#[derive(Debug, Args)]
pub struct ModeArguments {
    /// The new mode
    #[arg(long, value_name = "MODE", value_parser = MODES, ignore_case = true)]
    set: Option<String>,
    /// Enter the mode IMPORT although there are schemas
    #[arg(long, requires = "set")]
    force: bool,
    #[command(flatten)]
    scope: ScopeArguments,
}

#[derive(Debug, Args)]
struct ScopeArguments {
    /// Subject (default: the whole registry)
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    subject: Option<String>,
    /// Remove the setting, so that the global one or the default applies
    #[arg(long, conflicts_with = "set")]
    reset: bool,
    #[command(flatten)]
    shared: SharedArguments,
}

/// The names of a setting in the registry's API.
struct Setting {
    path: &'static str,
    in_request: &'static str,
    in_response: &'static str,
    /// Keeps a deletion from removing other settings.
    reset_query: &'static str,
}

pub(super) async fn compatibility(
    arguments: &CompatibilityArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let setting = Setting {
        path: "/config",
        in_request: "compatibility",
        in_response: "compatibilityLevel",
        reset_query: "?levelOnly=true",
    };
    arguments.scope.run(&setting, arguments.set.as_deref(), "", out).await
}

pub(super) async fn mode(
    arguments: &ModeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let setting =
        Setting { path: "/mode", in_request: "mode", in_response: "mode", reset_query: "" };
    let query = if arguments.force { "?force=true" } else { "" };
    arguments.scope.run(&setting, arguments.set.as_deref(), query, out).await
}

impl ScopeArguments {
    /// Makes the change, if any, and prints the value that is then in effect.
    async fn run(
        &self,
        setting: &Setting,
        new: Option<&str>,
        query: &str,
        out: &mut dyn Write,
    ) -> Result<(), CommandError> {
        const NOT_SET: u64 = 40401;
        let client = self.shared.client()?;
        let subject = self.subject.as_deref().map(|subject| format!("/{}", escape(subject)));
        let path = format!("{}{}", setting.path, subject.unwrap_or_default());
        if let Some(new) = new {
            let request = json!({ setting.in_request: new.to_ascii_uppercase() });
            client.call("PUT", &format!("{path}{query}"), Some(&request)).await?;
        } else if self.reset
            && let Err(refusal) =
                client.try_call("DELETE", &format!("{path}{}", setting.reset_query), None).await?
            && refusal.code != NOT_SET
        {
            return Err(refusal.into());
        }
        let found = client.call("GET", &format!("{path}?defaultToGlobal=true"), None).await?;
        let value = found[setting.in_response].as_str().unwrap_or_default();
        let json = || json!({ "subject": self.subject, setting.in_request: value });
        Ok(self.shared.output.write(out, json, |out| writeln!(out, "{}", printable(value)))?)
    }
}
