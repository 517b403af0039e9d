//! `highwater user`: lists, creates, changes and deletes SCRAM users, in a running cluster or in
//! the metadata log of a stopped node.

use std::fmt::Display;
use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use highwater_app::Preflight;
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::{Table, printable};
use highwater_cli_base::output::{OutputArguments, format_count};
use highwater_cli_base::{CommandError, usage};
use highwater_cli_files::stopped_node::allow_unenforced_acls;
use highwater_env::{self as env, Env, SystemRandom};
use highwater_kafka_client::{Cluster, CredentialChange, Route, ScramUsers};
use highwater_metadata::records::{scram, scram_supported};
use highwater_security::sasl::scram::{Credentials, SaltedPassword, ScramMechanism};
use highwater_security::usable::check_user_name;
use highwater_security::{Secret, read_secret};
use serde_json::json;

const PASSWORD_VARIABLE: &str = "HIGHWATER_NEW_PASSWORD";

#[derive(Debug, Subcommand)]
#[command(defer = true)]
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
        return Err(CommandError::Failed(format!(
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
        CommandError::Failed(format!("no such user: {name}; list them with `highwater user list`"))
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
            let salted = SaltedPassword::new(mechanism, password, iterations, &SystemRandom);
            CredentialChange::Set(salted)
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

#[derive(Debug, Args)]
struct StoreArguments {
    /// Work on the data directory of a stopped or new node instead of connecting
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Work on the stopped or new node that this server.properties file describes
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    address: ConnectionArguments,
}

enum UserStore {
    Running(Box<Cluster>),
    /// Holds the locks of the directories.
    Stopped(Box<Preflight>),
}

impl StoreArguments {
    async fn open(&self) -> Result<UserStore, CommandError> {
        if self.data_dir.is_none() && self.config.is_none() {
            return Ok(UserStore::Running(Box::new(self.address.cluster().await?)));
        }
        if self.address.is_on_command_line() {
            let reason = "--data-dir and --config work on a stopped node, so they cannot be \
                          combined with --broker, --profile or --command-config";
            return Err(CommandError::Usage(reason.to_owned()));
        }
        let node = BrokerArguments {
            data_dir: self.data_dir.clone(),
            config: self.config.clone(),
            set: vec![allow_unenforced_acls()],
            ..BrokerArguments::default()
        };
        let env = Env::system();
        let loaded = node.load(&*env.files).map_err(usage)?;
        Ok(UserStore::Stopped(Box::new(Preflight::read(&env, loaded.settings).map_err(failed)?)))
    }
}

impl UserStore {
    /// Describes all users, or only `name` if that user exists.
    async fn describe(&mut self, name: Option<&str>) -> Result<ScramUsers, CommandError> {
        let image = match self {
            Self::Running(cluster) => {
                let users =
                    cluster.on(Route::Any, async |client| client.describe_users(name).await);
                return Ok(users.await?);
            }
            Self::Stopped(node)
                if name.is_none() && node.directories()[0].cluster_id().is_none() =>
            {
                return Err(failed("the data directory does not exist or is not formatted"));
            }
            Self::Stopped(node) => node.image(),
        };
        let names = image.scram_records().map(|(found, _)| found);
        let describe = |user: &str| {
            let find = |mechanism| {
                Some((mechanism, Credentials::find(&image, user, mechanism)?.iterations))
            };
            (user.to_owned(), ScramMechanism::ALL.into_iter().filter_map(find).collect())
        };
        Ok(names.filter(|found| name.is_none_or(|name| name == *found)).map(describe).collect())
    }

    async fn alter(self, name: &str, changes: &[CredentialChange]) -> Result<(), CommandError> {
        match self {
            Self::Running(mut cluster) => alter_running(&mut cluster, name, changes).await,
            Self::Stopped(node) => alter_stopped(*node, name, changes),
        }
    }

    /// Returns how many delegation tokens the user still owns, as far as the caller may list them.
    /// Kafka keeps those.
    async fn delete(self, name: &str, changes: &[CredentialChange]) -> Result<usize, CommandError> {
        let mut cluster = match self {
            Self::Running(cluster) => cluster,
            Self::Stopped(node) => return alter_stopped(*node, name, changes).map(|()| 0),
        };
        alter_running(&mut cluster, name, changes).await?;
        let tokens = cluster.describe_tokens(&[]).await;
        Ok(tokens.iter().flatten().filter(|(token, _)| token.owner.name() == name).count())
    }
}

/// A cluster takes the changes one by one.
async fn alter_running(
    cluster: &mut Cluster,
    name: &str,
    changes: &[CredentialChange],
) -> Result<(), CommandError> {
    for change in changes {
        cluster.alter_user(name, change).await?;
    }
    Ok(())
}

/// Opens the metadata log as a startup does, which formats new directories. The partitions are not
/// opened, so the directories are left without a clean shutdown marker.
fn alter_stopped(
    node: Preflight,
    name: &str,
    changes: &[CredentialChange],
) -> Result<(), CommandError> {
    let records = changes.iter().map(|change| match change {
        CredentialChange::Set(password) => password.for_user(name).map(|user| scram::upsert(&user)),
        CredentialChange::Delete(mechanism) => Ok(scram::remove(name, *mechanism)),
    });
    let mut records = records.collect::<Result<Vec<_>, _>>().map_err(failed)?;
    records.extend(node.image().plan_token_removals(&records));
    require_all_directories(&node)?;
    let claimed = node.claim(&Env::system()).map_err(failed)?;
    if !scram_supported(claimed.metadata.image().metadata_version()) {
        return Err(failed("SCRAM users need metadata.version 3.5-IV2 or later"));
    }
    claimed.metadata.change_scram_users(records).map_err(failed)?;
    // The change is durable. After a failed close, the broker starts as it does after a crash.
    let _ = claimed.metadata.close();
    Ok(())
}

/// Opening registers the node's directories, and one that is left out would count as removed.
fn require_all_directories(node: &Preflight) -> Result<(), CommandError> {
    let Some(registered) = node.image().broker(node.node_id()) else { return Ok(()) };
    let found: Vec<_> =
        node.directories().iter().filter_map(|directory| directory.directory_id()).collect();
    if registered.log_dirs.iter().all(|id| found.contains(id))
        && (node.has_dedicated_metadata_dir() || !node.had_dedicated_metadata_dir())
    {
        return Ok(());
    }
    Err(failed("these are not the directories of the node's last run; give its --config file"))
}

fn failed(error: impl Display) -> CommandError {
    CommandError::Failed(printable(&error.to_string()).into_owned())
}
