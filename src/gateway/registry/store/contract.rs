//! Data contracts: the metadata and the rule set of a schema. The registry stores, merges and
//! returns them, and clients run the rules.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;
use serde_json::value::{RawValue, to_raw_value};
use utoipa::ToSchema;

/// The version for which a schema was registered. Look-ups need not give it.
const VERSION_PROPERTY: &str = "confluent:version";
/// Names of fields that the schema must not have, separated by commas.
const RESERVED_PROPERTY: &str = "confluent:reserved";
/// Confluent's registry has encrypted the sensitive properties.
const ENCRYPTED_PROPERTY: &str = "__enc__";

const RULE_NAME_CHARS_MAX: usize = 64;

/// A contract as it is stored and returned, with whatever members another registry has written.
#[derive(Clone, Debug, Default)]
pub(crate) struct StoredContract {
    pub(crate) metadata: Option<Box<RawValue>>,
    pub(crate) rule_set: Option<Box<RawValue>>,
}

/// In a request, a part that is missing is inherited, and one that is empty is not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Contract {
    pub(crate) metadata: Option<Metadata>,
    pub(crate) rule_set: Option<RuleSet>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default)]
#[schema(as = SchemaMetadata)]
pub(crate) struct Metadata {
    /// The tags of each path.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) tags: BTreeMap<String, BTreeSet<String>>,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) properties: BTreeMap<String, String>,
    /// Names of properties. They are stored like the others.
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) sensitive: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct RuleSet {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    migration_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    domain_rules: Vec<Rule>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    encoding_rules: Vec<Rule>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(inline)]
    pub(super) enable_at: Option<Environment>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Rule {
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) name: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) doc: String,
    #[serde(deserialize_with = "or_default")]
    #[schema(inline)]
    pub(super) kind: RuleKind,
    #[serde(deserialize_with = "or_default")]
    #[schema(inline)]
    pub(super) mode: RuleMode,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) r#type: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "BTreeSet::is_empty")]
    pub(super) tags: BTreeSet<String>,
    #[serde(deserialize_with = "texts", skip_serializing_if = "BTreeMap::is_empty")]
    pub(super) params: BTreeMap<String, String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) expr: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) on_success: String,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "String::is_empty")]
    pub(super) on_failure: String,
    #[serde(deserialize_with = "or_default")]
    pub(super) disabled: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum RuleKind {
    #[default]
    Transform,
    Condition,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum RuleMode {
    Upgrade,
    Downgrade,
    UpDown,
    Write,
    Read,
    #[default]
    WriteRead,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Environment {
    All,
    Client,
    Gateway,
    Server,
    None,
}

#[derive(Debug, thiserror::Error)]
#[error("the rule {name:?} {problem}")]
pub(crate) struct InvalidRule {
    name: String,
    problem: &'static str,
}

impl StoredContract {
    /// Fails for what only another registry can have stored.
    pub(crate) fn parse(&self) -> Result<Contract, serde_json::Error> {
        let [metadata, rule_set] = [&self.metadata, &self.rule_set]
            .map(|part| part.as_deref().map_or("null", RawValue::get));
        Ok(Contract {
            metadata: serde_json::from_str(metadata)?,
            rule_set: serde_json::from_str(rule_set)?,
        })
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.metadata.is_none() && self.rule_set.is_none()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.texts().iter().map(|text| text.len()).sum()
    }

    pub(super) fn texts(&self) -> [&str; 2] {
        [&self.metadata, &self.rule_set].map(|part| part.as_deref().map_or("", RawValue::get))
    }
}

impl Contract {
    /// Leaves out the empty parts, which some clients always send.
    pub(crate) fn to_stored(&self) -> StoredContract {
        fn text<T: Serialize + Default + PartialEq>(part: Option<&T>) -> Option<Box<RawValue>> {
            let part = part.filter(|part| **part != T::default())?;
            Some(to_raw_value(part).expect("all keys of objects are strings"))
        }
        StoredContract {
            metadata: text(self.metadata.as_ref()),
            rule_set: text(self.rule_set.as_ref()),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.is_same_as(&Self::default())
    }

    /// An empty part equals a missing one.
    pub(crate) fn is_same_as(&self, other: &Self) -> bool {
        self.is_same_except(other, None)
    }

    fn is_same_except(&self, other: &Self, ignored_property: Option<&str>) -> bool {
        let no_metadata = Metadata::default();
        let no_rules = RuleSet::default();
        let [a, b] =
            [self, other].map(|contract| contract.metadata.as_ref().unwrap_or(&no_metadata));
        let counts = |(name, _): &(&String, &String)| Some(name.as_str()) != ignored_property;
        a.tags == b.tags
            && a.sensitive == b.sensitive
            && a.properties.iter().filter(counts).eq(b.properties.iter().filter(counts))
            && self.rule_set.as_ref().unwrap_or(&no_rules)
                == other.rule_set.as_ref().unwrap_or(&no_rules)
    }

    /// True if a look-up with this contract finds `stored`, which is that of `version`.
    pub(crate) fn finds(&self, stored: &Self, version: i32) -> bool {
        let named = stored.property(VERSION_PROPERTY).map_or(version.to_string(), str::to_owned);
        self.property(VERSION_PROPERTY).is_none_or(|wanted| wanted == named)
            && self.is_same_except(stored, Some(VERSION_PROPERTY))
    }

    /// Takes the missing parts from `previous`.
    pub(crate) fn or(self, previous: Self) -> Self {
        Self {
            metadata: self.metadata.or(previous.metadata),
            rule_set: self.rule_set.or(previous.rule_set),
        }
    }

    /// Adds the entries and rules of `upper`, which replace those of the same name.
    pub(crate) fn overlaid_with(mut self, upper: Self) -> Self {
        if let Some(Metadata { tags, properties, sensitive }) = upper.metadata {
            let metadata = self.metadata.get_or_insert_default();
            metadata.tags.extend(tags);
            metadata.properties.extend(properties);
            metadata.sensitive.extend(sensitive);
        }
        if let Some(upper) = upper.rule_set {
            let rules = self.rule_set.get_or_insert_default();
            overlay_rules(&mut rules.migration_rules, upper.migration_rules);
            overlay_rules(&mut rules.domain_rules, upper.domain_rules);
            overlay_rules(&mut rules.encoding_rules, upper.encoding_rules);
            rules.enable_at = upper.enable_at.or(rules.enable_at);
        }
        self
    }

    pub(crate) fn property(&self, name: &str) -> Option<&str> {
        self.metadata.as_ref()?.properties.get(name).map(String::as_str)
    }

    pub(crate) fn names_version(&self) -> bool {
        self.property(VERSION_PROPERTY).is_some()
    }

    pub(crate) fn set_version(&mut self, version: i32) {
        let properties = &mut self.metadata.get_or_insert_default().properties;
        properties.insert(VERSION_PROPERTY.to_owned(), version.to_string());
    }

    pub(crate) fn without_version(mut self) -> Self {
        if let Some(metadata) = &mut self.metadata {
            metadata.properties.remove(VERSION_PROPERTY);
        }
        self
    }

    pub(crate) fn reserved_fields(&self) -> BTreeSet<&str> {
        let names = self.property(RESERVED_PROPERTY).unwrap_or_default().split(',');
        names.map(str::trim).filter(|name| !name.is_empty()).collect()
    }

    pub(crate) fn is_encrypted(&self) -> bool {
        self.property(ENCRYPTED_PROPERTY).is_some()
    }

    pub(crate) fn has_rule_of_type(&self, wanted: &str) -> bool {
        self.rule_set.iter().flat_map(RuleSet::rules).any(|rule| rule.r#type == wanted)
    }
}

impl RuleSet {
    pub(super) fn rules(&self) -> impl Iterator<Item = &Rule> {
        self.migration_rules.iter().chain(&self.domain_rules).chain(&self.encoding_rules)
    }

    pub(crate) fn validate(&self) -> Result<(), InvalidRule> {
        let mut names = BTreeSet::new();
        for (index, rule) in self.rules().enumerate() {
            let is_migration = index < self.migration_rules.len();
            let problem = match (names.insert(&rule.name), is_migration, rule.mode.is_migration()) {
                (false, ..) => Some("is defined twice"),
                (_, true, false) => Some("needs the mode UPGRADE, DOWNGRADE or UPDOWN"),
                (_, false, true) => Some("needs the mode WRITE, READ or WRITEREAD"),
                _ => rule.problem(),
            };
            if let Some(problem) = problem {
                return Err(InvalidRule { name: rule.name.clone(), problem });
            }
        }
        Ok(())
    }
}

impl Rule {
    fn problem(&self) -> Option<&'static str> {
        let is_name = self.name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && self.name.chars().all(|letter| letter.is_alphanumeric() || "_-".contains(letter))
            && self.name.chars().count() <= RULE_NAME_CHARS_MAX;
        let has_two_actions = self.on_success.contains(',') || self.on_failure.contains(',');
        if !is_name {
            Some(
                "needs a name of at most 64 letters, digits, _ and -, which starts with a letter or _",
            )
        } else if self.r#type.is_empty() {
            Some("has no type")
        } else if has_two_actions && !matches!(self.mode, RuleMode::WriteRead | RuleMode::UpDown) {
            Some("has two actions, which need the mode WRITEREAD or UPDOWN")
        } else {
            None
        }
    }
}

impl RuleMode {
    fn is_migration(self) -> bool {
        matches!(self, Self::Upgrade | Self::Downgrade | Self::UpDown)
    }
}

fn overlay_rules(rules: &mut Vec<Rule>, upper: Vec<Rule>) {
    let replaced: BTreeSet<&str> = upper.iter().map(|rule| rule.name.as_str()).collect();
    rules.retain(|rule| !replaced.contains(rule.name.as_str()));
    rules.extend(upper);
}

/// Clients send `null` for what they do not set.
fn or_default<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    from: D,
) -> Result<T, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// Confluent's registry takes a number or a boolean for its text.
fn texts<'de, D: Deserializer<'de>>(from: D) -> Result<BTreeMap<String, String>, D::Error> {
    let entries: BTreeMap<String, Value> = or_default(from)?;
    let as_text = |(name, value)| match value {
        Value::String(text) => Ok((name, text)),
        Value::Number(_) | Value::Bool(_) => Ok((name, value.to_string())),
        _ => Err(D::Error::custom(format_args!("the value of {name:?} must be a string"))),
    };
    entries.into_iter().map(as_text).collect()
}
