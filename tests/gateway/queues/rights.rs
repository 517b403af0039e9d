//! Every route applies the caller's ACLs.

use highwater::testing::{TestBroker, Topic};
use serde_json::{Value, json};

use super::schedules::schedule_topic;
use super::{Api, BACKOFF, LOCK_NOT_HELD, cli, start, values};

const DENIED: (u16, u64) = (403, 40301);

/// The first listener is open, for the CLI.
const SECURED: [(&str, &str); 5] = [
    ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
    ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ("super.users", "User:ANONYMOUS;User:admin"),
    ("sasl.enabled.mechanisms", "PLAIN"),
    (
        "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        r#"org.apache.kafka.common.security.plain.PlainLoginModule required
           user_admin="secret" user_pat="secret";"#,
    ),
];

/// Returns the clients of `admin` and of `pat`, who has no rights. `a` is a dead letter of `g`,
/// and `b` is available.
fn start_secured() -> (TestBroker, Api, Api) {
    let dlq = Topic::new("dlq.t", 1).set("errors.deadletterqueue.group.enable", true);
    let (broker, api) =
        start(crate::builder(&SECURED).topic_with(dlq).topic_with(schedule_topic()));
    let [admin, pat] = ["admin", "pat"].map(|user| Api(api.0.basic(user, "secret")));
    admin.configure(json!({
        "share.auto.offset.reset": "earliest",
        "errors.deadletterqueue.topic.name": "dlq.t",
        BACKOFF: "0",
    }));
    admin.produce("t", &["a", "b"]);
    admin.acknowledge("reject", &admin.receive(json!({ "max_records": 1 }))).ok();
    admin.wait_for("~/dead-letters", |page| page["dead_letters"] != json!([]));
    (broker, admin, pat)
}

fn allow(admin: &Api, operation: &str, resource_type: &str, name: &str) {
    let cluster = admin.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    let acl = json!({
        "resource_type": resource_type, "resource_name": name, "pattern_type": "LITERAL",
        "principal": "User:pat", "host": "*", "operation": operation, "permission": "ALLOW",
    });
    let path = format!("/v3/clusters/{}/acls", cluster.as_str().unwrap());
    assert_eq!(admin.0.post(&path, "application/json", &acl).status, 201);
}

#[test]
fn without_rights_nothing_is_visible_and_existence_makes_no_difference() {
    let (_broker, _, pat) = start_secured();
    assert_eq!(pat.get("queues").ok(), json!({ "queues": [] }));
    assert_eq!(pat.get("schedules").ok(), json!({ "topics": [] }));
    let none = Value::Null;
    let hidden = (404, 40405);
    let reset = json!({ "to": "earliest", "topics": [{ "topic": "t" }], "dry_run": false });
    let routes = [
        ("GET", "queues/G", &none, hidden),
        ("DELETE", "queues/G", &none, hidden),
        ("POST", "queues/G/reset-offsets", &reset, hidden),
        ("GET", "queues/G/configs", &none, DENIED),
        ("PATCH", "queues/G/configs", &json!({ "configs": {} }), DENIED),
        ("POST", "queues/G/receive", &json!({ "topics": ["t"] }), DENIED),
        ("POST", "queues/G/acknowledge", &json!({}), DENIED),
        ("DELETE", "queues/G/receivers", &none, DENIED),
        ("GET", "queues/G/dead-letters", &none, DENIED),
        ("GET", "queues/G/dead-letters?dlq=dlq.t", &none, DENIED),
        ("POST", "queues/G/dead-letters/redrive", &json!({ "dlq": "dlq.t" }), DENIED),
        ("POST", "queues/G/dead-letters/purge", &json!({ "dlq": "dlq.t" }), DENIED),
        ("GET", "schedules/S", &none, DENIED),
        ("POST", "schedules/S", &json!({ "schedules": [] }), DENIED),
        ("GET", "schedules/S/ids/a", &none, DENIED),
        ("DELETE", "schedules/S/ids/a", &none, DENIED),
        ("GET", "schedules/S/partitions/0/offsets/0", &none, DENIED),
        ("DELETE", "schedules/S/partitions/0/offsets/0", &none, DENIED),
    ];
    for (method, path, body, expected) in routes {
        for path in [path.to_lowercase(), path.replace(['G', 'S'], "missing")] {
            assert_eq!(pat.send(method, &path, body).error(), expected, "{method} {path}");
        }
    }
}

#[test]
fn only_the_holder_of_a_lock_can_end_it() {
    let (_broker, admin, pat) = start_secured();
    let held = admin.receive(json!({}));
    allow(&admin, "READ", "GROUP", "g");
    assert_eq!(pat.post("~/receive", json!({ "topics": ["t"] })).error(), DENIED);
    let queue = pat.get("~").ok();
    assert_eq!((&queue["topics"], &queue["dead_letter_topic"]), (&json!([]), &Value::Null));
    assert_eq!(queue["members"][0]["assignment"], json!([]));

    allow(&admin, "READ", "TOPIC", "t");
    assert_eq!(pat.receive(json!({})), json!([]));
    assert_eq!(pat.acknowledge("accept", &held).error(), LOCK_NOT_HELD);
    assert_eq!(pat.delete("~/receivers").status, 204);
    assert_eq!(pat.delete("~").error(), DENIED);
    admin.acknowledge("release", &held).ok();
    let again = pat.receive(json!({}));
    assert_eq!(values(&again), json!(["b"]));
    pat.acknowledge("accept", &again).ok();
    assert_eq!(admin.acknowledge("accept", &again).error(), LOCK_NOT_HELD);
}

