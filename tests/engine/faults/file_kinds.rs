//! Every kind of file that a broker writes into a log directory, and the ways to damage one.

use std::path::Path;

use highwater_env::{FileSystem, OpenMode};

use crate::support::simulated_disk::SimulatedDisk;

/// A part of each kind's name, and where `corruption` or `tiering::faults` finds such a file. The
/// first match counts. Temporary files and `highwater-cut.*` are left out, because nothing reads
/// them, and so are `.lock` and [`LOG_START_MARK`], which only ever make recovery stricter.
/// `highwater-new-logs` counts only after a kill; `journal::new_logs` damages it.
pub const KINDS: [(&str, Source); 30] = [
    ("__cluster_metadata-0/00000000000000000000.log", Source::Shutdown),
    (".checkpoint", Source::Shutdown),
    ("quorum-state", Source::Shutdown),
    ("highwater-synced-offset", Source::Shutdown),
    ("meta.properties", Source::Shutdown),
    (".kafka_cleanshutdown", Source::Shutdown),
    ("recovery-point-offset-checkpoint", Source::Shutdown),
    ("replication-offset-checkpoint", Source::Shutdown),
    ("cleaner-offset-checkpoint", Source::Shutdown),
    ("log-start-offset-checkpoint", Source::Shutdown),
    ("highwater-log-start-offsets", Source::Shutdown),
    ("highwater-partition-manifest", Source::Shutdown),
    ("highwater-configs", Source::Shutdown),
    ("highwater-reserve", Source::Shutdown),
    ("partition.metadata", Source::Shutdown),
    ("leader-epoch-checkpoint", Source::Shutdown),
    ("schedule-index.state", Source::Shutdown),
    ("schedule-index.", Source::Shutdown),
    (".log", Source::Shutdown),
    (".index", Source::Shutdown),
    (".timeindex", Source::Shutdown),
    (".txnindex", Source::Shutdown),
    (".snapshot", Source::Shutdown),
    (".0.deferred.", Source::PowerCut),
    ("highwater-journal.held.", Source::PowerCut),
    ("highwater-journal.deferred.", Source::PowerCut),
    ("highwater-journal-exists.", Source::PowerCut),
    ("highwater-journal.", Source::PowerCut),
    ("highwater-tier.", Source::Tiering),
    ("highwater-store.", Source::Tiering),
];

const LOG_START_MARK: &str = "highwater-log-start-mark";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// A directory after a clean shutdown.
    Shutdown,
    /// A directory after a power cut, and after the startups that could not replay its journal.
    PowerCut,
    /// The directory of a broker with an object store.
    Tiering,
}

/// Requires that every one of `files` is of a known kind, and that those of `source` all occur.
pub fn assert_covers(source: Source, files: &[impl AsRef<Path>]) {
    let kind_of = |file: &Path| {
        let name = file.to_str().unwrap();
        let kind = KINDS.into_iter().find(|(part, _)| name.contains(part));
        kind.unwrap_or_else(|| panic!("{name} is of a kind that no test damages"))
    };
    let files = files.iter().map(AsRef::<Path>::as_ref);
    let found: Vec<_> = files.filter(|file| !file.ends_with(LOG_START_MARK)).map(kind_of).collect();
    let is_absent = |kind: &(&str, Source)| kind.1 == source && !found.contains(kind);
    assert_eq!(KINDS.into_iter().filter(is_absent).collect::<Vec<_>>(), []);
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Damage {
    Missing,
    Empty,
    Truncated,
    Zeroed,
    FlippedBit,
    Garbage,
    GarbageAppended,
    ZerosAppended,
    Directory,
    Unreadable,
}

pub const DAMAGES: [Damage; 10] = [
    Damage::Missing,
    Damage::Empty,
    Damage::Truncated,
    Damage::Zeroed,
    Damage::FlippedBit,
    Damage::Garbage,
    Damage::GarbageAppended,
    Damage::ZerosAppended,
    Damage::Directory,
    Damage::Unreadable,
];

impl Damage {
    pub fn inflict(self, disk: &SimulatedDisk, path: &Path) {
        let mut bytes = disk.read(path).unwrap().expect("the file exists");
        let garbage = || (0..97u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8);
        match self {
            Self::Missing => return disk.remove_file(path).unwrap(),
            Self::Unreadable => return disk.deny(path),
            Self::Directory => {
                disk.remove_file(path).unwrap();
                return disk.create_dir_all(path).unwrap();
            }
            Self::Empty => bytes.clear(),
            Self::Truncated => bytes.truncate(bytes.len() / 2),
            Self::Zeroed => bytes.fill(0),
            Self::FlippedBit => {
                let middle = bytes.len() / 2;
                bytes.iter_mut().skip(middle).take(1).for_each(|byte| *byte ^= 0x10);
            }
            Self::Garbage => bytes = garbage().collect(),
            Self::GarbageAppended => bytes.extend(garbage()),
            Self::ZerosAppended => bytes.extend([0; 100]),
        }
        let file = disk.open(path, OpenMode::CreateOrTruncate).unwrap();
        file.write_all_at(&bytes, 0).unwrap();
    }
}
