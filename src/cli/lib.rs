//! The command line: arguments, subcommands, their output and exit codes.
//!
//! Without a subcommand the process runs a broker ([`BrokerArguments`]). A subcommand writes its
//! output to the writer it is given. The exit code is 0 on success, 1 on failure and 2 for a usage
//! error.

#![deny(unsafe_code)]

mod acl;
mod backup;
mod bench;
mod broker_arguments;
mod check;
mod cluster;
mod command_line;
mod completion;
mod config;
mod connect;
mod consume;
mod datetime;
mod dev;
mod dirs;
mod dlq;
mod dump;
mod entry;
mod group;
mod help;
mod kafka_tools;
mod line_reader;
mod mirror;
mod output;
mod produce;
mod queue;
mod quota;
mod record;
#[cfg(test)]
mod reference;
mod repair;
mod schedule;
#[cfg(feature = "gateway")]
mod schema;
mod serve;
mod stopped_node;
mod store;
#[cfg(test)]
mod tests;
mod tier;
mod tips;
mod token;
mod topic;
mod trace;
mod txn;
mod user;

use std::io;

pub use self::broker_arguments::{BrokerArguments, SourcesError};
pub use command_line::{AnyCommand, CommandLine};
pub use entry::main;

/// Why a command failed. The message is written to standard error.
#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The command line or configuration is invalid: exit code 2.
    #[error("{0}")]
    Usage(String),
    /// The operation failed: exit code 1.
    #[error("{0}")]
    Failed(String),
    /// The output could not be written: exit code 1, or 0 for a broken pipe.
    #[error("failed to write the output: {0}")]
    Output(#[from] io::Error),
}

impl CommandError {
    /// The exit code of the process.
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Failed(_) => 1,
            // `highwater config list | head` is not a failure.
            Self::Output(e) if e.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::Output(_) => 1,
        }
    }
}
