//! An operator's commands and mistakes, at inconvenient moments.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::thread::{self, JoinHandle};

use highwater_app::cluster::Network;
use highwater_cli::CommandLine;

use super::stage::Stage;
use crate::client::admin;
use crate::cluster::brokers::{STORE_URL, WAL_STORE_URL};
use crate::cluster::calls::{Call, Object};
use crate::cluster::gates::{Refusal, Scope, Service, Trouble};
use crate::cluster::process::Ending;
use crate::cluster::start_misconfigured;
use crate::cluster::traps::{Catch, TrapId};
use crate::cluster::writers::{COMPACTED, PLAIN};
use crate::support::scheduling::decode;

const MARKER: &str = "bucket/cluster/cluster";

/// The output of a command, or its error.
type Outcome = Result<String, String>;

/// etcd is lost while the store has two newest entries of the metadata, of which one was committed.
pub fn lost_etcd(stage: &mut Stage<'_>) -> Option<()> {
    let entry = Call::Put(Object::MetadataEntry);
    stage.restart_up_to(stage.first, entry, Catch::FirstResponse)?;
    stage.crash(stage.first);
    stage.expect_no_unused_wal();
    for node in 1..=stage.brokers().count {
        stage.brokers().end(node, Ending::Kill);
    }
    stage.settle();
    let state = stage.outside.etcd.get("state").unwrap();
    stage.outside.etcd.restore(&Default::default());

    let recover = |stage: &Stage<'_>| start(stage, "recover --brokers-are-stopped").join().unwrap();
    if let Err(refusal) = recover(stage) {
        assert!(refusal.contains("was committed"), "{refusal}");
        let entries = stage.outside.store.keys("bucket/cluster/meta/");
        let is_head = |key: &&String| state.contains(key.rsplit('/').next().unwrap());
        let uncommitted = entries.iter().rev().find(|key| !is_head(key)).unwrap();
        stage.outside.store.with_objects(|objects| objects.remove(uncommitted));
        recover(stage).unwrap();
    }
    Some(())
}

/// The summary that an export begins with is replaced, and deleted with its log objects.
pub fn export_during_a_summary(stage: &mut Stage<'_>) -> Option<()> {
    let survivor = stage.controller;
    for node in (1..=stage.brokers().count).filter(|node| *node != survivor) {
        stage.brokers().end(node, Ending::Stop);
    }
    stage.settle();
    stage.until_written(10)?;
    let promised = stage.promises()[&PLAIN].end;
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("export");
    let summary = trap_command(stage, Call::Read(Object::Summary));
    let export = start(stage, &format!("export {}", directory.display()));
    let outcome = overtake(stage, summary, export, |stage| stage.until_written(30))?;
    outcome.expect("an export of a quiet cluster");
    assert!(exported_end(&directory) >= promised, "the export lacks some of {promised} records");
    Some(())
}

/// The leader learns of an export only by confirming later records. It then replaces its summary,
/// and dies before the export reads its log.
pub fn export_of_running_brokers(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    stage.until_written(10)?;
    stage.pause_writers(true);
    stage.pass(500);
    let views = stage.trap_all(stage.first, Call::ReadAllKeys);
    let parent = tempfile::tempdir().unwrap();
    let directory = parent.path().join("export");
    let metadata = trap_command(stage, Call::Read(Object::MetadataEntry));
    let promised = stage.promises()[&PLAIN].end;
    let export = start(stage, &format!("export {}", directory.display()));
    let has_begun = stage.until(|stage| stage.outside.etcd.get("export").is_some());
    stage.pass(100);
    let key = stage.outside.etcd.get("export");
    stage.pause_writers(false);
    stage.until_written(1);
    stage.open(views);
    let mut is_first_attempt = false;
    let outcome = overtake(stage, metadata, export, |stage| {
        is_first_attempt = stage.outside.etcd.get("export") == key;
        stage.until_written(30)?;
        stage.crash(stage.first);
        stage.pass(3_000);
        Some(())
    })?;
    outcome.expect("an export of running brokers");
    has_begun.filter(|()| is_first_attempt)?;
    assert_eq!(exported_end(&directory), promised, "the end of the exported log");
    Some(())
}

/// The end of the records of [`PLAIN`], which must be contiguous.
fn exported_end(directory: &Path) -> i64 {
    let log = directory.join(format!("{}-{}", PLAIN.topic, PLAIN.index));
    let mut files = Vec::from_iter(fs::read_dir(log).unwrap().map(|entry| entry.unwrap().path()));
    files.retain(|path| path.extension().is_some_and(|extension| extension == "log"));
    files.sort();
    let records = files.iter().flat_map(|path| decode(&fs::read(path).unwrap()).0);
    records.fold(0, |end, record| {
        assert_eq!(record.offset, end, "an offset in the export");
        end + 1
    })
}

