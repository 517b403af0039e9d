//! `mirror copy`, and test brokers that start from a directory.

use std::time::Duration;

use highwater::testing::{Fault, TestBroker};
use highwater_cli::CommandError;
use tempfile::TempDir;

use super::contents::{Contents, commits, list_offset};
use super::node::{Node, TIMEOUT, run, wait_for, write_file};
use crate::support::contents::snapshot_directory;
use crate::support::golden;
use crate::support::raw::Connection;

fn copy(source: &Node, options: &str, to: &TempDir) -> Result<String, CommandError> {
    let file = write_file(source.files.path(), source.bootstrap_servers(), "");
    let [file, to] = [file.display(), to.path().display()];
    run(&format!("mirror copy --mirror-config {file} --data-dir {to} {options}"))
}

fn start_on_copy(source: &Node, options: &str) -> Node {
    let directory = TempDir::new().unwrap();
    copy(source, options, &directory).unwrap();
    Node::start_on(directory, TempDir::new().unwrap(), &[])
}

fn connect(broker: &TestBroker) -> Connection {
    Connection::open(broker.bootstrap_servers(), TIMEOUT).unwrap()
}

#[test]
fn a_copy_has_everything_and_a_test_broker_leaves_it_unchanged() {
    let source = Node::with_topic();
    source.produce("t", &["a", "b"]);
    source.commit("g", "t", (1, 0, "metadata"));
    let directory = TempDir::new().unwrap();
    assert!(copy(&source, "", &directory).unwrap().starts_with("Copied 1 topic to "));
    let before = snapshot_directory(directory.path());
    for _ in 0..2 {
        let broker = TestBroker::builder().from_dir(directory.path()).start().unwrap();
        broker.advance_clock(Duration::from_secs(365 * 86_400));
        let expected = source.contents().without("retention.ms").without("durability");
        let contents =
            || Contents::read(&mut connect(&broker)).without("retention.ms").without("durability");
        wait_for(|| contents().difference_from(&expected), Option::is_none);
        let batch = crate::support::batches::one(1, 1_700_000_000_000);
        assert_eq!(connect(&broker).produce("t", batch).unwrap().base_offset, 2);
    }
    assert!(before == snapshot_directory(directory.path()));
}

#[test]
fn from_becomes_the_log_start_offset_except_in_compacted_topics() {
    let source = Node::with_topic();
    source.run("topic create compacted --set cleanup.policy=compact");
    for topic in ["t", "compacted"] {
        source.produce(topic, &["a=1"]);
        source.produce(topic, &["b=1", "c=1", "d=1"]);
    }
    for (from, start) in
        [("2", 2), ("-1", 3), ("end", 4), ("4", 4), ("1h", 0), ("2100-01-01T00:00:00Z", 4)]
    {
        let copy = start_on_copy(&source, &format!("--from {from}"));
        assert_eq!(list_offset(&mut copy.connect(), "t", 0, -2, 0), start, "{from}");
        assert_eq!(copy.values("t"), source.values("t")[start as usize..]);
        assert_eq!(copy.values("compacted").len(), 4);
        assert_eq!(copy.produce("t", &["new"]), 4);
    }
    let error = copy(&source, "--from 20260501", &TempDir::new().unwrap()).unwrap_err();
    assert!(error.to_string().contains("20260501 is an offset beyond"), "{error}");
}

#[test]
fn a_copy_aborts_what_is_open_and_takes_all_that_kafka_has_written() {
    let source = Node::of_fixture("clean-4.4", &[]);
    let copy = start_on_copy(&source, "");
    let comparable = |node: &Node| {
        node.contents().without("retention.ms").without("txn-open-0").without("compact")
    };
    wait_for(|| comparable(&copy).difference_from(&comparable(&source)), Option::is_none);
    let [stable, end] =
        [1, 0].map(|level| list_offset(&mut copy.connect(), "txn-open", 0, -1, level));
    assert_eq!(stable, end);
}

#[test]
fn a_copy_needs_an_empty_directory_and_leaves_it_empty_if_it_fails() {
    let source = Node::start(&[]);
    let directory = TempDir::new().unwrap();
    let error = copy(&source, "", &directory).unwrap_err().to_string();
    assert!(error.contains("selects no topic"), "{error}");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 0);
    let own = directory.path().join("notes.txt");
    std::fs::write(&own, "mine").unwrap();
    assert!(copy(&source, "", &directory).unwrap_err().to_string().contains("is not empty"));
    assert!(own.exists());
}

#[test]
fn a_test_broker_starts_from_an_old_directory_of_kafka_with_its_records_and_offsets() {
    let directory = golden::unpack("clean-4.4", "data.tar.gz");
    let broker = TestBroker::builder().from_dir(directory.path()).start().unwrap();
    broker.advance_clock(Duration::from_secs(365 * 86_400));
    broker.internals().unwrap().background.run_due_jobs();
    assert_eq!(list_offset(&mut connect(&broker), "plain", 0, -2, 0), 0);
    let offsets = wait_for(|| commits(&mut connect(&broker), "g-simple"), Option::is_some);
    assert_eq!(offsets.unwrap()[&("offsets".to_owned(), 3)].metadata, "by admin");
}

#[test]
fn a_test_broker_with_an_authorizer_enforces_the_acls_of_its_directory() {
    let directory = golden::unpack("clean-4.4", "data.tar.gz");
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let builder = TestBroker::builder().from_dir(directory.path());
    let broker = builder.set("authorizer.class.name", authorizer).start().unwrap();
    let created = run(&format!("topic create new --broker {}", broker.bootstrap_servers()));
    assert!(created.unwrap_err().to_string().contains("acl explain"));
}

#[test]
fn a_test_broker_refuses_a_directory_that_is_in_use_or_of_no_node() {
    let running = Node::with_topic();
    for (directory, cause) in
        [(running.data_dir(), "lock"), (running.files.path(), "no metadata log")]
    {
        let error = TestBroker::builder().from_dir(directory).start().unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_test_broker_refuses_a_copy_that_has_not_finished() {
    let source = Node::with_topic();
    source.produce("t", &["a"]);
    let held = source.inject(Fault::delay(TIMEOUT).api("Fetch")).unwrap();
    let directory = TempDir::new().unwrap();
    let start = || TestBroker::builder().from_dir(directory.path()).start();
    std::thread::scope(|scope| {
        scope.spawn(|| copy(&source, "", &directory).unwrap());
        wait_for(|| source.fault(held).unwrap().fired, |fired| *fired > 0);
        assert!(start().unwrap_err().to_string().contains("copy` has not finished"));
        source.clear_faults();
    });
    start().unwrap();
}
