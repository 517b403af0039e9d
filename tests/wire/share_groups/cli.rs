//! `highwater queue`, and `highwater group` on a share group.

use serde_json::{Value, json};

use super::ShareMember;
use crate::calls::Session;
use crate::operator::{self, fields};
use crate::records::batch;

/// A broker with three records in each of the two partitions of `jobs`.
async fn start() -> Session {
    let mut session = Session::start().await;
    session.create("jobs", 2, &[]).await;
    for partition in 0..2 {
        session.produce("jobs", partition, batch(&[b"a", b"b", b"c"])).await;
    }
    session
}

async fn run(session: &Session, words: &str) -> String {
    operator::run(&session.broker, words).await.expect(words)
}

async fn error(session: &Session, words: &str) -> String {
    operator::run(&session.broker, words).await.expect_err(words).to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_group_is_reset_described_and_deleted() {
    let mut session = start().await;
    let mut member = ShareMember::new("workers", "a", "jobs");
    member.join(&mut session.peer).await;
    let members = run(&session, "queue describe workers --members").await;
    assert_eq!(fields(&members)[0], ["workers", "share", "Stable", "1", "member"]);
    assert_eq!(fields(&members)[2].last(), Some(&"jobs:0,1"));
    let reset = "queue reset workers --all-topics --to-offset 1";
    assert!(error(&session, reset).await.contains("stop all members"));
    assert!(error(&session, "queue delete workers").await.contains("not empty"));

    member.leave(&mut session.peer).await;
    assert!(run(&session, reset).await.contains("dry run"));
    assert_eq!(
        fields(&run(&session, "queue list").await)[1],
        ["workers", "Empty", "0", "-", "jobs"]
    );
    run(&session, &format!("{reset} --execute")).await;
    run(&session, "queue reset workers --topic jobs:1 --shift-by 1 --execute").await;
    let offsets = run(&session, "queue describe workers").await;
    assert_eq!(
        fields(&offsets)[2..],
        [["jobs", "0", "1", "3", "2", "0"], ["jobs", "1", "2", "3", "1", "0"]]
    );
    let described = run(&session, "queue describe workers --output json").await;
    let described: Value = serde_json::from_str(&described).unwrap();
    assert_eq!(
        (&described["offsets"][1]["startOffset"], &described["members"]),
        (&json!(2), &json!([]))
    );
    assert_eq!(
        fields(&run(&session, "group list").await)[1],
        ["workers", "share", "Empty", "0", "3"]
    );

    run(&session, "queue delete workers --topic jobs").await;
    assert!(run(&session, "queue describe workers").await.ends_with("no offsets\n"));
    run(&session, "queue delete workers").await;
    assert!(error(&session, "queue describe workers").await.contains("not found"));
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn each_command_refuses_the_other_type_of_group() {
    let session = start().await;
    run(&session, "queue reset workers --topic jobs --to-earliest --execute").await;
    run(&session, "group reset-offsets readers --topic jobs --to-earliest --execute").await;
    for (words, expected) in [
        ("group describe workers", "use `highwater queue describe`"),
        ("group reset-offsets workers --topic jobs --to-latest", "use `highwater queue reset`"),
        ("group delete-offsets workers --topic jobs", "use `highwater queue delete --topic`"),
        ("group remove-members workers", "only when their sessions expire"),
        ("queue describe readers", "not a share group"),
        ("queue reset readers --topic jobs --to-latest", "not a share group"),
        ("queue delete readers", "not a share group"),
    ] {
        let error = error(&session, words).await;
        assert!(error.contains(expected), "{words}: {error}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_failed_deletion_names_what_it_has_not_attempted() {
    let session = start().await;
    for subject in ["topic", "group", "queue"] {
        let error = error(&session, &format!("{subject} delete absent jobs other")).await;
        assert!(error.ends_with("Not attempted: jobs, other"), "{subject}: {error}");
    }
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn either_command_deletes_a_queue_with_its_configs() {
    let session = start().await;
    let configs = "queue configs workers --set-only";
    for subject in ["group", "queue"] {
        run(&session, "queue reset workers --topic jobs --to-earliest --execute").await;
        run(&session, "queue alter workers --set share.delivery.count.limit=3").await;
        assert!(run(&session, configs).await.contains("share.delivery.count.limit"));
        run(&session, &format!("{subject} delete workers")).await;
        assert!(!run(&session, configs).await.contains("share.delivery.count.limit"), "{subject}");
    }
    session.broker.stop().await;
}
