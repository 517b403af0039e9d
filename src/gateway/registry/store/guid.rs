//! The GUID of a schema. It is not stored, and records name it, so it must be the one that
//! Confluent's registry derives: the MD5 of the text, the references and the contract, without any
//! separators.

use std::collections::BTreeMap;

use highwater_log::Guid;
use md5::{Digest as _, Md5};
use serde::Serialize;

use super::contract::{Contract, Metadata, Rule, RuleSet, StoredContract};
use super::model::SchemaReference;

/// Precedes a part of the contract, and marks a disabled rule.
const PRESENT: [u8; 1] = [1];

pub(super) fn derive(
    text: &str,
    references: &[SchemaReference],
    contract: &StoredContract,
) -> Guid {
    if let Ok(contract) = contract.parse() {
        return derive_with(text, references, &contract);
    }
    // The GUID of another schema would be worse than one that no record has.
    let mut hash = Hash::of_schema(text, references);
    contract.texts().into_iter().for_each(|text| hash.text(text));
    Guid(hash.0.finalize().into())
}

pub(super) fn derive_with(text: &str, references: &[SchemaReference], contract: &Contract) -> Guid {
    let mut hash = Hash::of_schema(text, references);
    contract.metadata.iter().for_each(|metadata| hash.metadata(metadata));
    contract.rule_set.iter().for_each(|rules| hash.rule_set(rules));
    Guid(hash.0.finalize().into())
}

struct Hash(Md5);

impl Hash {
    fn of_schema(text: &str, references: &[SchemaReference]) -> Self {
        let mut hash = Self(Md5::new());
        hash.text(text);
        for SchemaReference { name, subject, version } in references {
            hash.text(name);
            hash.text(subject);
            hash.0.update(version.to_be_bytes());
        }
        hash
    }

    fn metadata(&mut self, Metadata { tags, properties, sensitive }: &Metadata) {
        self.0.update(PRESENT);
        for path in in_java_order(tags.keys()) {
            self.text(path);
            self.set(&tags[path]);
        }
        self.map(properties);
        self.set(sensitive);
    }

    fn rule_set(&mut self, rules: &RuleSet) {
        self.0.update(PRESENT);
        rules.rules().for_each(|rule| self.rule(rule));
        self.variant(rules.enable_at);
    }

    fn rule(&mut self, rule: &Rule) {
        self.text(&rule.name);
        self.text(&rule.doc);
        self.variant(rule.kind);
        self.variant(rule.mode);
        self.text(&rule.r#type);
        self.set(&rule.tags);
        self.map(&rule.params);
        self.text(&rule.expr);
        self.text(&rule.on_success);
        self.text(&rule.on_failure);
        if rule.disabled {
            self.0.update(PRESENT);
        }
    }

    fn map(&mut self, entries: &BTreeMap<String, String>) {
        for key in in_java_order(entries.keys()) {
            self.text(key);
            self.text(&entries[key]);
        }
    }

    fn set<'a>(&mut self, items: impl IntoIterator<Item = &'a String>) {
        in_java_order(items).into_iter().for_each(|item| self.text(item));
    }

    /// Adds the name of an enum's variant, or nothing for `None`.
    fn variant(&mut self, variant: impl Serialize) {
        self.text(serde_json::json!(variant).as_str().unwrap_or_default());
    }

    fn text(&mut self, text: &str) {
        self.0.update(text);
    }
}

/// Java compares strings by their UTF-16 code units.
fn in_java_order<'a>(texts: impl IntoIterator<Item = &'a String>) -> Vec<&'a String> {
    let mut sorted = Vec::from_iter(texts);
    sorted.sort_by(|a, b| a.encode_utf16().cmp(b.encode_utf16()));
    sorted
}
