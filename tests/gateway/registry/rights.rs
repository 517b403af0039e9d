//! ACLs.

use highwater::testing::TestBroker;
use kafka_protocol::messages::CreateAclsRequest;
use kafka_protocol::messages::create_acls_request::AclCreation;
use serde_json::json;

use super::{avro, connect, fixed, id_of, post, put, register, remove, with};
use crate::client::Client;

/// Kafka's codes of ACL operations.
const READ: i8 = 3;
const WRITE: i8 = 4;
const CREATE: i8 = 5;
const DELETE: i8 = 6;
const DESCRIBE: i8 = 8;
const ALTER_CONFIGS: i8 = 11;

/// Returns clients for a super user and for `pat`, who has no rights.
pub(super) fn start() -> (TestBroker, Client, Client) {
    start_with(&[])
}

fn start_with(settings: &[(&str, &str)]) -> (TestBroker, Client, Client) {
    let users = r#"org.apache.kafka.common.security.plain.PlainLoginModule required
                   user_admin="root" user_pat="secret";"#;
    let secured = [
        ("listeners", "PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS;User:admin"),
        ("sasl.enabled.mechanisms", "PLAIN"),
        ("listener.name.sasl_plaintext.plain.sasl.jaas.config", users),
    ];
    let (broker, client) = crate::start(&[&secured, settings].concat());
    (broker, client.basic("admin", "root"), client.basic("pat", "secret"))
}

fn allow(broker: &TestBroker, operation: i8, topic: &'static str) {
    let acl = AclCreation::default().with_resource_type(2).with_resource_name(topic.into());
    let acl = acl.with_resource_pattern_type(3).with_principal("User:pat".into());
    let acl = acl.with_host("*".into()).with_operation(operation).with_permission_type(3);
    let created = connect(broker).call(2, &CreateAclsRequest::default().with_creations(vec![acl]));
    assert_eq!(created.unwrap().results[0].error_code, 0);
}

#[test]
fn a_caller_without_rights_cannot_tell_that_a_subject_exists() {
    let (_broker, admin, pat) = start();
    let reference = json!([{ "name": "f", "subject": "t-value", "version": 1 }]);
    let replies = || {
        let reads = [
            "/subjects?deleted=true",
            "/schemas",
            "/schemas/ids/1",
            "/schemas/ids/1/schema",
            "/schemas/ids/1/subjects",
            "/schemas/ids/1/versions",
            "/subjects/t-value/versions",
            "/subjects/t-value/versions/1",
            "/subjects/t-value/versions/1/schema",
            "/subjects/t-value/versions/1/referencedby",
            "/config",
            "/config/t-value",
            "/mode",
            "/mode/t-value",
        ];
        let deletions = [
            "/subjects/t-value",
            "/subjects/t-value/versions/1",
            "/config",
            "/config/t-value",
            "/mode",
            "/mode/t-value",
        ];
        let posts = [
            "/subjects/t-value",
            "/subjects/t-value/versions",
            "/compatibility/subjects/t-value/versions",
            "/compatibility/subjects/t-value/versions/1",
        ];
        let mut replies = Vec::from(reads.map(|path| pat.get(path)));
        replies.extend(deletions.map(|path| remove(&pat, path)));
        replies.extend(posts.map(|path| post(&pat, path, &fixed(1))));
        replies.push(register(&pat, "x", &with(avro(json!("f")), "references", reference.clone())));
        for subject in ["", "/t-value"] {
            replies.push(put(
                &pat,
                &format!("/config{subject}"),
                json!({ "compatibility": "NONE" }),
            ));
            replies.push(put(&pat, &format!("/mode{subject}"), json!({ "mode": "READONLY" })));
        }
        replies.iter().map(|reply| (reply.status, reply.json())).collect::<Vec<_>>()
    };
    let before = replies();
    assert!(before.iter().all(|(status, body)| *body == json!([]) || (403..=422).contains(status)));
    id_of(&admin, "t-value", &fixed(1));
    put(&admin, "/config/t-value", json!({ "compatibility": "FULL" })).ok();
    put(&admin, "/mode/t-value", json!({ "mode": "READWRITE" })).ok();
    assert_eq!(replies(), before);
}

