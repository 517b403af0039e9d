//! Runs the user's scripts before the settings are read, as the images of Bitnami and wurstmeister
//! do.

use std::io;
use std::path::Path;
use std::process::Command;

use highwater_env::{FileSystem, OpenMode};

use super::paths::below;
use super::variables::Variables;
use crate::CommandError;

const SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";

/// Bitnami's record, on its volume, that the scripts have run.
const DONE_MARKER: &str = "/bitnami/kafka/.user_scripts_initialized";

/// Runs each `*.sh` with bash, in order of their names. A failure stops the start.
pub(super) fn run_once(files: &dyn FileSystem, root: &Path) -> Result<(), CommandError> {
    let directory = below(root, SCRIPTS_DIR);
    let marker = below(root, DONE_MARKER);
    let entries = match files.list(&directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        entries => entries.map_err(|error| failure("list", &directory, &error))?,
    };
    let mut names: Vec<String> = entries.into_iter().map(|entry| entry.name).collect();
    names.retain(|name| name.ends_with(".sh"));
    names.sort();
    if names.is_empty() || matches!(files.stat(&marker), Ok(Some(_))) {
        return Ok(());
    }
    for script in names.iter().map(|name| directory.join(name)) {
        run(&script, Command::new("bash").arg(&script))?;
    }
    let created = files.open(&marker, OpenMode::CreateOrKeep);
    created.map(drop).map_err(|error| failure("create", &marker, &error))
}

/// Runs the commands in `CUSTOM_INIT_SCRIPT`, at every start.
pub(super) fn run_custom(variables: &Variables) -> Result<(), CommandError> {
    const NAME: &str = "CUSTOM_INIT_SCRIPT";
    let Some(commands) = variables.get(NAME) else { return Ok(()) };
    run(Path::new(NAME), Command::new("bash").args(["-ec", commands]))
}

fn run(script: &Path, bash: &mut Command) -> Result<(), CommandError> {
    match bash.status().map_err(|error| failure("start bash for", script, &error))? {
        status if status.success() => Ok(()),
        status => Err(CommandError::Failed(format!("{} failed: {status}", script.display()))),
    }
}

fn failure(operation: &str, path: &Path, error: &io::Error) -> CommandError {
    CommandError::Failed(format!("failed to {operation} {}: {error}", path.display()))
}