#[test]
fn a_redrive_needs_its_group_the_source_and_the_target() {
    let (broker, admin, pat) = start_secured();
    let run =
        |action: &str| pat.post(&format!("~/dead-letters/{action}"), json!({ "dlq": "dlq.t" }));
    for (operation, resource_type, name) in [
        ("READ", "TOPIC", "dlq.t"),
        ("READ", "GROUP", "__redrive.g"),
        ("READ", "TOPIC", "t"),
        ("WRITE", "TOPIC", "t"),
    ] {
        assert_eq!(run("redrive").error(), DENIED, "without {operation} on {name}");
        allow(&admin, operation, resource_type, name);
    }
    assert_eq!(run("redrive").ok()["redriven"], 1);
    assert_eq!(cli(&broker, "consume t").unwrap(), "a\nb\na\n");
    assert_eq!(run("purge").error(), DENIED);
    allow(&admin, "DELETE", "TOPIC", "dlq.t");
    assert_eq!(run("purge").ok()["deleted"], 1);
}

#[test]
fn dead_letters_are_readable_only_with_all_their_sources_unless_copies_were_chosen() {
    let (broker, admin, pat) = start_secured();
    cli(&broker, "topic create dlq.open --set errors.deadletterqueue.group.enable=true").unwrap();
    let copies = "errors.deadletterqueue.copy.record.enable=true";
    cli(
        &broker,
        &format!(
            "queue alter open --set errors.deadletterqueue.topic.name=dlq.open --set {copies}"
        ),
    )
    .unwrap();
    for (group, topic) in [("open", "t"), ("own", "t"), ("second", "_dlq.own")] {
        cli(&broker, &format!("queue reset {group} --topic {topic} --to-earliest --execute"))
            .unwrap();
        cli(&broker, &format!("queue receive {group} --topic {topic} --max 1 --ack reject"))
            .unwrap();
        admin.wait_for(&format!("queues/{group}/dead-letters"), |page| {
            page["dead_letters"][0].is_object()
        });
    }
    let restricted = ["dlq.t", "_dlq.own", "_dlq.second"];
    for topic in restricted.into_iter().chain(["dlq.open"]) {
        allow(&admin, "ALL", "TOPIC", topic);
    }
    assert_eq!(pat.0.read("dlq.open", "timeout=0").status, 200);
    let cluster = admin.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
    for topic in restricted {
        assert_eq!(pat.0.read(topic, "timeout=0").error(), DENIED, "{topic}");
        let configs = format!("/v3/clusters/{}/topics/{topic}/configs", cluster.as_str().unwrap());
        let path = format!("{configs}/highwater.dead.letter.sources");
        assert_eq!(pat.0.send("DELETE", &path, Vec::new().into()).unwrap().status, 403, "{topic}");
    }
    allow(&admin, "READ", "TOPIC", "t");
    for topic in restricted {
        assert_eq!(pat.0.read(topic, "timeout=0").status, 200, "{topic}");
    }
}

#[test]
fn a_schedule_needs_write_on_its_target() {
    let (_broker, admin, pat) = start_secured();
    let body = json!({ "schedules": [{ "after": "P1D", "id": "a", "value": 1 }] });
    allow(&admin, "WRITE", "TOPIC", "s");
    assert_eq!(pat.post("schedules/s", body.clone()).error(), DENIED);
    allow(&admin, "WRITE", "TOPIC", "t");
    pat.post("schedules/s", body).ok();
    assert_eq!(pat.get("schedules").ok()["topics"][0]["target"], Value::Null);
    assert_eq!(pat.delete("schedules/s/ids/a").error(), DENIED);
}

#[test]
fn a_long_poll_returns_no_record_after_its_right_is_revoked() {
    let (_broker, admin, pat) = start_secured();
    admin.acknowledge("accept", &admin.receive(json!({}))).ok();
    allow(&admin, "READ", "GROUP", "g");
    allow(&admin, "READ", "TOPIC", "t");
    std::thread::scope(|scope| {
        let request = json!({ "topics": ["t"], "timeout": 60_000 });
        let waiting = scope.spawn(move || pat.post("~/receive", request).status);
        admin.0.wait_for_long_polls(1);
        let cluster = admin.0.get("/v3/clusters").ok()["data"][0]["cluster_id"].take();
        let filter = "resource_type=TOPIC&pattern_type=ANY&operation=ANY&permission=ANY";
        let path = format!("/v3/clusters/{}/acls?{filter}", cluster.as_str().unwrap());
        assert_eq!(admin.0.send("DELETE", &path, Vec::new().into()).unwrap().status, 200);
        admin.produce("t", &["secret"]);
        assert_eq!(waiting.join().unwrap(), 403);
    });
}
