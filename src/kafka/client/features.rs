//! Reads and raises feature levels (KIP-584).

use highwater_kafka::codec;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use kafka_protocol::protocol::StrBytes;

use super::admin::CHANGE_TIMEOUT_MS;
use super::{Client, ClientError};

/// The first version with features.
const API_VERSIONS_VERSION: i16 = 3;
/// The first version whose only error is that of the response.
const UPDATE_VERSION: i16 = 2;

impl Client {
    /// Returns `None` if the broker reports no level of this feature.
    pub async fn feature_level(&mut self, name: &str) -> Result<Option<i16>, ClientError> {
        let request = ApiVersionsRequest::default()
            .with_client_software_name(StrBytes::from_static_str("highwater"))
            .with_client_software_version(StrBytes::from_static_str(env!("CARGO_PKG_VERSION")));
        let response = self.connection.call(&request, API_VERSIONS_VERSION).await?;
        let feature = response.finalized_features.iter().find(|feature| *feature.name == *name);
        Ok(feature.map(|feature| feature.max_version_level))
    }

    pub async fn raise_feature(&mut self, name: &str, level: i16) -> Result<(), ClientError> {
        let update = FeatureUpdateKey::default()
            .with_feature(codec::text(name))
            .with_max_version_level(level);
        let request = UpdateFeaturesRequest::default()
            .with_timeout_ms(CHANGE_TIMEOUT_MS)
            .with_feature_updates(vec![update]);
        let response = self.connection.call(&request, UPDATE_VERSION).await?;
        let message = response.error_message.as_deref();
        ClientError::check(response.error_code, message, || name.to_owned())
    }
}
