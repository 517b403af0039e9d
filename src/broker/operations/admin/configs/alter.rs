//! IncrementalAlterConfigs and AlterConfigs. Each resource is changed atomically, and all valid
//! resources are written in one append to the metadata log.
//!
//! The checks, their order and their messages are those of Kafka's `ConfigAdminManager`,
//! `ConfigurationControlManager` and `ControllerConfigurationValidator`.

use std::collections::HashSet;

use highwater_broker_partitions::internal_topics::is_internal;
use highwater_config::{
    self as config, BrokerScope, InvalidOverride, ListChangeError, Overrides, Setting, mirror,
    reject_restart_only, validate_broker_overrides, validate_changes, validate_effective_settings,
    validate_group_overrides, validate_tiering_change, validate_tls_changes,
    validate_topic_overrides,
};
use highwater_metadata::{
    Addition, ChangeError, ConfigChange, ConfigResource, Image, ReadOnlyTopic,
};
use highwater_observe::{self as observe, warn};
use highwater_security::tls::Prepared;
use highwater_types::{BrokerId, Timestamp, TopicName};

use super::change::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, ConfigOperation, KeyChange, ResourceChange,
    VALUE_BYTES_MAX,
};
use super::{
    BrokerConfigs, NotThisBroker, ResourceName, ResourceType, broker_resource, loggers, tls,
};
use crate::admin::{Admin, Mode};
use crate::telemetry::{InvalidSubscription, Subscription};

impl Admin {
    /// Alters configs in one append to the metadata log. Returns one outcome per resource, in
    /// request order. Blocks.
    pub fn alter_configs(&self, request: AlterConfigs) -> Vec<AlterConfigOutcome> {
        let _changes = self.lock_changes();
        let image = self.metadata.image();
        let planner = ChangePlanner {
            node: self.settings.node_id,
            now: self.env.clock.wall(),
            image: &image,
            configs: BrokerConfigs::at(&self.settings, &image),
        };
        let broker_keys = tls::broker_keys(&request.resources);
        let mut planned = planner.plan_all(request.resources);
        let refused = self.refuse_copied_configs(&image, &mut planned);
        let stores = self.prepare_tls(&planner.configs, broker_keys, &mut planned);
        let valid = planned.iter_mut().flat_map(|change| &mut change.result);
        let changes: Vec<ConfigChange> = valid.flat_map(std::mem::take).collect();
        let written = match request.mode {
            Mode::ValidateOnly => {
                let admitted = self.metadata.dry_run().admit(Addition::Configs(&changes));
                admitted.map_err(ChangeError::OverLimit)
            }
            Mode::Apply => {
                for (logger, level) in planned.iter().flat_map(|change| &change.log_levels) {
                    observe::set_logger_level(logger, *level);
                }
                self.write_changes(changes, stores)
            }
        };
        let written = written
            .map_err(|error| error.map(|cause| AlterConfigError::Storage(cause.to_string())));
        let refusal = Err(ChangeError::ReadOnly(ReadOnlyTopic));
        let outcomes = planned.into_iter().zip(refused).map(|(change, is_refused)| {
            change.outcome(if is_refused { &refusal } else { &written })
        });
        outcomes.collect()
    }

    /// Drops the changes of the read-only topics whose copied configs would change, and returns
    /// which those are.
    fn refuse_copied_configs(&self, image: &Image, planned: &mut [PlannedChange]) -> Vec<bool> {
        let mut refused = vec![false; planned.len()];
        for (plan, is_refused) in planned.iter_mut().zip(&mut refused) {
            if let Ok(changes) = &mut plan.result
                && changes.iter().any(|change| self.changes_copied_config(image, change))
            {
                changes.clear();
                *is_refused = true;
            }
        }
        refused
    }

    fn changes_copied_config(&self, image: &Image, change: &ConfigChange) -> bool {
        matches!(&change.resource, ConfigResource::Topic(name) if image.is_read_only(name.as_str()))
            && mirror::is_copied_config(&change.key)
            && self.mirror.get().is_none_or(|mirror| !mirror.excludes_config(&change.key))
    }

    fn write_changes(
        &self,
        changes: Vec<ConfigChange>,
        stores: Prepared,
    ) -> Result<(), ChangeError> {
        if changes.is_empty() {
            self.tls.install(stores);
            return Ok(());
        }
        changes.iter().for_each(|change| warn_if_ineffective(&self.settings, change));
        let resources = changes.iter().map(|change| change.resource.clone()).collect();
        self.metadata.alter_configs(changes)?;
        self.tls.install(stores);
        self.apply_configs(&resources);
        Ok(())
    }

