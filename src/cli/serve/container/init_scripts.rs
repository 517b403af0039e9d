//! Runs the user's scripts before the settings are read, as the images of Bitnami and wurstmeister
//! do.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_config::FILE_BYTES_MAX;
use highwater_env::{FileSystem, write_atomically};
use highwater_storage::checksum::crc32c;

use super::paths::{
    SCRIPTS_DIR, below, choose_config, config_files, mounted_files, unread_config_files,
};
use super::start::warn;
use super::variables::Variables;
use crate::CommandError;

/// Records that the scripts have run. Bitnami's image leaves it empty. Ours has [`MARKER_HEADER`],
/// and then a [`fingerprint`] for each file with settings that they have changed.
const MARKER: &str = "/bitnami/kafka/.user_scripts_initialized";
const MARKER_HEADER: &str = "highwater 1";

/// A missing tool of Kafka, or a function of another image's library, may have been meant to secure
/// the broker. Bash calls the handler in a child process, so only a signal can end the script.
const FAIL_IF_NOT_FOUND: &str = concat!(
    r#"trap 'echo "$0: the image lacks that Kafka tool or function; for a setting, set its "#,
    r#"variable, or append it to $KAFKA_CONF_FILE" >&2; exit 127' USR1; "#,
    r#"command_not_found_handle() { echo "$0: $1: command not found" >&2; "#,
    r#"[[ $1 != *_* && $1 != kafka* ]] || kill -USR1 $$; return 127; }"#,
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
    /// Runs each `*.sh` with bash, in order of their names, unless they have run and the settings
    /// that they wrote are still there. A failure stops the start. Returns a warning if that is
    /// unknown.
    pub(super) fn run_once(&self) -> Result<Option<String>, CommandError> {
        let scripts = list_scripts(self.files, &below(self.root, SCRIPTS_DIR))?;
        let marker = below(self.root, MARKER);
        match self.read(&marker).map(String::from_utf8) {
            _ if scripts.is_empty() => return Ok(None),
            Some(Ok(text)) if text.is_empty() => {
                return Ok(Some(format!(
                    "the scripts in {SCRIPTS_DIR} have run in another image, so what they change \
                     outside a volume is missing; remove {MARKER} to run them again"
                )));
            }
            Some(Ok(text)) if self.are_changes_intact(&text) => return Ok(None),
            _ => {}
        }
        let changed = self.changes_of(|| {
            scripts.iter().try_for_each(|script| {
                let text = self.read(script).unwrap_or_default();
                warn_about_lost_changes(script, &String::from_utf8_lossy(&text));
                run(script, r#". "$0""#)
            })
        })?;
        let lines = changed.iter().map(|(path, content)| fingerprint(path, content));
        let text = Vec::from_iter([MARKER_HEADER.to_owned()].into_iter().chain(lines)).join("\n");
        let written = write_atomically(self.files, &marker, text.as_bytes());
        written.map(|()| None).map_err(|error| failure("write", &marker, &error))
    }

    /// Runs the commands in `CUSTOM_INIT_SCRIPT`, at every start.
    pub(super) fn run_custom(&self) -> Result<(), CommandError> {
        const NAME: &str = "CUSTOM_INIT_SCRIPT";
        let Some(commands) = self.variables.get(NAME) else { return Ok(()) };
        warn_about_lost_changes(Path::new(NAME), commands);
        self.changes_of(|| run(Path::new(NAME), &format!("set -e\n{commands}"))).map(drop)
    }

    /// True if each file in the marker still begins with what the scripts left in it.
    fn are_changes_intact(&self, marker: &str) -> bool {
        let current = |line: &str| {
            let (len, rest) = line.split_once(' ')?;
            let path = Path::new(rest.split_once(' ')?.1);
            Some(fingerprint(path, self.read(path)?.get(..len.parse().ok()?)?))
        };
        let mut lines = marker.lines();
        lines.next() == Some(MARKER_HEADER)
            && lines.all(|line| current(line).as_deref() == Some(line))
    }

    /// Returns the files that `scripts` change. Fails if one is a configuration file that the
    /// broker does not read, because its settings may have been meant to secure it.
    fn changes_of(
        &self,
        scripts: impl FnOnce() -> Result<(), CommandError>,
    ) -> Result<Contents, CommandError> {
        let Self { files, root, variables, given_config } = *self;
        // A script may write what a failed start has left there already.
        let modified = |path: &Path| files.stat(path).ok().flatten().map(|stat| stat.modified);
        let with_time = |(path, content): (PathBuf, _)| (modified(&path), path, content);
        let before = BTreeSet::from_iter(self.contents().into_iter().map(with_time));
        scripts()?;
        let mut changed = self.contents();
        changed
            .retain(|path, content| !before.contains(&with_time((path.clone(), content.clone()))));
        let chosen = choose_config(files, root, variables, given_config.map(Path::to_owned))?;
        let Some(chosen) = chosen else { return Ok(changed) };
        let unread = unread_config_files(files, root, variables, &chosen);
        match unread.iter().find(|path| changed.contains_key(*path)) {
            None => Ok(changed),
            Some(unread) => Err(CommandError::Usage(format!(
                "an init script has written settings to {}, but the broker reads only {}; put \
                 them there",
                unread.display(),
                chosen.display()
            ))),
        }
    }

    fn contents(&self) -> Contents {
        let mut paths = mounted_files(self.files, self.root, self.variables);
        paths.retain(|path| !path.starts_with(below(self.root, SCRIPTS_DIR)));
        paths.extend(config_files(self.files, self.root, self.variables));
        paths.extend(self.given_config.filter(|path| path.is_file()).map(Path::to_owned));
        paths.into_iter().filter_map(|path| Some((path.clone(), self.read(&path)?))).collect()
    }

    fn read(&self, path: &Path) -> Option<Vec<u8>> {
        self.files.read_stream(path, FILE_BYTES_MAX).ok().flatten()
    }
}

/// The size, the CRC-32C and the path, with spaces.
fn fingerprint(path: &Path, content: &[u8]) -> String {
    format!("{} {:08x} {}", content.len(), crc32c(content), path.display())
}

fn list_scripts(files: &dyn FileSystem, directory: &Path) -> Result<Vec<PathBuf>, CommandError> {
    let entries = match files.list(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        entries => entries.map_err(|error| failure("list", directory, &error))?,
    };
    let scripts = entries.iter().filter(|entry| entry.name.ends_with(".sh"));
    let mut scripts = Vec::from_iter(scripts.map(|entry| directory.join(&entry.name)));
    scripts.sort();
    Ok(scripts)
}

fn warn_about_lost_changes(script: &Path, text: &str) {
    let script = script.display();
    let has_word =
        |word| text.split([' ', '\t', '\n', ';', '&', '(', '/']).any(|found| found == word);
    if has_word("export") {
        warn(&format!("what {script} exports does not reach the broker; set it on the container"));
    }
    if has_word("sed") && [".properties", "KAFKA_CONF_FILE"].iter().any(|name| text.contains(name))
    {
        warn(&format!(
            "{script} uses sed, but the image writes no settings into server.properties; append \
             the setting, or set its variable"
        ));
    }
}

fn run(script: &Path, commands: &str) -> Result<(), CommandError> {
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
