//! Listing, describing and altering the configs of topics, brokers, loggers, groups and client
//! metrics subscriptions.

use highwater_broker_operations::admin::Mode;
use highwater_config::DescribedConfig;
use highwater_metadata::ConfigResource;
use highwater_security::acl::{Operation, Resource};

use crate::configs::{
    AlterConfigError, AlterConfigOutcome, AlterConfigs, BrokerConfigs, ConfigOperation,
    DescribeConfigError, KeyChange, ResourceChange, ResourceName, ResourceToDescribe, ResourceType,
    check_shapes,
};
use crate::session::{Denied, MetadataView, Session};
use crate::topics::CreatedTopic;

impl Session {
    pub fn describe_configs(
        &self,
        metadata: &MetadataView,
        resource: &ResourceToDescribe,
    ) -> Result<Result<Vec<DescribedConfig>, DescribeConfigError>, Denied> {
        self.authorize(Operation::DescribeConfigs, acl_resource(&resource.resource))?;
        Ok(self.broker().admin().describe_configs(&metadata.image, resource))
    }

    /// Returns a function that describes the configs of a topic that was just created or validated.
    /// It yields `None` if the caller may not see them.
    ///
    /// The broker defaults are resolved once, since one request can create thousands of topics.
    pub fn created_topic_configs(
        &self,
    ) -> impl Fn(&str, &CreatedTopic) -> Option<Vec<DescribedConfig>> {
        let defaults = BrokerConfigs::at(&self.broker().settings, &self.metadata().image);
        move |name, topic| {
            let is_visible = self.allows(Operation::DescribeConfigs, Resource::topic(name));
            is_visible.then(|| defaults.of_created_topic(&topic.overrides))
        }
    }

    /// The release of Kafka whose API versions are advertised, if they are restricted.
    pub fn advertised_release(&self) -> Option<String> {
        self.broker().settings.advertised_release()
    }

    /// Whether the API versions that Kafka 4 removed are served.
    pub fn serves_removed_versions(&self) -> bool {
        self.broker().settings.serves_removed_versions()
    }

    /// Returns one result for each resource, in order. As in Kafka, a malformed resource is
    /// rejected before rights are checked; the values for a denied one are not validated. Blocks
    /// until the metadata log is synced.
    pub fn alter_configs(
        &self,
        mut request: AlterConfigs,
    ) -> Vec<Result<AlterConfigOutcome, Denied>> {
        let shapes = check_shapes(&request.resources);
        let checked = request.resources.iter().zip(shapes);
        let rejections: Vec<_> =
            checked.map(|(change, shape)| self.reject_change(change, shape)).collect();
        let mut are_admitted = rejections.iter().map(Option::is_none);
        request.resources.retain(|_| are_admitted.next() == Some(true));
        let keys: Vec<_> = match request.mode {
            Mode::Apply => {
                request.resources.iter().map(|change| describe_keys(&change.change)).collect()
            }
            Mode::ValidateOnly => Vec::new(),
        };
        let outcomes = self.broker().admin().alter_configs(request);
        let changed = outcomes.iter().zip(keys).filter(|(outcome, _)| outcome.result.is_ok());
        for (outcome, keys) in changed {
            let ResourceName { kind, name } = &outcome.resource;
            self.audit_with("changed configs", format_args!("{kind:?}:{name}"), keys);
        }
        let admitted = rejections.iter().filter(|rejection| rejection.is_none());
        debug_assert_eq!(outcomes.len(), admitted.count(), "one outcome per admitted resource");
        let mut outcomes = outcomes.into_iter();
        let results = rejections.into_iter().map(|rejection| {
            rejection.unwrap_or_else(|| Ok(outcomes.next().expect("one outcome per resource")))
        });
        results.collect()
    }

    fn reject_change(
        &self,
        change: &ResourceChange,
        shape: Result<(), AlterConfigError>,
    ) -> Option<Result<AlterConfigOutcome, Denied>> {
        if let Err(error) = shape {
            let resource = change.resource.clone();
            return Some(Ok(AlterConfigOutcome { resource, result: Err(error.into()) }));
        }
        let verdict = self.authorize(Operation::AlterConfigs, acl_resource(&change.resource));
        verdict.and_then(|()| self.authorize_redirection(change)).err().map(Err)
    }
}

fn describe_keys(change: &KeyChange) -> String {
    const KEYS_MAX: usize = 32;
    let (prefix, keys): (_, Vec<_>) = match change {
        KeyChange::Incremental(keys) => {
            let described = keys.iter().take(KEYS_MAX).map(|(key, operation)| match operation {
                ConfigOperation::Delete => format!("{key} (removed)"),
                _ => key.clone(),
            });
            ("", described.collect())
        }
        KeyChange::Replace(keys) => {
            ("replaced all by: ", keys.iter().take(KEYS_MAX).map(|(key, _)| key.clone()).collect())
        }
    };
    format!("{prefix}{}", keys.join(", "))
}

fn acl_resource(resource: &ResourceName) -> Resource<'_> {
    match resource.kind {
        ResourceType::Topic => Resource::topic(&resource.name),
        ResourceType::Group => Resource::group(&resource.name),
        ResourceType::Broker | ResourceType::BrokerLogger | ResourceType::ClientMetrics => {
            Resource::CLUSTER
        }
    }
}

impl MetadataView {
    /// The sorted names of the config resources of one type: every broker, every topic, every
    /// subscription, and every group that has configs, whether or not the group exists.
    pub fn config_resources(&self, resource_type: ResourceType) -> Vec<String> {
        let mut names: Vec<String> = match resource_type {
            ResourceType::Group | ResourceType::ClientMetrics => {
                let names = self.image.configs.keys().filter_map(|resource| {
                    match (resource, resource_type) {
                        (ConfigResource::Group(name), ResourceType::Group)
                        | (ConfigResource::ClientMetrics(name), ResourceType::ClientMetrics) => {
                            Some(name)
                        }
                        _ => None,
                    }
                });
                names.cloned().collect()
            }
            ResourceType::BrokerLogger | ResourceType::Broker => {
                self.image.brokers.keys().map(ToString::to_string).collect()
            }
            ResourceType::Topic => self.topics().map(|topic| topic.name.to_string()).collect(),
        };
        names.sort_unstable();
        names
    }

    /// The approximate number of config resources, for estimating the size of a response.
    pub fn config_resource_count(&self) -> usize {
        self.topic_count() + self.image.configs.len()
    }
}