    /// Applies the changed configs. Only a change of the broker config affects all topics.
    pub fn apply_configs(&self, resources: &HashSet<ConfigResource>) {
        let image = self.metadata.image();
        let mut topics = Vec::new();
        for resource in resources {
            match resource {
                ConfigResource::Broker(_) | ConfigResource::ClusterDefault => {
                    return self.background.apply_image();
                }
                ConfigResource::Topic(name) => topics.extend(image.topic(name.as_str()).cloned()),
                // The group coordinator and client telemetry read the image themselves.
                ConfigResource::Group(_)
                | ConfigResource::ClientMetrics(_)
                | ConfigResource::Other { .. } => {}
            }
        }
        self.background.apply_topics(&topics);
    }
}

/// True for the topic configs that a replacement of all configs keeps.
fn is_set_by_broker(key: &str) -> bool {
    config::DELIVERY_STATE.contains(&key)
        || key.starts_with(mirror::STATE_PREFIX)
        || key == config::share::DEAD_LETTER_SOURCES
}

/// Logs a warning for a config that has no effect. It cannot be rejected, because Kafka's tools
/// expect it to be accepted.
fn warn_if_ineffective(settings: &config::BrokerSettings, change: &ConfigChange) {
    let Some(value) = &change.value else { return };
    let set = Overrides::from([(change.key.clone(), value.clone())]);
    for warning in ineffective(settings, &change.resource, &set) {
        warn!(resource = ?change.resource, "dynamic config {warning}");
    }
}

fn ineffective(
    settings: &config::BrokerSettings,
    resource: &ConfigResource,
    set: &Overrides,
) -> Vec<String> {
    let find_setting = match resource {
        // A subscription with an unknown config is rejected, and all others apply.
        ConfigResource::ClientMetrics(_) => return Vec::new(),
        ConfigResource::Topic(_) => config::table::topic,
        ConfigResource::Group(_) => config::table::group,
        _ => config::table::broker,
    };
    config::ineffective_overrides(settings, set, find_setting)
}

type Planned = Result<Vec<ConfigChange>, AlterConfigError>;

pub(super) struct PlannedChange {
    pub(super) resource: ResourceName,
    pub(super) result: Planned,
    log_levels: Vec<loggers::LevelChange>,
}

impl PlannedChange {
    /// `written` is the result of storing the changes of all resources. Log levels are not stored.
    fn outcome(self, written: &Result<(), ChangeError<AlterConfigError>>) -> AlterConfigOutcome {
        let result = match self.result {
            Ok(_) if self.log_levels.is_empty() => written.clone(),
            Ok(_) => Ok(()),
            Err(error) => Err(error.into()),
        };
        AlterConfigOutcome { resource: self.resource, result }
    }
}

/// Validates changes against one metadata image, without side effects.
pub(super) struct ChangePlanner<'a> {
    pub(super) node: BrokerId,
    pub(super) now: Timestamp,
    pub(super) image: &'a Image,
    pub(super) configs: BrokerConfigs,
}

