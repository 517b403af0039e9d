//! ACLs, logins and rights.

use highwater::testing::{ErrorCode, Fault};

use super::contents::acls;
use super::node::{Node, Settings, wait_for};
use crate::support::contents::snapshot_directory;

pub(super) const AUTHORIZER: Settings = &[
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS"),
];

/// The second listener needs the login of the user `mirror`.
const LOGINS: Settings = &[
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        "org.apache.kafka.common.security.plain.PlainLoginModule required user_mirror=hunter22;",
    ),
];

fn login(password: &str) -> String {
    format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=mirror\n\
         sasl.password={password}"
    )
}

fn source_with_acl(settings: Settings) -> Node {
    let source = Node::start(&[AUTHORIZER, settings].concat());
    source.run("topic create t");
    source.produce("t", &["a"]);
    source.run("acl create --principal User:reader --operation read --topic t");
    source
}

#[test]
fn acls_are_copied_with_their_deletions_and_local_ones_stay() {
    let source = source_with_acl(&[]);
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", AUTHORIZER);
    source.run("acl create --principal User:* --operation write --topic t --prefixed --deny");
    mirror.await_copy_of(&source);
    mirror.run("acl create --principal User:local --operation read --topic t");
    mirror.crash_and_restart();
    source.run("acl delete --principal User:reader");
    let left = wait_for(|| acls(&mut mirror.connect()), |acls| acls.len() == 2);
    assert_eq!(Vec::from_iter(left), ["t User:* * [2, 4, 4, 2]", "t User:local * [2, 3, 3, 3]"]);
}

#[test]
fn access_that_was_revoked_after_a_failover_does_not_return_with_the_old_primary() {
    let primary = source_with_acl(&[]);
    primary.run("acl create --principal User:later --operation read --topic t");
    let standby = Node::mirror_of(primary.bootstrap_servers(), "", AUTHORIZER);
    standby.run("mirror stop");
    standby.run("acl delete --principal User:reader");
    let primary = primary.restart_as_mirror_of(Some(&standby));
    primary.assert_refuses("mirror start", &["User:reader", "--truncate"]);
    assert_eq!(acls(&mut primary.connect()).len(), 2);
    assert!(primary.run("mirror start --truncate").contains("User:reader"));
    primary.crash_and_restart();
    primary.await_copy_of(&standby);
    standby.run("acl delete --principal User:later");
    primary.await_copy_of(&standby);
}

#[test]
fn a_failure_to_read_the_acls_removes_none_and_holds_up_new_topics_and_the_cutover() {
    let source = source_with_acl(&[]);
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", AUTHORIZER);
    mirror.await_copy_of(&source);
    let failure = Fault::error(ErrorCode::ClusterAuthorizationFailed).api("DescribeAcls");
    source.inject(failure.always()).unwrap();
    wait_for(
        || mirror.describe()["errors"].to_string(),
        |text| text.contains("cannot copy the ACLs"),
    );
    source.run("topic create new");
    mirror.await_error("new", "MIRRORING", "cannot copy the ACLs");
    assert!(mirror.try_run("topic describe new").is_err());
    source.produce("t", &["b"]);
    mirror.await_end("t", 2);
    assert_eq!(acls(&mut mirror.connect()).len(), 1);
    mirror.assert_refuses("mirror stop --wait 0s", &["cannot copy the ACLs"]);
}

#[test]
fn without_an_authorizer_nothing_of_a_source_with_acls_is_mirrored_unless_the_file_says_so() {
    let source = source_with_acl(&[]);
    let mirror = source.mirror();
    mirror.await_error("t", "MIRRORING", "no authorizer");
    assert!(mirror.try_run("topic describe t").is_err());
    mirror.restart_with_file(&source, "acls.include=");
    mirror.await_end("t", 1);
}

#[test]
fn the_scram_users_that_are_missing_are_named() {
    let source = Node::with_topic();
    let mirror = source.mirror();
    let password = source.files.path().join("password");
    std::fs::write(&password, "secret").unwrap();
    for (node, user) in [(&source, "alice"), (&source, "bob"), (&mirror, "bob")] {
        node.run(&format!("user create {user} --password-file {}", password.display()));
    }
    wait_for(|| mirror.run("mirror describe"), |text| text.contains("lacks: alice;"));
    assert!(mirror.run("mirror stop").contains("lacks: alice;"));
}

