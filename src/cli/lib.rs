//! The command line: arguments, subcommands, their output and exit codes.
//!
//! Without a subcommand the process runs a broker ([`BrokerArguments`]). A subcommand writes its
//! output to the writer it is given. The exit code is 0 on success, 1 on failure and 2 for a usage
//! error.

#![deny(unsafe_code)]

mod command_line;
mod completion;
mod controls;
mod dev;
mod entry;
mod help;
mod kafka_tools;
#[cfg(test)]
mod reference;
mod serve;
#[cfg(test)]
mod tests;

pub use highwater_cli_base::CommandError;
pub use highwater_cli_base::broker_arguments::{BrokerArguments, SourcesError};

pub use command_line::{AnyCommand, CommandLine};
pub use entry::main;
