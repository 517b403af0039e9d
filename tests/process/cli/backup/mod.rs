//! `highwater backup` and `highwater restore` on directories written by Apache Kafka, including
//! interrupted runs and damaged archives.

mod access;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{BufRead, BufReader, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use highwater_env::{Random as _, SeededRandom};
use tempfile::TempDir;

use crate::support::golden;
use crate::support::golden::Golden;

/// The golden directories hold ACLs.
const WITH_ACLS: &str = "--set=highwater.allow.unenforced.acls=true";

fn highwater(arguments: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_highwater"))
        .args(arguments)
        .output()
        .expect("the command starts")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("UTF-8")
}

#[track_caller]
fn succeed(arguments: &[&str]) -> String {
    let output = highwater(arguments);
    let message = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(output.status.success(), "{arguments:?}: {message}");
    message
}

#[track_caller]
fn fail(arguments: &[&str]) -> String {
    let output = highwater(arguments);
    assert_eq!(output.status.code(), Some(1), "{arguments:?}");
    String::from_utf8(output.stderr).expect("UTF-8")
}

/// Lists the files under `root` that a restore must reproduce.
fn archived(root: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(root).expect("readable") {
        let path = entry.expect("readable").path();
        if path.is_dir() {
            found.extend(archived(&path));
        } else {
            let name = path.file_name().expect("a name").to_str().expect("UTF-8").to_owned();
            let rebuilt_suffixes = [".index", ".timeindex", ".txnindex", ".snapshot"];
            let is_log = name.ends_with(".log") || name.ends_with(".checkpoint");
            let is_state =
                ["partition.metadata", "leader-epoch-checkpoint", "log-start-offset-checkpoint"];
            if is_log || is_state.contains(&name.as_str()) {
                assert!(!rebuilt_suffixes.iter().any(|suffix| name.ends_with(suffix)));
                found.push(path);
            }
        }
    }
    found
}

#[track_caller]
fn assert_same(root: &Path, restored: &Path) {
    let files = archived(root);
    assert!(files.len() > 50, "{}", files.len());
    for path in files {
        let relative = path.strip_prefix(root).expect("a path under the root");
        if relative == Path::new("__cluster_metadata-0/leader-epoch-checkpoint") {
            continue;
        }
        let copy =
            fs::read(restored.join(relative)).unwrap_or_else(|e| panic!("{relative:?}: {e}"));
        let original = fs::read(&path).expect("readable");
        // The metadata log gets a record that skips producer ids.
        let may_grow = relative.starts_with("__cluster_metadata-0");
        assert!(copy == original || may_grow && copy.starts_with(&original), "{relative:?}");
    }
    assert!(restored.join("meta.properties").exists());
    assert!(!restored.join("highwater-restore.json").exists());
}

#[test]
fn a_restored_directory_matches_the_original() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    let restored = work.path().join("restored");
    succeed(&["backup", text(&archive), "--data-dir", text(golden.root())]);
    succeed(&["restore", text(&archive), "--check"]);
    succeed(&["restore", text(&archive), "--data-dir", text(&restored)]);
    assert_same(golden.root(), &restored);
    // No temporary file remains, and neither the archive nor the restored directory can be
    // overwritten.
    let names = fs::read_dir(work.path()).expect("readable").count();
    assert_eq!(names, 2);
    assert!(
        fail(&["backup", text(&archive), "--data-dir", text(golden.root())]).contains("already")
    );
    assert!(
        fail(&["restore", text(&archive), "--data-dir", text(&restored)]).contains("not empty")
    );
}

#[test]
fn an_archive_is_a_standard_tar_zst_file() {
    let golden = Golden::unpack("clean-3.9", "data.tar.gz");
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    succeed(&["backup", text(&archive), "--data-dir", text(golden.root())]);
    let decoder =
        zstd::Decoder::new(fs::File::open(&archive).expect("the path exists")).expect("zstd");
    let mut tar = tar::Archive::new(decoder);
    let names: Vec<String> = tar
        .entries()
        .expect("a tar")
        .map(|entry| entry.expect("a valid entry").path().expect("a path").display().to_string())
        .collect();
    assert_eq!(names.last().expect("a non-empty archive"), "highwater-backup.json");
    assert!(names.contains(&"plain-0/00000000000000000000.log".to_owned()));
}

