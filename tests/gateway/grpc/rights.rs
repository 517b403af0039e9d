//! Every method without a login, and for a user without rights.

use std::collections::BTreeSet;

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

/// Creates the group `g`, the queue `q`, the schedule topic `s` and the transaction `x`.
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
        ("Transactions/Begin", json!({ "id": "x" })),
    ] {
        admin.call(method, &request).unwrap();
    }
}

/// The requests, and their results for a user without rights. `Ok` stands for an empty response.
#[rustfmt::skip]
fn denied_calls() -> Vec<(&'static str, Value, Code)> {
    let (topic, resource) = (json!({ "topic": "t" }), json!({ "topic": "t" }));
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
        ("Groups/ResetOffsets", reset("g"), PermissionDenied),
        ("Groups/DeleteGroup", json!({ "group": "g" }), NotFound),
        ("Queues/Receive", json!({ "group": "q", "topics": ["t"] }), PermissionDenied),
        ("Queues/Acknowledge", json!({ "group": "q" }), PermissionDenied),
        ("Queues/ReceiveStream", open("q"), PermissionDenied),
        ("Queues/ListQueues", json!({}), Ok),
        ("Queues/DescribeQueue", json!({ "group": "q" }), NotFound),
        ("Queues/ResetQueue", reset("q"), PermissionDenied),
        ("Queues/DeleteQueue", json!({ "group": "q" }), NotFound),
        ("DeadLetters/ListDeadLetters", letters.clone(), PermissionDenied),
        ("DeadLetters/RedriveDeadLetters", letters.clone(), PermissionDenied),
        ("DeadLetters/PurgeDeadLetters", letters, PermissionDenied),
        ("Schedules/CreateSchedule", json!({ "topic": "s", "delay_ms": 1, "record": {} }), PermissionDenied),
        ("Schedules/GetSchedule", schedule.clone(), PermissionDenied),
        ("Schedules/CancelSchedule", schedule, PermissionDenied),
        ("Schedules/ListSchedules", json!({ "topic": "s" }), PermissionDenied),
        ("Transactions/Begin", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/Send", json!({ "id": "x", "topic": "t", "records": [{}] }), PermissionDenied),
        ("Transactions/Commit", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/Rollback", json!({ "id": "x" }), PermissionDenied),
        ("Transactions/GetTransaction", json!({ "id": "x" }), PermissionDenied),
    ]
}

/// The code of a call, or that of the error in the response of a stream.
fn outcome(channel: &Channel, method: &str, request: &Value) -> Code {
    match channel.call(method, request) {
        Err(status) => status.code(),
        Result::Ok(it) if it["error"]["code"] == "ERROR_CODE_PERMISSION_DENIED" => PermissionDenied,
        Result::Ok(response) => {
            assert_eq!(response, json!({}), "{method}");
            Ok
        }
    }
}

#[test]
fn a_user_without_rights_can_do_nothing_and_cannot_tell_what_exists() {
    let (broker, _) = start(&[]);
    let [admin, user] = ["admin:root", "pat:a:b"].map(|login| Channel::of(&broker).basic(login));
    let outcomes = || -> Vec<_> {
        let outcome = |(method, request, _)| (method, outcome(&user, method, &request));
        denied_calls().into_iter().map(outcome).collect()
    };
    let expected: Vec<_> = denied_calls().into_iter().map(|it| (it.0, it.2)).collect();
    populate(&admin);
    assert_eq!(outcomes(), expected);
    admin.call("Admin/DeleteTopic", &json!({ "topic": "t" })).unwrap();
    admin.call("Admin/DeleteTopic", &json!({ "topic": "s" })).unwrap();
    admin.call("Queues/DeleteQueue", &json!({ "group": "q" })).unwrap();
    assert_eq!(outcomes(), expected);

    // As in Kafka, anyone may describe the cluster.
    let tested = expected.iter().map(|it| it.0).chain(["Admin/DescribeCluster"]).map(str::to_owned);
    let ours = methods().filter(|(_, it)| it.full_name().starts_with("highwater."));
    assert_eq!(BTreeSet::from_iter(tested), ours.map(|(name, _)| name).collect());
}
