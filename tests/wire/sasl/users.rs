//! SCRAM users: creating and deleting them, and where they are kept.

use std::net::SocketAddr;
use std::path::Path;

use highwater_app::{Running, StartArgs};
use highwater_env::Env;
use kafka_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use kafka_protocol::messages::*;

use super::client::*;
use super::{FLAGS, INITIAL_USERS, sasl_address, start};
use crate::calls::call;
use crate::member::text;
use crate::peer::Peer;
use crate::support::golden;
use crate::support::settings::parse_settings;

const ALICE: Scram<'static> = Scram { mechanism: SHA_256, user: "alice", password: "secret" };

pub(super) fn upsertion(user: Scram<'_>) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion::default()
        .with_name(text(user.user))
        .with_mechanism(if user.mechanism == SHA_256 { 1 } else { 2 })
        .with_iterations(4096)
        .with_salt("salt".into())
        .with_salted_password(user.salted(b"salt", 4096.try_into().unwrap()).into())
}

pub(super) async fn alter(
    listeners: &[SocketAddr],
    delete: &[&str],
    upsert: Vec<ScramCredentialUpsertion>,
) -> Vec<i16> {
    let deletion =
        |name: &&str| ScramCredentialDeletion::default().with_name(text(name)).with_mechanism(1);
    let request = AlterUserScramCredentialsRequest::default()
        .with_deletions(delete.iter().map(deletion).collect())
        .with_upsertions(upsert);
    let mut peer = Peer::connect(listeners[0]).await;
    let response: AlterUserScramCredentialsResponse = call(&mut peer, 51, 0, &request).await;
    response.results.iter().map(|result| result.error_code).collect()
}

pub(super) async fn names(listeners: &[SocketAddr]) -> Vec<String> {
    let mut peer = Peer::connect(listeners[0]).await;
    let all = DescribeUserScramCredentialsRequest::default().with_users(None);
    let response: DescribeUserScramCredentialsResponse = call(&mut peer, 50, 0, &all).await;
    response.results.iter().map(|result| result.user.to_string()).collect()
}

pub(super) async fn start_at(directory: &Path, overrides: &[(&str, &str)]) -> Running {
    let directory = [("log.dirs", directory.to_str().unwrap())];
    let settings = parse_settings(&[&FLAGS[..], &directory, overrides].concat());
    highwater_app::start(StartArgs { env: Env::system(), settings }).await.unwrap()
}

