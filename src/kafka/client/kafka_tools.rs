//! Requests that only Kafka's command-line tools make.

use std::collections::BTreeMap;

use kafka_protocol::messages::{
    ApiVersionsRequest, ConsumerGroupDescribeRequest, ListConfigResourcesRequest,
};

use super::groups::CONSUMER_GROUP_DESCRIBE_VERSION;
use super::{Client, ClientError};

/// The first version that lists anything but client metrics subscriptions.
const LIST_CONFIG_RESOURCES_VERSION: i16 = 1;
const CLIENT_METRICS_RESOURCE: i8 = 16;
const GROUP_RESOURCE: i8 = 32;

impl Client {
    /// The oldest and newest version of each API key that the broker supports.
    pub async fn api_versions(&mut self) -> Result<BTreeMap<i16, (i16, i16)>, ClientError> {
        let response = self.connection.call(&ApiVersionsRequest::default(), 0).await?;
        ClientError::check(response.error_code, None, || "ApiVersions request".to_owned())?;
        let apis = response.api_keys.iter();
        Ok(apis.map(|api| (api.api_key, (api.min_version, api.max_version))).collect())
    }

    /// The groups that have dynamic configs (KIP-1142); none if the broker cannot list them.
    pub async fn configured_groups(&mut self) -> Result<Vec<String>, ClientError> {
        self.config_resources(GROUP_RESOURCE).await
    }

    /// True for Kafka 4.0, whose groups have configs that it cannot list.
    pub fn has_unlisted_group_configs(&self) -> bool {
        let connection = &self.connection;
        let describe = connection
            .negotiate_version::<ConsumerGroupDescribeRequest>(CONSUMER_GROUP_DESCRIBE_VERSION);
        let list = connection
            .negotiate_version::<ListConfigResourcesRequest>(LIST_CONFIG_RESOURCES_VERSION);
        matches!(describe, Ok(CONSUMER_GROUP_DESCRIBE_VERSION))
            && !matches!(list, Ok(LIST_CONFIG_RESOURCES_VERSION))
    }

    /// The names of the client metrics subscriptions; none if the broker cannot list by type.
    pub async fn client_metrics_subscriptions(&mut self) -> Result<Vec<String>, ClientError> {
        self.config_resources(CLIENT_METRICS_RESOURCE).await
    }

    async fn config_resources(&mut self, resource_type: i8) -> Result<Vec<String>, ClientError> {
        let version = self
            .connection
            .negotiate_version::<ListConfigResourcesRequest>(LIST_CONFIG_RESOURCES_VERSION);
        let Ok(version @ LIST_CONFIG_RESOURCES_VERSION) = version else { return Ok(Vec::new()) };
        let request =
            ListConfigResourcesRequest::default().with_resource_types(vec![resource_type]);
        let response = self.connection.call(&request, version).await?;
        ClientError::check(response.error_code, None, || "listing config resources".to_owned())?;
        Ok(response.config_resources.iter().map(|one| one.resource_name.to_string()).collect())
    }
}
