//! `highwater schema compatibility` and `mode`.

use std::io::Write;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use highwater_cli_base::CommandError;
use highwater_cli_base::output::table::printable;
use highwater_cli_records::schema::client::escape;
use serde_json::json;

use super::SharedArguments;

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
