//! Finds the configuration file and the volume that are mounted where Kafka's images expect them.
//!
//! `root` is the root of the container's file system; tests pass another directory.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use highwater_cli_base::{CommandError, usage};
use highwater_config::FILE_BYTES_MAX;
use highwater_env::FileSystem;

use super::variables::Variables;

/// The image's own volume.
pub(super) const DEFAULT_DATA_DIR: &str = "/data";

/// The data directories of Kafka's images, each with the mount points that would hold it.
const KAFKA_DATA_DIRS: [(&str, &[&str]); 5] = [
    ("/var/lib/kafka/data", &["/var/lib/kafka/data", "/var/lib/kafka"]),
    ("/bitnami/kafka/data", &["/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"]),
    ("/tmp/kraft-combined-logs", &["/tmp/kraft-combined-logs"]),
    ("/tmp/kafka-logs", &["/tmp/kafka-logs"]),
    ("/kafka/kafka-logs", &["/kafka/kafka-logs", "/kafka"]),
];

/// Ours, and those from which the Apache and Confluent images read `server.properties`.
const CONFIG_DIRS: [&str; 5] =
    ["/etc/highwater", "/mnt/shared/config", OWN_SCRIPTS, "/etc/kafka", "/opt/kafka/config"];

/// The start scripts of Apache's image, and its default `server.properties`.
const OWN_SCRIPTS: &str = "/etc/kafka/docker";

/// The user's scripts for Bitnami's image.
pub(super) const SCRIPTS_DIR: &str = "/docker-entrypoint-initdb.d";

/// The file that Confluent's image starts Kafka with.
const CONFLUENT_CONFIG: &str = "/etc/kafka/kafka.properties";

/// Where the Apache and Confluent images look for stores and password files.
pub(super) const SECRETS_DIR: &str = "/etc/kafka/secrets";

const MOUNT_TABLE_BYTES_MAX: u64 = 16 << 20;

#[derive(Debug)]
pub(super) struct DataDirChoice {
    pub(super) path: &'static str,
    /// Names the mounted directories that stay unused.
    pub(super) warning: Option<String>,
}

/// The directories of Bitnami's image for settings, certificates and the JAAS file. Its images of
/// Kafka 2 have `conf`.
pub(super) fn bitnami_dirs(root: &Path, variables: &Variables) -> [PathBuf; 4] {
    let mounted = variables.get("KAFKA_MOUNTED_CONF_DIR").unwrap_or("/bitnami/kafka/config");
    [mounted, "/opt/bitnami/kafka/config", "/bitnami/kafka/conf", "/opt/bitnami/kafka/conf"]
        .map(|directory| below(root, directory))
}

/// The configuration files that have been mounted or written. The image has empty ones.
pub(super) fn config_files(
    files: &dyn FileSystem,
    root: &Path,
    variables: &Variables,
) -> Vec<PathBuf> {
    let mut paths = config_paths(root, variables);
    paths.retain(|path| has_content(files, path));
    paths
}

/// The files that have been mounted or written in the directories for settings and secrets.
pub(super) fn mounted_files(
    files: &dyn FileSystem,
    root: &Path,
    variables: &Variables,
) -> Vec<PathBuf> {
    let certificates = bitnami_dirs(root, variables).map(|directory| directory.join("certs"));
    let others = [SECRETS_DIR, SCRIPTS_DIR].map(|directory| below(root, directory));
    let directories = config_dirs(root, variables).chain(certificates).chain(others);
    let mut paths = Vec::from_iter(directories.flat_map(|directory| entries(files, &directory)));
    paths.retain(|path| files.list(path).is_err() && has_content(files, path));
    // The image's own scripts are in one of these directories.
    paths.retain(|path| path.extension().is_some() || !path.starts_with(below(root, OWN_SCRIPTS)));
    paths
}

/// The content of a file with settings, unless it cannot be read.
pub(super) fn read(files: &dyn FileSystem, path: &Path) -> Option<Vec<u8>> {
    files.read_stream(path, FILE_BYTES_MAX).ok().flatten()
}

/// The paths in `directory`, in order; none if it cannot be listed.
pub(super) fn entries(files: &dyn FileSystem, directory: &Path) -> Vec<PathBuf> {
    let entries = files.list(directory).unwrap_or_default();
    let mut paths = Vec::from_iter(entries.iter().map(|entry| directory.join(&entry.name)));
    paths.sort();
    paths
}

fn config_dirs(root: &Path, variables: &Variables) -> impl Iterator<Item = PathBuf> {
    let directories = CONFIG_DIRS.map(|directory| below(root, directory));
    directories.into_iter().chain(bitnami_dirs(root, variables))
}

fn config_paths(root: &Path, variables: &Variables) -> Vec<PathBuf> {
    let directories = config_dirs(root, variables);
    let names = ["server.properties", "kraft/server.properties"];
    let paths = directories.flat_map(|directory| names.map(|name| directory.join(name)));
    paths.chain([below(root, CONFLUENT_CONFIG)]).collect()
}

/// A file that may exist but cannot be examined must fail startup rather than be skipped.
fn has_content(files: &dyn FileSystem, path: &Path) -> bool {
    files.stat(path).map_or(true, |stat| stat.is_some_and(|stat| stat.len_bytes > 0))
}

