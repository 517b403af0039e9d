//! Runs the user's scripts before the settings are read, as the images of Bitnami and wurstmeister
//! do.

use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_config::FILE_BYTES_MAX;
use highwater_env::{FileSystem, OpenMode};

use super::paths::{SCRIPTS_DIR, below, config_files, mounted_files};
use super::start::warn;
use super::variables::Variables;
use crate::CommandError;

/// Bitnami's record that the scripts have run, which outlasts the container on its volume.
const VOLUME_MARKER: &str = "/bitnami/kafka/.user_scripts_initialized";

/// The record that the scripts have run in this container.
const CONTAINER_MARKER: &str = "/opt/bitnami/kafka/config/.user_scripts_initialized";

const VOLUME: &str = "/bitnami";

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

/// Runs each `*.sh` with bash, in order of their names. A failure stops the start. `config` is the
/// configuration file on the command line. Returns a warning if an earlier container has run them.
pub(super) fn run_once(
    files: &dyn FileSystem,
    root: &Path,
    config: Option<&Path>,
) -> Result<Option<String>, CommandError> {
    let scripts = list_scripts(files, &below(root, SCRIPTS_DIR))?;
    let volume_marker = below(root, VOLUME_MARKER);
    let container_marker = below(root, CONTAINER_MARKER);
    let exists = |path: &Path| matches!(files.stat(path), Ok(Some(_)));
    if scripts.is_empty() || exists(&container_marker) {
        return Ok(None);
    }
    if exists(&volume_marker) {
        return Ok(Some(format!(
            "the scripts in {SCRIPTS_DIR} have run before, so what they change outside a volume is \
             missing in this container; remove {VOLUME_MARKER} to run them again"
        )));
    }
    let before = settings_in_container(files, root, config);
    for script in &scripts {
        let text = files.read_stream(script, FILE_BYTES_MAX).ok().flatten().unwrap_or_default();
        warn_about_lost_changes(script, &String::from_utf8_lossy(&text));
        run(script, r#". "$0""#)?;
    }
    let changes_container = settings_in_container(files, root, config) != before;
    let create = |path: &Path| files.open(path, OpenMode::CreateOrKeep).map(drop);
    // In a read-only container, the scripts can only have changed files on volumes.
    let is_writable = create(&container_marker).is_ok();
    if !(is_writable && changes_container) {
        create(&volume_marker).map_err(|error| failure("create", &volume_marker, &error))?;
    }
    Ok(None)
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

/// The files with settings or secrets outside Bitnami's volume, each with its content.
fn settings_in_container(
    files: &dyn FileSystem,
    root: &Path,
    config: Option<&Path>,
) -> Vec<(PathBuf, Option<Vec<u8>>)> {
    let variables = Variables::new(Vec::new());
    let mut paths = mounted_files(files, root, &variables);
    paths.extend(config_files(files, root, &variables));
    paths.extend(config.map(Path::to_owned));
    paths.retain(|path| {
        ![VOLUME, SCRIPTS_DIR].iter().any(|kept| path.starts_with(below(root, kept)))
    });
    let with_content = |path: PathBuf| {
        let content = files.read_stream(&path, FILE_BYTES_MAX).ok().flatten();
        (path, content)
    };
    paths.into_iter().map(with_content).collect()
}

/// Runs the commands in `CUSTOM_INIT_SCRIPT`, at every start.
pub(super) fn run_custom(variables: &Variables) -> Result<(), CommandError> {
    const NAME: &str = "CUSTOM_INIT_SCRIPT";
    let Some(commands) = variables.get(NAME) else { return Ok(()) };
    warn_about_lost_changes(Path::new(NAME), commands);
    run(Path::new(NAME), &format!("set -e\n{commands}"))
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
