//! The lists that the console pages.

use serde_json::{Value, json};

use super::{Api, commit, start, start_secured};
use crate::client::column;

fn names(api: &Api, list: &str, query: &str, field: &str) -> Value {
    column(&api.get(&format!("/api/v1/{list}?{query}")).ok()[list], field)
}

fn register(api: &Api, subject: &str, schema: &str) {
    api.post(&format!("/subjects/{subject}/versions"), json!({ "schema": schema })).ok();
}

#[test]
fn topics_are_filtered_ranked_and_summed() {
    let (_broker, api) = start(&[]);
    for name in ["eu.orders", "orders", "orders.eu", "orders.us"] {
        api.create_topic(name, 2);
    }
    api.fill("orders.us", 1, 3);
    register(&api, "orders-value", "\"int\"");
    let topics = |query| names(&api, "topics", query, "name");
    assert_eq!(topics("filter=EU+orders"), json!(["eu.orders", "orders.eu"]));
    assert_eq!(topics("search=orders&order=relevance&limit=2"), json!(["orders", "orders.eu"]));
    assert_eq!(topics("search=_"), json!(["_schemas"]));
    assert_eq!(topics("search=_&registry=false"), json!([]));
    api.send("PUT", "~/topics/orders.eu/configs/retention.ms", json!({ "value": "-1" }));
    assert_eq!(topics("search=orders&sort=retention&order=desc&limit=1"), json!(["orders.eu"]));
    let page = api.get("/api/v1/topics?search=orders&limit=0&sums=true").ok();
    let sums = &page["sums"];
    assert_eq!(json!([page["total"], sums["partitions"], sums["records"]]), json!([4, 8, 3]));
}

#[test]
fn the_partitions_of_a_group_or_queue_are_paged_only_on_request() {
    let (broker, api) = start(&[]);
    api.create_topic("wide", 120);
    api.fill("wide", 7, 3);
    api.fill("t", 0, 1);
    commit(&broker, "other", "wide", 0, 0);
    let topics = json!([{ "topic": "t" }, { "topic": "wide" }]);
    let reset = json!({ "to": "earliest", "topics": topics, "dry_run": false });
    for (list, id) in [("groups", "g"), ("queues", "q")] {
        let path = format!("/api/v1/{list}/{id}");
        let done = api.post(&format!("{path}/reset-offsets?truncate=1"), reset.clone()).ok();
        assert_eq!(column(&done["partitions"], "topic"), json!(["t"]));
        assert_eq!(done["omitted_partitions"], 120);
        assert_eq!(api.get(&path).ok()["partitions"].as_array().unwrap().len(), 121);
        let page = api.get(&format!("{path}?sort=lag&order=desc&limit=2&truncate=1")).ok();
        assert_eq!(column(&page["partitions"], "partition"), json!([7, 0]));
        let shown = ["total", "lag", "topics", "omitted_topics"].map(|field| page[field].clone());
        assert_eq!(json!(shown), json!([121, 4, ["t"], 1]));
        assert_eq!(api.get(&format!("{path}?filter=wide-11")).ok()["total"], 11);
        let query = "filter=wide&truncate=1&sort=lag&order=desc&limit=1";
        assert_eq!(names(&api, list, query, "omitted_topics"), json!([1]));
        assert_eq!(names(&api, list, "filter=absent", "lag"), json!([]));
    }
}

#[test]
fn the_members_of_a_group_are_paged_only_on_request() {
    let (_broker, api) = start(&[]);
    for name in ["a", "b", "c"] {
        let instance = format!("/consumers/g/instances/{name}");
        api.post("/consumers/g", json!({ "name": name })).ok();
        api.post(&format!("{instance}/subscription"), json!({ "topics": ["t"] }));
        api.get(&format!("{instance}/records?timeout=0")).ok();
    }
    let get = |query: &str| api.get(&format!("/api/v1/groups/g?{query}")).ok();
    let ids = |query: &str| column(&get(query)["members"], "member_id");
    let all = ids("list=members");
    assert_eq!(ids("limit=1").as_array().unwrap().len(), 3);
    assert_eq!(ids("list=members&offset=1&limit=1"), json!([all[1]]));
    assert_eq!(ids("list=members&order=desc&limit=1"), json!([all[2]]));
    let none = get("list=members&filter=absent");
    let shown = ["total", "member_count", "members", "partitions"].map(|field| &none[field]);
    assert_eq!(json!(shown), json!([0, 3, [], []]));
    let page = get("list=partitions");
    assert_eq!(column(&page["members"], "member_id"), column(&page["partitions"], "member_id"));
}

#[test]
fn users_and_quotas_are_paged_only_on_request() {
    let (_broker, api) = start(&[]);
    for user in ["annabelle", "bob", "joanna"] {
        api.send("PUT", &format!("/api/v1/users/{user}"), json!({ "password": "secret" }));
        let quota = json!({ "entity": { "user": user }, "values": { "producer_byte_rate": 1024 } });
        api.send("PATCH", "/api/v1/quotas", quota);
    }
    for (list, field, last) in
        [("users", "name", json!("joanna")), ("quotas", "entity", json!({ "user": "joanna" }))]
    {
        let all = api.get(&format!("/api/v1/{list}")).ok();
        assert!(all["total"].is_null() && all[list].as_array().unwrap().len() == 3, "{all}");
        let page = api.get(&format!("/api/v1/{list}?filter=ANN&offset=1&limit=5")).ok();
        assert_eq!(json!([page["total"], column(&page[list], field)]), json!([2, [last]]));
    }
}

#[test]
fn subjects_are_listed_with_their_topics_as_far_as_the_caller_may_see_them() {
    let (_broker, admin, pat) = start_secured();
    for subject in [":.lab:t-value", "t-value", "t-shop.Order", "t-2-value", "common", "gone-key"] {
        register(&admin, subject, "\"int\"");
    }
    register(&admin, "t-value", "\"long\"");
    admin.delete("/subjects/gone-key").ok();
    let subjects = |api, query| names(api, "subjects", query, "subject");
    let all = json!(["common", "t-2-value", "t-shop.Order", "t-value", ":.lab:t-value"]);
    assert_eq!(subjects(&admin, ""), all);
    assert_eq!(names(&admin, "subjects", "", "topic"), json!([null, null, "t", "t", "t"]));
    assert_eq!(subjects(&admin, "topic=t&offset=1"), json!(["t-value", ":.lab:t-value"]));
    assert_eq!(subjects(&admin, "deleted=true"), json!(["gone-key"]));
    let latest =
        json!({ "subject": "t-value", "topic": "t", "format": "AVRO", "version": 2, "id": 3 });
    let page = admin.get("/api/v1/subjects?sort=version&order=desc&limit=1").ok();
    assert_eq!(page, json!({ "total": 5, "subjects": [latest] }));

    assert_eq!(pat.get("/api/v1/subjects").ok()["total"], 0);
    admin.allow_pat("DESCRIBE", "TOPIC", "t");
    assert_eq!(subjects(&pat, ""), json!(["t-value", ":.lab:t-value"]));
}

#[test]
fn acls_are_filtered_by_any_field() {
    let (_broker, admin, _) = start_secured();
    for (operation, topic) in [("READ", "b"), ("WRITE", "a"), ("READ", "c")] {
        admin.allow_pat(operation, "TOPIC", topic);
    }
    let topics = |query| names(&admin, "acls", query, "resource_name");
    assert_eq!(topics("filter=pat+read&order=desc"), json!(["c", "b"]));
    assert_eq!(topics("sort=operation&offset=2"), json!(["a"]));
}
