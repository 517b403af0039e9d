//! The configs and modes of subjects and contexts.

use std::collections::BTreeMap;

use highwater_types::Offset;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use utoipa::ToSchema;

use super::contract::{Metadata, RuleSet, StoredContract};
use super::names::{self, ALL_CONTEXTS};

/// The members of a stored config that [`Config`] has, or that are no settings.
const KNOWN: [&str; 15] = [
    "compatibilityLevel",
    "normalize",
    "alias",
    "validateFields",
    "validateNewSchemas",
    "validateRules",
    "compatibilityGroup",
    "defaultMetadata",
    "overrideMetadata",
    "defaultRuleSet",
    "overrideRuleSet",
    "subject",
    "offset",
    "ts",
    "createTs",
];

/// Without these, no schema is stored differently, and none is accepted that would be refused.
const HARMLESS: [&str; 3] = ["aliasForDeks", "compatibilityPolicy", "provenanceAlgorithm"];

/// The config of a subject or of a context.
#[derive(Clone, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
#[schema(as = RegistryConfig)]
pub struct Config {
    #[serde(rename = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    pub(crate) level: Option<CompatibilityLevel>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) normalize: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) alias: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) validate_fields: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) validate_new_schemas: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) validate_rules: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) compatibility_group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Metadata>)]
    pub(crate) default_metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Metadata>)]
    pub(crate) override_metadata: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RuleSet>)]
    pub(crate) default_rule_set: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RuleSet>)]
    pub(crate) override_rule_set: Option<Box<RawValue>>,
    /// Other settings that were found in the topic. They are kept, but have no effect.
    #[serde(flatten, skip_deserializing)]
    #[schema(ignore, value_type = Object)]
    pub(crate) unsupported: BTreeMap<String, Box<RawValue>>,
    /// That of its record; `None` until it is read from the topic.
    #[serde(skip)]
    pub(crate) offset: Option<Offset>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "SCREAMING_SNAKE_CASE")]
pub(crate) enum CompatibilityLevel {
    None,
    #[default]
    Backward,
    BackwardTransitive,
    Forward,
    ForwardTransitive,
    Full,
    FullTransitive,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
#[schema(as = RegistryMode)]
pub enum Mode {
    #[default]
    ReadWrite,
    ReadOnly,
    /// As the mode of a context, it takes precedence over those of its subjects.
    #[serde(rename = "READONLY_OVERRIDE")]
    ReadOnlyOverride,
    Import,
}

/// The settings of all scopes.
#[derive(Debug, Default)]
pub(crate) struct Settings {
    pub(crate) configs: BTreeMap<String, Config>,
    pub(crate) modes: BTreeMap<String, Mode>,
}

impl Settings {
    /// Takes each setting from the first layer that has it, like Confluent's `Config.mergeConfigs`.
    /// The result always has a level.
    pub(crate) fn effective_config(&self, scope: &str) -> Config {
        let layers = || layers(scope).filter_map(|scope| self.configs.get(scope));
        let mut unsupported = BTreeMap::new();
        for (name, value) in layers().flat_map(|config| &config.unsupported) {
            unsupported.entry(name.clone()).or_insert_with(|| value.clone());
        }
        Config {
            level: Some(layers().find_map(|config| config.level).unwrap_or_default()),
            normalize: layers().find_map(|config| config.normalize),
            alias: self.configs.get(scope).and_then(|config| config.alias.clone()),
            validate_fields: layers().find_map(|config| config.validate_fields),
            validate_new_schemas: layers().find_map(|config| config.validate_new_schemas),
            validate_rules: layers().find_map(|config| config.validate_rules),
            compatibility_group: layers().find_map(|config| config.compatibility_group.clone()),
            default_metadata: layers().find_map(|config| config.default_metadata.clone()),
            override_metadata: layers().find_map(|config| config.override_metadata.clone()),
            default_rule_set: layers().find_map(|config| config.default_rule_set.clone()),
            override_rule_set: layers().find_map(|config| config.override_rule_set.clone()),
            unsupported,
            offset: layers().next().and_then(|config| config.offset),
        }
    }

