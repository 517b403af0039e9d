//! Runs a user's script with bash, and reports what it did that changes no file.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_cli_base::{CommandError, failed};
use highwater_env::{self as env, FileSystem, write_atomically};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::access_settings::{Intentions, commands};
use super::paths::{below, entries, read};
use super::unused::has_jvm_options;

/// A missing tool of Kafka, or a function of another image's library, may have been meant to secure
/// the broker. Bash calls the handler in a child process, so only a signal can end the script.
const FAIL_IF_NOT_FOUND: &str = concat!(
    r#"trap 'echo "$0: the image lacks that Kafka tool or function; for a setting, set its "#,
    r#"variable, or append it to $KAFKA_CONF_FILE" >&2; exit 127' USR1; "#,
    r#"command_not_found_handle() { echo "$0: $1: command not found" >&2; "#,
    r#"[[ $1 != *_* && $1 != kafka* ]] || kill -USR1 $$; return 127; }; "#,
);

/// Bash goes on after a command that could not write a setting, an ACL or a user. In a function,
/// the redirection is not part of the command. `sed` exits with 4 if it cannot replace a file.
const FAIL_IF_NOT_WRITTEN: &str = concat!(
    r#"set -E; trap '[[ ! "$? $BASH_COMMAND" =~ ^4\ command\ sed|kafka-(acls|configs) ]] || "#,
    r#"exit 1; [[ ! $BASH_COMMAND =~ \>\>.*(KAFKA_CONF_FILE|server.properties) && "#,
    r#"! /dev/stdout -ef $KAFKA_CONF_FILE ]] || { echo "$0: failed to append to "#,
    r#"server.properties; correct the command, or replace it with variables" >&2; exit 1; }' ERR; "#,
);
/// That trap sees neither the redirection of a block nor a failure in a condition.
const FAIL_IF_READ_ONLY: &str = concat!(
    r#"[[ -w $KAFKA_CONF_FILE || ! -e $KAFKA_CONF_FILE ]] || { echo "$0: $KAFKA_CONF_FILE is "#,
    r#"read-only; make it writable, or replace the append with variables" >&2; exit 1; }; "#,
);

/// Names the file to which [`WRITE_REPORT`] appends entries, each with a zero byte at its end.
const REPORT_VARIABLE: &str = "INIT_SCRIPT_REPORT";
const REPORT_BYTES_MAX: u64 = 16 << 20;
/// The entries are each `sed` with its expanded arguments, and at last each exported variable.
const WRITE_REPORT: &str = concat!(
    r#"sed() { local IFS=' '; printf 'sed %s\0' "$*" >> "$INIT_SCRIPT_REPORT"; "#,
    r#"command sed "$@"; }; "#,
    r#"report_exports() { compgen -e | while IFS= read -r name; do "#,
    r#"printf '%s=%s\0' "$name" "${!name-}"; done >> "$INIT_SCRIPT_REPORT"; }; "#,
    r#"export -f sed; trap report_exports EXIT; "#,
);
/// Follows a script, which may have set a trap of its own.
const REPORT_AND_EXIT: &str = r#"status=$?; report_exports; exit $status"#;

/// Names the directory in which [`create_users_at_start`] leaves a file for each call.
const USERS_VARIABLE: &str = "INIT_SCRIPT_USERS";

/// Bitnami's image exports these paths.
const SCRIPT_VARIABLES: [(&str, &str); 4] = [
    ("KAFKA_BASE_DIR", "/opt/bitnami/kafka"),
    ("KAFKA_CONF_DIR", "/opt/bitnami/kafka/config"),
    ("KAFKA_CONF_FILE", "/opt/bitnami/kafka/config/server.properties"),
    ("KAFKA_VOLUME_DIR", "/bitnami/kafka"),
];

/// What a script has done in one run, however it computed the values.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(super) struct Report {
    /// The names of the broker's variables that it has exported with a new value.
    pub(super) exported: Vec<String>,
    /// Its exports and `sed` commands that concern an access setting, one in each line.
    pub(super) commands: String,
}

