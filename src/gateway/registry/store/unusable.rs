//! What is kept of a record that the registry cannot use, so that a request for its contents gets
//! an error instead of another answer. Pure.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_gateway_schema::Format;
use highwater_log::{Guid, OwnedRecord};
use serde::Deserialize;
use serde_json::from_slice;
use serde_json::value::RawValue;

use super::contract::StoredContract;
use super::model::{Definition, SchemaVersion, digest_of};
use super::names;
use super::record::Record;
use super::state::State;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Key {
    keytype: String,
    subject: Option<String>,
    resource_name: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Value {
    id: i32,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
    #[serde(default)]
    deleted: bool,
}

impl State {
    /// Keeps the id of an unusable record from being assigned. A schema without an id is a loss,
    /// because compaction removes the record that it replaces.
    pub fn salvage(&mut self, stored: &OwnedRecord) {
        let key_bytes = stored.key.as_deref().unwrap_or_default();
        let key: Key = from_slice(key_bytes).unwrap_or_default();
        if key.keytype == "ASSOC" {
            let association = (key.resource_name.into(), digest_of([key_bytes]));
            return self.note_association(association, stored.value.as_deref());
        }
        let Some(value) = &stored.value else { return };
        let Ok(Value { id, metadata, rule_set, deleted }) = from_slice(value) else {
            if key.keytype == "SCHEMA" {
                self.miss(stored.offset..stored.offset.plus(1));
            }
            return;
        };
        let subject = names::normalize(&key.subject.unwrap_or_default());
        let context = names::context_of(&subject);
        self.note_id(context, id);
        let is_free = id >= 0 && self.ids(context).definition(id).is_none_or(|old| old.is_unusable);
        // Only a version that its tombstone would remove.
        if is_free && let Ok(Record::RemoveSchema { version, .. }) = Record::decode(key_bytes, None)
        {
            let mut definition = placeholder(context, id, StoredContract { metadata, rule_set });
            if let Some(untyped) = without_type(key_bytes, value) {
                definition.guid = untyped.guid;
                definition.references.clone_from(&untyped.references);
            }
            self.apply(Record::Schema(SchemaVersion {
                definition: Arc::new(definition),
                subject: subject.into(),
                version,
                id,
                written_at: Some(stored.timestamp),
                offset: stored.offset,
                is_deleted: deleted,
            }));
        }
    }
}

/// Neither the GUID nor the references of a schema depend on its type.
fn without_type(key: &[u8], value: &[u8]) -> Option<Arc<Definition>> {
    let mut fields: BTreeMap<String, &RawValue> = from_slice(value).ok()?;
    fields.remove("schemaType");
    match Record::decode(key, Some(&serde_json::to_vec(&fields).ok()?)) {
        Ok(Record::Schema(version)) => Some(version.definition),
        _ => None,
    }
}

/// It has the digest and the GUID of no schema. Its metadata can select it.
fn placeholder(context: &str, id: i32, contract: StoredContract) -> Definition {
    let empty = Definition::new(context, Format::Avro, "", Vec::new(), contract);
    let digest = digest_of([id.to_be_bytes().as_slice()]);
    let guid = Guid(*digest.first_chunk().expect("a digest is longer than a GUID"));
    Definition { digest, guid, is_unusable: true, ..empty }
}
