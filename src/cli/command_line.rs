//! The command line: every subcommand, and the module that runs it.

use std::ffi::OsString;
use std::io::Write;
use std::sync::Arc;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use highwater_app::cluster::Network;
use highwater_cli_admin::acl::{self, AclCommand};
use highwater_cli_admin::cluster::{self, ClusterCommand};
use highwater_cli_admin::mirror::{self, MirrorCommand};
use highwater_cli_admin::queue::{self, QueueCommand};
use highwater_cli_admin::quota::{self, QuotaCommand};
#[cfg(feature = "gateway")]
use highwater_cli_admin::schema::{self, SchemaCommand};
use highwater_cli_admin::store::{self, StoreCommand};
use highwater_cli_admin::tier::{self, TierCommand};
use highwater_cli_admin::token::{self, TokenCommand};
use highwater_cli_admin::user::{self, UserCommand};
use highwater_cli_admin::{config, dirs, group, topic, txn};
use highwater_cli_base::broker_arguments::BrokerArguments;
use highwater_cli_base::{CommandError, usage};
use highwater_cli_files::repair::{self, RepairArguments};
use highwater_cli_files::{backup, check, dump};
use highwater_cli_records::bench::{self, BenchCommand};
use highwater_cli_records::dlq::{self, DlqCommand};
use highwater_cli_records::schedule::{self, ScheduleCommand};
use highwater_cli_records::trace::{self, TraceArguments};
use highwater_cli_records::{consume, produce};
use highwater_env::{Disk, FileSystem};

use super::completion::{self, CompletionArguments, ManArguments};
use super::dev::DevArguments;
use super::help;

const EXAMPLES: &str = "\
Examples:
  # run a broker on 127.0.0.1:9092
  highwater
  # listen on all interfaces and store data in /data
  highwater --listen 0.0.0.0:9092 --data-dir /data
  # run tests against a throwaway broker
  highwater dev -- pytest
  # use a Kafka configuration file
  highwater --config server.properties
  # override one setting
  highwater --set num.partitions=4
  # explain a setting
  highwater config explain log.retention.hours
  # create a topic on the local broker, produce to it and consume it
  highwater topic create orders --partitions 6
  echo hello | highwater produce orders
  highwater consume orders
  # show consumer lag
  highwater group describe shipping
  # check the log directory of a stopped Kafka broker before migrating
  highwater check /var/lib/kafka
  # move partitions to another log directory
  highwater dirs move orders --to /disk2/data
  # find hanging transactions
  highwater txn find-hanging
  # verify all files
  highwater dump --verify /data
  # show the damaged logs of a stopped node and the repair options
  highwater repair /data
  # back up a running broker
  highwater backup all.tar.zst --data-dir /data";

#[derive(Debug)]
pub struct CommandLine {
    /// The subcommand; `None` to run a broker.
    pub command: Option<AnyCommand>,
    pub broker: BrokerArguments,
}

#[derive(Debug)]
pub struct AnyCommand(Box<Action>);

/// A Kafka-compatible broker in one binary.
///
/// Without a command, runs a broker. By default it listens on 127.0.0.1:9092 and stores its data in
/// ./highwater-data.
#[derive(Debug, Parser)]
#[command(
    name = "highwater",
    version,
    max_term_width = 100,
    args_conflicts_with_subcommands = true,
    after_help = EXAMPLES
)]
struct Root {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    broker: BrokerArguments,
}

// In the order of the groups in `help`.
//
// With `defer`, only the chosen command defines its arguments, which shortens every start. A doc
// comment on a struct of arguments would then replace the command's, so those have plain comments.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum Action {
    /// Run a throwaway broker for tests and development
    Dev(DevArguments),
    /// Produce each line of standard input as a record
    Produce(produce::ProduceArguments),
    /// Print the records of a topic
    Consume(consume::ConsumeArguments),
    /// Create, list, describe, alter and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// List, describe, reset and delete consumer groups
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Receive from share groups, and list, describe, alter, reset and delete them
    #[command(subcommand)]
    Queue(QueueCommand),
    /// List, redrive and purge the dead letters of a share group
    #[command(subcommand)]
    Dlq(DlqCommand),
    /// List and cancel the records of schedule topics
    #[command(subcommand)]
    Schedule(ScheduleCommand),
    /// Say what became of a record: its state in each group, and its dead letter or firing
    Trace(TraceArguments),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Txn(txn::TransactionCommand),
    /// List, register, check and delete the schemas of the schema registry
    #[cfg(feature = "gateway")]
    #[command(subcommand)]
    Schema(SchemaCommand),
    /// List, create, change and delete SCRAM users
    #[command(subcommand)]
    User(UserCommand),
    /// List, create, delete and explain ACLs
    #[command(subcommand)]
    Acl(AclCommand),
    /// List, set, delete and explain client quotas
    #[command(subcommand)]
    Quota(QuotaCommand),
    /// Create, list, renew and expire delegation tokens
    #[command(subcommand)]
    Token(TokenCommand),
    /// List, explain and validate settings, and change those of a running broker
    #[command(subcommand)]
    Config(config::ConfigCommand),
    /// Try, show, rebalance or export a cluster, migrate a node to one, or recover its etcd
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Show, stop and start the mirroring of another cluster, or copy one into a directory
    #[command(subcommand)]
    Mirror(MirrorCommand),
    /// Test an object store
    #[command(subcommand)]
    Store(StoreCommand),
    /// Make the tiered topics of a stopped node local again, or give it their object store
    #[command(subcommand)]
    Tier(TierCommand),
    /// List and describe log directories, and move partitions between them
    #[command(subcommand)]
    Dirs(dirs::DirsCommand),
    /// Write a consistent snapshot of a node to an archive while the broker runs
    Backup(backup::BackupArguments),
    /// Restore log directories from an archive, optionally to a point in time
    Restore(backup::restore::RestoreArguments),
    /// Verify a stopped node's log directories and report what startup would do; read-only
    Check(check::CheckArguments),
    /// Show the damage in a stopped node's logs, and remove it with --execute
    Repair(RepairArguments),
    /// Print and verify segments, indexes, snapshots and checkpoints
    Dump(dump::DumpArguments),
    /// Measure produce and consume throughput
    #[command(subcommand)]
    Bench(BenchCommand),
    /// Print a shell completion script
    Completion(CompletionArguments),
    /// Write a manual page for each command
    Man(ManArguments),
}

