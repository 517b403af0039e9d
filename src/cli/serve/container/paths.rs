//! Finds the configuration file and the volume that are mounted where Kafka's images expect them.
//!
//! `root` is the root of the container's file system; tests pass another directory.

use std::path::{Path, PathBuf};

use highwater_config::FILE_BYTES_MAX;
use highwater_env::FileSystem;

use super::variables::Variables;
use crate::CommandError;

/// The image's own volume.
pub(super) const DEFAULT_DATA_DIR: &str = "/data";

/// The data directories of Kafka's images, each with the mount points that would hold it.
const KAFKA_DATA_DIRS: [(&str, &[&str]); 4] = [
    ("/var/lib/kafka/data", &["/var/lib/kafka/data", "/var/lib/kafka"]),
    ("/bitnami/kafka/data", &["/bitnami/kafka/data", "/bitnami/kafka", "/bitnami"]),
    ("/tmp/kraft-combined-logs", &["/tmp/kraft-combined-logs"]),
    ("/tmp/kafka-logs", &["/tmp/kafka-logs"]),
];

/// Ours, and those that the Apache, Confluent and Bitnami images start Kafka with or read.
const CONFIG_FILES: [&str; 9] = [
    "/etc/highwater/server.properties",
    "/mnt/shared/config/server.properties",
    "/etc/kafka/docker/server.properties",
    "/etc/kafka/kafka.properties",
    "/etc/kafka/server.properties",
    "/opt/kafka/config/server.properties",
    "/opt/kafka/config/kraft/server.properties",
    "/opt/bitnami/kafka/config/server.properties",
    "/opt/bitnami/kafka/config/kraft/server.properties",
];

/// The default of `KAFKA_MOUNTED_CONF_DIR`.
pub(super) const BITNAMI_CONFIG_DIR: &str = "/bitnami/kafka/config";

/// The size limit for the mount table.
const MOUNT_TABLE_BYTES_MAX: u64 = 16 << 20;

/// The data directory to use.
#[derive(Debug)]
pub(super) struct DataDirChoice {
    pub(super) path: &'static str,
    /// Names the mounted directories that stay unused.
    pub(super) warning: Option<String>,
}

/// Returns the configuration file that has been mounted or written. The image has empty ones.
pub(super) fn mounted_config(
    files: &dyn FileSystem,
    root: &Path,
    variables: &Variables,
) -> Result<Option<PathBuf>, CommandError> {
    let bitnami = variables.get("KAFKA_MOUNTED_CONF_DIR").unwrap_or(BITNAMI_CONFIG_DIR);
    let of_bitnami = ["server.properties", "kraft/server.properties"];
    let mut paths = Vec::from_iter(CONFIG_FILES.map(|path| below(root, path)));
    paths.extend(of_bitnami.map(|name| below(root, bitnami).join(name)));
    // A file that may exist but cannot be examined must fail startup rather than be skipped.
    paths.retain(|path| {
        files.stat(path).map_or(true, |stat| stat.is_some_and(|stat| stat.len_bytes > 0))
    });
    let Some((first, others)) = paths.split_first() else { return Ok(None) };
    let content = |path: &Path| files.read_stream(path, FILE_BYTES_MAX).ok();
    match others.iter().find(|other| content(other) != content(first)) {
        None => Ok(Some(first.clone())),
        Some(other) => Err(CommandError::Usage(format!(
            "both {} and {} have settings, and only one file is read; merge them, or choose one \
             with --config",
            first.display(),
            other.display()
        ))),
    }
}

/// Returns the process's mounts in the format of fstab(5); empty where `/proc` is missing.
pub(super) fn mount_table(files: &dyn FileSystem) -> String {
    let table = files.read_stream(Path::new("/proc/self/mounts"), MOUNT_TABLE_BYTES_MAX);
    String::from_utf8_lossy(&table.ok().flatten().unwrap_or_default()).into_owned()
}

/// Chooses the directory that holds a node's data, else the first mounted directory of Kafka's
/// images, else the image's own.
pub(super) fn choose_data_dir(
    files: &dyn FileSystem,
    root: &Path,
    mount_table: &str,
) -> Result<DataDirChoice, CommandError> {
    let mount_points = mount_table.lines().filter_map(|line| line.split(' ').nth(1));
    let is_mounted = |points: &[&str]| mount_points.clone().any(|point| points.contains(&point));
    let mounted: Vec<&str> = KAFKA_DATA_DIRS
        .into_iter()
        .filter_map(|(path, points)| is_mounted(points).then_some(path))
        .collect();
    let has_data =
        |path: &&str| !matches!(files.stat(&below(root, path).join("meta.properties")), Ok(None));
    let with_data: Vec<&str> =
        mounted.iter().copied().chain([DEFAULT_DATA_DIR]).filter(has_data).collect();
    if with_data.len() > 1 {
        return Err(CommandError::Usage(format!(
            "found a node's data in each of {}; set KAFKA_LOG_DIRS to the directory to use",
            with_data.join(", ")
        )));
    }
    let path = with_data.first().or(mounted.first()).copied().unwrap_or(DEFAULT_DATA_DIR);
    let unused: Vec<&str> = mounted.into_iter().filter(|other| *other != path).collect();
    let warning = (!unused.is_empty()).then(|| {
        format!(
            "storing data in {path}, not in the mounted {}; set KAFKA_LOG_DIRS to choose",
            unused.join(", ")
        )
    });
    Ok(DataDirChoice { path, warning })
}

pub(super) fn below(root: &Path, path: &str) -> PathBuf {
    root.join(path.trim_start_matches('/'))
}