/// A command that has begun its work waits out an outage of either service.
pub fn export_through_an_outage(stage: &mut Stage<'_>) -> Option<()> {
    let survivor = stage.controller;
    // Beside one broker, only this delay keeps the segments that the cleaner replaces meanwhile.
    set_delete_delay(stage, "60000")?;
    for node in (1..=stage.brokers().count).filter(|node| *node != survivor) {
        stage.brokers().end(node, Ending::Stop);
    }
    stage.pause_writers(true);
    stage.settle();
    let parent = tempfile::tempdir().unwrap();
    let sender = Some(stage.outside.gates.next_process());
    let trouble = |stage: &Stage<'_>, service, duration_ms| {
        let scope = Scope { sender, service: Some(service) };
        stage.outside.gates.trouble(scope, Trouble::Refuse(Refusal::Throttled), duration_ms);
    };
    let summary = trap_command(stage, Call::Read(Object::Summary));
    trouble(stage, Service::Store, 15_000);
    let export = start(stage, &format!("export {}", parent.path().join("export").display()));
    stage.skip(15_000);
    let is_caught = stage.until_caught(summary);
    trouble(stage, Service::Etcd, 5_000);
    stage.open(summary);
    stage.skip(5_000);
    let outcome = export.join().unwrap();
    assert!(outcome.is_ok(), "{outcome:?}");
    set_delete_delay(stage, "0").and(is_caught)
}

fn set_delete_delay(stage: &mut Stage<'_>, delay_ms: &str) -> Option<()> {
    let configs = admin::configs(&[("file.delete.delay.ms", delay_ms)]);
    [PLAIN, COMPACTED]
        .iter()
        .try_for_each(|at| stage.retry(|node| admin::alter_configs(node, at.topic, &configs)))
}

/// A check reports no damage although the log that it reads is adopted and deleted meanwhile.
pub fn check_during_a_handover(stage: &mut Stage<'_>) -> Option<()> {
    stage.gather(stage.first)?;
    let summary = trap_command(stage, Call::Read(Object::Summary));
    let check = start(stage, "check");
    let outcome = overtake(stage, summary, check, |stage| {
        stage.crash(stage.first);
        stage.expect_no_unused_wal();
        Some(())
    })?;
    let is_overtaken = |error: &String| error.contains("changes faster than it can be read");
    assert!(outcome.as_ref().err().is_none_or(is_overtaken), "{outcome:?}");
    Some(())
}

/// A new cluster is refused on the store of another that has lost its marker.
pub fn newcomer_without_the_marker(stage: &mut Stage<'_>) -> Option<()> {
    let marker = stage.outside.store.with_objects(|objects| objects.remove(MARKER)).unwrap();
    start_misconfigured(stage.world, "highwater.etcd.prefix", "/other");
    let restore = |objects: &mut BTreeMap<_, _>| objects.insert(MARKER.to_owned(), marker.clone());
    let replaced = stage.outside.store.with_objects(restore);
    assert!(replaced.is_none_or(|found| found == marker), "the newcomer has claimed the store");
    Some(())
}

/// For the next command.
fn trap_command(stage: &Stage<'_>, call: Call) -> TrapId {
    stage.trap(Some(stage.outside.gates.next_process()), call, Catch::FirstRequest)
}

/// Lets `change` happen while the command is in its trap, and the command finish without writers.
fn overtake(
    stage: &mut Stage<'_>,
    trap: TrapId,
    command: JoinHandle<Outcome>,
    change: impl FnOnce(&mut Stage<'_>) -> Option<()>,
) -> Option<Outcome> {
    let is_overtaken = stage.until_caught(trap).and_then(|()| change(stage));
    stage.pause_writers(true);
    stage.pass(500);
    stage.open(trap);
    let outcome = command.join().unwrap();
    is_overtaken.map(|()| outcome)
}

/// Starts `highwater cluster WORDS`.
fn start(stage: &Stage<'_>, words: &str) -> JoinHandle<Outcome> {
    let (process, clock) = stage.outside.gates.add_process();
    let front = stage.outside.front(process);
    let location =
        format!("--set highwater.store={STORE_URL} --set highwater.etcd={}", front.url());
    let words =
        format!("highwater cluster {words} {location} --set highwater.wal.store={WAL_STORE_URL}");
    thread::spawn(move || {
        let network = Network { clock, s3_endpoint: Some(front.url()), ..Network::default() };
        let command = CommandLine::try_parse_from(&Vec::from_iter(words.split(' '))).unwrap();
        let mut out = Vec::new();
        let result = command.command.unwrap().run_in_network(&network, &mut out);
        let out = String::from_utf8(out).unwrap();
        result.map_err(|error| format!("{out}{error}")).map(|()| out)
    })
}
