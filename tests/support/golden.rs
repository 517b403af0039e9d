//! Unpacks data directories written by Apache Kafka, with the results that Kafka reported for them.

use std::fs::File;
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;
use serde_json::Value;
use tempfile::TempDir;

/// One fixture of `tests/golden`.
pub struct Golden {
    root: TempDir,
    pub expected: Value,
}

/// Unpacks `archive` of a fixture.
pub fn unpack(fixture: &str, archive: &str) -> TempDir {
    let root = TempDir::new().expect("a temporary directory");
    let archive =
        File::open(folder(fixture).join(archive)).expect("the archive is part of the project");
    tar::Archive::new(GzDecoder::new(archive)).unpack(root.path()).expect("it unpacks");
    root
}

pub(crate) fn folder(fixture: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(fixture)
}

impl Golden {
    /// Unpacks `archive` of a fixture and loads its expected results.
    pub fn unpack(fixture: &str, archive: &str) -> Self {
        let root = unpack(fixture, archive);
        let source = folder(fixture);
        let expected = std::fs::read(source.join("expected.json"))
            .expect("expected.json is part of the project");
        Self { root, expected: serde_json::from_slice(&expected).expect("JSON") }
    }

    /// Returns the directory and the expected results.
    pub fn into_parts(self) -> (TempDir, Value) {
        (self.root, self.expected)
    }

    pub fn directory(&self, partition: &str) -> PathBuf {
        self.root.path().join(partition)
    }

    pub fn root(&self) -> &Path {
        self.root.path()
    }

    /// The last segment of a partition, if it has one.
    pub fn last_log(&self, partition: &str) -> Option<PathBuf> {
        let entries = std::fs::read_dir(self.directory(partition)).expect("unpacked");
        let paths = entries.map(|entry| entry.expect("readable").path());
        paths.filter(|path| path.extension().is_some_and(|e| e == "log")).max()
    }

    /// Names of all partition directories but the metadata log, sorted.
    pub fn partitions(&self) -> Vec<String> {
        let entries = std::fs::read_dir(self.root.path()).expect("unpacked");
        let entries = entries.map(|entry| entry.expect("readable"));
        let directories = entries.filter(|entry| entry.path().is_dir());
        let names = directories.map(|entry| entry.file_name().into_string().expect("ASCII"));
        let mut names: Vec<String> = names.filter(|name| name != "__cluster_metadata-0").collect();
        names.sort();
        names
    }

    /// Returns a partition's offset in a checkpoint file, or 0 if it has none.
    pub fn checkpoint(&self, file: &str, partition: &str) -> i64 {
        let Ok(text) = std::fs::read_to_string(self.root.path().join(file)) else { return 0 };
        let (topic, index) = partition.rsplit_once('-').expect("topic-partition");
        let line = text.lines().find_map(|line| {
            let fields: Vec<&str> = line.split(' ').collect();
            (fields.len() == 3 && fields[0] == topic && fields[1] == index)
                .then(|| fields[2].parse())
        });
        line.map_or(0, |offset| offset.expect("a number"))
    }
}
