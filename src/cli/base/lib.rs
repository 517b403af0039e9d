//! What all commands share: their error, the options of a broker and of a connection, and output.

#![deny(unsafe_code)]

pub mod broker_arguments;
pub mod connect;
pub mod datetime;
pub mod kafka_tools;
pub mod output;
pub mod process;

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::str::FromStr;

use highwater_broker::redrive::Refusal;
use highwater_env::FileSystem;
use regex::Regex;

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
    pub fn exit_code(&self) -> u8 {
        match self {
            Self::Usage(_) => 2,
            Self::Failed(_) => 1,
            // `highwater config list | head` is not a failure.
            Self::Output(error) if error.kind() == io::ErrorKind::BrokenPipe => 0,
            Self::Output(_) => 1,
        }
    }
}

pub fn usage(cause: impl Display) -> CommandError {
    CommandError::Usage(cause.to_string())
}

pub fn failed(cause: impl Display) -> CommandError {
    CommandError::Failed(cause.to_string())
}

/// Parses a number that has only digits: no sign, and no white space.
pub fn parse_digits<T: FromStr>(text: &str) -> Option<T> {
    if text.bytes().all(|byte| byte.is_ascii_digit()) { text.parse().ok() } else { None }
}

/// Compiles an expression that must match a whole name, like Java's `Matcher.matches`.
pub fn whole_name_pattern(text: &str) -> Result<Regex, regex::Error> {
    // Checked alone, because `a)|(b` would escape from the anchors.
    Regex::new(text)?;
    Regex::new(&format!("^(?:{text})$"))
}

/// Reads a file that the user has named, and which may be a pipe.
pub fn read_input(files: &dyn FileSystem, path: &Path, bytes_max: u64) -> io::Result<Vec<u8>> {
    let bytes = files.read_stream(path, bytes_max)?;
    bytes.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "no such file"))
}

impl From<Refusal> for CommandError {
    fn from(refusal: Refusal) -> Self {
        Self::Failed(match &refusal {
            Refusal::Lost(_) => {
                format!("{refusal}; pass --skip-lost to continue without such records")
            }
            Refusal::Compacted(topic) | Refusal::MayBeCompacted(topic) => {
                format!("{refusal}\nUse --to with another topic, or --to {topic} to go ahead.")
            }
            Refusal::InvalidCursor
            | Refusal::Hidden(_)
            | Refusal::Uncommitted(_)
            | Refusal::IntoItself(_)
            | Refusal::Fenced => refusal.to_string(),
        })
    }
}
