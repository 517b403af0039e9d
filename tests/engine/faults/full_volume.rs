//! Tests on a real full file system: a small tmpfs in a private mount namespace and, where
//! available, a small ext4 on a loop device. The test re-executes itself inside each.

use std::path::{Path, PathBuf};
use std::process::Command;

use highwater::broker::{Acks, PartitionAppendError, ProduceError};
use highwater::log::AppendError;
use tempfile::TempDir;

use crate::support::batches::batch;
use crate::support::broker::{BrokerRun, Node, now};
use crate::support::isolation::current_test;

/// Passes the mount point to the child process.
const VOLUME: &str = "HIGHWATER_FULL_VOLUME";
/// Set this variable to let the test pass on a machine where no volume can be mounted.
const WITHOUT: &str = "HIGHWATER_WITHOUT_FULL_VOLUME";
const VOLUME_BYTES: usize = 12 << 20;

/// The name, `unshare` flags and mount command of each kind of volume. In the command, `$0` is the
/// test binary and `$1` the mount point.
const WAYS: [(&str, &[&str], &str); 3] = [
    ("tmpfs", &["-rm"], "mount -t tmpfs -o size=12m none \"$1\""),
    ("tmpfs as root", &["-m"], "mount -t tmpfs -o size=12m none \"$1\""),
    (
        "ext4 on a loop device",
        &["-m"],
        "truncate -s 12M \"$1.img\" && mkfs.ext4 -q -F \"$1.img\" && mount -o loop \"$1.img\" \"$1\"",
    ),
];

#[test]
fn a_broker_on_a_full_volume_waits_for_room() {
    if let Some(volume) = std::env::var_os(VOLUME) {
        return run_on_volume(volume.into());
    }
    let mut had = Vec::new();
    for (name, flags, mount) in WAYS {
        // Do not test tmpfs twice when running as root.
        if name == "tmpfs as root" && had.contains(&"tmpfs") {
            continue;
        }
        if !run(flags, mount, "true").status.success() {
            println!("no {name} on this machine");
            continue;
        }
        let test = format!("exec \"$0\" --exact {} --nocapture", current_test());
        let output = run(flags, mount, &test);
        let said = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{name}: {said}{errors}");
        assert!(said.contains("the volume was full"), "{name} was not tried: {said}");
        println!("tried on {name}");
        had.push(name);
    }
    let accepted = std::env::var_os(WITHOUT).is_some();
    assert!(!had.is_empty() || accepted, "cannot mount a small volume; set {WITHOUT} to accept");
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
    let life = node.start();
    life.create("t", 1, &[]);
    let kept = life.send_value("t", "kept").await;
    fill(&life, "ballast").await;
    println!("the volume was full");
    assert_eq!(life.values("t", 0, 0).await, [(kept.get(), "kept".into())], "reads still work");
    assert!(!life.is_offline() && !life.shutdown.is_requested());
    // Freeing space takes a metadata change, which must succeed on a full disk too.
    life.delete("ballast");
    life.broker.run_due_jobs();
    let next = sent_once_there_is_room(&life).await;
    assert_eq!(next, kept.plus(1), "rejected records consume no offset");
    life.stop().await;

    let life = node.start();
    assert_eq!(life.values("t", 0, 0).await.len(), 2);
    fill(&life, "more").await;
    life.crash().await;
    start_without_room(&node, &volume).await;
}

/// Fills the space that a killed broker left free, then restarts the broker.
async fn start_without_room(node: &Node, volume: &Path) {
    let filler = volume.join("filler");
    let full = std::fs::write(&filler, vec![1; VOLUME_BYTES]);
    assert!(full.is_err(), "the volume is smaller than that");
    match node.try_open() {
        Ok(life) => {
            assert_eq!(life.values("t", 0, 0).await.len(), 2);
            life.crash().await;
        }
        Err(error) => println!("refused: {error}"),
    }
    std::fs::remove_file(filler).unwrap();
    let life = node.start();
    life.delete("more");
    life.broker.run_due_jobs();
    sent_once_there_is_room(&life).await;
    assert_eq!(life.values("t", 0, 0).await.len(), 3);
    life.stop().await;
    node.check();
}

/// Produces until even a small record is rejected for lack of space.
async fn fill(life: &BrokerRun, topic: &str) {
    life.create(topic, 1, &[("segment.bytes", "2000000"), ("file.delete.delay.ms", "0")]);
    for bytes in [500_000, 20_000, 500] {
        let records = batch(&[(&vec![b'v'; bytes], now())], None);
        let mut sent = 0;
        while is_taken(life, topic, &records).await {
            sent += bytes;
            assert!(sent < 2 * VOLUME_BYTES, "the volume never fills up");
        }
    }
}

async fn is_taken(life: &BrokerRun, topic: &str, records: &[u8]) -> bool {
    match life.send(topic, 0, Acks::All, records).await {
        Ok(_) => true,
        Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => false,
        Err(other) => panic!("{other:?}"),
    }
}

/// Retries a produce until the deleted topic's files have been removed in the background.
async fn sent_once_there_is_room(life: &BrokerRun) -> highwater::types::Offset {
    let records = batch(&[(b"again", now())], None);
    loop {
        match life.send("t", 0, Acks::All, &records).await {
            Ok(appended) => return appended.base_offset,
            Err(ProduceError::Append(PartitionAppendError::Log(AppendError::NoRoom(_)))) => {
                life.broker.run_due_jobs();
            }
            Err(other) => panic!("{other:?}"),
        }
    }
}
