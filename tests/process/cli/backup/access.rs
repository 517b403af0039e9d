//! What `restore --at` reports about the access that it brings back or takes away.

use std::fs;

use tempfile::TempDir;

use super::{succeed, text};
use crate::harness::between_milliseconds;
use crate::support::process::Process;

#[test]
fn a_restore_lists_the_acls_and_users_that_it_reverts() {
    let work = TempDir::new().unwrap();
    let [data, password, archive, restored] =
        ["data", "password", "archive", "restored"].map(|name| work.path().join(name));
    fs::write(&password, "secret").unwrap();
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let variables =
        [("KAFKA_AUTHORIZER_CLASS_NAME", authorizer), ("KAFKA_SUPER_USERS", "User:ANONYMOUS")];
    let mut broker = Process::start(&data, &variables);
    let address = broker.address().to_string();
    let run = |words: &str| succeed(&Vec::from_iter(words.split(' ').chain(["-b", &address])));
    let create_user =
        |name| run(&format!("user create {name} --password-file {}", text(&password)));
    create_user("revoked");
    create_user("unchanged");
    let at = between_milliseconds();
    run("user delete revoked");
    create_user("later");
    run("acl create --principal User:later --operation write --topic orders");
    broker.stop_and_read_log();

    succeed(&["backup", text(&archive), "--data-dir", text(&data)]);
    let output =
        super::highwater(&["restore", text(&archive), "--data-dir", text(&restored), "--at", &at]);
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{report}");
    for change in [
        "restored the deleted password of user revoked",
        "removed the later password of user later",
        "removed the later ACL: ",
    ] {
        assert!(report.contains(change), "{report}");
    }
    assert!(!report.contains("unchanged"), "{report}");
}
