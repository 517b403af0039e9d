//! After a loss in `_schemas`, data is decoded with its own schema or not at all.

use serde_json::{Value, json};

use super::losses::{LOSS, delete_before, lose, lose_all, probe};
use super::store::{append, dump, start_with_topic};
use super::texts::line;
use super::{SHARED_IDS, avro, fixed, id_of, post, purge, put, register, remove, with};
use crate::client::{Client, Reply, base64};
use crate::start;

const CONFIRMATION: &str = include_str!("../../golden/schema-registry/confirmed-version-v1.tsv");

const CONTEXT_IN_DOUBT: &str = "its context is in doubt";
const ID_IN_DOUBT: &str = "Schema 1 of subject 't-value' is in doubt";
const MONEY_IN_DOUBT: &str = "Version 1 of subject 'money'";

/// A record with one field.
fn record(name: &str, field: &str, of: &str) -> Value {
    avro(json!({ "type": "record", "name": name, "fields": [{ "name": field, "type": of }] }))
}

fn money(field: &str) -> Value {
    record("Money", field, "int")
}

fn order(field: &str) -> Value {
    let references = json!([{ "name": "Money", "subject": "money", "version": 1 }]);
    with(record("Order", field, "Money"), "references", references)
}

fn import(client: &Client, subject: &str, schema: Value, id: i32) {
    try_import(client, subject, schema, id).ok();
}

fn try_import(client: &Client, subject: &str, schema: Value, id: i32) -> Reply {
    let mode = format!("/mode/{subject}");
    put(client, &format!("{mode}?force=true"), json!({ "mode": "IMPORT" })).ok();
    let reply = register(client, subject, &with(with(schema, "id", id), "version", 1));
    remove(client, &mode).ok();
    reply
}

/// Writes the number 42 with this schema id to the topic `t`.
fn produce(client: &Client, id: u8) {
    client.produce("t", json!([{ "value": base64([0, 0, 0, 0, id, 84]) }])).ok();
}

/// What a search shows for that record.
#[track_caller]
fn assert_shown(client: &Client, text: &str) {
    let shown = client.get("/api/v1/topics/t/search").ok()["records"][0]["value"].to_string();
    assert!(shown.contains(text), "{shown}");
    // A filter must not take a record in doubt for one that does not match.
    if [CONTEXT_IN_DOUBT, MONEY_IN_DOUBT, ID_IN_DOUBT, LOSS].contains(&text) {
        assert_refused(&client.get("/api/v1/topics/t/search?decode=true&text=42"), 503, text);
    }
}

#[track_caller]
fn assert_refused(reply: &Reply, code: u64, text: &str) {
    assert_eq!(reply.error().1, code, "{}", reply.text());
    assert!(reply.text().contains(text), "{}", reply.text());
}

#[test]
fn no_schema_stands_in_for_a_lost_one_whatever_its_id_and_context() {
    for (lost, other, id) in [
        (":.lab:t-value", "unrelated", 1),
        (":.lab:t-value", "unrelated", 100),
        (":.lab:t-value", ":.prod:t-value", 100),
        ("t-value", ":.lab:t-value", 100),
    ] {
        let (broker, client) = start(&[]);
        import(&client, other, record("R", "wrong", "int"), id);
        import(&client, lost, record("R", "right", "int"), id);
        produce(&client, id as u8);
        assert_shown(&client, "right");
        lose(&broker, &client, "right");

        assert_shown(&client, CONTEXT_IN_DOUBT);
        let by_id = |subject: &str| client.get(&format!("/schemas/ids/{id}?subject={subject}"));
        assert_refused(&by_id("t-value"), 40403, CONTEXT_IN_DOUBT);
        assert_eq!(by_id(other).ok()["subject"], other);
        assert_eq!(client.get("/subjects/t-value/versions/latest").error(), (404, 40401));
        let looked_up = post(&client, "/subjects/t-value", &record("R", "wrong", "int"));
        assert_eq!(looked_up.error(), (404, 40401));

        import(&client, lost, record("R", "right", "int"), id);
        if lost != "t-value" {
            put(&client, "/config/t-value", json!({ "alias": lost })).ok();
        }
        assert_shown(&client, "right");
    }
}