#[test]
fn an_oversized_manifest_is_refused_by_name() {
    use std::io::Read;

    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    let encoder = zstd::Encoder::new(fs::File::create(&archive).unwrap(), 1).unwrap();
    let mut tar = tar::Builder::new(encoder.auto_finish());
    let mut header = tar::Header::new_ustar();
    header.set_size(80 << 20);
    let zeros = std::io::repeat(0).take(80 << 20);
    tar.append_data(&mut header, "highwater-backup.json", zeros).unwrap();
    drop(tar);
    let error = fail(&["restore", text(&archive), "--check"]);
    assert!(error.contains("highwater-backup.json has more than"), "{error}");
}

#[test]
fn a_damaged_archive_is_refused_and_leaves_no_startable_directory() {
    /// The position of the first zstd frame header descriptor. Its bit 4 is unused (RFC 8878,
    /// 3.1.1.1.1.3), so flipping it is harmless.
    const FRAME_DESCRIPTOR: usize = 4;
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    succeed(&["backup", text(&archive), "--data-dir", text(golden.root())]);
    let intact = fs::read(&archive).expect("the path exists");
    let seed = 20_261_130;
    println!("seed {seed}");
    let random = SeededRandom::new(seed);
    for round in 0..12 {
        let anywhere = (random.next_u64() % intact.len() as u64) as usize;
        let at = if round == 0 { FRAME_DESCRIPTOR } else { anywhere };
        let mut bytes = intact.clone();
        let is_truncated = round % 2 == 1;
        if is_truncated {
            bytes.truncate(at);
        } else {
            bytes[at] ^= 0x10;
        }
        let damaged = work.path().join("damaged.tar.zst");
        fs::write(&damaged, &bytes).expect("the write succeeds");
        let target = work.path().join(format!("restored-{round}"));
        let restore = ["restore", text(&damaged), "--data-dir", text(&target)];
        if !is_truncated && highwater(&["restore", text(&damaged), "--check"]).status.success() {
            succeed(&restore);
            assert_same(golden.root(), &target);
            continue;
        }
        let message = fail(&restore);
        assert!(message.contains("damaged.tar.zst"), "{message}");
        assert!(!target.join("meta.properties").exists(), "byte {at}: {message}");
        fail(&["restore", text(&damaged), "--check"]);
    }
}

/// Creates a directory with 120 MiB of incompressible segments.
fn large() -> Golden {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let random = SeededRandom::new(7);
    for segment in 1..=12 {
        let path = golden.directory("plain-0").join(format!("{:020}.log", segment * 1_000));
        let mut file = fs::File::create(path).expect("a file");
        let mut noise = vec![[0; 8]; (10 << 20) / 8];
        noise.fill_with(|| random.next_u64().to_le_bytes());
        file.write_all(noise.as_flattened()).expect("the write succeeds");
    }
    golden
}

/// Starts the command and kills it after it has printed `lines` progress lines.
fn kill_after(arguments: &[&str], lines: usize) {
    let mut process = Command::new(env!("CARGO_BIN_EXE_highwater"))
        .args(arguments)
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the command starts");
    let message = BufReader::new(process.stderr.take().expect("piped"));
    let count = message.lines().take(lines).filter(Result::is_ok).count();
    assert_eq!(count, lines, "the command ended before it could be killed");
    process.kill().expect("SIGKILL");
    process.wait().expect("the process exits");
}

#[test]
fn an_interrupted_backup_or_restore_resumes() {
    let golden = large();
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    let backup = ["backup", text(&archive), "--incomplete", "--data-dir", text(golden.root())];
    kill_after(&backup, 9);
    assert!(!archive.exists());
    let partial = work.path().join("a.tar.zst.partial");
    assert!(partial.exists(), "the partial archive remains");
    let message = succeed(&backup);
    assert!(message.contains("resuming interrupted backup"), "{message}");
    assert!(archive.exists() && !partial.exists());
    let restored = work.path().join("restored");
    let restore = ["restore", text(&archive), "--incomplete", "--data-dir", text(&restored)];
    kill_after(&restore, 5);
    assert!(!restored.join("meta.properties").exists(), "a partial restore cannot start");
    succeed(&restore);
    assert_same(golden.root(), &restored);
}

#[test]
fn a_backup_does_not_resume_if_its_files_changed() {
    let golden = large();
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    let backup = ["backup", text(&archive), "--incomplete", "--data-dir", text(golden.root())];
    kill_after(&backup, 9);
    // Replace a file that the backup plan includes, as compaction would.
    fs::write(golden.directory("timed-0").join("00000000000000000000.log"), b"other")
        .expect("the write succeeds");
    let message = fail(&backup);
    assert!(message.contains("timed-0") && message.contains("--restart"), "{message}");
    succeed(&[&backup[..], &["--restart"]].concat());
    succeed(&["restore", text(&archive), "--check", "--incomplete"]);
}

