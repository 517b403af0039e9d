//! `highwater cluster`: runs a local cluster, shows and balances the brokers, moves data between a
//! single node and a cluster, rebuilds a lost etcd, and finds and repairs damage in the store.

mod brokers;
mod damage;
mod dev;
mod export;
mod migrate;
mod rebalance;
mod recover;

use std::io::Write;
use std::path::PathBuf;

use clap::{Args, Subcommand};
use highwater_app::cluster::{Network, Services};
use highwater_cli_base::broker_arguments::{BrokerArguments, parse_key_value};
use highwater_cli_base::{CommandError, connect, failed, usage};
use highwater_cli_files::stopped_node::{NodeArguments, allow_unenforced_acls};
use highwater_config::BrokerSettings;
use highwater_env::Env;

/// A running broker may change the metadata, or delete its summary, while they are being read.
const READ_ATTEMPTS_MAX: usize = 10;

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum ClusterCommand {
    /// Run a throwaway cluster of three brokers on this machine
    #[command(after_help = "\
Starts etcd, which must be installed, and three brokers with a temporary directory as their store. \
The first listens on the given addresses, and the others on the next ports if those are free. Kill \
one to see a failover: a broker that exits is started again. \
Ctrl-C stops everything and removes the data.

Example:
  highwater cluster dev --listen 127.0.0.1:9092")]
    Dev(dev::DevArguments),
    /// Show the brokers, and how many partitions each leads
    #[command(after_help = "\
A fenced broker is registered but not running. The shards are the partitions of the coordinators' \
topics, which the other counts leave out, as they do those of the gateway. The requests to the store \
are an average over the last five to ten minutes; they need the right to describe the cluster.

Example:
  highwater cluster status --broker broker-1:9092")]
    Status(connect::RequestArguments),
    /// Even out the partitions that the brokers lead
    #[command(after_help = "\
Makes the fewest moves after which the running brokers lead equally many partitions of each topic, \
and overall. No partition loses a rack. The command waits until the partitions have moved.

Example:
  highwater cluster rebalance --dry-run")]
    Rebalance(rebalance::RebalanceArguments),
    /// Remove a stopped broker for good
    #[command(after_help = "\
Its partitions get other replicas, and stay with the brokers that lead them now.

Example:
  highwater cluster unregister 4")]
    Unregister(brokers::UnregisterArguments),
    /// Use the formats of this release, once all brokers run it
    #[command(after_help = "\
Until then, brokers can go back to the earlier release. Afterwards that release cannot join, and \
the command cannot be undone. It is refused while a broker of an earlier release runs.

Example:
  highwater cluster upgrade --broker broker-1:9092")]
    Upgrade(brokers::UpgradeArguments),
    /// Turn a stopped single node into a cluster
    #[command(after_help = "\
Uploads all records and the metadata to highwater.store, and registers the cluster in \
highwater.etcd. Topic ids, offsets, producers and open transactions stay. The log directories are \
not changed, and an interrupted command can be repeated. A node with tiered topics must keep its \
store, and cannot start again afterwards.

Example:
  highwater cluster migrate /data --set highwater.store=s3://bucket/prod \\
    --set highwater.etcd=http://etcd:2379")]
    Migrate(NodeArguments),
    /// Download a cluster into the log directory of a single node
    #[command(after_help = "\
The brokers may keep running. The directory has the cluster as of one moment, with everything that \
was acknowledged before the command. If several brokers run, it needs to write to etcd. Highwater and Kafka can start on it.

Example:
  highwater cluster export /backups/monday --config cluster.properties")]
    Export(ExportArguments),
    /// Register a cluster in an etcd that has lost it, or that was restored from a backup
    #[command(after_help = "\
Nothing is lost, because the store has all data and metadata. But this command cannot fence a \
broker that still runs with another etcd or prefix, and what such a broker acknowledges is lost.

Example:
  highwater cluster recover --brokers-are-stopped --config cluster.properties")]
    Recover(RecoverArguments),
    /// List the records that lost or damaged objects have taken
    #[command(after_help = "\
Reads the metadata and the write-ahead logs, and looks for every segment. \
Changes nothing, so brokers may be running. The exit code is 1 if anything is damaged.

Example:
  highwater cluster check --config cluster.properties")]
    Check(damage::CheckArguments),
    /// Give up the records of lost or damaged objects, so that their partitions are served again
    #[command(after_help = "\
Without --execute nothing is changed. All other records keep their offsets. Brokers may be \
running, unless a segment is lost. The damaged objects are deleted once their partitions have leaders, so copy them first if \
you want them. With --execute the exit code is 1 if damage remains.

Example:
  highwater cluster repair --config cluster.properties --execute")]
    Repair(damage::RepairArguments),
}

