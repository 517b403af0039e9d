//! The files that hold SCRAM keys: who may read them, and which of them a deletion keeps.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;

use highwater_app::StartArgs;
use highwater_env::{Clock, Disk, Env, ManualClock};
use highwater_metadata::log as metadata_log;
use highwater_metadata::log::rewind::rewind;

use super::FLAGS;
use super::client::*;
use super::users::{alter, names, start_at, upsertion};
use crate::support::settings::parse_settings;

const METADATA: &str = "__cluster_metadata-0";
const SNAPSHOT_BYTES: &str = "metadata.log.max.record.bytes.between.snapshots";

fn user(name: &str) -> Scram<'_> {
    Scram { mechanism: SHA_256, user: name, password: "secret" }
}

/// The permission bits of each file whose name contains `part`.
fn modes(directory: &Path, part: &str) -> Vec<u32> {
    let entries = std::fs::read_dir(directory).unwrap().map(Result::unwrap);
    let named = entries.filter(|entry| entry.file_name().to_str().unwrap().contains(part));
    named.map(|entry| entry.metadata().unwrap().permissions().mode() & 0o777).collect()
}

/// `path` and everything below it, if users outside its group have any access to it.
fn open_to_others(path: &Path) -> Vec<std::path::PathBuf> {
    let entries = std::fs::read_dir(path).into_iter().flatten().map(Result::unwrap);
    let mut open = Vec::from_iter(entries.flat_map(|entry| open_to_others(&entry.path())));
    let metadata = path.metadata().unwrap();
    if metadata.permissions().mode() & 0o007 != 0 && metadata.len() > 0 {
        open.push(path.to_owned());
    }
    open
}

/// Runs a command with the umask 022.
pub(super) fn highwater(directory: &Path, arguments: &str) -> String {
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &format!("umask 022; \"$0\" {arguments}"), env!("CARGO_BIN_EXE_highwater")]);
    let output = shell.current_dir(directory).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn other_users_cannot_read_the_metadata_log_its_backup_or_its_torn_tail() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let broker = start_at(&data, &[]).await;
    let users = ["a", "b"].map(|name| upsertion(user(name)));
    assert_eq!(alter(broker.addresses(), &[], users.into()).await, [0, 0]);
    assert_eq!(alter(broker.addresses(), &["a"], vec![]).await, [0]);
    highwater(root.path(), "backup archive --data-dir data");
    broker.stop().await.unwrap();
    highwater(root.path(), "restore archive --data-dir restored");
    assert_eq!(modes(root.path(), "archive"), [0o600]);
    let restored = root.path().join("restored");
    let exposed = [open_to_others(&data), open_to_others(&restored)].concat();
    assert!(exposed.is_empty(), "{exposed:?}");
    for part in [".log", ".checkpoint"] {
        let [mut own, mut copies] =
            [&data, &restored].map(|root| modes(&root.join(METADATA), part));
        own.dedup();
        copies.dedup();
        assert!(matches!(own[..], [mode] if mode & 0o007 == 0), "{part}: {own:?}");
        assert_eq!(copies, [0o640], "{part}");
    }

    let segment = restored.join(METADATA).join("00000000000000000000.log");
    std::fs::write(&segment, [std::fs::read(&segment).unwrap(), b"torn".into()].concat()).unwrap();
    start_at(&restored, &[]).await.stop().await.unwrap();
    assert!(matches!(modes(&restored, "highwater-cut.")[..], [mode] if mode & 0o007 == 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn deleting_users_gives_kafka_a_snapshot_and_keeps_the_history() {
    let root = tempfile::tempdir().unwrap();
    // The log starts from a snapshot, which must stay too.
    let broker = start_at(root.path(), &[(SNAPSHOT_BYTES, "1")]).await;
    let users = ["a", "b", "c", "d"].map(|name| upsertion(user(name)));
    assert_eq!(alter(broker.addresses(), &[], users.into()).await, [0; 4]);
    broker.stop().await.unwrap();

    let clock = Arc::new(ManualClock::with_timers(Env::system().clock.wall()));
    let env = Env { clock: Arc::<ManualClock>::clone(&clock), ..Env::system() };
    let data = [("log.dirs", root.path().to_str().unwrap())];
    let settings = parse_settings(&[&FLAGS[..], &data].concat());
    let broker = highwater_app::start(StartArgs { env, settings }).await.unwrap();
    let before = clock.wall();
    let log = root.path().join(METADATA);
    for name in ["a", "b", "c"] {
        clock.advance_ms(1_000);
        assert_eq!(alter(broker.addresses(), &[name], vec![]).await, [0]);
        assert!(!metadata_log::load(&Disk, &log, "").unwrap().misleads_kafka);
        assert_eq!(modes(&log, ".checkpoint").len(), 2);
    }
    broker.stop().await.unwrap();

    std::fs::remove_file(root.path().join(".kafka_cleanshutdown")).unwrap();
    std::fs::remove_file(log.join("highwater-synced-offset")).unwrap();
    rewind(&Disk, &log, "", before).unwrap();
    let broker = start_at(root.path(), &[]).await;
    assert_eq!(names(broker.addresses()).await, ["a", "b", "c", "d"]);
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_not_appended_to_a_segment_that_others_can_read() {
    let root = tempfile::tempdir().unwrap();
    start_at(root.path(), &[]).await.stop().await.unwrap();
    let log = root.path().join(METADATA);
    let readable = std::fs::Permissions::from_mode(0o644);
    std::fs::set_permissions(log.join(format!("{:020}.log", 0)), readable).unwrap();
    let broker = start_at(root.path(), &[]).await;
    assert_eq!(alter(broker.addresses(), &[], vec![upsertion(user("a"))]).await, [0]);
    assert_eq!(modes(&log, ".log"), [0o640]);
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn frequent_deletions_do_not_let_the_log_grow_without_limit() {
    let root = tempfile::tempdir().unwrap();
    let broker = start_at(root.path(), &[(SNAPSHOT_BYTES, "2000")]).await;
    let created = upsertion(user("a"));
    for _ in 0..30 {
        assert_eq!(alter(broker.addresses(), &[], vec![created.clone()]).await, [0]);
        assert_eq!(alter(broker.addresses(), &["a"], vec![]).await, [0]);
    }
    broker.stop().await.unwrap();
    let loaded = metadata_log::load(&Disk, &root.path().join(METADATA), "").unwrap();
    assert!(loaded.active.unwrap().good_bytes < 4_000);
    assert_eq!(modes(&root.path().join(METADATA), ".log").len(), 1);
}