#[test]
fn a_wrong_password_is_named_and_no_password_is_stored() {
    let source = source_with_acl(LOGINS);
    let mirror =
        Node::mirror_of(&source.addresses()[1].to_string(), &login("hunter11"), AUTHORIZER);
    let errors =
        wait_for(|| mirror.describe()["errors"].to_string(), |text| text.contains("log in"));
    assert!(!errors.contains("hunter"), "{errors}");
    mirror.await_metric("highwater_mirror_errors{cause=\"authentication\"}", 1.0);
    mirror.stop().unwrap();
    for (bytes, _) in snapshot_directory(mirror.data_dir()).values().flatten() {
        assert!(!bytes.windows(6).any(|window| window == b"hunter"));
    }
}

#[test]
fn a_missing_right_is_named_and_other_topics_go_on() {
    let source = source_with_acl(LOGINS);
    source.run("topic create delayed --set highwater.delivery.delay.ms=3600000");
    source.run("topic create denied");
    source.produce("delayed", &["a"]);
    source.produce("denied", &["a"]);
    source.commit("g", "t", (1, 0, ""));
    let acl = |rest: &str| source.run(&format!("acl create --principal User:mirror {rest}"));
    acl("--operation read,describe-configs --topic *");
    acl("--operation describe --group *");
    acl("--operation describe --cluster");
    acl("--operation read --topic denied --deny");
    let mirror =
        Node::mirror_of(&source.addresses()[1].to_string(), &login("hunter22"), AUTHORIZER);
    for topic in ["denied", "delayed"] {
        mirror.await_error(topic, "MIRRORING", "a right is missing");
    }
    mirror.await_metric("highwater_mirror_errors{cause=\"authorization\"}", 2.0);
    mirror.await_commit("g", "t", 1);
    mirror.assert_refuses("mirror stop --wait 0s", &["denied-0", "a right is missing"]);
    source.run("acl delete --topic denied");
    acl("--operation cluster-action --cluster");
    mirror.await_end("delayed", 1);
    mirror.await_end("denied", 1);
}

#[test]
fn the_commands_need_rights_on_the_cluster() {
    let source = Node::with_topic();
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", &[AUTHORIZER, LOGINS].concat());
    let properties = mirror.files.path().join("client.properties");
    std::fs::write(&properties, login("hunter22")).unwrap();
    let run = |words: &str| {
        let options =
            format!("-b {} --command-config {}", mirror.addresses()[1], properties.display());
        super::node::run(&format!("mirror {words} {options}")).map_err(|error| error.to_string())
    };
    assert!(run("describe").unwrap_err().contains("acl explain"));
    mirror.run("acl create --principal User:mirror --operation describe --cluster");
    run("describe").unwrap();
    for words in ["stop --force", "start"] {
        assert!(run(words).unwrap_err().contains("acl explain"));
    }
    mirror.run("acl create --principal User:mirror --operation alter --cluster");
    run("stop").unwrap();
}

#[test]
fn a_copied_acl_can_be_deleted_only_after_the_cutover() {
    let source = source_with_acl(&[]);
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", AUTHORIZER);
    mirror.await_copy_of(&source);
    mirror.assert_refuses("acl delete --principal User:reader", &["mirrored from another cluster"]);
    mirror.run("mirror stop");
    mirror.run("acl delete --principal User:reader");
    assert!(acls(&mut mirror.connect()).is_empty());
}

#[test]
fn the_records_of_a_failed_topic_keep_their_acls() {
    let source = source_with_acl(&[]);
    source.run("topic create other");
    source.run("acl create --principal User:reader --operation read --topic other");
    source.run("acl create --principal User:stays --operation read --topic other");
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", AUTHORIZER);
    mirror.await_copy_of(&source);
    source.run("topic delete t");
    mirror.await_error("t", "FAILED", "deleted");
    source.run("acl create --principal User:stays --operation read --topic t");
    source.run("acl delete --principal User:reader");
    let left = wait_for(|| acls(&mut mirror.connect()), |acls| acls.len() == 2);
    assert!(left.last().unwrap().starts_with("t User:reader"), "{left:?}");
    // A source that has lost its data has no ACLs either.
    source.run("acl delete --principal User:stays");
    wait_for(|| mirror.run("mirror describe"), |text| text.contains("topics are FAILED: 2"));
    assert_eq!(acls(&mut mirror.connect()), left);
}

#[test]
fn a_start_does_not_undo_a_revocation_unasked() {
    let source = Node::start(AUTHORIZER);
    source.run("topic create t");
    source.run("acl create --principal User:revoked --operation read --topic t");
    let mirror = Node::mirror_of(source.bootstrap_servers(), "", AUTHORIZER);
    mirror.run("mirror stop");
    mirror.run("acl delete --principal User:revoked");
    mirror.assert_refuses("mirror start", &["User:revoked", "--truncate adds it"]);
    assert!(acls(&mut mirror.connect()).is_empty());
    assert!(mirror.run("mirror start --truncate").contains("adding an ACL"));
    mirror.await_copy_of(&source);
}
