//! Every method without a login, and for a user without rights.

use std::collections::BTreeSet;
use std::time::Duration;

use serde_json::{Value, json};
use tonic::Code::{self, NotFound, Ok, PermissionDenied, Unauthenticated};

use super::call::{Channel, methods};
use super::one_record;
use crate::logins::start;

#[test]
fn only_health_needs_no_login() {
    let (broker, _) = start(&[]);
    let anonymous = Channel::of(&broker);
    for (name, _) in methods() {
        for channel in [&anonymous, &anonymous.basic("pat:wrong")] {
            let code = channel.call(&name, &json!({})).err().map(|status| status.code());
            assert_eq!(code, (!name.starts_with("Health/")).then_some(Unauthenticated), "{name}");
        }
    }
}

#[test]
fn streams_end_when_the_login_must_be_renewed() {
    let (broker, _) = start(&[("connections.max.reauth.ms", "3600000")]);
    let channel = Channel::of(&broker).basic("admin:root");
    let mut stream = channel.open("Producer/ProduceStream");
    stream.send(&one_record(1)).next().unwrap();
    broker.advance_clock(Duration::from_secs(3600));
    stream.send(&one_record(1)).ends_with(Code::Unavailable, "connections.max.reauth.ms");
    let renewed = channel.call("Producer/ProduceStream", &one_record(1)).unwrap();
    assert_eq!(renewed["results"][0]["offset"], "1");
}

#[test]
fn streams_end_when_their_user_is_deleted() {
    let (broker, client) = start(&[("super.users", "User:admin;User:sam")]);
    let mut stream = Channel::of(&broker).basic("sam:first").open("Producer/ProduceStream");
    stream.send(&one_record(1)).next().unwrap();
    let admin = client.basic("admin", "root");
    let deleted = admin.send("DELETE", "/api/v1/users/sam", axum::body::Body::empty()).unwrap();
    assert_eq!(deleted.status, 204);
    stream.ends_with(Unauthenticated, "deleted");
}

/// Creates the topic `t`, the group `g`, the queue `q`, the schedule topic `s` and the transaction
/// `x`.
fn populate(admin: &Channel) {
    let reset = |group| json!({ "group": group, "topics": [{ "topic": "t" }], "offset": 0 });
    let schedule = json!({ "topic": "s", "id": "i", "target_topic": "t", "delay_ms": 900_000,
        "record": { "value": "" } });
    for (method, request) in [
        ("Producer/Produce", one_record(1)),
        ("Groups/ResetOffsets", reset("g")),
        ("Queues/ResetQueue", reset("q")),
        (
            "Admin/CreateTopic",
            json!({ "topic": "s", "configs": { "highwater.delivery.mode": "schedule" } }),
        ),
        ("Schedules/CreateSchedule", schedule),
        ("Transactions/BeginTransaction", json!({ "id": "x" })),
    ] {
        admin.call(method, &request).unwrap();
    }
}

