//! Tests changes that the broker makes to files after they are planned and before they are copied.

#![allow(clippy::disallowed_methods, reason = "real files")]

use std::fs;

use highwater_env::PinBudget;
use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_records::format::partition_metadata;
use highwater_storage::MetaProperties;
use highwater_types::{BrokerId, Offset, Timestamp};
use tempfile::TempDir;

use super::capture::Capture;
use super::*;

const LOG: &str = "t-0";

/// A plan for one log of five segments, of which the newest `pinned` are pinned.
struct Planned {
    directory: TempDir,
    roots: LogDirs,
    plan: Plan,
}

impl Planned {
    fn new(pinned: usize, is_compacted: bool) -> Self {
        let env = Env::system();
        let directory = TempDir::new().unwrap();
        let log = directory.path().join(LOG);
        fs::create_dir(&log).unwrap();
        for base in 0..5 {
            let base_offset = Offset::new(base);
            let mut batch = BatchBuilder::new(BatchTemplate { base_offset, ..Default::default() });
            batch.append(Timestamp::new(1), None, Some(b"v"));
            fs::write(log.join(format!("{base:020}.log")), batch.build().unwrap()).unwrap();
        }
        let topic_id = partition_metadata::encode(env.random.uuid());
        fs::write(log.join("partition.metadata"), topic_id).unwrap();
        fs::write(log.join("leader-epoch-checkpoint"), "0\n1\n0 0\n").unwrap();
        let identities = vec![MetaProperties {
            cluster_id: "c".to_owned(),
            node_id: BrokerId::new(1),
            directory_id: None,
        }];
        let roots =
            LogDirs { paths: vec![directory.path().to_owned()], identities, metadata_index: 0 };
        let mut snapshotter = Snapshotter::new(&env, &roots);
        let find = || snapshotter.take(&mut PinBudget::new(0, pinned));
        let snapshot = snapshot::with_retries(&env, Duration::MAX, find).unwrap();
        let capture = Capture {
            snapshot_time: snapshot.time,
            logs: snapshot.logs,
            metadata: Vec::new(),
            log_start_checkpoints: Vec::new(),
            recovery_points: Default::default(),
            compacted: is_compacted.then(|| LOG.to_owned()).into_iter().collect(),
            cleaned_to: Default::default(),
            missing: Default::default(),
            losses: Vec::new(),
            schedule_indexes: Default::default(),
        };
        let plan = Plan::new(&roots, &capture).unwrap();
        Self { directory, roots, plan }
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(LOG).join(name)
    }

    fn segment(&self, base: i64) -> PathBuf {
        self.path(&format!("{base:020}.log"))
    }

    /// Copies the plan and returns the archived file names of the log, without leading zeros.
    fn copy(self) -> Result<Vec<String>, BackupError> {
        let mut out = Vec::new();
        let archive = ArchiveWriter::stream(&mut out, 1);
        let to = Destination { archive, name: Path::new("-"), resume: None };
        let manifest =
            copy(Env::system().files.as_ref(), &self.roots, &Default::default(), self.plan, to)?;
        assert_eq!(manifest.problems, [""; 0]);
        let names = manifest.members.iter().filter_map(|member| member.path.strip_prefix("t-0/"));
        Ok(names.map(|name| name.replace(&"0".repeat(19), "")).collect())
    }
}

const SMALL_FILES: usize = 2;

#[test]
fn pinned_segments_are_copied_after_their_deletion() {
    let planned = Planned::new(5, true);
    (0..5).for_each(|base| fs::remove_file(planned.segment(base)).unwrap());
    assert_eq!(
        planned.copy().unwrap()[SMALL_FILES..],
        ["4.log", "3.log", "2.log", "1.log", "0.log"]
    );
}

#[test]
fn a_log_starts_after_the_unpinned_segments_that_retention_has_deleted() {
    let planned = Planned::new(1, false);
    fs::rename(planned.segment(0), with_suffix(&planned.segment(0), ".deleted")).unwrap();
    fs::remove_file(planned.segment(1)).unwrap();
    fs::rename(planned.segment(2), with_suffix(&planned.segment(2), ".deleted")).unwrap();
    assert_eq!(planned.copy().unwrap()[SMALL_FILES..], ["4.log", "3.log", "2.log"]);
}

#[test]
fn an_unpinned_segment_that_is_gone_for_another_reason_fails_the_backup() {
    for (is_compacted, base) in [(true, 0), (false, 2)] {
        let planned = Planned::new(1, is_compacted);
        fs::remove_file(planned.segment(base)).unwrap();
        assert!(matches!(planned.copy(), Err(BackupError::Changed { .. })));
    }
}

#[test]
fn files_of_a_new_topic_of_the_same_name_are_not_copied() {
    let planned = Planned::new(5, false);
    let new_id = partition_metadata::encode(Env::system().random.uuid());
    fs::write(planned.path("partition.metadata"), new_id).unwrap();
    assert_eq!(planned.copy().unwrap()[..2], ["partition.metadata", "4.log"]);
}

/// A series would delete a damaged archive, whichever node it is of.
#[test]
fn an_archive_that_cannot_be_read_is_not_taken_for_a_damaged_one() {
    let files = Env::system().files;
    let directory = TempDir::new().unwrap();
    let damaged = directory.path().join("damaged");
    fs::write(&damaged, "no archive").unwrap();
    assert!(restore::identities_in(files.as_ref(), &damaged).unwrap().is_empty());
    // A directory opens, and each read of it fails.
    let error = restore::identities_in(files.as_ref(), directory.path()).unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::IsADirectory);
}
