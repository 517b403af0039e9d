//! The complete command line. [`Arguments`] and [`Command`] are released types that cannot gain a
//! field or a variant, so newer commands are added around them.

use std::io::Write;
use std::sync::Arc;

use clap::{ArgMatches, Args, CommandFactory, FromArgMatches};

use super::repair::{self, RepairArguments};
use super::{Arguments, BrokerArguments, Command, CommandError};
use crate::env::{Disk, FileSystem};

const REPAIR: &str = "repair";

/// The parsed command line.
#[derive(Debug)]
#[non_exhaustive]
pub struct CommandLine {
    /// The subcommand; `None` to run a broker.
    pub command: Option<AnyCommand>,
    /// The options of the broker.
    pub broker: BrokerArguments,
}

/// Any subcommand, including those that [`Command`] lacks.
#[derive(Debug)]
pub struct AnyCommand(Kind);

#[derive(Debug)]
enum Kind {
    Released(Box<Command>),
    Repair(RepairArguments),
}

impl CommandLine {
    /// Parses the arguments of the process. On `--help` or a usage error, prints it and exits.
    pub fn parse() -> Self {
        Self::from_matches(&parser().get_matches()).unwrap_or_else(|error| error.exit())
    }

    /// Parses `words`, the first of which is the program name.
    pub fn try_parse_from(words: &[&str]) -> Result<Self, clap::Error> {
        Self::from_matches(&parser().try_get_matches_from(words)?)
    }

    fn from_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        if let Some((REPAIR, matches)) = matches.subcommand() {
            let command = AnyCommand(Kind::Repair(RepairArguments::from_arg_matches(matches)?));
            return Ok(Self { command: Some(command), broker: BrokerArguments::default() });
        }
        let Arguments { command, broker } = Arguments::from_arg_matches(matches)?;
        let command = command.map(|command| AnyCommand(Kind::Released(Box::new(command))));
        Ok(Self { command, broker })
    }
}

impl AnyCommand {
    /// Runs the subcommand and writes its output to `out`.
    pub fn run(self, out: &mut dyn Write) -> Result<(), CommandError> {
        self.run_with_repair_disk(Arc::new(Disk), out)
    }

    /// Like [`AnyCommand::run`], but `repair` operates on `disk`. Used by crash tests.
    pub fn run_with_repair_disk(
        self,
        disk: Arc<dyn FileSystem>,
        out: &mut dyn Write,
    ) -> Result<(), CommandError> {
        match self.0 {
            Kind::Released(command) => super::run(*command, out),
            Kind::Repair(arguments) => repair::run(&arguments, &disk, out),
        }
    }
}

/// The definition of all commands and flags.
pub(super) fn parser() -> clap::Command {
    Arguments::command().subcommand(RepairArguments::augment_args(clap::Command::new(REPAIR)))
}
