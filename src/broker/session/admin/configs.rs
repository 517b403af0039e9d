//! Listing, describing and altering the configs of topics, brokers, loggers, groups and client
//! metrics subscriptions.

use highwater_config::DescribedConfig;
use highwater_metadata::ConfigResource;
use highwater_security::acl::{Operation, Resource};

use crate::admin::Mode;
use crate::configs::{
    AlterConfigOutcome, AlterConfigs, BrokerConfigs, DescribeConfigError, KeyChange, ResourceName,
    ResourceToDescribe, ResourceType,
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
            is_visible.then(|| defaults.of_topic(&topic.overrides))
        }
    }

    /// Whether the API versions that Kafka 4 removed are served.
    pub fn serves_removed_versions(&self) -> bool {
        self.broker().settings.serves_removed_versions()
    }

    /// Returns one result for each resource, in order. The values for a denied resource are not
    /// looked at. Blocks until the metadata log is synced.
    pub fn alter_configs(
        &self,
        mut request: AlterConfigs,
    ) -> Vec<Result<AlterConfigOutcome, Denied>> {
        let mut verdicts = Vec::with_capacity(request.resources.len());
        request.resources.retain(|change| {
            let verdict = self.authorize(Operation::AlterConfigs, acl_resource(&change.resource));
            let verdict = verdict.and_then(|()| self.authorize_redirection(change));
            verdicts.push(verdict);
            verdict.is_ok()
        });
        let changes = request.resources.iter().filter(|_| request.mode == Mode::Apply);
        let keys: Vec<_> = changes.map(|change| describe_keys(&change.change)).collect();
        let outcomes = self.broker().admin().alter_configs(request);
        for (outcome, keys) in
            outcomes.iter().zip(keys).filter(|(outcome, _)| outcome.result.is_ok())
        {
            let ResourceName { kind, name } = &outcome.resource;
            self.audit_with("changed configs", format_args!("{kind:?}:{name}"), keys);
        }
        let mut outcomes = outcomes.into_iter();
        let mut next = |()| outcomes.next().expect("one outcome per resource");
        verdicts.into_iter().map(|verdict| verdict.map(&mut next)).collect()
    }
}

fn describe_keys(change: &KeyChange) -> String {
    const KEYS_MAX: usize = 32;
    let (prefix, keys): (_, Vec<_>) = match change {
        KeyChange::Incremental(keys) => {
            ("", keys.iter().take(KEYS_MAX).map(|(key, _)| key.as_str()).collect())
        }
        KeyChange::Replace(keys) => {
            ("replaced all by: ", keys.iter().take(KEYS_MAX).map(|(key, _)| key.as_str()).collect())
        }
    };
    format!("{prefix}{}", keys.join(", "))
}

/// The resource whose ACLs protect the configs of `resource`.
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
            ResourceType::Group => self.image.configs.keys().filter_map(group_name).collect(),
            ResourceType::ClientMetrics => {
                self.image.configs.keys().filter_map(subscription_name).collect()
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

fn subscription_name(resource: &ConfigResource) -> Option<String> {
    let ConfigResource::ClientMetrics(name) = resource else { return None };
    Some(name.clone())
}

fn group_name(resource: &ConfigResource) -> Option<String> {
    match resource {
        ConfigResource::Group(name) => Some(name.clone()),
        ConfigResource::Topic(_)
        | ConfigResource::Broker(_)
        | ConfigResource::ClusterDefault
        | ConfigResource::ClientMetrics(_)
        | ConfigResource::Other { .. } => None,
    }
}
