//! Runs `highwater` commands, which use the real file system, on a copy of the simulated disk.

use std::fs;
use std::path::{Path, PathBuf};

use highwater_app::cluster::Network;
use highwater_cli::CommandLine;
use highwater_env::{Disk, EntryKind, FileSystem, OpenMode};
use tempfile::TempDir;

use crate::node::LOG_DIRS;
use crate::support::simulated_disk::SimulatedDisk;
use crate::trace;

/// A temporary directory that stands for the root of a simulated disk.
pub struct DiskImage(TempDir);

impl DiskImage {
    pub fn empty() -> Self {
        // Commands sync every file, which costs nothing in memory.
        Self(TempDir::new_in("/dev/shm").or_else(|_| TempDir::new()).unwrap())
    }

    /// Copies what a process would currently read from `disk`.
    pub fn export(disk: &SimulatedDisk) -> Self {
        let image = Self::empty();
        image.export_directory(&disk.restarted(), Path::new("/data"));
        image
    }

    /// Creates a simulated disk with the log directories of this image, fully synced.
    pub fn import(&self) -> SimulatedDisk {
        let disk = SimulatedDisk::new();
        LOG_DIRS.iter().for_each(|path| self.import_directory(&disk, Path::new(path)));
        disk.write_back_all();
        disk
    }

    /// Maps a path on the simulated disk to its path in the image.
    pub fn path(&self, simulated: impl AsRef<Path>) -> PathBuf {
        self.0.path().join(simulated.as_ref().strip_prefix("/").unwrap())
    }

    /// Runs a command with each log directory appended, preceded by `flag` if given. Returns its
    /// output or error.
    pub fn run(&self, words: &[&str], flag: Option<&str>) -> Result<String, String> {
        let directories = LOG_DIRS.map(|path| self.path(path).display().to_string());
        let directories = directories.iter().flat_map(|path| flag.into_iter().chain([&**path]));
        let line = ["highwater"].iter().chain(words).copied().chain(directories);
        let command = CommandLine::try_parse_from(&Vec::from_iter(line)).unwrap().command.unwrap();
        let mut output = Vec::new();
        let outcome = command.run_in_network(&Network::default(), &mut output);
        let output = String::from_utf8(output).unwrap();
        trace::detail(format_args!("highwater {words:?}: {outcome:?}\n{}", output.trim_end()));
        outcome.map(|()| output).map_err(|error| error.to_string())
    }

    fn export_directory(&self, disk: &SimulatedDisk, directory: &Path) {
        fs::create_dir_all(self.path(directory)).unwrap();
        for entry in disk.list(directory).unwrap() {
            let path = directory.join(entry.name);
            match entry.kind {
                EntryKind::Directory => self.export_directory(disk, &path),
                // A restore has put the real machine's boot id there, which no power cut changes.
                EntryKind::File if path.ends_with(".lock") => {}
                EntryKind::File => {
                    fs::write(self.path(&path), disk.read(&path).unwrap().unwrap()).unwrap();
                    copy_append_time((disk, &path), (&Disk, &self.path(&path)));
                }
            }
        }
    }

    fn import_directory(&self, disk: &SimulatedDisk, directory: &Path) {
        disk.create_dir_all(directory).unwrap();
        for entry in fs::read_dir(self.path(directory)).unwrap().map(Result::unwrap) {
            let path = directory.join(entry.file_name());
            if entry.file_type().unwrap().is_dir() {
                self.import_directory(disk, &path);
            } else {
                let file = disk.open(&path, OpenMode::CreateNew).unwrap();
                file.write_all_at(&fs::read(entry.path()).unwrap(), 0).unwrap();
                copy_append_time((&Disk, &entry.path()), (disk, &path));
            }
        }
    }
}

/// The default retention counts from the modification time of a segment.
fn copy_append_time(from: (&dyn FileSystem, &Path), to: (&dyn FileSystem, &Path)) {
    let ((source_disk, source), (target_disk, target)) = (from, to);
    if source.extension().is_some_and(|extension| extension == "log") {
        let modified = source_disk.stat(source).unwrap().unwrap().modified;
        target_disk.open(target, OpenMode::Existing).unwrap().set_modified(modified).unwrap();
    }
}
