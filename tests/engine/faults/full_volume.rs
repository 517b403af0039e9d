//! Tests on a real full file system: a small tmpfs in a private mount namespace and, where
//! available, a small ext4 on a loop device. The test re-executes itself inside each.

use std::path::{Path, PathBuf};
use std::process::Command;

use highwater_broker::{Acks, PartitionAppendError, ProduceError};
use highwater_log::AppendError;
use tempfile::TempDir;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now};
use crate::support::isolation::current_test;

/// Passes the mount point to the child process.
const VOLUME: &str = "HIGHWATER_FULL_VOLUME";
/// Set this variable to let the test pass on a machine where no volume can be mounted.
const ALLOW_SKIP: &str = "HIGHWATER_WITHOUT_FULL_VOLUME";
const VOLUME_BYTES: usize = 12 << 20;

/// The name, `unshare` flags and mount command of each kind of volume. In the command, `$0` is the
/// test binary and `$1` the mount point.
const MOUNT_METHODS: [(&str, &[&str], &str); 3] = [
    ("tmpfs", &["-rm"], "mount -t tmpfs -o size=12m none \"$1\""),
    ("tmpfs as root", &["-m"], "mount -t tmpfs -o size=12m none \"$1\""),
    (
        "ext4 on a loop device",
        &["-m"],
        "truncate -s 12M \"$1.img\" && mkfs.ext4 -q -F \"$1.img\" && mount -o loop \"$1.img\" \"$1\"",
    ),
];

#[test]
fn a_broker_on_a_full_volume_recovers_when_space_is_freed() {
    if let Some(volume) = std::env::var_os(VOLUME) {
        return run_on_volume(volume.into());
    }
    let mut tested = Vec::new();
    for (name, flags, mount) in MOUNT_METHODS {
        // Do not test tmpfs twice when running as root.
        if name == "tmpfs as root" && tested.contains(&"tmpfs") {
            continue;
        }
        if !run(flags, mount, "true").status.success() {
            println!("no {name} on this machine");
            continue;
        }
        let test = format!("exec \"$0\" --exact {} --nocapture", current_test());
        let output = run(flags, mount, &test);
        let stdout = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {stdout}{errors}");
        assert!(stdout.contains("the volume was full"), "{name} was not tried: {stdout}");
        println!("tried on {name}");
        tested.push(name);
    }
    let accepted = std::env::var_os(ALLOW_SKIP).is_some();
    assert!(
        !tested.is_empty() || accepted,
        "cannot mount a small volume; set {ALLOW_SKIP} to accept"
    );
}

/// Runs a shell command in a namespace where the volume is mounted.
fn run(flags: &[&str], mount: &str, then: &str) -> std::process::Output {
    let directory = TempDir::new().unwrap();
    let at = directory.path().join("volume");
    std::fs::create_dir(&at).unwrap();
    let script = format!("{mount} >&2 && {then}");
    let mut command = Command::new("unshare");
    command.args(flags).args(["sh", "-c", &script]).arg(std::env::current_exe().unwrap()).arg(&at);
    command.env(VOLUME, &at).output().unwrap_or_else(|error| panic!("unshare: {error}"))
}

/// The part of the test that runs in the child process, where `volume` is mounted.
#[tokio::main]
async fn run_on_volume(volume: PathBuf) {
    let node = Node { directories: TempDir::new_in(&volume).unwrap().into(), ..Node::new() };
    let broker_run = node.start();
    broker_run.create("t", 1, &[]);
    let kept = broker_run.send_value("t", "kept").await;
    fill(&broker_run, "ballast").await;
    println!("the volume was full");
    assert_eq!(
        broker_run.values("t", 0, 0).await,
        [(kept.get(), "kept".into())],
        "reads still work"
    );
    assert!(!broker_run.is_offline() && !broker_run.shutdown.is_requested());
    // Freeing space takes a metadata change, which must succeed on a full disk too.
    broker_run.delete("ballast");
    broker_run.broker.background.run_due_jobs();
    let next = send_when_space_is_free(&broker_run).await;
    assert_eq!(next, kept.plus(1), "rejected records consume no offset");
    broker_run.stop().await;

    let broker_run = node.start();
    assert_eq!(broker_run.values("t", 0, 0).await.len(), 2);
    fill(&broker_run, "more").await;
    broker_run.crash().await;
    start_on_full_volume(&node, &volume).await;
}

/// Fills the space that a killed broker left free, then restarts the broker.
async fn start_on_full_volume(node: &Node, volume: &Path) {
    let filler = volume.join("filler");
    let full = std::fs::write(&filler, vec![1; VOLUME_BYTES]);
    assert!(full.is_err(), "the volume is smaller than that");
    match node.try_open() {
        Ok(broker_run) => {
            assert_eq!(broker_run.values("t", 0, 0).await.len(), 2);
            broker_run.crash().await;
        }
        Err(error) => println!("refused: {error}"),
    }
    std::fs::remove_file(filler).unwrap();
    let broker_run = node.start();
    broker_run.delete("more");
    broker_run.broker.background.run_due_jobs();
    send_when_space_is_free(&broker_run).await;
    assert_eq!(broker_run.values("t", 0, 0).await.len(), 3);
    broker_run.stop().await;
    node.check();
}

/// Produces until even a small record is rejected for lack of space.
async fn fill(broker_run: &BrokerRun, topic: &str) {
    broker_run.create(topic, 1, &[("segment.bytes", "2000000"), ("file.delete.delay.ms", "0")]);
    for bytes in [500_000, 20_000, 500] {
        let records = batch(&[(&vec![b'v'; bytes], now())], None);
        let mut sent = 0;
        while is_accepted(broker_run, topic, &records).await {
            sent += bytes;
            assert!(sent < 2 * VOLUME_BYTES, "the volume never fills up");
        }
    }
}

async fn is_accepted(broker_run: &BrokerRun, topic: &str, records: &[u8]) -> bool {
    match broker_run.send(topic, 0, Acks::All, records).await {
        Ok(_) => true,
        Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => false,
        Err(other) => panic!("{other:?}"),
    }
}

/// Retries a produce until the deleted topic's files have been removed in the background.
async fn send_when_space_is_free(broker_run: &BrokerRun) -> highwater_types::Offset {
    let records = batch(&[(b"again", now())], None);
    loop {
        match broker_run.send("t", 0, Acks::All, &records).await {
            Ok(appended) => return appended.base_offset,
            Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => {
                broker_run.broker.background.run_due_jobs();
            }
            Err(other) => panic!("{other:?}"),
        }
    }
}