impl Report {
    /// `inherited` are the variables with which the script began.
    pub(super) fn parse(bytes: &[u8], inherited: &BTreeMap<String, String>) -> Self {
        let mut report = Self::default();
        for entry in String::from_utf8_lossy(bytes).split('\0') {
            if !entry.starts_with("sed ") {
                let Some((name, value)) = entry.split_once('=') else { continue };
                let is_new = inherited.get(name).is_none_or(|earlier| earlier != value)
                    && !report.exported.iter().any(|known| known == name);
                if !is_new || !is_for_broker(name) {
                    continue;
                }
                report.exported.push(name.to_owned());
            }
            let line = entry.replace('\n', " ");
            if !Intentions::of(&line).is_empty() {
                report.commands.extend([&line, "\n"]);
            }
        }
        report
    }
}

fn is_for_broker(name: &str) -> bool {
    name.starts_with("KAFKA_") || name.starts_with("HIGHWATER_") || has_jvm_options(name)
}

pub(super) struct Bash<'a> {
    pub(super) files: &'a dyn FileSystem,
    pub(super) root: &'a Path,
}

impl Bash<'_> {
    /// Runs the file `script`, which has this `text`.
    pub(super) fn run_file(&self, script: &Path, text: &str) -> Result<Report, CommandError> {
        let guard = if appends_to_conf_file(text) { FAIL_IF_READ_ONLY } else { "" };
        self.run(Command::new("bash"), script, &format!(r#"{guard}{FAIL_IF_NOT_WRITTEN}. "$0""#))
    }

    /// Runs the commands in the variable `name`, up to the first that fails. Also returns what they
    /// have given to [`create_users_at_start`].
    pub(super) fn run_commands(
        &self,
        name: &Path,
        text: &str,
    ) -> Result<(Report, String), CommandError> {
        let users = temporary_directory().map_err(|error| failure(name, &error))?;
        let mut bash = Command::new("bash");
        bash.env(USERS_VARIABLE, users.path());
        let report = self.run(bash, name, &format!("set -e\n{text}"))?;
        let paths = entries(self.files, users.path());
        let users = Vec::from_iter(paths.iter().filter_map(|path| read(self.files, path))).concat();
        Ok((report, String::from_utf8_lossy(&users).into_owned()))
    }

    fn run(&self, mut bash: Command, name: &Path, commands: &str) -> Result<Report, CommandError> {
        let failure = |error| failure(name, &error);
        let directory = temporary_directory().map_err(failure)?;
        let report = directory.path().join("report");
        let paths = SCRIPT_VARIABLES
            .map(|(name, path)| (name.to_owned(), below(self.root, path).display().to_string()));
        let program = format!("{FAIL_IF_NOT_FOUND}{WRITE_REPORT}{commands}\n\n{REPORT_AND_EXIT}");
        bash.arg("-c").arg(program).arg(name);
        bash.envs(paths.clone()).env(REPORT_VARIABLE, &report);
        let status = bash.status().map_err(failure)?;
        if !status.success() {
            return Err(failed(format!("{} failed: {status}", name.display())));
        }
        let inherited = BTreeMap::from_iter(env::variables().into_iter().chain(paths));
        let bytes = self.files.read_stream(&report, REPORT_BYTES_MAX).map_err(failure)?;
        Ok(Report::parse(&bytes.unwrap_or_default(), &inherited))
    }
}

/// For a tool that `CUSTOM_INIT_SCRIPT` has called: has the start that follows create `users`,
/// which are written as in `highwater.scram.users`. Returns false if no start waits for them.
pub(crate) fn create_users_at_start(files: &dyn FileSystem, users: &str) -> bool {
    let Some(directory) = env::variable(USERS_VARIABLE).map(PathBuf::from) else { return false };
    // The names keep the order of the calls.
    let name = format!("{:09}-{}", entries(files, &directory).len(), std::process::id());
    write_atomically(files, &directory.join(name), users.as_bytes()).is_ok()
}

/// A read-only container can still write to its shared memory.
fn temporary_directory() -> io::Result<TempDir> {
    TempDir::new().or_else(|_| TempDir::new_in("/dev/shm"))
}

fn failure(name: &Path, error: &io::Error) -> CommandError {
    failed(format!("failed to run {} with bash: {error}", name.display()))
}

fn appends_to_conf_file(script: &str) -> bool {
    let has_any =
        |parts: &[&str]| commands(script).any(|line| parts.iter().any(|part| line.contains(part)));
    has_any(&[">>", "tee "])
        && has_any(&[
            "KAFKA_CONF_FILE",
            "CONF_DIR/server",
            "CONF_DIR}/server",
            "/opt/bitnami/kafka/config/server",
        ])
}