    /// The scope whose config gives `scope` its compatibility level.
    pub(super) fn scope_of_level<'a>(&self, scope: &'a str) -> Option<&'a str> {
        layers(scope)
            .find(|scope| self.configs.get(*scope).is_some_and(|config| config.level.is_some()))
    }

    pub(crate) fn effective_mode(&self, scope: &str) -> Mode {
        let mut modes = layers(scope).filter_map(|scope| self.modes.get(scope).copied());
        let overriding = modes.clone().find(|mode| *mode == Mode::ReadOnlyOverride);
        overriding.or_else(|| modes.next()).unwrap_or_default()
    }

    /// Returns the subject that `subject` is an alias of. An alias of an alias is not followed.
    pub(crate) fn target_of(&self, subject: &str) -> Option<String> {
        let alias = self.configs.get(subject)?.alias.as_deref()?;
        let target = names::qualify(names::context_of(subject), alias);
        (!names::is_context(subject) && !names::is_context(&target)).then_some(target)
    }
}

/// The scopes whose settings apply to `scope`, in order of precedence.
fn layers(scope: &str) -> impl Iterator<Item = &str> + Clone {
    [scope, names::context_of(scope), ALL_CONTEXTS].into_iter()
}

impl Config {
    pub(crate) fn is_empty(&self) -> bool {
        serde_json::to_string(self).is_ok_and(|json| json == "{}")
    }

    pub(super) fn decode(value: &[u8]) -> Result<Self, serde_json::Error> {
        let mut unsupported: BTreeMap<String, Box<RawValue>> = serde_json::from_slice(value)?;
        unsupported.retain(|name, value| {
            !KNOWN.contains(&name.as_str()) && !["null", "false"].contains(&value.get())
        });
        Ok(Self { unsupported, ..serde_json::from_slice(value)? })
    }

    /// What a new version gets below its own contract.
    pub(crate) fn defaults(&self) -> StoredContract {
        StoredContract {
            metadata: self.default_metadata.clone(),
            rule_set: self.default_rule_set.clone(),
        }
    }

    /// What a new version gets on top of its own contract.
    pub(crate) fn overrides(&self) -> StoredContract {
        StoredContract {
            metadata: self.override_metadata.clone(),
            rule_set: self.override_rule_set.clone(),
        }
    }

    pub(crate) fn has_contracts(&self) -> bool {
        self.contracts().any(Option::is_some)
    }

    /// Returns a setting that another registry might apply to a new version.
    pub(crate) fn unknown_setting(&self) -> Option<&str> {
        self.unsupported.keys().map(String::as_str).find(|name| !HARMLESS.contains(name))
    }

    /// The size of everything that has no fixed size.
    pub(crate) fn content_bytes(&self) -> usize {
        const SETTING_BYTES: usize = 160;
        let names = [&self.alias, &self.compatibility_group].into_iter().flatten().map(String::len);
        let contracts = self.contracts().flatten().map(|part| part.get().len());
        let others = self.unsupported.iter();
        let others = others.map(|(name, value)| SETTING_BYTES + name.len() + value.get().len());
        names.chain(contracts).chain(others).sum()
    }

    fn contracts(&self) -> impl Iterator<Item = &Option<Box<RawValue>>> {
        let metadata = [&self.default_metadata, &self.override_metadata];
        metadata.into_iter().chain([&self.default_rule_set, &self.override_rule_set])
    }
}

impl CompatibilityLevel {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::None => "NONE",
            Self::Backward => "BACKWARD",
            Self::BackwardTransitive => "BACKWARD_TRANSITIVE",
            Self::Forward => "FORWARD",
            Self::ForwardTransitive => "FORWARD_TRANSITIVE",
            Self::Full => "FULL",
            Self::FullTransitive => "FULL_TRANSITIVE",
        }
    }

    /// The new schema must read what earlier ones wrote.
    pub(crate) fn is_backward(self) -> bool {
        !matches!(self, Self::None | Self::Forward | Self::ForwardTransitive)
    }

    /// Earlier schemas must read what the new one writes.
    pub(crate) fn is_forward(self) -> bool {
        !matches!(self, Self::None | Self::Backward | Self::BackwardTransitive)
    }

    /// How many of the latest versions count.
    pub(crate) fn depth(self) -> usize {
        match self {
            Self::None => 0,
            Self::Backward | Self::Forward | Self::Full => 1,
            Self::BackwardTransitive | Self::ForwardTransitive | Self::FullTransitive => usize::MAX,
        }
    }
}
