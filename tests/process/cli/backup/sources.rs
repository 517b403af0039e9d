//! Log directories that are large, linked, incomplete or damaged, and unusual destinations.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::process::Output;
use std::time::{Duration, UNIX_EPOCH};

use highwater_records::builder::{BatchBuilder, BatchTemplate};
use highwater_types::{Offset, Timestamp};
use tempfile::TempDir;

use super::{Golden, WITH_ACLS, assert_same, fail, highwater, kill_after, large, succeed, text};
use crate::support::process::limited_command;
use crate::support::serving;

const FIRST_SEGMENT: &str = "00000000000000000000.log";
const LOG_STARTS: &str = "log-start-offset-checkpoint";

/// A Kafka directory, with paths for its archive and its restored copy.
struct Case {
    golden: Golden,
    work: TempDir,
    archive: PathBuf,
    restored: PathBuf,
}

impl Case {
    fn new() -> Self {
        let work = TempDir::new().expect("a directory");
        let archive = work.path().join("a.tar.zst");
        let restored = work.path().join("restored");
        Self { golden: Golden::unpack("clean-4.4", "data.tar.gz"), work, archive, restored }
    }

    fn backup<'a>(&'a self, options: &[&'a str]) -> Vec<&'a str> {
        [&["backup", text(&self.archive), "--data-dir", text(self.golden.root())], options].concat()
    }

    /// Adds a segment of one record to `plain-0`, which ends at offset 12.
    fn add_segment(&self, base: i64) {
        let template = BatchTemplate { base_offset: Offset::new(base), ..Default::default() };
        let mut batch = BatchBuilder::new(template);
        batch.append(Timestamp::new(1), None, Some(b"value"));
        let path = self.golden.directory("plain-0").join(format!("{base:020}.log"));
        fs::write(path, batch.build().expect("memory")).expect("written");
    }

    fn restore(&self) -> Vec<&str> {
        vec!["restore", text(&self.archive), "--data-dir", text(&self.restored)]
    }

    fn restore_incomplete(&self) -> Vec<&str> {
        [self.restore(), vec!["--incomplete"]].concat()
    }
}

/// Runs the binary after a shell command that sets a limit.
fn run_with_limit(limit: &str, arguments: &[&str]) -> Output {
    limited_command(limit).args(arguments).output().expect("the command starts")
}

#[test]
fn more_segments_than_descriptors_are_backed_up_and_restored() {
    let case = Case::new();
    (16..316).for_each(|base| case.add_segment(base));
    for arguments in [case.backup(&["--strict"]), case.restore()] {
        let output = run_with_limit("ulimit -n 48", &arguments);
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
    assert_same(case.golden.root(), &case.restored);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_formerly_compacted_topic_keeps_the_segments_after_its_offset_gaps() {
    let case = Case::new();
    [100, 200].into_iter().for_each(|base| case.add_segment(base));
    // Without a cleaner checkpoint, nothing tells these gaps from a loss.
    succeed(&case.backup(&["--incomplete"]));
    succeed(&case.restore_incomplete());
    let running = serving::serve(&case.restored).await;
    assert_eq!(serving::open_all(&running), [""; 0]);
    running.stop().await.expect("a clean shutdown");
    for base in [0, 100, 200] {
        let log = format!("plain-0/{base:020}.log");
        let read = |root: &std::path::Path| fs::read(root.join(&log)).expect(&log);
        assert_eq!(read(&case.restored), read(case.golden.root()));
    }
}

#[test]
fn a_gap_is_a_loss_only_above_the_offset_that_the_cleaner_has_reached() {
    for (cleaned_to, is_lost) in [(100, true), (200, false)] {
        let case = Case::new();
        [100, 200].into_iter().for_each(|base| case.add_segment(base));
        let checkpoint = case.golden.directory("cleaner-offset-checkpoint");
        fs::write(checkpoint, format!("0\n1\nplain 0 {cleaned_to}\n")).expect("written");
        let report = succeed(&case.backup(&["--incomplete"]));
        assert_eq!(report.contains("offsets 101 to 199 are missing"), is_lost, "{report}");
        assert!(!report.contains("to 99 are missing"), "{report}");
    }
}

#[test]
fn a_zeroed_sector_in_a_restored_log_is_damage_rather_than_a_torn_tail() {
    for is_last in [true, false] {
        let case = Case::new();
        let segment = case.golden.directory("plain-0").join(FIRST_SEGMENT);
        let mut bytes = fs::read(&segment).expect("the path exists");
        bytes[..80].fill(0);
        fs::write(segment, bytes).expect("written");
        if !is_last {
            case.add_segment(12);
        }
        assert!(fail(&case.backup(&[])).contains("the archive was written"));
        assert!(fail(&case.restore()).contains("the archive was restored"));
        let report = highwater(&["repair", text(&case.restored)]).stdout;
        let report = String::from_utf8(report).expect("UTF-8");
        assert!(report.contains("plain-0") && report.contains("Damaged logs: 1."), "{report}");
    }
}

#[test]
fn an_archive_that_records_a_lost_end_restores_a_log_that_needs_a_repair() {
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/backup-lost-end-v2.tar.zst");
    let data = TempDir::new().expect("a directory");
    succeed(&["restore", archive, "--incomplete", "--data-dir", text(data.path())]);
    let report =
        String::from_utf8(highwater(&["repair", text(data.path())]).stdout).expect("UTF-8");
    assert!(report.contains("offsets 2 to 2 are missing"), "{report}");
}

#[test]
fn a_symlinked_partition_is_followed_and_a_dangling_symlink_is_refused() {
    let case = Case::new();
    let link = case.golden.directory("plain-0");
    let target = case.work.path().join("elsewhere");
    fs::rename(&link, case.work.path().join("unmounted")).expect("moved");
    symlink(&target, &link).expect("linked");
    fs::remove_file(case.golden.directory("recovery-point-offset-checkpoint"))
        .expect("the path exists");
    fs::remove_file(case.golden.directory("replication-offset-checkpoint"))
        .expect("the path exists");
    assert!(fail(&case.backup(&[])).contains("plain-0"));
    fs::rename(case.work.path().join("unmounted"), &target).expect("moved");
    succeed(&case.backup(&["--strict"]));
    succeed(&case.restore());
    assert_same(case.golden.root(), &case.restored);
}

#[test]
fn a_missing_partition_directory_is_refused_or_named_in_the_archive() {
    let case = Case::new();
    fs::remove_dir_all(case.golden.directory("three-1")).expect("the path exists");
    // This partition never had a record, so its absence is not an error.
    fs::remove_dir_all(case.golden.directory("empty-0")).expect("the path exists");
    let message = fail(&case.backup(&[]));
    assert!(message.contains("1 partition") && message.contains("three-1"), "{message}");
    assert!(message.contains("--incomplete") && !case.archive.exists(), "{message}");
    for arguments in [case.backup(&["--incomplete"]), case.restore_incomplete()] {
        let message = succeed(&arguments);
        assert!(message.contains("three-1: the partition directory is missing"), "{message}");
    }
}

#[test]
fn a_partition_of_a_lost_log_directory_is_missing_although_no_checkpoint_names_it() {
    let case = Case::new();
    // The disk was replaced, and all partitions but one were copied to the new one.
    let identity = case.golden.directory("meta.properties");
    let replaced = fs::read_to_string(&identity).unwrap() + "\ndirectory.id=LRQNidcbQouXy35s6tjW4A";
    fs::write(&identity, replaced).unwrap();
    fs::remove_dir_all(case.golden.directory("three-1")).unwrap();
    for checkpoint in ["recovery-point-offset-checkpoint", "replication-offset-checkpoint"] {
        fs::remove_file(case.golden.directory(checkpoint)).unwrap();
    }
    let message = fail(&case.backup(&[]));
    assert!(message.contains("1 partition") && message.contains("three-1"), "{message}");
    succeed(&case.backup(&["--incomplete"]));
}

#[test]
fn a_partition_between_the_two_renames_of_a_move_is_not_reported_as_missing() {
    let case = Case::new();
    let future = case.golden.directory("three-1.0123456789abcdef0123456789abcdef-future");
    fs::rename(case.golden.directory("three-1"), future).expect("moved");
    let message = fail(&case.backup(&["--incomplete", "--snapshot-timeout", "0"]));
    assert!(message.contains("three-1") && message.contains("start it once"), "{message}");
}

#[test]
fn a_lost_log_is_missing_although_its_move_had_begun() {
    let case = Case::new();
    let other = case.work.path().join("other");
    fs::create_dir(&other).expect("created");
    let identity = fs::read_to_string(case.golden.directory("meta.properties")).expect("read");
    let lines = identity.lines().filter(|line| !line.starts_with("directory.id"));
    let lines: Vec<_> = lines.chain(["directory.id=BwcHBwcHBwcHBwcHBwcHBw"]).collect();
    fs::write(other.join("meta.properties"), lines.join("\n")).expect("written");
    let future = other.join("three-1.0123456789abcdef0123456789abcdef-future");
    fs::rename(case.golden.directory("three-1"), future).expect("moved");
    let message = succeed(&case.backup(&["--incomplete", "--data-dir", text(&other)]));
    assert!(message.contains("three-1: the partition directory is missing"), "{message}");
    let second = case.work.path().join("second");
    succeed(&[&case.restore_incomplete()[..], &["--data-dir", text(&second)]].concat());
    let report = highwater(&["repair", text(&case.restored), text(&second), WITH_ACLS]).stdout;
    let report = String::from_utf8(report).expect("UTF-8");
    assert!(report.contains("three-1") && report.contains("Damaged logs: 1."), "{report}");
}

#[test]
fn a_missing_log_listed_only_in_the_partition_manifest_is_detected() {
    let case = Case::new();
    let directory = case.golden.directory("empty-0");
    let identity =
        fs::read_to_string(directory.join("partition.metadata")).expect("the path exists");
    let entry = format!("1 {} empty 0", identity.trim().rsplit(' ').next().expect("an id"));
    let line = format!("{entry} {:08x}\n", crc32c::crc32c(entry.as_bytes()));
    fs::write(case.golden.directory("highwater-partition-manifest"), line).expect("written");
    fs::remove_file(directory.join(FIRST_SEGMENT)).expect("the path exists");
    assert!(fail(&case.backup(&[])).contains("empty-0"));
}

#[test]
fn damaged_logs_are_copied_unchanged_and_reported() {
    let case = Case::new();
    let flipped = case.golden.directory("plain-0").join(FIRST_SEGMENT);
    let mut bytes = fs::read(&flipped).expect("the path exists");
    bytes[70] ^= 1;
    fs::write(flipped, bytes).expect("written");
    fs::write(case.golden.directory("three-0").join(FIRST_SEGMENT), b"").expect("written");
    let segments = fs::read_dir(case.golden.directory("segments-0")).expect("the path exists");
    let mut segments: Vec<PathBuf> =
        segments.map(|entry| entry.expect("a directory entry").path()).collect();
    segments.retain(|path| text(path).ends_with(".log"));
    segments.sort();
    fs::remove_file(&segments[1]).expect("the path exists");
    let strict = highwater(&case.backup(&["--strict"]));
    assert_eq!(strict.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&strict.stdout).contains("INCOMPLETE: 3 files"));
    for message in [String::from_utf8(strict.stderr).expect("UTF-8"), fail(&case.restore())] {
        assert!(
            message.contains(&format!("plain-0/{FIRST_SEGMENT}: invalid batch at byte 0")),
            "{message}"
        );
        assert!(message.contains("ends at offset 0, but was synced up to 12"), "{message}");
        assert!(message.contains("the segment is missing"), "{message}");
    }
    assert_same(case.golden.root(), &case.restored);
}

#[test]
fn log_start_offsets_from_before_a_topic_was_created_are_left_out() {
    let case = Case::new();
    let file = fs::File::open(case.golden.directory(LOG_STARTS)).expect("the path exists");
    file.set_modified(UNIX_EPOCH + Duration::from_secs(1_700_000_000)).expect("set");
    succeed(&case.backup(&[]));
    succeed(&case.restore());
    assert_eq!(
        fs::read_to_string(case.restored.join(LOG_STARTS)).expect("the path exists"),
        "0\n0\n"
    );
}

#[test]
fn the_log_of_a_deleted_topic_is_left_out_with_its_log_start_offset() {
    let case = Case::new();
    let other_topic = "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAZg";
    let path = case.golden.directory("trimmed-0").join("partition.metadata");
    fs::write(path, other_topic).expect("written");
    succeed(&case.backup(&["--incomplete"]));
    succeed(&case.restore_incomplete());
    assert!(!case.restored.join("trimmed-0").exists());
    let starts = fs::read_to_string(case.restored.join(LOG_STARTS)).expect("the path exists");
    assert_eq!(starts, "0\n1\ncompact-delete 0 5\n");
}

#[test]
fn a_configuration_with_an_authorizer_still_names_the_directories() {
    let case = Case::new();
    let config = case.work.path().join("server.properties");
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    fs::write(&config, format!("log.dirs={}\n{authorizer}\n", text(case.golden.root())))
        .expect("written");
    succeed(&["backup", text(&case.archive), "--config", text(&config)]);
}

#[test]
fn only_the_owner_can_read_an_archive_and_its_partial_files() {
    let mode =
        |path: PathBuf| fs::metadata(path).expect("the path exists").permissions().mode() & 0o777;
    let case = Case::new();
    assert!(run_with_limit("umask 0", &case.backup(&[])).status.success());
    assert_eq!(mode(case.archive.clone()), 0o600);
    let case = Case { golden: large(), ..Case::new() };
    kill_after(&case.backup(&[]), 1);
    for name in ["a.tar.zst.partial", "a.tar.zst.progress"] {
        assert_eq!(mode(case.work.path().join(name)), 0o600, "{name}");
    }
}

#[test]
fn an_archive_from_standard_output_is_restored_onto_a_new_volume() {
    let case = Case::new();
    let streamed = highwater(&["backup", "-", "--data-dir", text(case.golden.root())]);
    assert!(streamed.status.success());
    assert!(String::from_utf8_lossy(&streamed.stderr).contains("43 partitions"));
    fs::write(&case.archive, streamed.stdout).expect("written");
    let found = case.restored.join("lost+found/#12");
    fs::create_dir_all(case.restored.join("lost+found")).expect("created");
    fs::write(&found, b"from fsck").expect("written");
    succeed(&case.restore());
    assert_same(case.golden.root(), &case.restored);
    assert!(found.exists());
    assert_eq!(highwater(&["restore", "-", "--check"]).status.code(), Some(2));
}

#[test]
fn a_series_keeps_the_newest_archives_and_incomplete_ones_displace_none() {
    let case = Case::new();
    let names = |suffix: &str| {
        let entries = fs::read_dir(&case.archive).expect("the path exists");
        let names = entries.map(|entry| entry.expect("a directory entry").file_name());
        let names = names.map(|name| name.into_string().expect("UTF-8"));
        names.filter(|name| name.ends_with(suffix)).collect::<std::collections::BTreeSet<_>>()
    };
    let back_up = || String::from_utf8(highwater(&case.backup(&["--keep", "2"])).stdout).unwrap();
    fs::create_dir_all(&case.archive).unwrap();
    // A clock that was ahead has left this one.
    fs::write(case.archive.join("highwater-29990101T000000.000Z.tar.zst"), "").unwrap();
    let reports = [back_up(), back_up(), back_up()];
    let complete = names("Z.tar.zst");
    assert_eq!(complete.len(), 2);
    assert!(complete.iter().zip(&reports[1..]).all(|(name, report)| report.contains(name)));

    case.add_segment(20);
    for _ in 0..3 {
        assert!(back_up().contains("INCOMPLETE"));
    }
    assert_eq!(names("Z.tar.zst"), complete);
    assert_eq!(names(".incomplete.tar.zst").len(), 2);

    assert!(fail(&case.restore()).contains(".incomplete.tar.zst has missing or damaged logs"));
    for name in names(".incomplete.tar.zst") {
        fs::remove_file(case.archive.join(name)).unwrap();
    }
    assert!(succeed(&case.restore()).contains(complete.last().unwrap()));
}

#[test]
fn a_series_never_displaces_an_archive_of_another_data_directory() {
    let case = Case::new();
    let arguments = case.backup(&["--keep", "1"]);
    let archives = || {
        let entries = fs::read_dir(&case.archive).unwrap().map(|entry| entry.unwrap().path());
        entries.filter(|path| text(path).ends_with(".tar.zst")).collect::<Vec<_>>()
    };
    succeed(&arguments);
    let first = archives();
    let identity = case.golden.root().join("meta.properties");
    let original = fs::read_to_string(&identity).unwrap();
    for other in ["cluster.id=another", "node.id=77", "directory.id=LRQNidcbQouXy35s6tjW4A"] {
        fs::write(&identity, format!("{original}\n{other}\n")).unwrap();
        assert!(fail(&arguments).contains("of another data directory"), "{other}");
    }
    assert_eq!(archives(), first);

    fs::write(&identity, original).unwrap();
    succeed(&arguments);
    assert!(archives().len() == 1 && archives() != first);
}
