//! The body of a request that changes a config.

use highwater_gateway_service::error::ApiError;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use utoipa::ToSchema;

use super::shapes::{has_effect, parse_name};
use crate::candidate::to_stored;
use crate::errors;
use crate::store::contract::{Contract, Metadata, RuleSet, StoredContract};
use crate::store::settings::{CompatibilityLevel, Config};

/// `None` keeps a setting, and `Some(None)` removes it.
type Change<T> = Option<Option<T>>;

/// Settings that are missing keep their values. `null` removes any but the first two.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
pub(super) struct RegistryConfigUpdate {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CompatibilityLevel>)]
    pub(super) compatibility: Option<String>,
    /// Treat every request as if it had `normalize=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
    /// The subject that this one stands for.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    pub(super) alias: Change<String>,
    /// Refuse the fields that the property `confluent:reserved` names.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<bool>)]
    validate_fields: Change<bool>,
    /// `false` accepts Avro's invalid names and default values.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<bool>)]
    validate_new_schemas: Change<bool>,
    /// `false` accepts any rule set.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<bool>)]
    validate_rules: Change<bool>,
    /// Compare only versions that have the same value of this property.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    compatibility_group: Change<String>,
    /// A new version has this below its own metadata.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Metadata>)]
    default_metadata: Change<Metadata>,
    /// A new version has this on top of its own metadata.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<Metadata>)]
    override_metadata: Change<Metadata>,
    /// A new version has these before its own rules.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RuleSet>)]
    default_rule_set: Change<RuleSet>,
    /// A new version has these after its own rules.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<RuleSet>)]
    override_rule_set: Change<RuleSet>,
    #[serde(flatten, skip_serializing)]
    #[schema(ignore, value_type = Object)]
    others: Map<String, Value>,
}

impl RegistryConfigUpdate {
    /// Returns the new config, and the request as the response repeats it.
    pub(super) fn apply_to(mut self, mut config: Config) -> Result<(Config, Self), ApiError> {
        self.check_others()?;
        let parse = |name| parse_name(name).ok_or_else(errors::invalid_level);
        let level: Option<CompatibilityLevel> =
            self.compatibility.as_deref().map(parse).transpose()?;
        self.compatibility = level.map(|level| level.name().to_owned());
        config.level = level.or(config.level);
        config.normalize = self.normalize.or(config.normalize);
        let name = |change: &Change<String>| {
            change.clone().map(|name| name.filter(|name| !name.is_empty()))
        };
        config.alias = name(&self.alias).unwrap_or(config.alias);
        config.compatibility_group =
            name(&self.compatibility_group).unwrap_or(config.compatibility_group);
        config.validate_fields = self.validate_fields.unwrap_or(config.validate_fields);
        config.validate_new_schemas =
            self.validate_new_schemas.unwrap_or(config.validate_new_schemas);
        config.validate_rules = self.validate_rules.unwrap_or(config.validate_rules);
        if config.validate_rules != Some(false) {
            let mut rules =
                [&self.default_rule_set, &self.override_rule_set].into_iter().flatten().flatten();
            rules.try_for_each(RuleSet::validate).map_err(errors::invalid_rule_set)?;
        }
        let defaults =
            change_contract(config.defaults(), &self.default_metadata, &self.default_rule_set)?;
        let overrides =
            change_contract(config.overrides(), &self.override_metadata, &self.override_rule_set)?;
        let config = Config {
            default_metadata: defaults.metadata,
            default_rule_set: defaults.rule_set,
            override_metadata: overrides.metadata,
            override_rule_set: overrides.rule_set,
            ..config
        };
        Ok((config, self))
    }

    fn check_others(&self) -> Result<(), ApiError> {
        let is_default =
            |name: &str, value: &Value| name == "compatibilityPolicy" && value == "STRICT";
        match self.others.iter().find(|(name, value)| has_effect(value) && !is_default(name, value))
        {
            Some((name, _)) => Err(errors::unsupported(&format!("the setting {name:?}"))),
            None => Ok(()),
        }
    }
}

fn change_contract(
    old: StoredContract,
    metadata: &Change<Metadata>,
    rule_set: &Change<RuleSet>,
) -> Result<StoredContract, ApiError> {
    let new = to_stored(&Contract {
        metadata: metadata.clone().flatten(),
        rule_set: rule_set.clone().flatten(),
    })?;
    Ok(StoredContract {
        metadata: if metadata.is_some() { new.metadata } else { old.metadata },
        rule_set: if rule_set.is_some() { new.rule_set } else { old.rule_set },
    })
}

fn present<'de, D: Deserializer<'de>, T: Deserialize<'de>>(from: D) -> Result<Change<T>, D::Error> {
    Option::deserialize(from).map(Some)
}
