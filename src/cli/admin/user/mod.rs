//! `highwater user`: lists, creates, changes and deletes SCRAM users.

mod store;

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::output::{OutputArguments, format_count};
use highwater_cli_base::{CommandError, connect, failed, usage};
use highwater_env::{self as env, SystemRandom};
use highwater_kafka_client::CredentialChange;
use highwater_security::sasl::scram::{SaltedPassword, ScramMechanism};
use highwater_security::usable::check_user_name;
use highwater_security::{Secret, read_secret};
use serde_json::json;

use self::store::{StoreArguments, UserStore};

const PASSWORD_VARIABLE: &str = "HIGHWATER_NEW_PASSWORD";

#[derive(Debug, Subcommand)]
pub enum UserCommand {
    /// List the users with their mechanisms
    List(ListArguments),
    /// Create a user for SCRAM-SHA-256 and SCRAM-SHA-512
    #[command(after_help = "\
Examples:
  highwater user create alice --password-file alice.password
  # the first user, before the broker's first start
  highwater user create admin --password-file /dev/stdin --data-dir /data")]
    Create(PasswordArguments),
    /// Change the password of a user, for each mechanism that it has
    #[command(after_help = "\
Open connections of the user stay open.

Example:
  highwater user set-password alice --password-file new.password")]
    SetPassword(PasswordArguments),
    /// Delete a user, close its connections and remove its delegation tokens; its ACLs and quotas
    /// remain
    Delete(DeleteArguments),
}

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    store: StoreArguments,
}

#[derive(Debug, Args)]
pub struct PasswordArguments {
    /// The user name, without User:
    name: String,
    /// A file or pipe with the new password (default: the variable HIGHWATER_NEW_PASSWORD)
    #[arg(long, value_name = "FILE")]
    password_file: Option<PathBuf>,
    /// Set the password only for SCRAM-SHA-256 or only for SCRAM-SHA-512
    #[arg(long, value_name = "NAME", value_parser = parse_mechanism)]
    mechanism: Option<ScramMechanism>,
    /// The iterations of the password hash, 4096 to 16384 (default: as before, or 4096)
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(i32).range(4096..=16384))]
    iterations: Option<i32>,
    #[command(flatten)]
    store: StoreArguments,
}

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// The user name, without User:
    name: String,
    #[command(flatten)]
    store: StoreArguments,
}

pub fn run(command: &UserCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        let (result, done, name) = match command {
            UserCommand::List(arguments) => return list(arguments, out).await,
            UserCommand::Create(arguments) => (create(arguments).await, "created", &arguments.name),
            UserCommand::SetPassword(arguments) => {
                (set_password(arguments).await, "changed the password of", &arguments.name)
            }
            UserCommand::Delete(arguments) => (delete(arguments).await, "deleted", &arguments.name),
        };
        result?;
        Ok(writeln!(out, "{done} user {}", printable(name))?)
    })
}

async fn list(arguments: &ListArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let users = arguments.store.open().await?.describe(None).await?;
    let rows = users.iter().flat_map(|(name, credentials)| {
        credentials.iter().map(move |(mechanism, count)| (name, mechanism.name(), *count))
    });
    let mut table = Table::new(["user", "mechanism", "iterations"]);
    let mut documents = Vec::new();
    for (name, mechanism, iterations) in rows {
        table.push([name, &mechanism, &iterations]);
        documents.push(json!({ "user": name, "mechanism": mechanism, "iterations": iterations }));
    }
    Ok(arguments.output.write(out, || documents.into(), |out| table.write(out))?)
}

async fn create(arguments: &PasswordArguments) -> Result<(), CommandError> {
    let name = &arguments.name;
    check_user_name(name).map_err(usage)?;
    let password = arguments.password()?;
    let mut store = arguments.store.open().await?;
    if !store.describe(Some(name)).await?.is_empty() {
        return Err(failed(format!(
            "user {} exists; change it with `highwater user set-password`",
            printable(name)
        )));
    }
    let all = ScramMechanism::ALL.map(|mechanism| (mechanism, SaltedPassword::DEFAULT_ITERATIONS));
    store.alter(name, &arguments.changes(&password, &all)).await
}

async fn set_password(arguments: &PasswordArguments) -> Result<(), CommandError> {
    let name = &arguments.name;
    let password = arguments.password()?;
    let mut store = arguments.store.open().await?;
    let current = credentials(&mut store, name).await?;
    store.alter(name, &arguments.changes(&password, &current)).await
}

async fn delete(arguments: &DeleteArguments) -> Result<(), CommandError> {
    let mut store = arguments.store.open().await?;
    let current = credentials(&mut store, &arguments.name).await?.into_iter();
    let changes: Vec<_> =
        current.map(|(mechanism, _)| CredentialChange::Delete(mechanism)).collect();
    let tokens = store.delete(&arguments.name, &changes).await?;
    if tokens > 0 {
        let tokens = format_count(tokens as u64, "delegation token");
        note(&format!("the user still owns {tokens}; remove each with `highwater token expire`"));
    }
    Ok(())
}

/// The mechanisms and iteration counts of a user that must exist.
async fn credentials(
    store: &mut UserStore,
    name: &str,
) -> Result<Vec<(ScramMechanism, i32)>, CommandError> {
    store.describe(Some(name)).await?.remove(name).ok_or_else(|| {
        let name = printable(name);
        failed(format!("no such user: {name}; list them with `highwater user list`"))
    })
}

impl PasswordArguments {
    fn password(&self) -> Result<Secret, CommandError> {
        if let Some(path) = &self.password_file {
            return read_secret(path).map_err(CommandError::Usage);
        }
        env::variable(PASSWORD_VARIABLE)
            .map(Secret::from)
            .ok_or_else(|| usage(format!("give --password-file or set {PASSWORD_VARIABLE}")))
    }

    /// Sets `password` for the requested mechanism, or else for each of `defaults`.
    fn changes(
        &self,
        password: &Secret,
        defaults: &[(ScramMechanism, i32)],
    ) -> Vec<CredentialChange> {
        let default = |mechanism| {
            defaults.iter().find(|(candidate, _)| *candidate == mechanism).map(|entry| entry.1)
        };
        let is_selected = |mechanism: &ScramMechanism| {
            self.mechanism
                .map_or(default(*mechanism).is_some(), |requested| requested == *mechanism)
        };
        let change = |mechanism| {
            let iterations = self.iterations.or(default(mechanism));
            let iterations = iterations.unwrap_or(SaltedPassword::DEFAULT_ITERATIONS);
            CredentialChange::Set(SaltedPassword::new(
                mechanism,
                password,
                iterations,
                &SystemRandom,
            ))
        };
        ScramMechanism::ALL.into_iter().filter(is_selected).map(change).collect()
    }
}

fn parse_mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    let found = ScramMechanism::ALL
        .into_iter()
        .find(|mechanism| mechanism.name().eq_ignore_ascii_case(text));
    found.ok_or("expected SCRAM-SHA-256 or SCRAM-SHA-512")
}