impl ChangePlanner<'_> {
    pub(super) fn plan_all(&self, resources: Vec<ResourceChange>) -> Vec<PlannedChange> {
        let shapes = check_shapes(&resources);
        let mut planned = Vec::with_capacity(resources.len());
        for (change, shape) in resources.into_iter().zip(shapes) {
            let result = shape.and_then(|()| self.plan_one(&change));
            let sets_level = result.is_ok() && change.resource.kind == ResourceType::BrokerLogger;
            let levels = sets_level.then(|| loggers::requested_levels(&change.change).ok());
            let log_levels = levels.flatten().unwrap_or_default();
            planned.push(PlannedChange { resource: change.resource, result, log_levels });
        }
        planned
    }

    fn plan_one(&self, change: &ResourceChange) -> Planned {
        let name = &change.resource.name;
        match change.resource.kind {
            ResourceType::Topic => self.topic(name, &change.change),
            ResourceType::Broker => self.broker(name, &change.change),
            ResourceType::BrokerLogger => self.loggers(name, &change.change),
            ResourceType::ClientMetrics => self.subscription(name, &change.change),
            ResourceType::Group => self.group(name, &change.change),
        }
    }

    fn topic(&self, name: &str, change: &KeyChange) -> Planned {
        let current_overrides = match TopicName::new(name) {
            Ok(name) => self.image.overrides(&ConfigResource::Topic(name)),
            Err(_) => Default::default(),
        };
        let mut after = apply_change(&current_overrides, change, config::table::topic)?;
        if matches!(change, KeyChange::Replace(_)) {
            config::reject_omitted_delivery(&current_overrides, &after)
                .map_err(InvalidOverride::from)?;
            for (key, value) in current_overrides.iter().filter(|(key, _)| is_set_by_broker(key)) {
                after.entry(key.clone()).or_insert_with(|| value.clone());
            }
        }
        if name.is_empty() {
            return Err(AlterConfigError::TopicWithoutName);
        }
        let topic = TopicName::new(name)?;
        validate_topic_overrides(self.configs.layers(), &after)?;
        mirror::reject_state_change(&current_overrides, &after).map_err(InvalidOverride::from)?;
        validate_tiering_change(&current_overrides, &after, is_internal(name))
            .map_err(InvalidOverride::from)?;
        if is_internal(name) {
            config::reject_delivery_change(&current_overrides, &after)
                .map_err(InvalidOverride::from)?;
        } else {
            config::record_lowered_delay(&current_overrides, &mut after, self.now);
            config::record_former_schedule(&current_overrides, &mut after);
        }
        if self.image.topic(name).is_none() {
            return Err(AlterConfigError::UnknownTopic(topic));
        }
        Ok(diff_overrides(&ConfigResource::Topic(topic), &current_overrides, &after))
    }

    fn broker(&self, name: &str, change: &KeyChange) -> Planned {
        let resource = self.broker_resource(name)?;
        let scope = match resource {
            ConfigResource::ClusterDefault => BrokerScope::All,
            _ => BrokerScope::One,
        };
        let current_overrides = self.image.overrides(&resource);
        let after = apply_change(&current_overrides, change, config::table::broker)?;
        validate_broker_overrides(self.configs.layers().statics, scope, &after)?;
        validate_tls_changes(scope, &current_overrides, &after)?;
        reject_restart_only(&current_overrides, &after)?;
        validate_changes(self.configs.layers(), &current_overrides, &after)?;
        validate_effective_settings(self.configs.layers(), scope, &after)?;
        Ok(diff_overrides(&resource, &current_overrides, &after))
    }

    /// A group need not exist to have configs.
    fn group(&self, name: &str, change: &KeyChange) -> Planned {
        let resource = ConfigResource::Group(name.to_owned());
        let current_overrides = self.image.overrides(&resource);
        let after = apply_change(&current_overrides, change, config::table::group)?;
        if name.is_empty() {
            return Err(AlterConfigError::GroupWithoutName);
        }
        validate_group_overrides(self.configs.layers(), &after)?;
        Ok(diff_overrides(&resource, &current_overrides, &after))
    }

    /// A subscription exists while it has a config. As in Kafka, APPEND and SUBTRACT are rejected.
    fn subscription(&self, name: &str, change: &KeyChange) -> Planned {
        let resource = ConfigResource::ClientMetrics(name.to_owned());
        let current_overrides = self.image.overrides(&resource);
        let after = apply_change(&current_overrides, change, |_| None)?;
        if name.is_empty() {
            return Err(AlterConfigError::SubscriptionWithoutName);
        }
        // These variants have the codes that Kafka returns.
        Subscription::parse(&after).map_err(|error| match error {
            InvalidSubscription::UnknownKey(key) => {
                AlterConfigError::UnknownSubscriptionConfig(key)
            }
            InvalidSubscription::Value(error) => AlterConfigError::List(error.into()),
            InvalidSubscription::IntervalOutOfRange(error) => {
                AlterConfigError::Broker(error.into())
            }
        })?;
        Ok(diff_overrides(&resource, &current_overrides, &after))
    }

    /// A log level is not stored, so it needs no records.
    fn loggers(&self, name: &str, change: &KeyChange) -> Planned {
        if self.broker_resource(name)? == ConfigResource::ClusterDefault {
            return Err(AlterConfigError::BrokerNotANumber(String::new()));
        }
        loggers::requested_levels(change).map(|_| Vec::new())
    }

    fn broker_resource(&self, name: &str) -> Result<ConfigResource, AlterConfigError> {
        broker_resource(self.node, name).map_err(|cause| match cause {
            NotThisBroker::NotANumber => AlterConfigError::BrokerNotANumber(name.to_owned()),
            NotThisBroker::AnotherBroker => {
                AlterConfigError::AnotherBroker { node: self.node, received: name.to_owned() }
            }
        })
    }
}

/// Checks each resource for what is invalid in any state: a repeated resource or key, or a null.
pub fn check_shapes(resources: &[ResourceChange]) -> Vec<Result<(), AlterConfigError>> {
    let mut seen = HashSet::new();
    let names = resources.iter().map(|change| &change.resource);
    let duplicates: HashSet<&ResourceName> = names.filter(|name| !seen.insert(*name)).collect();
    let shapes = resources.iter().map(|change| {
        if duplicates.contains(&change.resource) {
            return Err(AlterConfigError::DuplicateResource);
        }
        check_keys(&change.change)
    });
    shapes.collect()
}

