//! `/config`: the settings of contexts and subjects.

use std::sync::Arc;

use axum::response::Response;
use highwater_broker::session::Session;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::{Json, Path, Query};
use highwater_gateway_service::http::reply;
use highwater_security::acl::Operation;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Map, Value};
use utoipa::{IntoParams, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::shapes::{DefaultQuery, Flag, ITEM_BYTES, V1, has_effect, is_set, parse_name};
use super::{Access, SubjectPath};
use crate::candidate::to_stored;
use crate::changes::{self, Alias};
use crate::queries::check_new_name;
use crate::store::Registry;
use crate::store::contract::{Contract, Metadata, RuleSet, StoredContract};
use crate::store::settings::{CompatibilityLevel, Config};
use crate::{errors, rights};

#[derive(Debug, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(rename_all = "camelCase")]
struct LevelQuery {
    /// Delete the compatibility level, and keep the other settings.
    #[param(value_type = Option<bool>)]
    level_only: Option<Flag>,
}

pub(super) fn routes() -> OpenApiRouter<Arc<Registry>> {
    OpenApiRouter::new()
        .routes(routes!(get_global_config, set_global_config, delete_global_config))
        .routes(routes!(get_subject_config, set_subject_config, delete_subject_config))
}

/// Get the global config
#[utoipa::path(get, path = "/config",
    responses((status = 200, description = "The config", body = Config)))]
async fn get_global_config(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    get_subject_config(access, path, query).await
}

/// Get the config of a subject
#[utoipa::path(get, path = "/config/{subject}", params(("subject" = String, Path), DefaultQuery),
    responses((status = 200, description = "The config", body = Config)))]
async fn get_subject_config(
    access: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<DefaultQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&access.session, Operation::Describe, &subject)?;
    let config = access.query(|view| match view.state.settings.configs.get(&subject) {
        None if !query.falls_back(&subject) => Err(errors::no_config(&subject)),
        _ => Ok(view.state.settings.effective_config(&subject)),
    });
    reply_with_config(&access.session, config.await?).await
}

/// Change the global config
#[utoipa::path(put, path = "/config", request_body = RegistryConfigUpdate,
    responses((status = 200, description = "The request", body = RegistryConfigUpdate)))]
async fn set_global_config(
    access: Access,
    path: Path<SubjectPath>,
    request: Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    set_subject_config(access, path, request).await
}

/// Change the config of a subject
#[utoipa::path(put, path = "/config/{subject}", params(("subject" = String, Path)),
    request_body = RegistryConfigUpdate,
    responses((status = 200, description = "The request", body = RegistryConfigUpdate)))]
async fn set_subject_config(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Json(request): Json<RegistryConfigUpdate>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    check_new_name(&subject)?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let written = registry.write(&session, move |registry| {
        let alias = if request.alias.is_some() { Alias::Named } else { Alias::Kept };
        let confirmation = if request.compatibility.is_some() {
            registry.state().confirmation_of_level(&subject)
        } else {
            None
        };
        let old = registry.state().settings.configs.get(&subject).cloned();
        let old_bytes = old.as_ref().map(Config::content_bytes);
        let (config, request) = request.apply_to(old.unwrap_or_default())?;
        config.alias.iter().try_for_each(|alias| check_new_name(alias))?;
        let bytes = config.content_bytes();
        if old_bytes.is_none_or(|old_bytes| old_bytes < bytes) {
            registry.check_capacity(subject.len() + bytes)?;
        }
        let (mut records, ()) = changes::set_config(&registry.state(), subject, config, alias)?;
        records.extend(confirmation);
        Ok((records, (request, bytes)))
    });
    let (request, bytes) = written.await?;
    reply::large_json(&session, V1, ITEM_BYTES + bytes, move || request).await
}

/// Delete the global config
#[utoipa::path(delete, path = "/config", params(LevelQuery),
    responses((status = 200, description = "The previous config", body = Config)))]
async fn delete_global_config(
    access: Access,
    path: Path<SubjectPath>,
    query: Query<LevelQuery>,
) -> Result<Response, ApiError> {
    delete_subject_config(access, path, query).await
}

/// Delete the config of a subject
#[utoipa::path(delete, path = "/config/{subject}", params(("subject" = String, Path), LevelQuery),
    responses((status = 200, description = "The previous config", body = Config)))]
async fn delete_subject_config(
    Access { registry, session }: Access,
    Path(path): Path<SubjectPath>,
    Query(query): Query<LevelQuery>,
) -> Result<Response, ApiError> {
    let subject = path.scope()?;
    rights::authorize(&session, Operation::AlterConfigs, &subject)?;
    let delete =
        if is_set(query.level_only) { changes::delete_level } else { changes::delete_config };
    let old = registry.write(&session, move |registry| delete(&registry.state(), subject)).await?;
    reply_with_config(&session, old).await
}

async fn reply_with_config(session: &Session, config: Config) -> Result<Response, ApiError> {
    reply::large_json(session, V1, ITEM_BYTES + config.content_bytes(), move || config).await
}

/// `None` keeps a setting, and `Some(None)` removes it.
type Change<T> = Option<Option<T>>;

/// Settings that are missing keep their values. `null` removes any but the first two.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "camelCase")]
struct RegistryConfigUpdate {
    #[serde(alias = "compatibilityLevel", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<CompatibilityLevel>)]
    compatibility: Option<String>,
    /// Treat every request as if it had `normalize=true`.
    #[serde(skip_serializing_if = "Option::is_none")]
    normalize: Option<bool>,
    /// The subject that this one stands for.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    #[schema(value_type = Option<String>)]
    alias: Change<String>,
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
    fn apply_to(mut self, mut config: Config) -> Result<(Config, Self), ApiError> {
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
