//! Makes mounted files appear where Kafka's images copy them, because settings name them there.
//!
//! Each is a link, and so follows the mounted file. Scripts get copies instead, so that they do not
//! write to the user's files, and a copy that they have edited stays.

use std::os::unix::fs::{MetadataExt, symlink};
use std::path::{Path, PathBuf};

use highwater_env::{FileSystem, write_atomically};

use super::paths::{below, bitnami_dirs, entries, mount_points, read};
use super::start::warn;
use super::variables::Variables;

/// Ends the name of the link that is kept beside an edited copy.
const ORIGINAL: &str = "original";

pub(super) struct Links<'a> {
    files: &'a dyn FileSystem,
    root: &'a Path,
    /// Each directory for mounts, and each of its subdirectories, with the one for its links.
    directories: Vec<(PathBuf, PathBuf)>,
}

impl<'a> Links<'a> {
    pub(super) fn find(files: &'a dyn FileSystem, root: &'a Path, variables: &Variables) -> Self {
        let [mounted, copied, mounted_by_2, _] = bitnami_dirs(root, variables);
        let apache = (below(root, "/mnt/shared/config"), below(root, "/opt/kafka/config"));
        let mut directories = Vec::new();
        for (from, to) in [(mounted, copied.clone()), (mounted_by_2, copied), apache] {
            if from == to || !to.is_dir() {
                continue;
            }
            let inner = pairs(files, &from, &to).filter(|(original, _)| original.is_dir());
            directories.extend(inner);
            directories.push((from, to));
        }
        Self { files, root, directories }
    }

    /// Also discards an edited copy whose original has changed or gone. If no link can be made, as
    /// in a read-only container, the error of a setting names the missing file.
    pub(super) fn update(&self, mount_table: &str) {
        let is_mounted = |path: &Path| {
            let mut points = mount_points(mount_table);
            points.any(|point| point != "/" && path.starts_with(below(self.root, point)))
        };
        for (from, to) in &self.directories {
            let _ = self.files.create_dir_all(to);
            for link in entries(self.files, to) {
                if link.exists() || !link.read_link().is_ok_and(|target| target.starts_with(from)) {
                    continue;
                }
                if link.extension().is_some_and(|extension| extension == ORIGINAL) {
                    let _ = self.files.remove_file(&link.with_extension(""));
                }
                let _ = self.files.remove_file(&link);
            }
        }
        for (original, link) in self.all() {
            if !is_mounted(&link) && is_outdated(&link, &original) {
                let _ = self.files.remove_file(&link);
            }
            let _ = symlink(original, link);
        }
    }

    /// The links that could not be made.
    pub(super) fn missing(&self) -> impl Iterator<Item = PathBuf> {
        self.all().map(|(_, link)| link).filter(|link| !link.exists())
    }

    /// Calls `run` with copies in place of the links. A file that is too large for settings stays
    /// a link.
    pub(super) fn with_copies<T>(&self, run: impl FnOnce() -> T) -> T {
        let mut copies = Vec::new();
        for (original, link) in self.all() {
            if link.read_link().is_ok_and(|target| target == original)
                && original.is_file()
                && let Some(content) = read(self.files, &original)
                && write_atomically(self.files, &link, &content).is_ok()
            {
                copies.push((original, link, content));
            }
        }
        let result = run();
        for (original, copy, content) in copies {
            let is_removed =
                read(self.files, &copy) == Some(content) && self.files.remove_file(&copy).is_ok();
            let link = if is_removed { copy } else { copy.with_added_extension(ORIGINAL) };
            let _ = symlink(original, link);
        }
        result
    }

    /// Each mounted file, with the path of its link. Only one `server.properties` is read, so that
    /// has none.
    fn all(&self) -> impl Iterator<Item = (PathBuf, PathBuf)> {
        let all = self.directories.iter().flat_map(|(from, to)| pairs(self.files, from, to));
        all.filter(|(original, _)| !original.ends_with("server.properties"))
    }
}

/// Finds a file in Bitnami's directories. A copy that a script has edited precedes the mounted one.
pub(super) fn find_for_bitnami(
    files: &dyn FileSystem,
    directories: &[PathBuf; 4],
    name: &str,
) -> Option<PathBuf> {
    let [mounted, copied, mounted_by_2, copied_by_2] =
        directories.each_ref().map(|directory| directory.join(name));
    let mut paths = [&mounted, &mounted_by_2, &copied, &copied_by_2].into_iter();
    let found = paths.find(|path| !matches!(files.stat(path), Ok(None)))?;
    if read(files, &copied).is_some_and(|copy| Some(copy) != read(files, found)) {
        warn(&format!("{found:?} is not read, because {copied:?} differs from it"));
        return Some(copied.clone());
    }
    Some(found.clone())
}

/// Each entry of `from`, with its path in `to`. Those that begin with two dots are Kubernetes's.
fn pairs(
    files: &dyn FileSystem,
    from: &Path,
    to: &Path,
) -> impl Iterator<Item = (PathBuf, PathBuf)> {
    let entries = files.list(from).unwrap_or_default().into_iter();
    let entries = entries.filter(|entry| !entry.name.starts_with(".."));
    entries.map(move |entry| (from.join(&entry.name), to.join(&entry.name)))
}

/// Unlike the time of modification, that of the last change is new in a file that was moved here.
fn is_outdated(copy: &Path, original: &Path) -> bool {
    let (Ok(copy), Ok(original)) = (copy.symlink_metadata(), original.metadata()) else {
        return false;
    };
    copy.is_file() && (original.ctime(), original.ctime_nsec()) > (copy.mtime(), copy.mtime_nsec())
}
