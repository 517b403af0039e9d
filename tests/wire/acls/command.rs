//! The `highwater acl` command, and the metrics of a broker with an authorizer.

use super::requests::Request;
use super::*;
use crate::operator::{fields, metrics, run_added, value};

async fn run(broker: &TestBroker, words: &str) -> Result<String, String> {
    run_added(broker, &format!("acl {words}")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn acls_are_created_listed_explained_and_deleted() {
    let broker =
        TestBroker::start_with_flags(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]).await;
    let ok = async |words: &str| run(&broker, words).await.unwrap();
    ok("create --principal User:bi --operation read,describe-configs --topic sales. --prefixed")
        .await;
    ok("create --principal User:* --operation all --topic sales.us --host 10.0.0.1 --deny").await;
    assert_eq!(fields(&ok("list --topic sales.us").await).len(), 1 + 3);
    let denying = ["Deny", "User:*", "10.0.0.1", "All", "Topic", "Literal", "sales.us"];
    assert_eq!(fields(&ok("list --deny").await)[1..], [denying]);
    for (question, answer) in [
        (
            "User:bi --operation describe",
            "allowed: Allow User:bi from * to Read Topic:Prefixed:sales.",
        ),
        ("User:bi --operation read --host 10.0.0.1", "denied: Deny User:* from 10.0.0.1 to All"),
        ("User:bi --operation write", "denied: no ACL allows it"),
        ("User:ANONYMOUS --operation write", "allowed: the principal is in super.users"),
    ] {
        let explained = ok(&format!("explain --topic sales.us --principal {question}")).await;
        assert!(explained.starts_with(answer), "{explained}");
    }
    for (words, rows) in [
        ("delete --principal User:bi --dry-run", 2),
        ("delete --topic sales.us", 1),
        ("delete --topic sales. --prefixed --operation read", 1),
        ("list", 1),
    ] {
        assert_eq!(fields(&ok(words).await).len(), 1 + rows, "{words}");
    }
    for (words, error) in [
        ("delete", "required"),
        ("create --principal User:a --operation read", "required"),
        ("explain --principal User:a --operation read", "required"),
        ("create --principal alice --operation read --cluster", "User:alice"),
        ("create --principal User:a --operation alter --cluster --host web", "never match"),
    ] {
        assert!(run(&broker, words).await.unwrap_err().contains(error), "{words}");
    }
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_explanation_applies_the_rules_for_dead_letters() {
    let broker =
        TestBroker::start_with_flags(&[AUTHORIZER, ("super.users", "User:ANONYMOUS")]).await;
    let create = "topic create dead --set highwater.dead.letter.sources=orders";
    run_added(&broker, create).await.unwrap();
    let ok = async |words: &str| run(&broker, words).await.unwrap();
    let read = "--principal User:bi --operation read";
    ok(&format!("create {read} --topic dead")).await;
    let explained = ok(&format!("explain {read} --topic dead")).await;
    assert!(explained.starts_with("denied: it has dead letters of orders"), "{explained}");
    ok(&format!("create {read} --topic orders")).await;
    assert!(ok(&format!("explain {read} --topic dead")).await.starts_with("allowed"));

    let write = "explain --principal User:bi --operation write --transactional-id __redrive.q";
    assert!(ok(write).await.starts_with("denied"));
    ok(&format!("create {read} --group __redrive.q")).await;
    assert!(ok(write).await.starts_with("allowed"));
    broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_count_denials_and_show_hidden_topics() {
    let mut cluster = Cluster::start().await;
    let deny = "create --principal User:* --operation all --topic secret --deny";
    run(&cluster.broker, deny).await.unwrap();
    // The filtering of a list is not a denial.
    for values in ["", "~", ""] {
        Request::new(3, 9, values).send(&mut cluster.tenant).await;
    }
    let metrics = metrics(&cluster.broker).await;
    assert_eq!(value(&metrics, "highwater_authorization_denials_total"), Some(2.0));
    assert_eq!(value(&metrics, "kafka_topic_partitions{topic=\"secret\"}"), Some(1.0));
    cluster.broker.stop().await;
}