// The options that say where a cluster is.
#[derive(Debug, Args)]
pub struct ClusterArguments {
    /// The configuration of a broker, with highwater.store and highwater.etcd
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a broker setting; may be repeated
    #[arg(long = "set", short = 's', value_name = "KEY=VALUE", value_parser = parse_key_value)]
    set: Vec<(String, String)>,
}

#[derive(Debug, Args)]
struct WalStoreArguments {
    /// Count the records in a previous or emptied WAL store as lost
    #[arg(long)]
    wal_store_is_lost: bool,
}

impl WalStoreArguments {
    fn connect(
        &self,
        settings: &BrokerSettings,
        network: &Network,
    ) -> Result<Services, CommandError> {
        let services = Services::connect(settings, network).map_err(failed)?;
        if let Some(wal_store) = services.store.wal_store()
            && self.wal_store_is_lost
        {
            wal_store.assume_previous_is_lost();
        }
        Ok(services)
    }
}

#[derive(Debug, Args)]
pub struct ExportArguments {
    /// The log directory to create
    #[arg(value_name = "DIR")]
    directory: PathBuf,
    /// Leave out the records of lost or damaged objects, and list them
    #[arg(long)]
    skip_damaged: bool,
    #[command(flatten)]
    wal_store: WalStoreArguments,
    #[command(flatten)]
    cluster: ClusterArguments,
}

#[derive(Debug, Args)]
pub struct RecoverArguments {
    /// Confirm that no broker of the cluster is running
    #[arg(long, required = true)]
    brokers_are_stopped: bool,
    #[command(flatten)]
    cluster: ClusterArguments,
}

pub fn run(
    command: &ClusterCommand,
    network: &Network,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let env = Env::system();
    match command {
        ClusterCommand::Dev(arguments) => dev::run(&env, arguments),
        ClusterCommand::Status(arguments) => connect::run(brokers::status(arguments, out)),
        ClusterCommand::Rebalance(arguments) => connect::run(rebalance::run(arguments, out)),
        ClusterCommand::Unregister(arguments) => connect::run(brokers::unregister(arguments, out)),
        ClusterCommand::Upgrade(arguments) => connect::run(brokers::upgrade(arguments, out)),
        ClusterCommand::Migrate(node) => migrate::run(&env, node, out),
        ClusterCommand::Export(arguments) => {
            export::run(&env, arguments.cluster.load(&env)?, network, arguments, out)
        }
        ClusterCommand::Check(arguments) => {
            damage::check(arguments, &arguments.cluster.load(&env)?, network, out)
        }
        ClusterCommand::Repair(arguments) => {
            damage::repair(arguments, &arguments.check.cluster.load(&env)?, network, out)
        }
        ClusterCommand::Recover(arguments) => {
            recover::run(&arguments.cluster.load(&env)?, network, out)
        }
    }
}

impl ClusterArguments {
    fn load(&self, env: &Env) -> Result<BrokerSettings, CommandError> {
        let mut set = self.set.clone();
        set.push(allow_unenforced_acls());
        let arguments = BrokerArguments { config: self.config.clone(), set, ..Default::default() };
        Ok(arguments.load(env.files.as_ref()).map_err(usage)?.settings)
    }
}

fn changes_too_fast() -> CommandError {
    failed(
        "the cluster changes faster than it can be read; raise log.segment.delete.delay.ms on the \
         brokers, or stop them",
    )
}
