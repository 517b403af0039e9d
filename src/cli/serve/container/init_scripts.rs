//! Runs the user's scripts before the settings are read, as the images of Bitnami and wurstmeister
//! do.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_config::FILE_BYTES_MAX;
use highwater_env::{FileSystem, write_atomically};
use highwater_storage::checksum::crc32c;
use highwater_types::Timestamp;

use super::access_settings::{AccessSettings, names_brokers_file};
use super::intentions::commands;
use super::paths::{SCRIPTS_DIR, below, config_files, entries, mounted_files};
use super::variables::Variables;
use crate::CommandError;

/// Records that the scripts have run. Bitnami's image leaves it empty. Ours has [`MARKER_HEADER`],
/// and then a [`fingerprint`] for each file with settings that they have changed.
pub(super) const MARKER: &str = "/bitnami/kafka/.user_scripts_initialized";
const MARKER_HEADER: &str = "highwater 1";
/// Is created before `setup.sh` runs the scripts, and removed by the start that follows.
const SET_UP: &str = "/tmp/.highwater-set-up";

/// The variable with commands for wurstmeister's image.
const CUSTOM: &str = "CUSTOM_INIT_SCRIPT";

/// A missing tool of Kafka, or a function of another image's library, may have been meant to secure
/// the broker. Bash calls the handler in a child process, so only a signal can end the script.
const FAIL_IF_NOT_FOUND: &str = concat!(
    r#"trap 'echo "$0: the image lacks that Kafka tool or function; for a setting, set its "#,
    r#"variable, or append it to $KAFKA_CONF_FILE" >&2; exit 127' USR1; "#,
    r#"command_not_found_handle() { echo "$0: $1: command not found" >&2; "#,
    r#"[[ $1 != *_* && $1 != kafka* ]] || kill -USR1 $$; return 127; }"#,
);

/// Bash goes on after a command that could not write.
const FAIL_IF_NOT_APPENDED: &str = concat!(
    r#"set -E; trap '[[ ! $BASH_COMMAND =~ \>\>.*(KAFKA_CONF_FILE|server.properties) ]] || "#,
    r#"{ echo "$0: failed to append to server.properties; correct the command, or replace it "#,
    r#"with variables" >&2; exit 1; }' ERR; "#,
);
/// That trap sees neither the redirection of a block nor a failure in a condition.
const FAIL_IF_READ_ONLY: &str = concat!(
    r#"[[ -w $KAFKA_CONF_FILE || ! -e $KAFKA_CONF_FILE ]] || { echo "$0: $KAFKA_CONF_FILE is "#,
    r#"read-only; make it writable, or replace the append with variables" >&2; exit 1; }; "#,
);

/// Bitnami's image exports these paths.
const SCRIPT_VARIABLES: [(&str, &str); 4] = [
    ("KAFKA_BASE_DIR", "/opt/bitnami/kafka"),
    ("KAFKA_CONF_DIR", "/opt/bitnami/kafka/config"),
    ("KAFKA_CONF_FILE", "/opt/bitnami/kafka/config/server.properties"),
    ("KAFKA_VOLUME_DIR", "/bitnami/kafka"),
];

/// The files with settings or secrets, and their contents.
type Contents = BTreeMap<PathBuf, Vec<u8>>;

pub(super) struct InitScripts<'a> {
    pub(super) files: &'a dyn FileSystem,
    pub(super) root: &'a Path,
    pub(super) variables: &'a Variables,
    /// The configuration file on the command line.
    pub(super) given_config: Option<&'a Path>,
}