/// Runs the checks that apply to every resource type.
fn check_keys(change: &KeyChange) -> Result<(), AlterConfigError> {
    let mut seen = HashSet::new();
    if !change.keys().all(|key| seen.insert(key)) {
        return Err(AlterConfigError::DuplicateKeys);
    }
    let nulls: Vec<&str> = match change {
        KeyChange::Incremental(changes) => {
            let nulls = changes.iter().filter(|(_, operation)| operation.lacks_value());
            nulls.map(|(key, _)| key.as_str()).collect()
        }
        KeyChange::Replace(values) => {
            let nulls = values.iter().filter(|(_, value)| value.is_none());
            nulls.map(|(key, _)| key.as_str()).collect()
        }
    };
    if nulls.is_empty() { Ok(()) } else { Err(AlterConfigError::NullValue(nulls.join(", "))) }
}

impl ConfigOperation {
    fn lacks_value(&self) -> bool {
        matches!(self, Self::Set(None) | Self::Append(None) | Self::Subtract(None))
    }
}

/// Returns all overrides of a resource after the change.
fn apply_change(
    current_overrides: &Overrides,
    change: &KeyChange,
    setting: impl Fn(&str) -> Option<&'static Setting>,
) -> Result<Overrides, AlterConfigError> {
    let after = match change {
        KeyChange::Replace(values) => {
            values.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect()
        }
        KeyChange::Incremental(changes) => {
            // As in Kafka, an unknown operation precedes the errors of other keys.
            for (_, operation) in changes {
                if let ConfigOperation::Unknown(code) = operation {
                    return Err(AlterConfigError::UnknownOperation(*code));
                }
            }
            let mut after = current_overrides.clone();
            for (key, operation) in changes {
                match value_after(key, operation, current_overrides.get(key), setting(key))? {
                    Some(value) => after.insert(key.clone(), value),
                    None => after.remove(key),
                };
            }
            after
        }
    };
    let mut changed =
        after.iter().filter(|(key, value)| current_overrides.get(*key) != Some(value));
    if changed.any(|(_, value)| value.len() > VALUE_BYTES_MAX) {
        return Err(AlterConfigError::ValueTooLong);
    }
    Ok(after)
}

/// Returns the value of one key after the change, or `None` if it is no longer set.
fn value_after(
    key: &str,
    operation: &ConfigOperation,
    current_value: Option<&String>,
    setting: Option<&'static Setting>,
) -> Result<Option<String>, AlterConfigError> {
    let not_a_list = |verb| ListChangeError::NotAList { verb, name: key.to_owned() };
    let default = setting.and_then(|setting| setting.default).unwrap_or_default();
    let current = current_value.map_or(default, String::as_str);
    match operation {
        ConfigOperation::Set(value) => Ok(value.clone()),
        ConfigOperation::Delete => Ok(None),
        ConfigOperation::Append(entries) => {
            let setting = setting.ok_or_else(|| not_a_list("APPEND"))?;
            let entries = entries.as_deref().unwrap_or_default();
            Ok(Some(config::append(setting, current, entries)?))
        }
        ConfigOperation::Subtract(entries) => {
            let setting = setting.ok_or_else(|| not_a_list("SUBTRACT"))?;
            let entries = entries.as_deref().unwrap_or_default();
            Ok(Some(config::subtract(setting, current, entries)?))
        }
        ConfigOperation::Unknown(code) => Err(AlterConfigError::UnknownOperation(*code)),
    }
}

/// Returns the metadata records that turn one set of overrides into another. Unchanged keys need
/// none.
pub fn diff_overrides(
    resource: &ConfigResource,
    current_overrides: &Overrides,
    after: &Overrides,
) -> Vec<ConfigChange> {
    let change = |key: &String, value: Option<&String>| ConfigChange {
        resource: resource.clone(),
        key: key.clone(),
        value: value.cloned(),
    };
    let set = after.iter().filter(|(key, value)| current_overrides.get(*key) != Some(value));
    let unset = current_overrides.keys().filter(|key| !after.contains_key(*key));
    let set = set.map(|(key, value)| change(key, Some(value)));
    set.chain(unset.map(|key| change(key, None))).collect()
}

#[cfg(test)]
mod tests {
    use super::{ConfigResource, Overrides, ineffective};

    #[test]
    fn a_client_metrics_subscription_is_not_reported_as_ineffective() {
        let set = Overrides::from([("interval.ms".to_owned(), "30000".to_owned())]);
        let warnings = |resource| ineffective(&Default::default(), &resource, &set).len();
        assert_eq!(warnings(ConfigResource::ClientMetrics("producers".to_owned())), 0);
        assert_eq!(warnings(ConfigResource::ClusterDefault), 1);
    }
}
