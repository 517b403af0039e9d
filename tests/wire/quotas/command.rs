//! The `highwater quota` command.

use serde_json::{Value, json};

use super::*;
use crate::operator::{fields, run_added};

#[tokio::test(flavor = "multi_thread")]
async fn quotas_are_set_listed_explained_and_deleted() {
    let broker = TestBroker::start().await;
    let run = async |words: &str| run_added(&broker, &format!("quota {words}")).await;
    let ok = async |words: &str| run(words).await.unwrap();
    ok("set --user alice producer_byte_rate=10MiB request_percentage=12.5").await;
    ok("set --default-user --client-id app producer_byte_rate=1 consumer_byte_rate=2048").await;
    ok("set --ip 192.0.2.1 connection_creation_rate=5").await;
    assert_eq!(
        fields(&ok("list --user alice").await)[1..],
        [
            ["alice", "-", "-", PRODUCE_RATE, "10.0MiB/s"],
            ["alice", "-", "-", "request_percentage", "12.5%"]
        ]
    );
    let listed: Value = ok("list --client-id app -o json").await.parse().unwrap();
    let entity = json!({ "user": null, "clientId": "app" });
    assert_eq!(listed[0], json!({ "entity": entity, "key": FETCH_RATE, "value": 2048.0 }));

    let explained = ok("explain --user alice --client-id app --ip 192.0.2.1").await;
    let rows: Vec<_> = fields(&explained).iter().skip(1).map(|row| row.join(" ")).collect();
    assert_eq!(
        rows,
        [
            r#"producer_byte_rate 10.0MiB/s user="alice" this user, with any client id"#,
            r#"consumer_byte_rate 2.0KiB/s user=<default>, client-id="app" this user with this client id"#,
            r#"request_percentage 12.5% user="alice" this user, with any client id"#,
            "controller_mutation_rate unlimited - -",
            r#"connection_creation_rate 5/s ip="192.0.2.1" this address"#,
        ]
    );
    for (words, rows) in [
        ("delete --user alice request_percentage", 1),
        ("delete --client-id app", 0),
        ("delete --default-user --client-id app", 2),
        ("list", 2),
    ] {
        assert_eq!(fields(&ok(words).await).len(), 1 + rows, "{words}");
    }
    for (words, error) in [
        ("set producer_byte_rate=1", "--user"),
        ("delete", "--user"),
        ("set --user a", "required"),
        ("set --user a --default-ip producer_byte_rate=1", "cannot be used with"),
        ("set --user a speed=1", "expected one of producer_byte_rate"),
        ("set --user a producer_byte_rate=fast", "Expected bytes"),
        ("set --user a connection_creation_rate=1", "a quota of IP addresses"),
        ("set --user a request_percentage=0", "must be greater than 0"),
    ] {
        assert!(run(words).await.unwrap_err().contains(error), "{words}");
    }
    broker.stop().await;
}