impl InitScripts<'_> {
    /// Runs what is due before the broker starts. Returns warnings.
    pub(super) fn run_all(&self) -> Result<Vec<String>, CommandError> {
        let set_up = self.take_set_up().filter(|_| self.recorded_changes().is_some());
        let mut warnings = Vec::new();
        if set_up.is_none() {
            warnings.extend(self.run_once(|| ())?);
        }
        let are_current = set_up.is_some() || self.intact_changes().is_some();
        if let Some(commands) = self.variables.get(CUSTOM) {
            self.run(Path::new(CUSTOM), &format!("set -e\n{commands}"))?;
        }
        if are_current {
            self.accept_edits(set_up)?;
        }
        for (script, text) in &self.texts()? {
            warnings.extend(lost_changes(script, text));
        }
        Ok(warnings)
    }

    /// As [`Self::texts`], and the files in [`SCRIPTS_DIR`] and its subdirectories from which they
    /// may take settings. The text of such a file follows that of the script which names it.
    pub(super) fn texts_with_inputs(&self) -> Result<Vec<(PathBuf, String)>, CommandError> {
        let mut paths = entries(self.files, &below(self.root, SCRIPTS_DIR));
        paths.extend(Vec::from_iter(paths.iter().flat_map(|path| entries(self.files, path))));
        let mut texts = self.texts()?;
        paths.retain(|path| path.is_file() && !texts.iter().any(|(script, _)| script == path));
        for (_, script) in texts.clone() {
            let named = paths.iter().filter(|path| names_file(&script, path));
            for (path, content) in self.contents_of(named.cloned()) {
                texts.push((path, format!("{script}\n{}", String::from_utf8_lossy(&content))));
            }
        }
        Ok(texts)
    }

    /// The scripts and the commands in [`CUSTOM`], each with its name.
    fn texts(&self) -> Result<Vec<(PathBuf, String)>, CommandError> {
        let mut texts = self.scripts()?;
        texts.extend(self.variables.get(CUSTOM).map(|text| (CUSTOM.into(), text.to_owned())));
        Ok(texts)
    }

    /// Runs the scripts ahead of the start. Returns a warning.
    pub(super) fn set_up(&self) -> Result<Option<String>, CommandError> {
        let note = below(self.root, SET_UP);
        // Without the note, the start runs them again if their settings have changed.
        let result = self.run_once(|| drop(write_atomically(self.files, &note, &[])));
        result.inspect_err(|_| drop(self.files.remove_if_there(&note)))
    }

    /// Returns when [`Self::set_up`] began to run the scripts, if it has since the last start.
    fn take_set_up(&self) -> Option<Timestamp> {
        let note = below(self.root, SET_UP);
        let began = self.modified(&note)?;
        self.files.remove_file(&note).ok().map(|()| began)
    }

    /// Records the files as [`CUSTOM`] or the command has left them, so that their edits do not
    /// run the scripts again. `setup.sh` could not know the file on the command line, which counts
    /// as changed by the scripts if it may have been.
    fn accept_edits(&self, set_up: Option<Timestamp>) -> Result<(), CommandError> {
        let may_have_changed = |path: &&Path| {
            set_up.is_some_and(|began| path.is_file() && self.modified(path) >= Some(began))
        };
        let given = self.given_config.filter(may_have_changed);
        if given.is_none() && self.intact_changes().is_some() {
            return Ok(());
        }
        let recorded = self.recorded_changes().unwrap_or_default().into_iter();
        let paths = recorded.map(|(path, _)| path).chain(given.map(Path::to_owned));
        self.record(paths)
    }

    /// Runs each `*.sh` with bash, in order of their names, unless they have run and the settings
    /// that they wrote are still there. A failure stops the start. Returns a warning if that is
    /// unknown.
    fn run_once(&self, before: impl FnOnce()) -> Result<Option<String>, CommandError> {
        let scripts = self.scripts()?;
        let marker = below(self.root, MARKER);
        if self.intact_changes().is_some() {
            return Ok(None);
        }
        if scripts.is_empty() {
            return Ok(self.recorded_changes().map(|_| {
                format!(
                    "settings that init scripts wrote are gone, and {SCRIPTS_DIR} has no scripts; \
                     mount them, or remove {MARKER}"
                )
            }));
        }
        if self.read(&marker).is_some_and(|text| text.is_empty()) {
            return Ok(Some(format!(
                "the scripts in {SCRIPTS_DIR} have run in another image, so what they change \
                 outside a volume is missing; remove {MARKER} to run them again"
            )));
        }
        before();
        let mut changed = Vec::new();
        for (script, text) in &scripts {
            let guard = if appends_to_conf_file(text) { FAIL_IF_READ_ONLY } else { "" };
            changed.extend(self.run(script, &format!(r#"{guard}{FAIL_IF_NOT_APPENDED}. "$0""#))?);
        }
        self.record(changed).map(|()| None)
    }

    fn record(&self, changed: impl IntoIterator<Item = PathBuf>) -> Result<(), CommandError> {
        let marker = below(self.root, MARKER);
        let contents = self.contents_of(changed);
        let lines = contents.iter().map(|(path, content)| fingerprint(path, content));
        let text = Vec::from_iter([MARKER_HEADER.to_owned()].into_iter().chain(lines)).join("\n");
        let written = write_atomically(self.files, &marker, text.as_bytes());
        written.map_err(|error| failure("write", &marker, &error))
    }

    /// The files in the marker, if each still begins with what the scripts left in it.
    fn intact_changes(&self) -> Option<Vec<PathBuf>> {
        let recorded = self.recorded_changes()?.into_iter();
        recorded.map(|(path, is_intact)| is_intact.then_some(path)).collect()
    }

    /// The files in the marker, and whether each still begins with what is recorded.
    fn recorded_changes(&self) -> Option<Vec<(PathBuf, bool)>> {
        let marker = String::from_utf8(self.read(&below(self.root, MARKER))?).ok()?;
        let compare = |line: &str| {
            let (len, rest) = line.split_once(' ')?;
            let (len, path): (usize, _) = (len.parse().ok()?, Path::new(rest.split_once(' ')?.1));
            let current = self.read(path).and_then(|all| Some(fingerprint(path, all.get(..len)?)));
            let is_intact = current.is_some_and(|current| current == line);
            Some((path.to_owned(), is_intact))
        };
        let mut lines = marker.lines();
        lines.next().filter(|header| *header == MARKER_HEADER)?;
        lines.map(compare).collect()
    }

    /// Returns the files that the script has changed. Its access settings are recorded even if it
    /// fails, because its next run may find them there and write nothing.
    fn run(&self, script: &Path, commands: &str) -> Result<Vec<PathBuf>, CommandError> {
        let before = self.contents()?;
        let times = BTreeMap::from_iter(before.keys().map(|path| (path, self.modified(path))));
        let result = run_bash(script, commands);
        let mut changed = Vec::new();
        for (path, content) in self.contents()? {
            let earlier = before.get(&path).map_or(&[][..], Vec::as_slice);
            // A script may write what a failed start has left there already.
            if earlier != content || times.get(&path) != Some(&self.modified(&path)) {
                let is_for_broker =
                    self.given_config == Some(&path) || names_brokers_file(&path.to_string_lossy());
                let settings = AccessSettings::new(self.files, self.root);
                settings.record_edit(earlier, &content, is_for_broker)?;
                changed.push(path);
            }
        }
        result.map(|()| changed)
    }

    fn contents(&self) -> Result<Contents, CommandError> {
        let mut paths = mounted_files(self.files, self.root, self.variables);
        paths.retain(|path| !path.starts_with(below(self.root, SCRIPTS_DIR)));
        paths.extend(config_files(self.files, self.root, self.variables));
        let mut named = Vec::from_iter(self.given_config.map(Path::to_owned));
        for (_, text) in self.texts()? {
            named.extend(properties_files_in(&text));
        }
        // A pipe can be read only once.
        paths.extend(named.into_iter().filter(|path| path.is_file()));
        Ok(self.contents_of(paths))
    }

    fn contents_of(&self, paths: impl IntoIterator<Item = PathBuf>) -> Contents {
        paths.into_iter().filter_map(|path| Some((path.clone(), self.read(&path)?))).collect()
    }

    /// Each with its text, in order of their names.
    fn scripts(&self) -> Result<Vec<(PathBuf, String)>, CommandError> {
        let directory = below(self.root, SCRIPTS_DIR);
        let entries = match self.files.list(&directory) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            entries => entries.map_err(|error| failure("list", &directory, &error))?,
        };
        let mut scripts = Vec::new();
        for entry in entries.iter().filter(|entry| entry.name.ends_with(".sh")) {
            let path = directory.join(&entry.name);
            let text = String::from_utf8_lossy(&self.read(&path).unwrap_or_default()).into_owned();
            scripts.push((path, text));
        }
        scripts.sort();
        Ok(scripts)
    }

    fn modified(&self, path: &Path) -> Option<Timestamp> {
        self.files.stat(path).ok().flatten().map(|stat| stat.modified)
    }

    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        self.files.read_stream(path, FILE_BYTES_MAX).ok().flatten()
    }
}