impl CommandLine {
    /// Parses the arguments of the process. On `--help` or a usage error, prints it and exits.
    pub fn parse() -> Self {
        let words = Vec::from_iter(std::env::args_os());
        Self::try_parse(&words).unwrap_or_else(|error| error.exit())
    }

    /// Parses `words`, the first of which is the program name.
    pub fn try_parse_from(words: &[&str]) -> Result<Self, clap::Error> {
        Self::try_parse(&Vec::from_iter(words.iter().map(OsString::from)))
    }

    fn try_parse(words: &[OsString]) -> Result<Self, clap::Error> {
        let matches = parser().try_get_matches_from(words).map_err(|error| {
            let texts = words.iter().skip(1).map(|word| word.to_str().unwrap_or_default());
            help::with_tip(error, &Vec::from_iter(texts))
        })?;
        let Root { action, broker } = Root::from_arg_matches(&matches)?;
        Ok(Self { command: action.map(|action| AnyCommand(Box::new(action))), broker })
    }
}

impl AnyCommand {
    /// The options of `dev`, which runs a broker and chooses the exit code itself.
    pub(super) fn as_dev(&self) -> Option<&DevArguments> {
        let Action::Dev(arguments) = &*self.0 else { return None };
        Some(arguments)
    }

    pub fn run(self, out: &mut dyn Write) -> Result<(), CommandError> {
        self.run_on_disk(Arc::new(Disk), out)
    }

    /// Like [`AnyCommand::run`], but `cluster` reaches its services through a simulated `network`.
    pub fn run_in_network(
        self,
        network: &Network,
        out: &mut dyn Write,
    ) -> Result<(), CommandError> {
        match &*self.0 {
            Action::Cluster(command) => cluster::run(command, network, out),
            _ => self.run(out),
        }
    }

    /// Like [`AnyCommand::run`], but `check` and `repair` operate on `disk`. Used by crash tests.
    pub fn run_on_disk(
        self,
        disk: Arc<dyn FileSystem>,
        out: &mut dyn Write,
    ) -> Result<(), CommandError> {
        match *self.0 {
            Action::Check(arguments) => check::run(&arguments, &disk, out),
            Action::Config(command) => config::run(command, out),
            Action::Topic(command) => topic::run(command, out),
            Action::Group(command) => group::run(command, out),
            Action::Txn(command) => txn::run(command, out),
            Action::Dirs(command) => dirs::run(command, out),
            Action::Produce(arguments) => produce::run(&arguments, out),
            Action::Consume(arguments) => consume::run(&arguments, out),
            Action::Dump(arguments) => dump::run(&arguments, out),
            Action::Backup(arguments) => backup::run(&arguments, out),
            Action::Restore(arguments) => backup::restore::run(&arguments, out),
            Action::Dev(_) => Err(usage("dev can only run as a process")),
            Action::Queue(command) => queue::run(&command, out),
            Action::Acl(command) => acl::run(&command, out),
            Action::User(command) => user::run(&command, out),
            Action::Quota(command) => quota::run(&command, out),
            Action::Token(command) => token::run(&command, out),
            Action::Schedule(command) => schedule::run(&command, out),
            Action::Dlq(command) => dlq::run(&command, out),
            #[cfg(feature = "gateway")]
            Action::Schema(command) => schema::run(&command, out),
            Action::Mirror(command) => mirror::run(&command, out),
            Action::Store(command) => store::run(&command, out),
            Action::Tier(command) => tier::run(&command, out),
            Action::Cluster(command) => cluster::run(&command, &Network::default(), out),
            Action::Trace(arguments) => trace::run(&arguments, out),
            Action::Repair(arguments) => repair::run(&arguments, &disk, out),
            Action::Bench(command) => bench::run(&command, out),
            Action::Completion(arguments) => completion::completion(&arguments, parser(), out),
            Action::Man(arguments) => completion::man(&arguments, parser(), out),
        }
    }
}

/// The definition of all commands. Their flags appear once it is built.
pub(super) fn parser() -> clap::Command {
    help::with_grouped_commands(Root::command())
}
