//! `kafka-configs` for the entity types users, clients and ips, whose configs are quotas.

use std::io::Write;

use highwater_cli_base::kafka_tools::{Failure, Flags};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{Cluster, ConfigChange, Route};
use highwater_security::quota::{
    Entity, EntityType, FilterComponent, MATCH_ANY, Name, Quota, QuotaKey,
};

use super::message;

/// The entities that a command line selects: one or two types, each with a name or with none.
#[derive(Debug)]
pub(super) struct Selection(Vec<(EntityType, Option<Name>)>);

/// The option that selects an entity of this type. With an `s` it is the value of `--entity-type`.
fn singular(entity_type: EntityType) -> &'static str {
    match entity_type {
        EntityType::User => "user",
        EntityType::ClientId => "client",
        EntityType::Ip => "ip",
    }
}

impl Selection {
    /// Returns `None` if the command line is not about users, clients or ips.
    pub(super) fn parse(flags: &Flags) -> Result<Option<Self>, Failure> {
        let find = |name: Option<&str>| {
            EntityType::ALL.into_iter().find(|entity_type| name == Some(singular(*entity_type)))
        };
        let mut types: Vec<_> = flags
            .values("entity-type")
            .into_iter()
            .map(|value| find(value.strip_suffix('s')))
            .collect();
        // As in Kafka, the n-th name belongs to the n-th type.
        let mut names: Vec<_> =
            flags.in_order(&["entity-name", "entity-default"]).map(Name::new).collect();
        let has_long_form = !types.is_empty() || !names.is_empty();
        for entity_type in EntityType::ALL {
            let option = singular(entity_type);
            let defaults = format!("{}-defaults", singular(entity_type));
            for name in flags.in_order(&[option, &defaults]) {
                if has_long_form {
                    return Err(message(
                        "--entity-{type,name,default} should not be used in conjunction with specific entity flags",
                    ));
                }
                types.push(Some(entity_type));
                names.push(Name::new(name));
            }
        }
        if types.iter().all(Option::is_none) {
            return Ok(None);
        }
        let has_other = !flags
            .among(&["topic", "broker", "broker-defaults", "broker-logger", "group"])
            .is_empty();
        let user = Some(EntityType::User);
        let client_id = Some(EntityType::ClientId);
        if has_other || types.len() > 1 && types != [user, client_id] && types != [client_id, user]
        {
            return Err(message(
                "Only 'users' and 'clients' entity types may be specified together",
            ));
        }
        if names.len() > types.len() {
            return Err(message("More entity names specified than entity types"));
        }
        let mut names = names.into_iter();
        Ok(Some(Self(
            types.into_iter().flatten().map(|entity_type| (entity_type, names.next())).collect(),
        )))
    }

    /// If only users are selected, returns the one that is named, or `Some(None)` for all.
    pub(super) fn users(&self) -> Option<Option<&Name>> {
        let [(EntityType::User, name)] = &self.0[..] else { return None };
        Some(name.as_ref())
    }

    pub(super) async fn describe(
        &self,
        cluster: &mut Cluster,
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let filter = self.0.iter().map(|(entity_type, name)| match name {
            Some(name) => FilterComponent::exactly((entity_type.name(), name.as_str())),
            None => FilterComponent {
                entity_type: entity_type.name(),
                match_type: MATCH_ANY,
                name: None,
            },
        });
        let filter: Vec<_> = filter.collect();
        let quotas = cluster
            .on(Route::Any, async |client| client.describe_quotas(&filter, true).await)
            .await?;
        for quotas in quotas.chunk_by(|a, b| a.entity == b.entity) {
            writeln!(out, "{}", printable(&line(quotas)))?;
        }
        Ok(())
    }

    pub(super) async fn alter(
        &self,
        cluster: &mut Cluster,
        changes: &[ConfigChange],
        out: &mut dyn Write,
    ) -> Result<(), Failure> {
        let entity = self.entity()?;
        let changes = self.quota_changes(&entity, changes)?;
        let current = cluster.quotas_of(&entity).await?;
        let removed = changes.iter().filter(|(_, value)| value.is_none()).map(|(key, _)| *key);
        let not_set: Vec<_> =
            removed.filter(|key| current.iter().all(|quota| quota.key != *key)).collect();
        if !not_set.is_empty() {
            return Err(message(&format!("Invalid config(s): {}", not_set.join(","))));
        }
        cluster.alter_quotas(&entity, &changes).await?;
        let kind = singular(self.0[0].0);
        match self.0[0].1.as_ref().and_then(Name::as_str) {
            Some(name) => {
                writeln!(out, "Completed updating config for {kind} {}.", printable(name))?
            }
            None => writeln!(out, "Completed updating default config for {kind}s in the cluster.")?,
        }
        Ok(())
    }

    fn entity(&self) -> Result<Entity, Failure> {
        let parts = self
            .0
            .iter()
            .map(|(entity_type, name)| Some((entity_type.name(), name.as_ref()?.as_str())));
        let parts: Vec<_> = parts.collect::<Option<_>>().ok_or_else(|| {
            message("An entity-name or default entity must be specified with --alter of users, clients, brokers or ips")
        })?;
        Entity::parse(parts).map_err(|error| message(&error.to_string()))
    }

    fn quota_changes<'a>(
        &self,
        entity: &Entity,
        changes: &'a [ConfigChange],
    ) -> Result<Vec<(&'a str, Option<f64>)>, Failure> {
        let texts: Vec<_> = changes
            .iter()
            .filter_map(|change| match change {
                ConfigChange::Set(key, value) => Some((key.as_str(), Some(value))),
                ConfigChange::Delete(key) => Some((key.as_str(), None)),
                ConfigChange::Append(..) | ConfigChange::Subtract(..) => None,
            })
            .collect();
        let is_known = |key: &&str| QuotaKey::parse(key).is_some_and(|key| key.applies_to(entity));
        let unknown: Vec<_> =
            texts.iter().map(|(key, _)| *key).filter(|key| !is_known(key)).collect();
        if !unknown.is_empty() {
            let kind = singular(self.0[0].0);
            let unknown = unknown.join(",");
            return Err(message(&format!(
                "Only quota configs can be added for '{kind}s' using --bootstrap-server. Unexpected config names: {unknown}"
            )));
        }
        let parse = |(key, text): (&'a str, Option<&String>)| {
            let invalid = |text| {
                message(&format!("Cannot parse quota configuration value for {key}: {text}"))
            };
            Ok((key, text.map(|text| text.parse().map_err(|_| invalid(text))).transpose()?))
        };
        texts.into_iter().map(parse).collect()
    }
}

/// `quotas` is not empty, and all have the same entity.
fn line(quotas: &[Quota]) -> String {
    let entity: Vec<_> = quotas[0].entity.parts().map(describe_part).collect();
    let values: Vec<_> =
        quotas.iter().map(|quota| format!("{}={}", quota.key, java_double(quota.value))).collect();
    format!("Quota configs for {} are {}", entity.join(", "), values.join(", "))
}

fn describe_part((entity_type, name): (&str, Option<&str>)) -> String {
    let kind = if entity_type == "user" { "user-principal" } else { entity_type };
    name.map_or_else(|| format!("the default {kind}"), |name| format!("{kind} '{name}'"))
}

/// Formats like Java's `Double.toString`.
fn java_double(value: f64) -> String {
    if value == 0.0 || (1e-3..1e7).contains(&value.abs()) {
        return format!("{value:?}");
    }
    let text = format!("{value:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}