/// Topic creations and deletions in metadata log order: timestamp, topic id, and the name for a
/// creation.
type History = Vec<(i64, String, Option<String>)>;

fn history(root: &Path) -> History {
    let log = root.join("__cluster_metadata-0/00000000000000000000.log");
    let dumped = highwater(&["dump", "-r", "--json", text(&log)]);
    let mut history = Vec::new();
    for line in String::from_utf8(dumped.stdout).expect("UTF-8").lines() {
        let json: serde_json::Value = serde_json::from_str(line).expect("JSON");
        let time = json["timestamp"].as_i64();
        let record = &json["value"];
        let id = || record["data"]["topicId"].as_str().expect("an id").to_owned();
        match record["type"].as_str() {
            Some("TOPIC_RECORD") => {
                let name = record["data"]["name"].as_str().expect("a name").to_owned();
                history.push((time.expect("a time"), id(), Some(name)));
            }
            Some("REMOVE_TOPIC_RECORD") => history.push((time.expect("a time"), id(), None)),
            _ => {}
        }
    }
    history
}

fn topics_at(history: &History, at: i64) -> BTreeSet<String> {
    let mut topics = BTreeMap::new();
    for (_, id, name) in history.iter().filter(|(time, ..)| *time <= at) {
        match name {
            Some(name) => topics.insert(id, name.clone()),
            None => topics.remove(id),
        };
    }
    topics.into_values().collect()
}

/// Returns the topics that have a partition directory.
fn topics_in(root: &Path) -> BTreeSet<String> {
    let names = fs::read_dir(root)
        .expect("readable")
        .map(|entry| entry.expect("a directory entry").file_name());
    let names = names.filter_map(|name| {
        let name = name.into_string().expect("UTF-8");
        let (topic, partition) = name.rsplit_once('-')?;
        partition.parse::<u32>().ok()?;
        (topic != "__cluster_metadata").then(|| topic.to_owned())
    });
    names.collect()
}

fn iso(millis: i64) -> String {
    let seconds = format!("@{}.{:03}", millis / 1000, millis % 1000);
    let message =
        Command::new("date").args(["-u", "-d", &seconds, "+%Y-%m-%dT%H:%M:%S.%3NZ"]).output();
    String::from_utf8(message.expect("date").stdout).expect("UTF-8").trim().to_owned()
}

#[test]
fn a_kafka_directory_can_be_restored_to_any_time_in_its_metadata_log() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    succeed(&["backup", text(&archive), "--data-dir", text(golden.root())]);
    let history = history(golden.root());
    let all = topics_in(golden.root());
    let times: BTreeSet<i64> = history.iter().map(|(time, ..)| *time).collect();
    assert!(times.len() > 3, "{times:?}");
    for (number, at) in times.into_iter().enumerate() {
        let restored = work.path().join(format!("restored-{number}"));
        let at_text = iso(at);
        let restore = ["restore", text(&archive), "--data-dir", text(&restored), "--at", &at_text];
        if topics_at(&history, at).contains("doomed") {
            let message = fail(&restore);
            assert!(
                message.contains("topic doomed was deleted with its records at 2026-"),
                "{message}"
            );
            assert!(message.contains("--incomplete"), "{message}");
            assert!(!restored.join("meta.properties").exists(), "a failed restore cannot start");
        }
        succeed(&[&restore[..], &["--incomplete"]].concat());
        let expected: BTreeSet<String> =
            topics_at(&history, at).intersection(&all).cloned().collect();
        assert_eq!(topics_in(&restored), expected, "as of {at_text}");
        // The leftovers of an earlier attempt, complete or partial, do not affect the result.
        let fresh = work.path().join(format!("fresh-{number}"));
        let fresh_restore = ["restore", text(&archive), "--data-dir", text(&fresh), "--at"];
        succeed(&[&fresh_restore[..], &[&at_text, "--incomplete"]].concat());
        let relative = |root: &Path| -> Vec<(PathBuf, Vec<u8>)> {
            let mut files = archived(root);
            files.sort();
            // Each restore ends the metadata log with a random skip of ids.
            let is_metadata = |path: &PathBuf| {
                path.starts_with(root.join("__cluster_metadata-0"))
                    && path.extension() == Some("log".as_ref())
            };
            let last_metadata = files.iter().rposition(is_metadata).expect("a metadata segment");
            files.remove(last_metadata);
            let read = |path: PathBuf| {
                let bytes = fs::read(&path).expect("readable");
                (path.strip_prefix(root).expect("a path under the root").to_owned(), bytes)
            };
            files.into_iter().map(read).collect()
        };
        assert!(relative(&restored) == relative(&fresh), "as of {at_text}");
        succeed(&["dump", "--verify", text(&restored)]);
        succeed(&["check", WITH_ACLS, text(&restored)]);
    }
    let restored = work.path().join("early");
    let early = ["restore", text(&archive), "--data-dir", text(&restored), "--at", "2020-01-01"];
    let message = fail(&early);
    assert!(message.contains("covers 2026-"), "{message}");
    let message = fail(&[&early[..5], &["2100-01-01"]].concat());
    assert!(message.contains("after the archive's snapshot time"), "{message}");
}

