//! `stop` and `copy` succeed only if nothing that the file selects is missing.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use highwater::testing::{ErrorCode, Fault};
use highwater_cli::CommandError;
use kafka_protocol::messages::{ApiKey, MetadataResponse};
use kafka_protocol::protocol::{Decodable, Encodable};
use tempfile::TempDir;

use super::node::{Node, run, wait_for, write_file};
use super::security::AUTHORIZER;
use crate::support::relay::Relay;

/// Returns the output, and a broker on the copy.
fn copy(source: &str, lines: &str) -> Result<(String, Node), CommandError> {
    let [files, directory] = [(); 2].map(|()| TempDir::new().unwrap());
    let file = write_file(files.path(), source, lines);
    let [file, to] = [file.display(), directory.path().display()];
    let output = run(&format!("mirror copy --mirror-config {file} --data-dir {to}"))?;
    Ok((output, Node::start_on(directory, files, &[])))
}

/// Both commands must say all of `causes`.
#[track_caller]
fn assert_refused(source: &str, lines: &str, causes: &[&str]) {
    let error = copy(source, lines).err().expect("the copy has succeeded").to_string();
    assert!(causes.iter().all(|cause| error.contains(cause)), "{error}");
    let mirror = Node::mirror_of(source, &format!("acls.include=\n{lines}"), &[]);
    mirror.await_end("t", 0);
    mirror.assert_refuses("mirror stop --wait 0s", causes);
}

/// The mirror may do whatever has no ACL.
fn guarded_source() -> Node {
    let source = Node::start(&[AUTHORIZER[0], ("allow.everyone.if.no.acl.found", "true")]);
    source.run("topic create t");
    source.commit("g", "t", (0, -1, ""));
    source
}

#[test]
fn a_misspelled_topic_is_missing() {
    let source = guarded_source();
    assert_refused(source.bootstrap_servers(), "topics.include=t,paymnts", &["paymnts: "]);
}

#[test]
fn a_topic_that_the_source_hides_is_missing_unless_it_is_excluded() {
    let source = guarded_source();
    source.run("topic create payroll");
    source.run("acl create --principal User:hr --operation read --topic payroll");
    let address = source.bootstrap_servers();
    assert_refused(address, "", &["payroll: ", "topics.exclude"]);
    copy(address, "topics.exclude=payroll").unwrap();
    source.run("acl create --principal User:admin --operation describe --cluster");
    assert_refused(address, "topics.exclude=payroll", &["grant Describe on its cluster"]);
    assert_refused(address, "topics.include=t,payroll\ngroups.include=", &["payroll: "]);
    let (_, copied) = copy(address, "topics.include=t\ngroups.include=g").unwrap();
    assert_eq!(copied.committed("g", "t").unwrap().offset, 0);
}

#[test]
fn a_group_that_the_source_hides_is_missing() {
    let source = guarded_source();
    source.run("acl create --principal User:app --operation read --group g");
    let address = source.bootstrap_servers();
    assert_refused(address, "", &["group g", "a right is missing"]);
    source.run("acl create --principal User:admin --operation describe --cluster");
    assert_refused(address, "topics.include=t\ngroups.include=g", &["group g"]);
}

/// Takes the leaders from `__consumer_offsets` in a Metadata response of version 12.
fn remove_coordinators(response: &mut Vec<u8>) {
    const HEADER_BYTES: usize = 5;
    let mut body = Bytes::from(response.split_off(HEADER_BYTES));
    let mut metadata = MetadataResponse::decode(&mut body, 12).unwrap();
    let internal = metadata.topics.iter_mut().filter(|topic| topic.is_internal);
    for partition in internal.flat_map(|topic| &mut topic.partitions) {
        partition.leader_id = (-1).into();
    }
    metadata.encode(response, 12).unwrap();
}

#[test]
fn a_list_of_groups_is_incomplete_while_a_partition_of_their_topic_has_no_leader() {
    let relay = Relay::new();
    let address = relay.address().to_string();
    let source = Node::start(&[("advertised.listeners", &format!("PLAINTEXT://{address}"))]);
    let is_down = Arc::new(AtomicBool::new(true));
    let watched = Arc::clone(&is_down);
    relay.connect(source.addresses()[0], move |key, response| {
        if key == ApiKey::Metadata as i16 && watched.load(Ordering::Acquire) {
            remove_coordinators(response);
        }
        true
    });
    source.run("topic create t");
    source.commit("g", "t", (0, -1, ""));
    let cause = "__consumer_offsets-0 has no leader";
    assert_refused(&address, "", &[cause]);
    // A standby still gets the groups that are listed.
    let mirror = Node::mirror_of(&address, "", &[]);
    mirror.await_commit("g", "t", 0);
    wait_for(|| mirror.describe()["errors"].to_string(), |errors| errors.contains(cause));
    is_down.store(false, Ordering::Release);
    mirror.run("mirror stop");
}

#[test]
fn the_coordinators_are_probed_if_their_topic_is_hidden() {
    let source = guarded_source();
    source.run("acl create --principal User:admin --operation read --topic __consumer_offsets");
    copy(source.bootstrap_servers(), "").unwrap();
    let failure = Fault::error(ErrorCode::CoordinatorNotAvailable).api("FindCoordinator");
    source.inject(failure.always()).unwrap();
    assert_refused(source.bootstrap_servers(), "", &["whether all groups are listed"]);
}

#[test]
fn a_selection_that_would_fail_open_is_refused() {
    let source = Node::with_topic();
    for (lines, key) in [
        ("topics.exclude=t\ntopics.exclude=other", "line 3: topics.exclude"),
        ("old->new.topics = other", "old->new.topics"),
        ("whitelist=other", "whitelist"),
    ] {
        let error = copy(source.bootstrap_servers(), lines).err().unwrap().to_string();
        assert!(error.contains(key), "{error}");
    }
}

#[test]
fn only_known_internal_topics_are_left_out_and_the_schemas_come_with_any_topic() {
    let source = Node::with_topic();
    let all = ["t", "__ledger", "__remote_log_metadata", "_schemas"];
    all[1..].iter().for_each(|name| drop(source.run(&format!("topic create {name}"))));
    for (lines, expected) in [
        ("", &["t", "__ledger", "_schemas"][..]),
        ("topics.include=t", &["t", "_schemas"]),
        ("topics.include=t\ntopics.exclude=_schemas", &["t"]),
    ] {
        let (_, copy) = copy(source.bootstrap_servers(), lines).unwrap();
        let copied =
            all.iter().filter(|name| copy.try_run(&format!("topic describe {name}")).is_ok());
        assert_eq!(Vec::from_iter(copied.copied()), expected, "{lines}");
    }
    let lines = "topics.include=t,__remote_log_metadata";
    let (output, _) = copy(source.bootstrap_servers(), lines).unwrap();
    assert!(output.contains("match topics.exclude: __remote_log_metadata"), "{output}");
}

#[test]
fn the_quotas_that_are_missing_are_named() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    for (node, user) in [(&source, "alice"), (&source, "bob"), (&mirror, "bob")] {
        node.run(&format!("quota set --user {user} producer_byte_rate=1000"));
    }
    let output = mirror.run("mirror stop");
    assert!(output.contains("lacks: producer_byte_rate=1000 for"), "{output}");
    assert!(output.contains("alice") && !output.contains("bob"), "{output}");
}