async fn challenge(listeners: &[SocketAddr], user: &str) -> String {
    let mut peer = Peer::connect(listeners[1]).await;
    let response = login(&mut peer, SHA_256, &Scram { user, ..ALICE }.first()).await;
    str::from_utf8(&response.auth_bytes).unwrap().split_once(',').unwrap().1.to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_user_that_can_be_created_can_log_in_at_once() {
    let broker = start(&[]).await;
    let longest = ",".repeat(1024);
    for user in ["a,b=c", "Böb", "x y", &longest] {
        for (mechanism, password) in [(SHA_256, "pä55"), (SHA_512, "another")] {
            let user = Scram { mechanism, user, password };
            assert!(!user.logs_in(sasl_address(&broker)).await);
            assert_eq!(alter(broker.addresses(), &[], vec![upsertion(user)]).await, [0]);
            assert!(user.logs_in(sasl_address(&broker)).await);
            assert!(!Scram { password: "wrong", ..user }.logs_in(sasl_address(&broker)).await);
        }
    }
    let unusable = ["a\0b", &"x".repeat(1025)].map(|user| upsertion(Scram { user, ..ALICE }));
    assert_eq!(alter(broker.addresses(), &[], unusable.into()).await, [93, 93]);
    assert_eq!(names(broker.addresses()).await, [&*longest, "Böb", "a,b=c", "x y"]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn users_and_decoys_survive_a_restart_and_a_deleted_initial_user_stays_deleted() {
    let directory = tempfile::tempdir().unwrap();
    let initial = [(INITIAL_USERS, "SCRAM-SHA-256=[name=alice,password=secret]")];
    let bob = Scram { user: "bob", ..ALICE };
    let broker = start_at(directory.path(), &initial).await;
    assert!(ALICE.logs_in(broker.addresses()[1]).await);
    assert_eq!(alter(broker.addresses(), &["alice"], vec![upsertion(bob)]).await, [0, 0]);
    assert!(!ALICE.logs_in(broker.addresses()[1]).await);
    let decoy = challenge(broker.addresses(), "nobody").await;
    broker.stop().await.unwrap();
    let broker = start_at(directory.path(), &initial).await;
    assert_eq!(names(broker.addresses()).await, ["bob"]);
    assert!(bob.logs_in(broker.addresses()[1]).await);
    assert_eq!(challenge(broker.addresses(), "nobody").await, decoy);
    broker.stop().await.unwrap();
    let another_node = start(&[]).await;
    assert_ne!(challenge(another_node.addresses(), "nobody").await, decoy);
    another_node.stop().await;
}

/// The directory is that of `kafka-storage format --add-scram` in Kafka 4.4.0.
#[tokio::test(flavor = "multi_thread")]
async fn users_of_a_directory_that_kafka_formatted_log_in_also_after_a_restart() {
    let directory = golden::unpack("sasl", "formatted.tar.gz");
    for _ in 0..2 {
        let broker = start_at(directory.path(), &[]).await;
        for mechanism in [SHA_256, SHA_512] {
            let user = Scram { mechanism, user: "testuser", password: "testpass" };
            assert!(user.logs_in(broker.addresses()[1]).await);
        }
        broker.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn kafka_storage_adds_users_only_to_a_new_cluster() {
    let directory = tempfile::tempdir().unwrap();
    let data = directory.path().join("data");
    let tool = directory.path().join("kafka-storage");
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_highwater"), &tool).unwrap();
    let file = directory.path().join("server.properties");
    std::fs::write(&file, format!("log.dirs={}", data.display())).unwrap();
    for (fields, succeeds) in
        [("name=alice", false), ("name=alice,password=secret", true), ("name=b,password=c", true)]
    {
        let mut format = std::process::Command::new(&tool);
        format.args(["format", "-g", "-t", "4L6g3nShT-eMCtK--X86sw", "-c"]).arg(&file);
        let output =
            format.args(["--add-scram", &format!("{SHA_256}=[{fields}]")]).output().unwrap();
        assert_eq!((output.status.success(), data.exists()), (succeeds, succeeds), "{output:?}");
    }
    let broker = start_at(&data, &[]).await;
    assert_eq!(names(broker.addresses()).await, ["alice"]);
    assert!(ALICE.logs_in(broker.addresses()[1]).await);
    broker.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn users_are_limited_by_the_memory_budget_and_can_still_be_changed() {
    let broker = start(&[("highwater.memory.bytes", "2MiB")]).await;
    let template = upsertion(ALICE);
    let batch = |number: usize| {
        let named = |index| template.clone().with_name(text(&format!("{number}-{index}")));
        (0..100).map(named).collect::<Vec<_>>()
    };
    let mut batches = 0;
    while batches < 50 && alter(broker.addresses(), &[], batch(batches)).await == [0; 100] {
        batches += 1;
    }
    assert!((20..50).contains(&batches), "{batches}");
    assert_eq!(alter(broker.addresses(), &[], batch(batches)).await, [44; 100]);
    assert_eq!(names(broker.addresses()).await.len(), 100 * batches);
    assert_eq!(alter(broker.addresses(), &["1-1"], batch(0)).await, [0; 101]);
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rights_are_those_of_the_user_who_logged_in() {
    let authorizer = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let broker =
        start(&[("authorizer.class.name", authorizer), ("super.users", "User:testuser")]).await;
    for (token, code) in [(TESTUSER, 0), ("\0other\0otherpass", 31)] {
        let mut peer = Peer::connect(sasl_address(&broker)).await;
        assert_eq!(login(&mut peer, "PLAIN", token).await.error_code, 0);
        let all = DescribeUserScramCredentialsRequest::default();
        let response: DescribeUserScramCredentialsResponse = call(&mut peer, 50, 0, &all).await;
        assert_eq!(response.error_code, code);
    }
    assert_eq!(
        alter(broker.addresses(), &[], vec![upsertion(ALICE)]).await,
        [31],
        "as User:ANONYMOUS"
    );
    assert!(!ALICE.logs_in(sasl_address(&broker)).await);
    broker.stop().await;
}