/// Returns the configuration file to read. Kafka's images copy a mounted file to the path that
/// start scripts name, so an empty file that is `given` at such a path stands for the mounted one.
pub(super) fn choose_config(
    files: &dyn FileSystem,
    root: &Path,
    variables: &Variables,
    given: Option<PathBuf>,
) -> Result<Option<PathBuf>, CommandError> {
    let is_placeholder =
        |path: &PathBuf| config_paths(root, variables).contains(path) && !has_content(files, path);
    if !given.as_ref().is_none_or(is_placeholder) {
        return Ok(given);
    }
    let paths = config_files(files, root, variables);
    let Some((first, others)) = paths.split_first() else { return Ok(given) };
    let content = |path: &Path| files.read_stream(path, FILE_BYTES_MAX).ok();
    match others.iter().find(|other| content(other) != content(first)) {
        None => Ok(Some(first.clone())),
        Some(other) => Err(usage(format!(
            "both {} and {} have settings, and only one file is read; merge them, or choose one \
             with --config",
            first.display(),
            other.display()
        ))),
    }
}

/// The configuration files whose settings differ from those of the `chosen` one.
pub(super) fn unread_config_files(
    files: &dyn FileSystem,
    root: &Path,
    variables: &Variables,
    chosen: &Path,
) -> Vec<PathBuf> {
    // A pipe can be read only once.
    let content =
        |path: &Path| path.is_file().then(|| files.read_stream(path, FILE_BYTES_MAX).ok());
    let mut paths = config_files(files, root, variables);
    paths.retain(|path| content(path) != content(chosen));
    paths
}

/// Returns the process's mounts in the format of fstab(5); empty where `/proc` is missing.
pub(super) fn mount_table(files: &dyn FileSystem) -> String {
    let table = files.read_stream(Path::new("/proc/self/mounts"), MOUNT_TABLE_BYTES_MAX);
    String::from_utf8_lossy(&table.ok().flatten().unwrap_or_default()).into_owned()
}

pub(super) fn mount_points(mount_table: &str) -> impl Iterator<Item = &str> {
    mount_table.lines().filter_map(|line| line.split(' ').nth(1))
}

/// The data directories of Kafka's images that are on a volume.
pub(super) fn mounted_data_dirs(mount_table: &str) -> Vec<&'static str> {
    let is_mounted =
        |points: &[&str]| mount_points(mount_table).any(|point| points.contains(&point));
    let directories = KAFKA_DATA_DIRS.into_iter();
    directories.filter_map(|(path, points)| is_mounted(points).then_some(path)).collect()
}

/// Chooses the directory that holds a node's data, else the first mounted directory of Kafka's
/// images, else the image's own.
pub(super) fn choose_data_dir(
    files: &dyn FileSystem,
    root: &Path,
    mount_table: &str,
) -> Result<DataDirChoice, CommandError> {
    let mounted = mounted_data_dirs(mount_table);
    let has_data =
        |path: &&str| !matches!(files.stat(&below(root, path).join("meta.properties")), Ok(None));
    let with_data: Vec<&str> =
        mounted.iter().copied().chain([DEFAULT_DATA_DIR]).filter(has_data).collect();
    if with_data.len() > 1 {
        return Err(usage(format!(
            "found a node's data in each of {}; set KAFKA_LOG_DIRS to the directory to use",
            with_data.join(", ")
        )));
    }
    let path = with_data.first().or(mounted.first()).copied().unwrap_or(DEFAULT_DATA_DIR);
    let of_hosts = entries(files, &below(root, "/kafka")).into_iter().filter_map(|directory| {
        // wurstmeister's image names its directory after the host.
        let name = directory.file_name()?.to_str()?;
        name.starts_with("kafka-logs-").then(|| format!("/kafka/{}", name.escape_debug()))
    });
    let unused = mounted.into_iter().filter(|other| *other != path).map(str::to_owned);
    let unused = Vec::from_iter(unused.chain(of_hosts));
    let warning = (!unused.is_empty()).then(|| {
        format!(
            "storing data in {path}, not in the mounted {}; set KAFKA_LOG_DIRS to choose",
            unused.join(", ")
        )
    });
    Ok(DataDirChoice { path, warning })
}

/// Explains why `user` may not create or write to the directory of another one. Docker creates the
/// missing directory of a bind mount as root.
pub(super) fn ownership_remedy(directory: &Path, user: u32) -> Option<String> {
    let parent = directory.parent().filter(|parent| *parent != Path::new("/"));
    let directory = [directory].into_iter().chain(parent).find(|path| path.exists())?;
    let metadata = directory.metadata().ok()?;
    let owner = metadata.uid();
    let is_for_owner_only = metadata.mode() & 0o022 == 0;
    (is_for_owner_only && user != owner && user != 0).then(|| {
        format!(
            "{} belongs to user {owner}, and the broker runs as user {user}; set `user: \"{owner}\"` \
             in the Compose file, or run `chown -R {user}` on the mounted directory",
            directory.display()
        )
    })
}

pub(super) fn below(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}