#[test]
fn a_subject_follows_the_acls_of_its_topic_or_else_of_the_registrys() {
    let (broker, admin, pat) = start();
    let ids = [("t-value", 1), ("secret-value", 1), ("secret-key", 2), ("shared", 3)];
    assert_eq!(ids.map(|(subject, size)| id_of(&admin, subject, &fixed(size))), [1, 1, 2, 3]);

    allow(&broker, READ, "t");
    assert_eq!(pat.get("/subjects").ok(), json!(["t-value"]));
    assert_eq!(pat.get("/schemas/ids/1/subjects").ok(), json!(["t-value"]));
    assert_eq!(pat.get("/schemas/ids/2").error(), (404, 40403));
    assert_eq!(id_of(&pat, "t-value", &fixed(1)), 1);
    assert_eq!(register(&pat, "t-key", &fixed(1)).error(), (403, 40301));
    allow(&broker, WRITE, "t");
    id_of(&pat, "t-key", &fixed(4));
    assert_eq!(remove(&pat, "/subjects/t-key").error(), (403, 40301));
    allow(&broker, DELETE, "t");
    remove(&pat, "/subjects/t-key").ok();
    allow(&broker, ALTER_CONFIGS, "t");
    put(&pat, "/config/t-key", json!({ "compatibility": "NONE" })).ok();
    assert_eq!(put(&pat, "/mode/t-key", json!({ "mode": "IMPORT" })).error(), (403, 40301));
    put(&admin, "/mode/t-key", json!({ "mode": "IMPORT" })).ok();
    assert_eq!(register(&pat, "t-key", &with(fixed(5), "id", 99)).error(), (403, 40301));

    allow(&broker, DESCRIBE, "_schemas");
    assert_eq!(pat.get("/subjects").ok(), json!(["shared", "t-value"]));
    assert_eq!(register(&pat, "mine", &fixed(1)).error(), (403, 40301));
    allow(&broker, CREATE, "_schemas");
    id_of(&pat, "mine", &fixed(1));
    assert_eq!(register(&pat, "other-value", &fixed(1)).error(), (403, 40301));
    assert_eq!(put(&pat, "/config", json!({ "compatibility": "NONE" })).error(), (403, 40301));
}

#[test]
fn rights_follow_the_topic_in_every_context_and_never_select_another_schema() {
    let (broker, admin, pat) = start_with(&[super::SHARED_IDS]);
    id_of(&admin, "open-value", &fixed(1));
    id_of(&admin, ":.lab:closed-value", &fixed(2));
    put(&admin, "/config/open-key", json!({ "alias": ":.lab:closed-value" })).ok();
    let guid = admin.get("/subjects/closed-value/versions/1").ok()["guid"].take();
    let by_guid = format!("/schemas/guids/{}", guid.as_str().unwrap());
    let paths = ["/schemas/ids/1?subject=closed-value", "/subjects/open-key/versions/1", &by_guid];
    allow(&broker, WRITE, "open");
    assert_eq!(paths.map(|path| pat.get(path).status), [404; 3]);
    assert_eq!(pat.get(&format!("{by_guid}/ids")).ok(), json!([]));
    assert_eq!(pat.get("/contexts").ok(), json!(["."]));
    assert_eq!(register(&pat, "open-key", &fixed(2)).status, 403);
    assert_eq!(put(&pat, "/config/:.lab:", json!({ "normalize": true })).status, 403);
    assert_eq!(remove(&pat, "/contexts/.lab").status, 403);
    assert_eq!(register(&pat, ":.lab:open-value", &fixed(2)).status, 403);
    allow(&broker, DESCRIBE, "closed");
    assert_eq!(paths.map(|path| pat.get(path).ok()["guid"] == guid), [true; 3]);
    assert_eq!(pat.get("/contexts").ok(), json!([".", ".lab"]));
    allow(&broker, CREATE, "_schemas");
    id_of(&pat, ":.lab:open-value", &fixed(2));
}

#[test]
fn a_readable_record_needs_the_right_to_write_and_a_schema_that_the_caller_may_read() {
    let (broker, admin, pat) = start();
    id_of(&admin, "t-value", &avro(json!("long")));
    let hidden = id_of(&admin, "secret-value", &avro(json!("int")));
    let produce = |schema_id: Option<i64>| {
        let value = json!({ "encoding": "readable", "data": 1, "schema_id": schema_id });
        pat.post("/api/v1/topics/t/records", "application/json", &json!({ "value": value }))
    };
    assert_eq!(produce(None).error().0, 403);
    assert_eq!(pat.get("/api/v1/topics/t/example").ok(), json!({ "key": null, "value": null }));
    allow(&broker, WRITE, "t");
    assert_eq!(produce(Some(hidden)).error(), (404, 40403));
    assert_eq!(produce(None).ok()["offset"], 0);
}

#[test]
fn an_alias_that_the_caller_may_not_read_still_selects_the_context() {
    let (broker, admin, pat) = start_with(&[super::SHARED_IDS]);
    assert_eq!(id_of(&admin, "other-value", &fixed(1)), 1);
    assert_eq!(id_of(&admin, ":.lab:real-value", &fixed(2)), 1);
    put(&admin, "/config/t-value", json!({ "alias": ":.lab:real-value" })).ok();
    allow(&broker, DESCRIBE, "other");
    let path = "/schemas/ids/1?subject=letters-value&origin=t";
    assert_eq!(pat.get(path).error(), (404, 40403));
    allow(&broker, DESCRIBE, "real");
    assert_eq!(pat.get(path).ok(), admin.get(path).ok());
}
