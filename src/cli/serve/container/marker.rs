//! The file that records that the init scripts have run. Bitnami's image leaves it empty. Ours has
//! [`HEADER`], and then a [`Marker`] as JSON.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_cli_base::{CommandError, failed};
use highwater_env::{FileSystem, write_atomically};
use highwater_storage::checksum::crc32c;
use serde::{Deserialize, Serialize};

use super::bash::Report;
use super::paths::{below, read};

pub(super) const MARKER: &str = "/bitnami/kafka/.user_scripts_initialized";
const HEADER: &str = "highwater 2\n";

#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct Marker {
    /// By the name of the script's file.
    pub(super) runs: BTreeMap<String, Run>,
    /// The files with settings that the scripts have changed, as they left them.
    pub(super) changed: BTreeMap<PathBuf, Fingerprint>,
}

#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Run {
    pub(super) script: Fingerprint,
    pub(super) report: Report,
}

#[derive(Debug, PartialEq, Eq, Deserialize, Serialize)]
pub(super) struct Fingerprint {
    bytes: usize,
    crc32c: u32,
}

impl Fingerprint {
    pub(super) fn of(content: &[u8]) -> Self {
        Self { bytes: content.len(), crc32c: crc32c(content) }
    }

    fn begins(&self, content: &[u8]) -> bool {
        content.get(..self.bytes).is_some_and(|start| Self::of(start) == *self)
    }
}

impl Marker {
    /// A marker that is damaged or has another version counts as missing, so the scripts run.
    pub(super) fn read(files: &dyn FileSystem, root: &Path) -> Option<Self> {
        let bytes = read(files, &below(root, MARKER))?;
        serde_json::from_slice(bytes.strip_prefix(HEADER.as_bytes())?).ok()
    }

    pub(super) fn is_of_another_image(files: &dyn FileSystem, root: &Path) -> bool {
        read(files, &below(root, MARKER)).is_some_and(|bytes| bytes.is_empty())
    }

    pub(super) fn write(&self, files: &dyn FileSystem, root: &Path) -> Result<(), CommandError> {
        let path = below(root, MARKER);
        let json = serde_json::to_string(self).map_err(std::io::Error::from);
        json.and_then(|json| write_atomically(files, &path, format!("{HEADER}{json}\n").as_bytes()))
            .map_err(|error| {
                failed(format!(
                    "failed to record in {} that the init scripts have run: {error}; mount a \
                     writable volume or a tmpfs at /bitnami/kafka",
                    path.display()
                ))
            })
    }

    /// Whether each changed file still begins with what the scripts left in it.
    pub(super) fn has_intact_changes(&self, files: &dyn FileSystem) -> bool {
        let mut changed = self.changed.iter();
        changed.all(|(path, left)| read(files, path).is_some_and(|content| left.begins(&content)))
    }

    /// Records these files as they are now, instead of those that it had.
    pub(super) fn set_changed(&mut self, files: &dyn FileSystem, paths: Vec<PathBuf>) {
        let with_fingerprint =
            |path: PathBuf| read(files, &path).map(|content| (path, Fingerprint::of(&content)));
        self.changed = paths.into_iter().filter_map(with_fingerprint).collect();
    }
}