#[test]
fn directories_are_archived_together_or_not_at_all() {
    let golden = Golden::unpack("clean-4.4", "data.tar.gz");
    let work = TempDir::new().expect("a directory");
    let second = work.path().join("second");
    let archive = work.path().join("a.tar.zst");
    // Move two partitions to a second log directory by hand, as an operator might.
    fs::create_dir(&second).expect("a directory");
    let identity =
        fs::read_to_string(golden.directory("meta.properties")).expect("the path exists");
    let lines = identity.lines().map(|line| match line.starts_with("directory.id=") {
        true => "directory.id=AAAAAAAAAAAAAAAAAAAAZg",
        false => line,
    });
    let lines: Vec<&str> = lines.collect();
    fs::write(second.join("meta.properties"), lines.join("\n")).expect("the write succeeds");
    for name in ["plain-0", "three-1"] {
        fs::rename(golden.directory(name), second.join(name)).expect("the rename succeeds");
    }
    let first = text(golden.root());
    let second = text(&second);
    let message = fail(&["backup", text(&archive), "--data-dir", second]);
    assert!(
        message.contains("__cluster_metadata-0") && message.contains("--data-dir"),
        "{message}"
    );
    succeed(&["backup", text(&archive), "--data-dir", second, "--data-dir", first]);
    let a = work.path().join("a");
    let b = work.path().join("b");
    let message = fail(&["restore", text(&archive), "--data-dir", text(&a)]);
    assert!(message.contains("2 log directories but 1"), "{message}");
    succeed(&["restore", text(&archive), "--data-dir", text(&a), "--data-dir", text(&b)]);
    assert_same(golden.root(), &b);
    for name in ["plain-0", "three-1"] {
        let log = format!("{name}/00000000000000000000.log");
        let read = |root: &Path| fs::read(root.join(&log)).expect("the path exists");
        assert_eq!(read(&a), read(Path::new(second)));
        assert!(!b.join(name).exists());
    }
    succeed(&["check", WITH_ACLS, text(&a), text(&b)]);
}

#[test]
fn a_kafka_node_with_a_separate_metadata_log_dir_is_backed_up_and_restored() {
    let golden = golden::unpack("metadata-alone-4.4", "data.tar.gz");
    let found = ["m", "a", "b"].map(|name| golden.path().join(name));
    let work = TempDir::new().expect("a directory");
    let archive = work.path().join("a.tar.zst");
    let restored = ["m", "a", "b"];
    let restored = restored.map(|name| work.path().join(name));
    let named = |paths: &[PathBuf; 3]| -> Vec<String> {
        paths.iter().flat_map(|path| ["--data-dir".to_owned(), text(path).to_owned()]).collect()
    };
    for (verb, paths) in [("backup", &found), ("restore", &restored)] {
        let named = named(paths);
        let named: Vec<&str> = named.iter().map(String::as_str).collect();
        succeed(&[&[verb, text(&archive)][..], &named].concat());
    }
    for [m, a, b] in [&found, &restored] {
        let checked = highwater(&["check", WITH_ACLS, text(m), text(a), text(b)]);
        let message = String::from_utf8(checked.stdout).expect("UTF-8");
        assert!(checked.status.success(), "{message}");
        assert!(message.contains("2 topics with 5 partitions, 2007 offsets"), "{message}");
        assert!(message.contains("4 SCRAM credentials"), "{message}");
        for (path, holds) in
            [(m, "only the metadata log"), (a, "3 partitions"), (b, "2 partitions")]
        {
            let mut lines =
                message.lines().filter(|line| line.starts_with(&format!("{}: ", text(path))));
            assert!(lines.next().is_some_and(|line| line.contains(holds)), "{message}");
        }
        succeed(&["dump", "--verify", text(m), text(a), text(b)]);
    }
}
