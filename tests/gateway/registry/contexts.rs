//! Contexts and aliases, as Confluent's documentation describes them.

use serde_json::json;

use super::store::dump;
use super::{SHARED_IDS, as_request, avro, fixed, id_of, post, purge, put, register, remove, with};
use crate::start;

#[test]
fn each_context_has_its_own_ids_and_is_named_in_the_subject_or_in_the_url() {
    let (broker, client) = start(&[SHARED_IDS]);
    assert_eq!(id_of(&client, "s", &fixed(1)), 1);
    assert_eq!(id_of(&client, ":.lab:s", &fixed(2)), 1);
    assert_eq!(post(&client, "/contexts/.lab/subjects/only/versions", &fixed(1)).ok()["id"], 2);
    assert!(
        dump(&client)
            .contains(r#"{"keytype":"CONTEXT","tenant":"default","context":".lab","magic":0}"#)
    );
    broker.crash().unwrap();
    broker.restart().unwrap();
    for (path, expected) in [
        ("/contexts", json!([".", ".lab"])),
        ("/subjects", json!([":.lab:only", ":.lab:s", "s"])),
        ("/subjects?subjectPrefix=:.:", json!(["s"])),
        ("/subjects?subjectPrefix=:*:s", json!([":.lab:s", "s"])),
        ("/contexts/lab/subjects", json!([":.lab:only", ":.lab:s"])),
        ("/contexts/./subjects", json!(["s"])),
        ("/contexts/.lab/schemas/ids/1/subjects", json!([":.lab:s"])),
    ] {
        assert_eq!(client.get(path).ok(), expected, "{path}");
    }
    for (path, size) in [
        ("/schemas/ids/1", 1),
        ("/schemas/ids/1?subject=s", 1),
        ("/schemas/ids/1?subject=unknown", 1),
        ("/schemas/ids/1?subject=:.lab:", 2),
        ("/schemas/ids/2?subject=only", 1),
        ("/contexts/.lab/schemas/ids/1?subject=s", 2),
        ("/subjects/only/versions/latest", 1),
    ] {
        let text = client.get(path).ok()["schema"].take();
        assert!(text.as_str().unwrap().ends_with(&format!(":{size}}}")), "{path}: {text}");
    }
    for path in
        ["/schemas/ids/2", "/schemas/ids/1?subject=:.lab:only", "/contexts/other/schemas/ids/1"]
    {
        assert_eq!(client.get(path).error(), (404, 40403), "{path}");
    }
    assert_eq!(post(&client, "/subjects/s", &fixed(2)).ok()["subject"], ":.lab:s");
    let guid = client.get("/schemas/ids/1").ok()["guid"].take();
    let ids = client.get(&format!("/schemas/guids/{}/ids", guid.as_str().unwrap())).ok();
    assert_eq!(ids, json!([{ "context": ".", "id": 1 }, { "context": ".lab", "id": 2 }]));
}

#[test]
fn a_reference_is_in_the_context_of_its_schema_unless_it_names_another() {
    let (_broker, client) = start(&[]);
    id_of(&client, "f", &fixed(1));
    id_of(&client, ":.lab:f", &fixed(2));
    let list = |target| {
        with(
            avro(json!(["f"])),
            "references",
            json!([{ "name": "f", "subject": target, "version": 1 }]),
        )
    };
    for (subject, target, size) in [("a", "f", 1), (":.lab:a", "f", 2), ("b", ":.lab:f", 2)] {
        id_of(&client, subject, &list(target));
        let path = format!("/subjects/{subject}/versions/1");
        assert_eq!(as_request(client.get(&path).ok()), list(target));
        let resolved = client.get(&format!("{path}/schema?format=resolved"));
        assert_eq!(resolved.json()[0]["size"], size, "{subject}");
    }
    let qualified = client.get("/subjects/:.lab:a/versions/1?referenceFormat=qualified").ok();
    assert_eq!(qualified["references"][0]["subject"], ":.lab:f");
    remove(&client, "/subjects/:.lab:a").ok();
    assert_eq!(remove(&client, "/subjects/:.lab:f").error(), (422, 42206));
    assert_eq!(register(&client, ":.other:a", &list("f")).error(), (422, 42201));
}

#[test]
fn a_subject_inherits_the_settings_of_its_context_and_then_the_global_ones() {
    let (_broker, client) = start(&[]);
    let levels = || {
        let level = |subject| {
            client.get(&format!("/config/{subject}?defaultToGlobal=true")).ok()["compatibilityLevel"].take()
        };
        ["s", ":.lab:s", ":.other:s"].map(level)
    };
    put(&client, "/config/:.:", json!({ "compatibility": "FULL" })).ok();
    put(&client, "/contexts/.lab/config", json!({ "compatibility": "NONE" })).ok();
    assert_eq!(levels(), ["FULL", "NONE", "BACKWARD"]);
    put(&client, "/config/:.__GLOBAL:", json!({ "compatibility": "FORWARD" })).ok();
    assert_eq!(levels(), ["FULL", "NONE", "FORWARD"]);
    assert_eq!(register(&client, ":.__GLOBAL:s", &fixed(1)).error(), (422, 42208));

    id_of(&client, "s", &fixed(1));
    put(&client, "/mode/:.lab:", json!({ "mode": "IMPORT" })).ok();
    assert_eq!(id_of(&client, ":.lab:s", &with(fixed(2), "id", 1)), 1);
    for subject in [":.lab:s", "s"] {
        put(&client, &format!("/mode/{subject}"), json!({ "mode": "READONLY" })).ok();
    }
    remove(&client, "/mode/:.lab:?recursive=true").ok();
    assert_eq!(["/mode/:.lab:s", "/mode/s"].map(|path| client.get(path).status), [404, 200]);
    remove(&client, "/mode?recursive=true").ok();
    assert_eq!(client.get("/mode/s").status, 404);
}

#[test]
fn only_an_empty_context_is_deleted_and_its_ids_stay_used() {
    let (_broker, client) = start(&[]);
    id_of(&client, ":.lab:s", &fixed(1));
    assert_eq!(remove(&client, "/contexts/.lab").error(), (422, 42211));
    purge(&client, "/subjects/:.lab:s");
    assert_eq!(remove(&client, "/contexts/.lab").status, 204);
    assert_eq!(client.get("/contexts").ok(), json!(["."]));
    assert_eq!(id_of(&client, ":.lab:s", &fixed(2)), 2);
}

#[test]
fn an_alias_stands_for_its_subject_except_in_settings() {
    let (_broker, client) = start(&[]);
    id_of(&client, "target", &avro(json!("int")));
    put(&client, "/config/a", json!({ "alias": "target" })).ok();
    put(&client, "/config/b", json!({ "alias": "a" })).ok();
    assert_eq!(register(&client, "a", &avro(json!("long"))).ok()["version"], 2);
    assert_eq!(client.get("/subjects").ok(), json!(["target"]));
    assert_eq!(
        post(&client, "/compatibility/subjects/a/versions", &fixed(1)).ok()["is_compatible"],
        false
    );
    assert_eq!(client.get("/subjects/b/versions").error(), (404, 40401));
    assert_eq!(
        client.get("/schemas?aliases=true&latestOnly=true").ok()[0]["aliases"],
        json!(["a"])
    );
    assert_eq!(client.get("/config/a").ok()["alias"], "target");
    put(&client, "/config/a", json!({ "alias": null })).ok();
    assert_eq!(client.get("/subjects/a/versions").error(), (404, 40401));
}

#[test]
fn an_alias_in_a_context_is_followed_for_versions_look_ups_and_examples() {
    let (_broker, client) = start(&[]);
    id_of(&client, ":.lab:real", &avro(json!("int")));
    put(&client, "/config/:.lab:t-value", json!({ "alias": "real" })).ok();
    for reply in [
        client.get("/subjects/t-value/versions/latest"),
        client.get("/subjects/t-value/versions/1"),
        post(&client, "/subjects/t-value", &avro(json!("int"))),
    ] {
        assert_eq!(reply.ok()["subject"], ":.lab:real");
    }
    assert!(!client.get("/api/v1/topics/t/example").ok()["value"].is_null());
    assert_eq!(client.get("/subjects/:.other:t-value/versions/1").error(), (404, 40401));
}

#[test]
fn a_schema_from_another_context_than_the_requested_one_has_qualified_references() {
    let (_broker, client) = start(&[SHARED_IDS]);
    let references = json!([{ "name": "f", "subject": "f", "version": 1 }]);
    let list = with(avro(json!(["f"])), "references", references);
    id_of(&client, "f", &fixed(1));
    id_of(&client, ":.lab:f", &fixed(2));
    let guid = register(&client, ":.lab:a", &list).ok()["guid"].as_str().unwrap().to_owned();
    let target = |path: &str| client.get(path).ok()["references"][0]["subject"].clone();
    let by_guid = format!("/schemas/guids/{guid}");
    for path in ["/schemas/ids/2?subject=a", "/subjects/a/versions/latest", &by_guid] {
        assert_eq!(target(path), ":.lab:f", "{path}");
        assert_eq!(target(&format!("/contexts/.lab{path}")), "f", "{path}");
        // Clients look up the version of a schema that they have fetched.
        assert_eq!(post(&client, "/subjects/a", &as_request(client.get(path).ok())).ok()["id"], 2);
    }
    let fetched = as_request(client.get("/subjects/a/versions/latest").ok());
    assert_eq!(id_of(&client, ":.lab:a", &fetched), 2);

    id_of(&client, "b", &list);
    assert_eq!(target(&format!("/contexts/.lab{by_guid}")), "f");
    assert_eq!(target(&format!("/contexts/.other{by_guid}")), ":.:f");
}
