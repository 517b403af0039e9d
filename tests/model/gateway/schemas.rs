//! The registry has exactly the acknowledged schemas, and never gives an id to a second schema,
//! in any context or after a restore.

use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::trace;
use crate::world::World;

/// Each schema has a unique number, which is the default value of its field. The number also
/// decides its context and its metadata.
#[derive(Clone, Debug, Default)]
pub struct Schemas {
    by_number: BTreeMap<i64, Schema>,
    /// Also has the ids of schemas that were deleted, or that a restore has discarded.
    numbers_by_id: BTreeMap<i64, i64>,
}

#[derive(Clone, Copy, Debug)]
struct Schema {
    subject: usize,
    /// `None` while a registration or a deletion has an unknown outcome.
    exists: Option<bool>,
}

pub fn register(world: &mut World, subject: usize) -> Option<()> {
    let number = world.next_id();
    world.ledger.gateway.schemas.by_number.insert(number, Schema { subject, exists: None });
    let request = format!("POST /subjects/{}/versions", name(subject, number));
    let registered =
        world.request(&request, |world| world.node.http(&request, Some(&body(number))))?;
    trace::cover("schemas registered");
    let ledger = &mut world.ledger.gateway.schemas;
    ledger.by_number.insert(number, Schema { subject, exists: Some(true) });
    ledger.note_id(registered["id"].as_i64().unwrap(), number);
    Some(())
}

pub fn delete(world: &mut World, subject: usize) -> Option<()> {
    let mut all = world.ledger.gateway.schemas.by_number.iter();
    let (&number, _) =
        all.rfind(|(_, schema)| schema.subject == subject && schema.exists == Some(true))?;
    let name = name(subject, number);
    let look_up = format!("POST /subjects/{name}");
    let found = world.request(&look_up, |world| world.node.http(&look_up, Some(&body(number))))?;
    world.ledger.gateway.schemas.by_number.insert(number, Schema { subject, exists: None });
    for query in ["", "?permanent=true"] {
        let request = format!("DELETE /subjects/{name}/versions/{}{query}", found["version"]);
        world.request(&request, |world| world.node.http(&request, None))?;
    }
    trace::cover("schemas deleted");
    world.ledger.gateway.schemas.by_number.insert(number, Schema { subject, exists: Some(false) });
    Some(())
}

pub fn audit(world: &mut World) -> Option<()> {
    let listed = world.request("GET /schemas", |world| world.node.http("GET /schemas", None))?;
    let ledger = &mut world.ledger.gateway.schemas;
    let mut served = BTreeMap::new();
    for version in listed.as_array().unwrap() {
        let schema: Value = serde_json::from_str(version["schema"].as_str().unwrap()).unwrap();
        let number = schema["fields"][0]["default"].as_i64().unwrap();
        ledger.note_id(version["id"].as_i64().unwrap(), number);
        assert_eq!(version["subject"], name(ledger.by_number[&number].subject, number));
        assert_eq!(version["metadata"], metadata(number).unwrap_or_default());
        assert_eq!(served.insert(number, version), None, "schema {number} has two versions");
    }
    for (number, schema) in &ledger.by_number {
        let is_served = served.contains_key(number);
        assert!(
            schema.exists.is_none_or(|exists| exists == is_served),
            "{number}: {schema:?} in {listed}"
        );
    }
    served.last_key_value().map_or(Some(()), |(number, version)| audit_id(world, *number, version))
}

fn audit_id(world: &mut World, number: i64, version: &Value) -> Option<()> {
    let request = format!("GET /schemas/ids/{}?subject={}", version["id"], context(number));
    let found = world.request(&request, |world| world.node.http(&request, None))?;
    assert_eq!([&found["schema"], &found["guid"]], [&version["schema"], &version["guid"]]);
    Some(())
}

impl Schemas {
    pub fn keep_ids_of(&mut self, discarded: &Self) {
        self.numbers_by_id.extend(&discarded.numbers_by_id);
    }

    fn note_id(&mut self, id: i64, number: i64) {
        let first = *self.numbers_by_id.entry(id).or_insert(number);
        assert_eq!(first, number, "two schemas have had the id {id}");
        let count = self.numbers_by_id.values().filter(|known| **known == number).count();
        assert_eq!(count, 1, "the id of schema {number} has changed to {id}");
    }
}

/// The prefix of the subjects in the schema's context.
fn context(number: i64) -> &'static str {
    if number % 3 == 0 { ":.lab:" } else { "" }
}

fn name(subject: usize, number: i64) -> String {
    format!("{}s{subject}", context(number))
}

fn metadata(number: i64) -> Option<Value> {
    (number % 2 == 0).then(|| json!({"properties": {"number": number.to_string()}}))
}

/// Empty metadata keeps a version from inheriting any.
fn body(number: i64) -> Value {
    let field = json!({"name": "number", "type": "long", "default": number});
    let schema = json!({"type": "record", "name": "R", "fields": [field]});
    json!({"schema": schema.to_string(), "metadata": metadata(number).unwrap_or(json!({}))})
}
