//! Where the users are: in a running cluster, or in the metadata log of a stopped node.

use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;
use highwater_app::Preflight;
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, usage};
use highwater_cli_files::stopped_node::allow_unenforced_acls;
use highwater_env::Env;
use highwater_kafka_client::{Cluster, CredentialChange, Route, ScramUsers};
use highwater_metadata::records::{scram, scram_supported};
use highwater_security::sasl::scram::{Credentials, ScramMechanism};

#[derive(Debug, Args)]
pub(super) struct StoreArguments {
    /// Work on the data directory of a stopped or new node instead of connecting
    #[arg(long, value_name = "DIR")]
    data_dir: Option<String>,
    /// Work on the stopped or new node that this server.properties file describes
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) enum UserStore {
    Running(Box<Cluster>),
    /// Holds the locks of the directories.
    Stopped(Box<Preflight>),
}

impl StoreArguments {
    pub(super) async fn open(&self) -> Result<UserStore, CommandError> {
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
    pub(super) async fn describe(
        &mut self,
        name: Option<&str>,
    ) -> Result<ScramUsers, CommandError> {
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

    pub(super) async fn alter(
        self,
        name: &str,
        changes: &[CredentialChange],
    ) -> Result<(), CommandError> {
        match self {
            Self::Running(mut cluster) => alter_running(&mut cluster, name, changes).await,
            Self::Stopped(node) => alter_stopped(*node, name, changes),
        }
    }

    /// Returns how many delegation tokens the user still owns, as far as the caller may list them.
    /// Kafka keeps those.
    pub(super) async fn delete(
        self,
        name: &str,
        changes: &[CredentialChange],
    ) -> Result<usize, CommandError> {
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
