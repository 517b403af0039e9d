//! Access to a stopped node for `check` and `repair`: locates its log directories and scans its
//! logs for damage.

use std::io;
use std::path::PathBuf;

use clap::Args;
use highwater_app::{Preflight, StartError};
use highwater_broker::StoredLog;
use highwater_cli_base::broker_arguments::{BrokerArguments, parse_key_value};
use highwater_cli_base::output::joined;
use highwater_cli_base::{CommandError, usage};
use highwater_config::{ALLOW_UNENFORCED_ACLS, BrokerSettings, Loaded};
use highwater_env::{Env, FileSystem, Overlay};
use highwater_log::repair::{Survey, survey};
use highwater_storage::METADATA_DIRECTORY;

// The options that select a node's log directories.
#[derive(Clone, Debug, Args)]
pub struct NodeArguments {
    /// Log directories of one node (default: those in the configuration)
    #[arg(value_name = "DIR")]
    directories: Vec<PathBuf>,
    /// Same as DIR; may be repeated
    #[arg(long, value_name = "DIR")]
    data_dir: Vec<PathBuf>,
    /// Kafka server.properties file
    #[arg(long, short, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Override a broker setting; may be repeated
    #[arg(long = "set", short = 's', value_name = "KEY=VALUE", value_parser = parse_key_value)]
    pub set: Vec<(String, String)>,
}

impl NodeArguments {
    /// Loads the node's settings. All of its log directories must exist.
    pub fn load(&self, files: &dyn FileSystem) -> Result<Loaded, CommandError> {
        let exists = |path: &PathBuf| files.stat(path).is_ok_and(|stat| stat.is_some());
        let mut set = self.set.clone();
        if self.specified_directories().next().is_some() {
            let metadata =
                self.specified_directories().find(|path| exists(&path.join(METADATA_DIRECTORY)));
            let directories = self.specified_directories().map(|path| path.display());
            set.push(("log.dirs".to_owned(), joined(directories, ",")));
            set.extend(
                metadata.map(|path| ("metadata.log.dir".to_owned(), path.display().to_string())),
            );
        }
        let arguments = BrokerArguments { config: self.config.clone(), set, ..Default::default() };
        let loaded = arguments.load(files).map_err(usage)?;
        if let Some(missing) = loaded.settings.log_dirs.iter().find(|path| !exists(path)) {
            let text = format!("{} does not exist or cannot be read", missing.display());
            return Err(CommandError::Failed(text));
        }
        Ok(loaded)
    }

    /// Reads the directories as startup does. One of the directories on the command line may turn
    /// out to hold only the metadata log.
    pub fn preflight(
        &self,
        env: &Env,
        mut settings: BrokerSettings,
    ) -> Result<Preflight, StartError> {
        let preflight = Preflight::read(env, settings.clone())?;
        if self.specified_directories().next().is_none() || !preflight.had_dedicated_metadata_dir()
        {
            return Ok(preflight);
        }
        // Release the directory locks first.
        drop(preflight);
        settings.log_dirs.retain(|path| *path != settings.metadata_log_dir);
        Preflight::read(env, settings)
    }

    fn specified_directories(&self) -> impl Iterator<Item = &PathBuf> {
        self.directories.iter().chain(&self.data_dir)
    }
}

/// A command may run without the broker's configuration, so the defaults of retention and
/// compaction must not act.
pub fn without_deletions(mut settings: BrokerSettings) -> BrokerSettings {
    settings.log_retention_check_interval_ms = i64::MAX;
    settings.cleaner.enable = false;
    settings
}

/// A command serves no client, so ACLs without an authorizer are not a reason to fail.
pub fn allow_unenforced_acls() -> (String, String) {
    (ALLOW_UNENFORCED_ACLS.to_owned(), "true".to_owned())
}

/// Scans a whole log, and completes an interrupted swap on `files`. Returns `None` if there is no
/// damage.
pub(super) fn find_damage(files: &Overlay, log: &StoredLog) -> io::Result<Option<Survey>> {
    // A future log that startup would promote does not have this name yet.
    if files.stat(&log.path)?.is_none() {
        return Ok(None);
    }
    let found = survey(files, &log.path, &log.rules)?;
    Ok(Some(found).filter(|found| !found.findings.is_empty()))
}
