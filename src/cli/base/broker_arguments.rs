//! The command-line options of the broker, and the configuration sources built from them.

use std::io;
use std::path::{Path, PathBuf};

use clap::Args;
use highwater_config::mirror::MIRROR_CONFIG;
use highwater_config::{
    FILE_BYTES_MAX, LoadError, Loaded, Origin, PropertiesFile, Sources, gateway,
    load_with_host_name,
};
use highwater_env::{self as env, FileSystem};

use super::read_input;

/// Where Kafka, and releases up to 0.1 with a properties file, store their data by default.
const FORMER_DATA_DIR: &str = "/tmp/kafka-logs";

// The command-line options of the broker.
#[derive(Clone, Debug, Default, Args)]
pub struct BrokerArguments {
    /// Listener address: host:port, :port for all interfaces, or Kafka's NAME://host:port[,...]
    #[arg(long, value_name = "ADDRESS")]
    pub listen: Option<String>,
    /// Data directory (log.dirs); created if it does not exist
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<String>,
    /// Kafka server.properties file; may be a pipe, such as /dev/stdin
    #[arg(long, short, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Override a broker setting; may be repeated
    #[arg(long = "set", short = 's', value_name = "KEY=VALUE", value_parser = parse_key_value)]
    pub set: Vec<(String, String)>,
    /// HTTP address for /metrics, /healthz and /readyz; disabled by default
    #[arg(long, value_name = "ADDRESS")]
    pub http: Option<String>,
    /// Address of the gateway (REST, gRPC, schema registry, console); disabled by default
    #[arg(long, value_name = "ADDRESS", hide = !cfg!(feature = "gateway"))]
    pub gateway: Option<String>,
    /// Mirror the cluster that this properties file describes
    #[arg(long, value_name = "FILE")]
    pub mirror_config: Option<String>,
}

#[derive(Debug, thiserror::Error)]
pub enum SourcesError {
    #[error("cannot read the configuration file {}: {reason}", .path.display())]
    File { path: PathBuf, reason: String },
    /// The node would start empty, although it may have data.
    #[error(
        "log.dirs is not set, and {} is not empty. That was the default with a properties file, \
         and it is now ./highwater-data; set log.dirs to the directory that this node is to use",
        .0.display()
    )]
    FormerDataDir(PathBuf),
    #[error(transparent)]
    Settings(#[from] LoadError),
}

impl BrokerArguments {
    /// Loads the settings from these options, the environment and the properties file.
    pub fn load(&self, files: &dyn FileSystem) -> Result<Loaded, SourcesError> {
        Self::load_sources(files, &self.sources(files)?)
    }

    /// Reads the properties file, which may be a pipe, and the environment.
    pub fn sources(&self, files: &dyn FileSystem) -> Result<Sources, SourcesError> {
        let file = self.config.as_deref().map(|path| read(files, path)).transpose()?;
        Ok(Sources {
            flags: self.flags(),
            presets: Vec::new(),
            variables: env::variables(),
            file,
            host_name: env::host_name(),
        })
    }

    pub fn load_sources(files: &dyn FileSystem, sources: &Sources) -> Result<Loaded, SourcesError> {
        let own = &sources.host_name;
        let canonical = || env::canonical_host_name(own).unwrap_or_else(|| own.clone());
        let loaded = load_with_host_name(sources, &canonical)?;
        if sources.file.is_some() {
            refuse_former_data_dir(files, &loaded, Path::new(FORMER_DATA_DIR))?;
        }
        Ok(loaded)
    }

    /// The options as settings. `--set` comes last and so takes precedence.
    fn flags(&self) -> Vec<(String, String)> {
        let own = [
            ("listeners", self.listen.as_deref().map(listener)),
            ("log.dirs", self.data_dir.clone()),
            ("highwater.http.listen", self.http.clone()),
            (gateway::LISTEN, self.gateway.clone()),
            (MIRROR_CONFIG, self.mirror_config.clone()),
        ];
        let own = own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
        own.chain(self.set.iter().cloned()).collect()
    }
}

/// The directory is not adopted, because any user of the machine can have created it.
fn refuse_former_data_dir(
    files: &dyn FileSystem,
    loaded: &Loaded,
    former: &Path,
) -> Result<(), SourcesError> {
    let given = loaded.settings.statics.get("log.dirs");
    if given.is_none_or(|given| given.origin != Origin::OwnStart) {
        return Ok(());
    }
    match files.list(former) {
        Ok(entries) if entries.is_empty() => Ok(()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(_) | Err(_) => Err(SourcesError::FormerDataDir(former.to_owned())),
    }
}

/// An address without a listener name uses the name `PLAINTEXT`.
pub fn listener(address: &str) -> String {
    if address.contains("://") { address.to_owned() } else { format!("PLAINTEXT://{address}") }
}

pub fn parse_key_value(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.trim().is_empty() => {
            Ok((key.trim().to_owned(), value.to_owned()))
        }
        _ => Err("expected KEY=VALUE, such as num.partitions=4".to_owned()),
    }
}

fn read(files: &dyn FileSystem, path: &Path) -> Result<PropertiesFile, SourcesError> {
    let bytes = read_input(files, path, FILE_BYTES_MAX)
        .map_err(|error| SourcesError::File { path: path.to_owned(), reason: error.to_string() })?;
    Ok(PropertiesFile { path: path.to_owned(), bytes })
}

#[cfg(test)]
mod tests {
    use highwater_env::{Disk, OpenMode};

    use super::*;

    #[test]
    fn a_node_does_not_start_empty_while_the_former_default_has_data() {
        let former = tempfile::tempdir().unwrap();
        let check = |text: &str| {
            let file = Some(PropertiesFile { path: "f".into(), bytes: text.into() });
            let loaded = highwater_config::load(Sources { file, ..Sources::default() }).unwrap();
            refuse_former_data_dir(&Disk, &loaded, former.path())
        };
        check("num.partitions=3").unwrap();
        Disk.open(&former.path().join("meta.properties"), OpenMode::CreateNew).unwrap();
        assert!(matches!(check("num.partitions=3"), Err(SourcesError::FormerDataDir(_))));
        for chosen in ["log.dirs=/a", "log.dir=/a", "process.roles=broker,controller"] {
            check(chosen).unwrap();
        }
    }
}
