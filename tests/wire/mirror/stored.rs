//! What a mirror has stored in version 1 of its formats: states, marks of gaps and divergences, and
//! the marks of copied offsets and ACLs.

use flate2::Compression;
use flate2::write::GzEncoder;
use highwater::testing::TestBroker;
use tempfile::TempDir;

use super::contents::{acls, epoch_end};
use super::node::{Node, wait_for, write_file};
use super::security::AUTHORIZER;
use crate::support::golden;

const FIXTURE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/mirror-v1");
const FOR_EVER: [(&str, &str); 2] =
    [("log.retention.ms", "-1"), ("offsets.retention.minutes", "2147483647")];

fn write_fixture() {
    let settings = [AUTHORIZER, &FOR_EVER].concat();
    let source = Node::start(&settings);
    source.run("topic create t");
    super::records::compact(&source);
    source.run("topic alter t --set cleanup.policy=delete");
    source.run("topic create failed");
    source.run("acl create --principal User:copied --operation read --topic t");
    source.commit("copied", "t", (3, 0, ""));
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &settings);
    mirror.await_copy_of(&source);
    mirror.run("acl create --principal User:local --operation read --topic t");
    mirror.commit("local", "t", (4, 0, ""));
    source.run("topic delete failed");
    mirror.await_error("failed", "FAILED", "deleted");
    for (name, node) in [("mirror", mirror), ("source", source)] {
        node.stop().unwrap();
        let file = std::fs::File::create(format!("{FIXTURE}/{name}.tar.gz")).unwrap();
        let mut archive = tar::Builder::new(GzEncoder::new(file, Compression::best()));
        archive.append_dir_all(".", node.data_dir()).unwrap();
    }
}

#[test]
fn a_mirror_goes_on_from_what_version_1_has_stored() {
    if std::env::var_os("HIGHWATER_WRITE_FIXTURE").is_some() {
        write_fixture();
    }
    let settings = [AUTHORIZER, &FOR_EVER].concat();
    let directory = |name| golden::unpack("mirror-v1", name);
    let source = Node::start_on(directory("source.tar.gz"), TempDir::new().unwrap(), &settings);
    source.run("acl create --principal User:new --operation read --topic t");
    source.run("acl delete --principal User:copied");
    for group in ["local", "copied"] {
        source.commit(group, "t", (8, 0, ""));
    }
    let files = TempDir::new().unwrap();
    let file = write_file(files.path(), source.bootstrap_servers(), "");
    let settings = [&settings[..], &[("highwater.mirror.config", file.to_str().unwrap())]].concat();
    let stored = directory("mirror.tar.gz");
    let mark = "highwater-diverged.v1.500-1000.4";
    std::fs::copy(format!("{FIXTURE}/{mark}"), stored.path().join("t-0").join(mark)).unwrap();
    let mirror = Node::start_on(stored, files, &settings);
    assert_eq!(epoch_end(&mut mirror.connect(), "t", 0, 1000), (0, 4));
    mirror.await_error("failed", "FAILED", "deleted");
    mirror.await_commit("copied", "t", 8);
    assert_eq!(mirror.committed("local", "t").unwrap().offset, 4);
    let left = wait_for(|| acls(&mut mirror.connect()), |acls| acls.len() == 2);
    assert_eq!(Vec::from_iter(left), ["t User:local * [2, 3, 3, 3]", "t User:new * [2, 3, 3, 3]"]);
    source.produce("t", &["new"]);
    mirror.await_end("t", 9);
    mirror.crash_and_restart();
    assert_eq!(mirror.values("t"), ["d=1", "e=1", "a=2", "b=2", "c=2", "new"]);
}

#[test]
fn the_mark_of_an_unfinished_copy_is_understood() {
    let directory = golden::unpack("mirror-v1", "source.tar.gz");
    let mark = "highwater-copying.v1";
    std::fs::copy(format!("{FIXTURE}/{mark}"), directory.path().join(mark)).unwrap();
    let error = TestBroker::builder().from_dir(directory.path()).start().unwrap_err();
    assert!(error.to_string().contains("has not finished"), "{error}");
}