/// The requests, and their results for a user without rights. `Ok` stands for an empty response.
/// Administration treats a hidden resource as missing; reads and writes are denied, as in Kafka.
#[rustfmt::skip]
fn denied_calls() -> Vec<(&'static str, Value, Code)> {
    let topic = json!({ "topic": "t" });
let resource = json!({ "topic": "t" });
    let reset = |group| json!({ "group": group, "topics": [topic], "offset": 0 });
    let open = |group| json!({ "open": { "group": group, "topics": ["t"], "credits": 1 } });
    let letters = json!({ "group": "q", "dead_letter_topic": "t" });
    let schedule = json!({ "topic": "s", "schedule": { "id": "i" } });
    vec![
        ("Admin/ListTopics", json!({}), Ok),
        ("Admin/DescribeTopic", topic.clone(), NotFound),
        ("Admin/CreateTopic", topic.clone(), PermissionDenied),
        ("Admin/DeleteTopic", topic.clone(), NotFound),
        ("Admin/CreatePartitions", json!({ "topic": "t", "partition_count": 2 }), NotFound),
        ("Admin/ListOffsets", json!({ "topic": "t", "boundary": 1 }), NotFound),
        ("Admin/DescribeConfigs", json!({ "resource": resource }), NotFound),
        ("Admin/AlterConfigs", json!({ "resource": resource, "unset": ["retention.ms"] }), NotFound),
        ("Producer/Produce", one_record(1), PermissionDenied),
        ("Producer/ProduceStream", one_record(1), PermissionDenied),
        ("Consumer/Fetch", json!({ "topic": "t", "offset": 0 }), PermissionDenied),
        ("Consumer/Consume", open("g"), PermissionDenied),
        ("Groups/ListGroups", json!({}), Ok),
        ("Groups/DescribeGroup", json!({ "group": "g" }), NotFound),
        ("Groups/ResetOffsets", reset("g"), NotFound),
        ("Groups/DeleteGroup", json!({ "group": "g" }), NotFound),
        ("Queues/Receive", json!({ "group": "q", "topics": ["t"] }), PermissionDenied),
        ("Queues/Acknowledge", json!({ "group": "q" }), PermissionDenied),
        ("Queues/ReceiveStream", open("q"), PermissionDenied),
        ("Queues/ListQueues", json!({}), Ok),
        ("Queues/DescribeQueue", json!({ "group": "q" }), NotFound),
        ("Queues/ResetQueue", reset("q"), NotFound),
        ("Queues/DeleteQueue", json!({ "group": "q" }), NotFound),
        ("DeadLetters/ListDeadLetters", letters.clone(), PermissionDenied),
        ("DeadLetters/RedriveDeadLetters", letters.clone(), PermissionDenied),
        ("DeadLetters/PurgeDeadLetters", letters, PermissionDenied),
        ("Schedules/CreateSchedule", json!({ "topic": "s", "delay_ms": 1, "record": {} }), PermissionDenied),
        ("Schedules/GetSchedule", schedule.clone(), PermissionDenied),
        ("Schedules/CancelSchedule", schedule, PermissionDenied),
        ("Schedules/ListSchedules", json!({ "topic": "s" }), PermissionDenied),
        ("Transactions/BeginTransaction", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/SendInTransaction", json!({ "id": "x", "topic": "t", "records": [{}] }), PermissionDenied),
        ("Transactions/CommitTransaction", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/RollbackTransaction", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/GetTransaction", json!({ "id": "x" }), PermissionDenied),
    ]
}

/// The code and message of a call, or those of the error in the response of a stream.
fn outcome(channel: &Channel, method: &str, request: &Value) -> (Code, String) {
    match channel.call(method, request) {
        Err(status) => (status.code(), status.message().to_owned()),
        Result::Ok(response) if response["error"]["code"] == "ERROR_CODE_PERMISSION_DENIED" => {
            (PermissionDenied, response.to_string())
        }
        Result::Ok(response) => {
            assert_eq!(response, json!({}), "{method}");
            (Ok, String::new())
        }
    }
}

#[test]
fn a_user_without_rights_can_do_nothing_and_cannot_tell_what_exists() {
    let (broker, _) = start(&[]);
    let [admin, user] = ["admin:root", "pat:a:b"].map(|login| Channel::of(&broker).basic(login));
    let expected = denied_calls();
    admin.call("Admin/DeleteTopic", &json!({ "topic": "t" })).unwrap();
    let if_missing: Vec<_> = expected.iter().map(|case| outcome(&user, case.0, &case.1)).collect();
    populate(&admin);
    for ((method, request, code), if_missing) in expected.iter().zip(if_missing) {
        assert_eq!(if_missing.0, *code, "{method}");
        assert_eq!(outcome(&user, method, request), if_missing, "{method}");
    }

    // As in Kafka, anyone may describe the cluster.
    let tested =
        expected.iter().map(|case| case.0).chain(["Admin/DescribeCluster"]).map(str::to_owned);
    let ours = methods().filter(|(_, method)| method.full_name().starts_with("highwater."));
    assert_eq!(BTreeSet::from_iter(tested), ours.map(|(name, _)| name).collect());
}
