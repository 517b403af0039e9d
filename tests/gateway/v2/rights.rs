//! The rights that each route needs, under an authorizer that denies by default.

use highwater::testing::TestBroker;
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use serde_json::json;

use super::{Instance, TIMEOUT, V2, at, eventually, first_partition, media_type, write};
use crate::client::Client;
use crate::raw::Connection;

/// Kafka's codes of resource types, operations and permissions.
const TOPIC: (i8, &str) = (2, "t");
const GROUP: (i8, &str) = (3, "g");
const READ: i8 = 3;
const DESCRIBE: i8 = 8;
const DENY: i8 = 2;
const ALLOW: i8 = 3;

/// Returns the clients of a super user and of `pat`, who has no rights.
fn start() -> (TestBroker, Client, Client) {
    let (broker, client) = crate::start(&[
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:admin"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        (
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
            r#"org.apache.kafka.common.security.plain.PlainLoginModule required
               user_admin="a" user_pat="p";"#,
        ),
    ]);
    (broker, client.basic("admin", "a"), client.basic("pat", "p"))
}

fn add_acl(broker: &TestBroker, permission: i8, operation: i8, (kind, name): (i8, &'static str)) {
    let acl = AclCreation::default().with_resource_type(kind).with_resource_name(name.into());
    let acl = acl.with_resource_pattern_type(3).with_principal("User:pat".into());
    let acl = acl.with_host("*".into()).with_operation(operation).with_permission_type(permission);
    let mut admin = Connection::open(&broker.addresses()[0].to_string(), TIMEOUT).unwrap();
    let created = admin.call(2, &CreateAclsRequest::default().with_creations(vec![acl]));
    assert_eq!(created.unwrap().results[0].error_code, 0);
}

#[test]
fn a_hidden_topic_looks_missing_and_cannot_be_written() {
    let (broker, admin, pat) = start();
    assert_eq!(pat.get("/topics").ok(), json!([]));
    for route in ["", "/partitions", "/partitions/0", "/partitions/0/offsets"] {
        assert_eq!(pat.get(&format!("/topics/t{route}")).error(), (404, 40401), "{route}");
    }
    for path in ["/topics/t", "/topics/none", "/topics/t/partitions/9"] {
        let plain = json!({ "records": [{ "value": 1 }] });
        assert_eq!(pat.post(path, &media_type("json"), &plain).error(), (403, 40301));
        let with_schema = json!({ "records": [{ "value": 1 }], "value_schema": r#""int""# });
        assert_eq!(pat.post(path, &media_type("avro"), &with_schema).error(), (403, 40301));
    }
    assert_eq!(admin.get("/subjects").ok(), json!([]));
    add_acl(&broker, ALLOW, DESCRIBE, TOPIC);
    assert_eq!(pat.get("/topics").ok(), json!(["t"]));
    pat.get("/topics/t/partitions/0/offsets").ok();
    assert_eq!(pat.get("/topics/t").error(), (403, 40301));
}

#[test]
fn a_consumer_needs_read_on_its_group_and_on_its_topics() {
    let (broker, admin, pat) = start();
    write(&admin, "t", 0, &["a"]);
    let other = Instance::create(&admin, json!({}));
    other.post("/offsets", at(-1)).ok();
    assert_eq!(pat.post("/consumers/g", V2, &json!({})).error(), (403, 40301));

    add_acl(&broker, ALLOW, READ, GROUP);
    let instance = Instance::create(&pat, json!({}));
    let topics = json!({ "topics": ["t"] });
    for (route, body) in [
        ("/subscription", topics.clone()),
        ("/assignments", first_partition()),
        ("/offsets", at(0)),
    ] {
        assert_eq!(instance.post(route, body).error(), (403, 40301), "{route}");
    }
    let path = format!("{}/offsets", instance.path);
    let asked =
        pat.with("content-type", V2).send("GET", &path, first_partition().to_string().into());
    assert_eq!(asked.unwrap().ok(), json!({ "offsets": [] }));
    instance.set("/subscription", json!({ "topic_pattern": ".*" }));
    assert_eq!(instance.get("/subscription").ok(), json!({ "topics": [] }));
    assert_eq!(instance.offsets(""), json!([]));
    instance.send_empty("DELETE", "/subscription");

    add_acl(&broker, ALLOW, DESCRIBE, TOPIC);
    instance.set("/subscription", topics);
    assert_eq!(instance.poll().error(), (403, 40301));
    add_acl(&broker, ALLOW, READ, TOPIC);
    assert_eq!(instance.offsets(""), json!([0]));
    add_acl(&broker, DENY, READ, GROUP);
    assert_eq!(instance.send_empty("POST", "/offsets").error(), (403, 40301));
    eventually(|| instance.get("/records?timeout=100").status == 403);
}

#[test]
fn an_instance_exists_only_for_its_owner() {
    let (broker, admin, pat) = start();
    add_acl(&broker, ALLOW, READ, GROUP);
    let own = Instance::create(&pat, json!({ "name": "n" }));
    let foreign = Instance { client: admin.clone(), path: own.path.clone() };
    for route in ["/subscription", "/assignments", "/offsets", "/records"] {
        assert_eq!(foreign.get(route).error(), (404, 40403), "{route}");
    }
    let posts = [
        "subscription",
        "assignments",
        "offsets",
        "positions",
        "positions/beginning",
        "positions/end",
    ];
    for route in posts {
        assert_eq!(foreign.send_empty("POST", &format!("/{route}")).error(), (404, 40403));
    }
    for route in ["", "/subscription"] {
        assert_eq!(foreign.send_empty("DELETE", route).error(), (404, 40403));
    }
    Instance::create(&admin, json!({ "name": "n" })).send_empty("DELETE", "");
    own.get("/assignments").ok();
}
