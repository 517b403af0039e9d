//! ACLs, SCRAM users and quotas.

use kafka_protocol::messages::{DescribeAclsRequest, DescribeClientQuotasRequest};
use serde_json::json;

use super::{acl, kafka, start, start_secured};
use crate::client::{Client, column};

#[test]
fn acls_are_created_searched_and_deleted() {
    let (broker, admin, _) = start_secured();
    let created = admin.post("~/acls", acl("User:a&b", "DESCRIBE_CONFIGS", "GROUP", "x y"));
    assert_eq!(created.status, 201);
    let found = admin.follow(&json!({ "related": created.header("location") }));
    assert_eq!(column(&found["data"], "principal"), json!(["User:a&b"]));
    let any =
        DescribeAclsRequest::default().with_resource_type_filter(1).with_pattern_type_filter(1);
    let any =
        any.with_resource_name_filter(None).with_principal_filter(None).with_host_filter(None);
    let stored = kafka(&broker).call(2, &any.with_operation(1).with_permission_type(1)).unwrap();
    assert_eq!((stored.resources[0].resource_type, stored.resources[0].acls[0].operation), (3, 10));

    let mut prefixed = acl("User:c", "READ", "TOPIC", "ord");
    prefixed["pattern_type"] = json!("PREFIXED");
    let data = json!([prefixed, acl("User:c", "WRITE", "TOPIC", "orders")]);
    assert_eq!(admin.post("~/acls:batch", json!({ "data": data })).status, 204);
    let names =
        |query| column(&admin.get(&format!("~/acls?{query}")).ok()["data"], "resource_name");
    assert_eq!(names("resource_name=orders"), json!(["orders"]));
    assert_eq!(names("resource_name=orders&pattern_type=MATCH"), json!(["ord", "orders"]));
    assert_eq!(names("operation=read&principal="), json!(["ord"]));

    let topics = "~/acls?resource_type=TOPIC&pattern_type=ANY&operation=ANY";
    assert_eq!(admin.delete(topics).error(), (400, 400));
    for mistake in ["principle=User:d", "principal=", "resource_name="] {
        assert_eq!(admin.delete(&format!("{topics}&permission=ANY&{mistake}")).error(), (400, 400));
    }
    assert_eq!(admin.delete(&format!("{topics}&permission=ANY&host=")).ok()["data"], json!([]));
    let deleted = admin.delete(&format!("{topics}&permission=ANY")).ok();
    assert_eq!(column(&deleted["data"], "operation"), json!(["READ", "WRITE"]));
    assert_eq!(names(""), json!(["x y"]));
}

#[test]
fn a_batch_with_an_invalid_acl_creates_none() {
    let (_broker, admin, _) = start_secured();
    for (invalid, code) in [
        (acl("User:a", "READ", "CLUSTER", "other"), 40002),
        (acl("a", "READ", "TOPIC", "t"), 40002),
        (acl("User:a", "DESCRIBE_CONFIGS", "TRANSACTIONAL_ID", "t"), 40002),
        (acl("User:a", "READ", "TOPIC", &"t".repeat(40_000)), 40002),
        (acl("User:a", "ANY", "TOPIC", "t"), 400),
    ] {
        let data = json!([acl("User:a", "READ", "TOPIC", "t"), invalid]);
        assert_eq!(admin.post("~/acls:batch", json!({ "data": data })).error(), (400, code));
    }
    assert_eq!(admin.get("~/acls").ok()["data"], json!([]));
}

#[test]
fn acls_need_an_authorizer() {
    let (_broker, api) = start(&[]);
    assert_eq!(api.get("~/acls").error(), (400, 40002));
    assert_eq!(api.post("~/acls", acl("User:a", "READ", "TOPIC", "t")).error(), (400, 40002));
}

#[test]
fn a_user_logs_in_with_its_latest_password_until_it_is_deleted() {
    let (broker, admin, _) = start_secured();
    let login = |password| Client::of(&broker).basic("sam", password).get("/v3/clusters").status;
    let put = |body| admin.send("PUT", "/api/v1/users/sam", body);
    assert_eq!(put(json!({ "password": "first" })).status, 204);
    assert_eq!(login("first"), 200);
    assert_eq!(put(json!({ "password": "se,c]ond", "iterations": 8192 })).status, 204);
    assert_eq!((login("first"), login("se,c]ond")), (401, 200));
    for invalid in [
        json!({ "password": "" }),
        json!({ "password": 987_654 }),
        json!({ "password": "987654", "iterations": i32::MAX }),
        json!({ "password": "987654", "mechanism": "PLAIN" }),
    ] {
        let reply = put(invalid);
        assert!(matches!(reply.status, 400 | 422) && !reply.text().contains("987654"), "{reply:?}");
    }
    assert_eq!(admin.delete("/api/v1/users/sam?mechanism=SCRAM-SHA-256").status, 204);
    let credentials = json!([{ "mechanism": "SCRAM-SHA-512", "iterations": 8192 }]);
    let users = json!({ "users": [{ "name": "sam", "credentials": credentials }] });
    assert_eq!(admin.get("/api/v1/users").ok(), users);
    assert_eq!(admin.delete("/api/v1/users/sam").status, 204);
    assert_eq!(login("se,c]ond"), 401);
    assert_eq!(admin.delete("/api/v1/users/sam").error(), (404, 404));
}

#[test]
fn quotas_are_set_and_removed_by_key() {
    let (broker, api) = start(&[]);
    let entity = json!({ "user": "alice", "client-id": null });
    let patch = |entity, values| {
        api.send("PATCH", "/api/v1/quotas", json!({ "entity": entity, "values": values }))
    };
    let both = json!({ "producer_byte_rate": 1024, "request_percentage": 12.5 });
    assert_eq!(patch(&entity, both).status, 204);
    assert_eq!(patch(&entity, json!({ "producer_byte_rate": null })).status, 204);
    assert_eq!(patch(&entity, json!({ "consumer_byte_rate": -1 })).error(), (400, 40002));
    let unknown = json!({ "team": "a" });
    assert_eq!(patch(&unknown, json!({ "consumer_byte_rate": 1 })).error(), (400, 40002));
    let quotas = json!([{ "entity": entity, "values": { "request_percentage": 12.5 } }]);
    assert_eq!(api.get("/api/v1/quotas").ok()["quotas"], quotas);
    let stored = kafka(&broker).call(0, &DescribeClientQuotasRequest::default()).unwrap();
    assert_eq!(stored.entries.unwrap()[0].values[0].value.to_bits(), 12.5_f64.to_bits());
}