/// The size, the CRC-32C and the path, with spaces.
fn fingerprint(path: &Path, content: &[u8]) -> String {
    format!("{} {:08x} {}", content.len(), crc32c(content), path.display())
}

/// The `*.properties` that a script names. A command may derive the broker's file from any of them.
fn properties_files_in(script: &str) -> impl Iterator<Item = PathBuf> {
    let words = script.split(|char: char| char.is_whitespace() || "\"'<>=;&|()".contains(char));
    words.filter(|word| word.ends_with(".properties")).map(PathBuf::from)
}

/// By its name, or by a pattern for its extension or its directory.
fn names_file(script: &str, path: &Path) -> bool {
    let patterns = [
        path.file_name().map(|name| name.display().to_string()),
        path.extension().map(|extension| format!("*.{}", extension.display())),
        path.parent().and_then(Path::file_name).map(|name| format!("{}/*", name.display())),
    ];
    commands(script).any(|line| patterns.iter().flatten().any(|pattern| line.contains(pattern)))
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

/// Warnings about what a script does in vain.
fn lost_changes(script: &Path, text: &str) -> Vec<String> {
    let script = script.display();
    let words = commands(text).flat_map(|line| line.split([' ', '\t', ';', '&', '(', '/']));
    let has_word = |word| words.clone().any(|found| found == word);
    let mut warnings = Vec::new();
    if has_word("export") || commands(text).any(|line| line.contains("set -a")) {
        warnings.push(format!(
            "what {script} exports does not reach the broker; set it on the container"
        ));
    }
    if has_word("sed") && names_brokers_file(text) {
        warnings.push(format!(
            "{script} uses sed, which finds only mounted or appended settings, because the image \
             writes none into server.properties"
        ));
    }
    warnings
}

fn run_bash(script: &Path, commands: &str) -> Result<(), CommandError> {
    let mut bash = Command::new("bash");
    bash.arg("-c").arg(format!("{FAIL_IF_NOT_FOUND}; {commands}")).arg(script);
    bash.envs(SCRIPT_VARIABLES);
    match bash.status().map_err(|error| failure("start bash for", script, &error))? {
        status if status.success() => Ok(()),
        status => Err(CommandError::Failed(format!("{} failed: {status}", script.display()))),
    }
}

fn failure(operation: &str, path: &Path, error: &io::Error) -> CommandError {
    CommandError::Failed(format!("failed to {operation} {}: {error}", path.display()))
}
