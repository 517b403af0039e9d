//! The schemas that the registry stores, with their digests and GUIDs.

use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};

use highwater_gateway_schema::{Format, Schema};
use highwater_gateway_service::http::quoted;
use highwater_log::Guid;
use highwater_types::{Offset, Timestamp};
use md5::{Digest as _, Md5};
use ring::digest::{Context, SHA256};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::contract::{Contract, Metadata, Rule, RuleSet, StoredContract};
use super::likeness::Spellings;
use super::names;

/// Precedes a part of the contract, and marks a disabled rule.
const PRESENT: [u8; 1] = [1];

pub type Digest = [u8; 32];

/// What an id stands for.
#[derive(Debug)]
pub struct Definition {
    /// The context of the id, and of the references that name none.
    pub context: Box<str>,
    pub(crate) format: Format,
    pub(super) text: Text,
    pub(crate) references: Vec<SchemaReference>,
    pub(crate) contract: StoredContract,
    /// Identifies all of the above except the context. It is stored, so its input must not change.
    pub(crate) digest: Digest,
    pub(crate) guid: Guid,
    /// The record has the GUID, because that was derived before the metadata was encrypted, or from
    /// another spelling before an import.
    pub(crate) has_stored_guid: bool,
    /// It stands in for a record that was skipped, and has no text.
    pub(crate) is_unusable: bool,
    /// Set when the text is first compared.
    pub(super) spellings: OnceLock<Spellings>,
}

#[derive(Debug)]
pub(super) enum Text {
    /// In a request or a record.
    Held(Arc<str>),
    /// In the state, which knows only sizes. [`super::Registry::text`] returns the text.
    InLog { bytes: usize, parsing_bytes: usize },
}

/// Another schema that a schema imports.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, ToSchema)]
pub(crate) struct SchemaReference {
    /// The full name of an Avro type, the path of a Protobuf import, or the URL of a `$ref`.
    pub(crate) name: String,
    pub(crate) subject: String,
    /// In a request, -1 is the latest.
    #[serde(deserialize_with = "quoted::integer")]
    pub(crate) version: i32,
}

#[derive(Clone, Debug)]
pub struct SchemaVersion {
    pub subject: Arc<str>,
    pub(crate) version: i32,
    pub id: i32,
    pub definition: Arc<Definition>,
    /// That of its last record; `None` until it is read from the topic.
    pub(crate) written_at: Option<Timestamp>,
    /// That of its last record; [`Offset::NONE`] until it is read from the topic.
    pub(crate) offset: Offset,
    /// Soft-deleted: hidden from lists and checks, but its id still resolves.
    pub(crate) is_deleted: bool,
}

impl Definition {
    pub(crate) fn new(
        context: &str,
        format: Format,
        text: &str,
        references: Vec<SchemaReference>,
        contract: StoredContract,
    ) -> Self {
        Self {
            context: context.into(),
            format,
            text: Text::Held(text.into()),
            digest: content_digest(format, text, &references, &contract),
            guid: derive_guid(text, &references, &contract),
            has_stored_guid: false,
            is_unusable: false,
            references,
            contract,
            spellings: OnceLock::new(),
        }
    }

    pub(crate) fn subject_of(&self, reference: &SchemaReference) -> String {
        names::qualify(&self.context, &reference.subject)
    }

    /// The text of a definition that is not from the state.
    pub(crate) fn held_text(&self) -> &Arc<str> {
        let held = if let Text::Held(text) = &self.text { Some(text) } else { None };
        held.expect("the definitions of requests and records hold their text")
    }

    /// The GUID of the held text with `contract`, including the empty parts of that.
    pub(crate) fn guid_with(&self, contract: &Contract) -> Guid {
        derive_guid_with(self.held_text(), &self.references, contract)
    }

    /// Whether `text` is its text, which need not be read for that.
    pub(crate) fn has_text(&self, text: &str) -> bool {
        content_digest(self.format, text, &self.references, &self.contract) == self.digest
    }

    pub(crate) fn text_bytes(&self) -> usize {
        match &self.text {
            Text::Held(text) => text.len(),
            Text::InLog { bytes, .. } => *bytes,
        }
    }

    /// The size of everything that has no fixed size.
    pub(crate) fn content_bytes(&self) -> usize {
        self.text_bytes() + self.resident_bytes()
    }

    /// The part of [`Self::content_bytes`] that the state keeps.
    pub(crate) fn resident_bytes(&self) -> usize {
        const REFERENCE_BYTES: usize = 64;
        let bytes_of = |reference: &SchemaReference| {
            REFERENCE_BYTES + reference.name.len() + reference.subject.len()
        };
        let references: usize = self.references.iter().map(bytes_of).sum();
        self.context.len() + references + self.contract.bytes()
    }

    /// An estimate of the peak memory for parsing the text.
    pub(super) fn parsing_bytes(&self) -> usize {
        match &self.text {
            Text::Held(text) => Schema::parsing_bytes(self.format, text),
            Text::InLog { parsing_bytes, .. } => *parsing_bytes,
        }
    }

    /// This definition as the state keeps it.
    pub(super) fn without_text(&self) -> Self {
        self.with(Text::InLog { bytes: self.text_bytes(), parsing_bytes: self.parsing_bytes() })
    }

    /// `text` must be its own.
    pub(super) fn with(&self, text: Text) -> Self {
        Self {
            context: self.context.clone(),
            text,
            references: self.references.clone(),
            contract: self.contract.clone(),
            spellings: self.spellings.clone(),
            ..*self
        }
    }
}

pub(super) fn content_digest(
    format: Format,
    text: &str,
    references: &[SchemaReference],
    contract: &StoredContract,
) -> Digest {
    let versions: Vec<_> =
        references.iter().map(|reference| reference.version.to_be_bytes()).collect();
    let [metadata, rule_set] = contract.texts();
    let mut parts = [format.name(), text, metadata, rule_set].map(str::as_bytes).to_vec();
    for (reference, version) in references.iter().zip(&versions) {
        parts.extend([reference.name.as_bytes(), reference.subject.as_bytes(), version]);
    }
    digest_of(parts)
}

/// The SHA-256 of `parts`, each preceded by its length as a big-endian `u64`.
pub fn digest_of<'a>(parts: impl IntoIterator<Item = &'a [u8]>) -> Digest {
    let mut context = Context::new(&SHA256);
    for part in parts {
        context.update(&(part.len() as u64).to_be_bytes());
        context.update(part);
    }
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// The GUID of a schema. It is not stored, and records name it, so it must be the one that
/// Confluent's registry derives: the MD5 of the text, the references and the contract, without any
/// separators.
fn derive_guid(text: &str, references: &[SchemaReference], contract: &StoredContract) -> Guid {
    if let Ok(contract) = contract.parse() {
        return derive_guid_with(text, references, &contract);
    }
    // The GUID of another schema would be worse than one that no record has.
    let mut hash = Hash::of_schema(text, references);
    contract.texts().into_iter().for_each(|text| hash.text(text));
    Guid(hash.0.finalize().into())
}

fn derive_guid_with(text: &str, references: &[SchemaReference], contract: &Contract) -> Guid {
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