#[test]
fn an_id_without_a_subject_or_with_a_context_is_not_in_doubt() {
    let (broker, client) = start(&[]);
    id_of(&client, "kept", &fixed(1));
    id_of(&client, "victim", &fixed(2));
    lose(&broker, &client, "victim");
    for query in ["", "?subject=kept", "?subject=:.:"] {
        client.get(&format!("/schemas/ids/1{query}")).ok();
    }
}

#[test]
fn a_search_names_the_loss_for_an_id_that_no_context_has() {
    for subject in ["t-value", ":.lab:real"] {
        let (broker, client) = start(&[]);
        produce(&client, id_of(&client, subject, &money("victim")) as u8);
        lose(&broker, &client, "victim");
        if subject != "t-value" {
            put(&client, "/config/t-value", json!({ "alias": subject })).ok();
        }
        assert_shown(&client, LOSS);
    }
}

#[test]
fn records_that_were_applied_before_they_were_lost_leave_no_doubt() {
    let (broker, client) = start(&[]);
    id_of(&client, "money", &money("cents"));
    id_of(&client, "between", &fixed(1));
    produce(&client, id_of(&client, "orders", &order("total")) as u8);
    delete_before(&broker, 2);
    assert_eq!(id_of(&client, "money", &money("cents")), 1);
    assert_shown(&client, "cents");
}

#[test]
fn a_purged_version_does_not_return_for_the_referrers_of_its_successor() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "money", &money("purged")), 1);
    purge(&client, "/subjects/money");
    assert_eq!(id_of(&client, "money", &money("cents")), 2);
    assert_eq!(id_of(&client, "t-value", &order("total")), 3);
    produce(&client, 3);
    lose_all(&broker, &client, &["reservedId", "cents"]);

    assert_shown(&client, MONEY_IN_DOUBT);
    assert!(probe(&client).contains(r#"version 1 of "money" (id 1)"#), "{}", probe(&client));
    // A client resolves references itself.
    let target = client.get("/subjects/money/versions/1?deleted=true");
    assert_refused(&target, 40402, MONEY_IN_DOUBT);
    assert_refused(&client.get("/schemas/ids/3?format=resolved"), 42201, MONEY_IN_DOUBT);
    assert_refused(&register(&client, "new", &order("sum")), 42201, MONEY_IN_DOUBT);
    id_of(&client, "money", &money("purged"));
    assert_shown(&client, MONEY_IN_DOUBT);

    import(&client, "money", money("cents"), 2);
    assert_shown(&client, "cents");
    assert!(!probe(&client).contains("money"), "{}", probe(&client));
    broker.compact("_schemas").unwrap();
    broker.restart().unwrap();
    assert_shown(&client, "cents");
}

#[test]
fn a_purged_referrer_does_not_return_with_the_successor_of_its_target() {
    let (broker, client) = start(&[]);
    assert_eq!(id_of(&client, "money", &money("cents")), 1);
    assert_eq!(id_of(&client, "t-value", &order("total")), 2);
    produce(&client, 2);
    append(&client, &line("t-value", 1, json!(null)));
    purge(&client, "/subjects/money");
    id_of(&client, "money", &money("euros"));
    lose(&broker, &client, "t-value");

    assert_shown(&client, MONEY_IN_DOUBT);
    let path = "/subjects/t-value/versions/1";
    assert_refused(&remove(&client, path), 42205, "permanent=true");
    remove(&client, &format!("{path}?permanent=true")).ok();
    client.get("/subjects/money/versions/1").ok();
}

#[test]
fn an_import_confirms_a_version_until_more_records_are_lost() {
    let (broker, client) = start(&[]);
    id_of(&client, "money", &money("cents"));
    id_of(&client, "first", &fixed(1));
    produce(&client, id_of(&client, "t-value", &order("total")) as u8);
    id_of(&client, "second", &fixed(2));
    for victim in ["first", "second"] {
        lose(&broker, &client, victim);
        assert_shown(&client, MONEY_IN_DOUBT);
        import(&client, "money", money("cents"), 1);
        broker.restart().unwrap();
        assert!(dump(&client).contains(CONFIRMATION));
        assert_shown(&client, "cents");
    }
}

#[test]
fn writes_after_a_loss_put_no_version_in_doubt() {
    let writes: [fn(&Client); 3] = [
        |client| _ = id_of(client, "new", &order("sum")),
        |client| _ = remove(client, "/subjects/t-value/versions/1").ok(),
        |client| {
            remove(client, "/subjects/t-value").ok();
            remove(client, "/subjects/money/versions/1").ok();
        },
    ];
    for write in writes {
        let (broker, client) = start_with_topic(&[]);
        id_of(&client, "money", &money("cents"));
        produce(&client, id_of(&client, "t-value", &order("total")) as u8);
        id_of(&client, "victim", &fixed(1));
        lose(&broker, &client, "victim");
        write(&client);
        assert_shown(&client, "cents");
        broker.restart().unwrap();
        assert_shown(&client, "cents");
    }
}

#[test]
fn a_confirmation_is_void_after_a_later_loss_however_many_offsets_it_counts() {
    let (broker, client) = start(&[]);
    id_of(&client, "money", &money("cents"));
    let key = CONFIRMATION.split('\t').next().unwrap();
    let value = json!({ "version": 1, "id": 1, "lostOffsets": 1, "lostEnd": 1, "imported": true });
    append(&client, &format!("{key}\t{value}"));
    id_of(&client, "victim", &fixed(1));
    produce(&client, id_of(&client, "t-value", &order("total")) as u8);
    lose(&broker, &client, "victim");
    assert_shown(&client, MONEY_IN_DOUBT);
}

#[test]
fn a_lost_referrer_is_imported_only_after_its_target() {
    for is_purge_lost in [true, false] {
        let (broker, client) = start(&[]);
        let mut lost = vec!["cents", "total"];
        if is_purge_lost {
            id_of(&client, "money", &money("euros"));
            purge(&client, "/subjects/money");
            lost.push("reservedId");
        }
        let target = id_of(&client, "money", &money("cents")) as i32;
        let referrer = id_of(&client, "t-value", &order("total")) as i32;
        produce(&client, referrer as u8);
        lose_all(&broker, &client, &lost);
        if !is_purge_lost {
            assert_eq!(register(&client, "money", &money("euros")).ok()["version"], 1);
        }

        let refused = try_import(&client, "t-value", order("total"), referrer);
        assert_refused(&refused, 42205, "import that schema first");
        import(&client, "money", money("cents"), target);
        broker.restart().unwrap();
        import(&client, "t-value", order("total"), referrer);
        assert_shown(&client, "cents");
    }
}

#[test]
fn a_new_referrer_neither_vouches_for_a_lost_one_nor_loses_its_target() {
    let (broker, client) = start(&[]);
    id_of(&client, "money", &money("cents"));
    id_of(&client, "t-value", &order("total"));
    lose_all(&broker, &client, &["cents", "total"]);
    id_of(&client, "money", &money("euros"));
    id_of(&client, "new", &order("sum"));
    id_of(&client, "newer", &order("amount"));
    assert_refused(&try_import(&client, "t-value", order("total"), 2), 42205, "first");
    assert_refused(&try_import(&client, "money", money("cents"), 1), 42205, "another schema id");
}

#[test]
fn a_subject_whose_deletion_may_be_lost_does_not_shadow_another_context() {
    for is_purged in [true, false] {
        let (broker, client) = start(&[SHARED_IDS]);
        id_of(&client, "t-value", &money("plain"));
        id_of(&client, "victim", &fixed(1));
        if is_purged {
            append(&client, &line("t-value", 1, json!(null)));
        }
        id_of(&client, ":.lab:t-value", &money("moved"));
        produce(&client, 1);
        lose(&broker, &client, if is_purged { r#""t-value""# } else { "victim" });

        // Only the operator can tell, so no other write may end the doubt.
        let path = "/subjects/t-value/versions/1";
        id_of(&client, "t-value", &money("plain"));
        assert_refused(&remove(&client, path), 42205, "permanent=true");
        assert_shown(&client, ID_IN_DOUBT);
        assert_refused(&client.get("/schemas/ids/1?subject=t-value"), 40403, ID_IN_DOUBT);
        if is_purged {
            remove(&client, &format!("{path}?permanent=true")).ok();
            put(&client, "/config/t-value", json!({ "alias": ":.lab:t-value" })).ok();
        } else {
            import(&client, "t-value", money("plain"), 1);
        }
        assert_shown(&client, if is_purged { "moved" } else { "plain" });
    }
}

#[test]
fn a_soft_deletion_before_the_other_context_has_the_id_hides_no_doubt() {
    let (broker, client) = start(&[]);
    id_of(&client, "t-value", &money("plain"));
    id_of(&client, "victim", &fixed(1));
    produce(&client, 1);
    lose(&broker, &client, "victim");
    remove(&client, "/subjects/t-value/versions/1").ok();
    import(&client, ":.lab:t-value", money("moved"), 1);
    assert_shown(&client, ID_IN_DOUBT);
}

#[test]
fn no_config_replaces_one_that_damage_may_hide() {
    let (broker, client) = start(&[]);
    id_of(&client, ":.lab:real", &money("right"));
    put(&client, "/config/t-value", json!({ "alias": ":.lab:real" })).ok();
    id_of(&client, "later", &fixed(1));
    broker.stop().unwrap();
    super::losses::flip_bit(broker.data_dir(), "t-value");
    broker.restart().unwrap();
    let reply = put(&client, "/config/t-value", json!({ "compatibility": "FULL" }));
    assert_refused(&reply, 42205, "highwater repair");
}

#[test]
fn an_alias_whose_change_may_be_lost_selects_no_context_until_it_is_set_again() {
    let (broker, client) = start(&[SHARED_IDS]);
    id_of(&client, ":.a:real", &money("wrong"));
    id_of(&client, ":.b:real", &money("right"));
    let set_alias = |alias| put(&client, "/config/t-value", json!({ "alias": alias })).ok();
    set_alias(":.a:real");
    set_alias(":.b:real");
    produce(&client, 1);
    lose(&broker, &client, ":.b:real");

    let other_setting = put(&client, "/config/t-value", json!({ "compatibility": "NONE" }));
    assert_refused(&other_setting, 42205, "set the alias again");
    assert_shown(&client, ID_IN_DOUBT);
    set_alias(":.b:real");
    assert_shown(&client, "right");
}

#[test]
fn a_search_names_the_loss_for_a_schema_whose_reference_is_lost() {
    let (broker, client) = start(&[]);
    id_of(&client, "money", &money("cents"));
    produce(&client, id_of(&client, "t-value", &order("total")) as u8);
    lose(&broker, &client, "cents");
    assert_shown(&client, LOSS);
}

#[test]
fn a_level_that_lost_records_may_have_raised_is_the_strictest_until_it_is_set_again() {
    for path in ["/config", "/config/s"] {
        let (broker, client) = start(&[]);
        id_of(&client, "s", &avro(json!("int")));
        put(&client, path, json!({ "compatibility": "FULL_TRANSITIVE" })).ok();
        put(&client, "/config/:.__GLOBAL:", json!({ "compatibility": "NONE" })).ok();
        lose(&broker, &client, "FULL_TRANSITIVE");
        put(&client, path, json!({ "normalize": true })).ok();
        assert_refused(&register(&client, "s", &avro(json!("long"))), 409, "LEVEL_IN_DOUBT");
        id_of(&client, "s", &avro(json!(["int"])));
        put(&client, path, json!({ "compatibility": "BACKWARD" })).ok();
        broker.restart().unwrap();
        id_of(&client, "s", &avro(json!("long")));
    }
}
