//! ApiVersions (18), versions 0-5. KIP-35, KIP-511, KIP-584, KIP-1242.
//!
//! Deviations: only the supported features are reported. `transaction.version` indicates whether
//! clients should use transaction version 2 (KIP-890), but requests of that version are accepted at
//! any level.

use highwater_broker::session::Session;
use highwater_metadata::cluster_version;
use highwater_metadata::features::{IMPLEMENTED_FEATURES, supported_levels};
use highwater_types::BrokerId;
use kafka_protocol::messages::api_versions_response::{
    ApiVersion, FinalizedFeatureKey, SupportedFeatureKey,
};
use kafka_protocol::messages::{ApiVersionsRequest, ApiVersionsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

/// The first version whose clients accept a minimum level of 0 (KIP-1022).
const MIN_0_FROM: i16 = 4;
/// The first version with the client's software name and version.
const CLIENT_NAMES_FROM: i16 = 3;

/// Returns the advertised version range of every API.
type ListApis = fn(&Session) -> Vec<ApiVersion>;

pub(crate) fn handle(request: RequestContext, apis: ListApis) -> HandlerResult {
    let version = request.version;
    let body: ApiVersionsRequest = request.decode()?;
    let has_client_names = version >= CLIENT_NAMES_FROM;
    if has_client_names
        && !(is_valid_client_name(&body.client_software_name)
            && is_valid_client_name(&body.client_software_version))
    {
        return Ok(codec::respond(&failed(ErrorCode::InvalidRequest), version));
    }
    let session = &request.session;
    session.record_client_software(&body.client_software_name, &body.client_software_version);
    let misrouted = misrouting(&body, session.metadata().cluster_id(), session.node_id());
    if let Some(code) = misrouted {
        return Ok(codec::respond(&failed(code), version));
    }
    let response = ApiVersionsResponse::default().with_api_keys(apis(session));
    Ok(codec::respond(&with_features(response, &request), version))
}

/// The error for a client that has reached another broker than it intended, because an address was
/// reassigned (version 5). It must send both ids or neither.
fn misrouting(
    request: &ApiVersionsRequest,
    cluster_id: &str,
    node_id: BrokerId,
) -> Option<ErrorCode> {
    const ANY_NODE: i32 = -1;
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, ANY_NODE) => None,
        (None, _) | (Some(_), ANY_NODE) => Some(ErrorCode::InvalidRequest),
        (Some(cluster), node) if cluster == cluster_id && node == node_id.get() => None,
        (Some(_), _) => Some(ErrorCode::RebootstrapRequired),
    }
}

/// The response to an unsupported version. It is encoded as version 0, which every client can
/// parse, and lists the supported versions of ApiVersions so that the client can retry (KIP-511).
pub(crate) fn unsupported_version(own_range: ApiVersion) -> Outcome {
    codec::respond(&failed(ErrorCode::UnsupportedVersion).with_api_keys(vec![own_range]), 0)
}

fn failed(error: ErrorCode) -> ApiVersionsResponse {
    ApiVersionsResponse::default().with_error_code(error.number())
}

fn with_features(response: ApiVersionsResponse, request: &RequestContext) -> ApiVersionsResponse {
    // With these features, a client would count on API versions that such a release lacks.
    if request.session.advertised_release().is_some_and(|release| release.starts_with(['2', '3'])) {
        return response;
    }
    let (finalized, epoch) = request.session.metadata().finalized_features();
    let mut response = response.with_finalized_features_epoch(epoch);
    for (name, _) in IMPLEMENTED_FEATURES {
        let level = finalized.get(name).copied();
        let (min, max) = supported_levels(name, level.unwrap_or(0)).into_inner();
        if min > 0 || request.version >= MIN_0_FROM {
            let supported =
                SupportedFeatureKey::default().with_name(StrBytes::from_static_str(name));
            response.supported_features.push(supported.with_min_version(min).with_max_version(max));
        }
        response.finalized_features.extend(level.map(|level| at_level(name, level)));
    }
    if let Some(version) = request.session.cluster_version() {
        let name = StrBytes::from_static_str(cluster_version::FEATURE);
        let supported = SupportedFeatureKey::default()
            .with_name(name)
            .with_min_version(cluster_version::OLDEST)
            .with_max_version(cluster_version::NEWEST);
        response.supported_features.push(supported);
        response.finalized_features.push(at_level(cluster_version::FEATURE, version));
    }
    response
}

fn at_level(feature: &'static str, level: i16) -> FinalizedFeatureKey {
    FinalizedFeatureKey::default()
        .with_name(StrBytes::from_static_str(feature))
        .with_min_version_level(level)
        .with_max_version_level(level)
}

/// Kafka's pattern for client names, `[a-zA-Z0-9](?:[a-zA-Z0-9\-.]*[a-zA-Z0-9])?`.
fn is_valid_client_name(text: &str) -> bool {
    let bytes = text.as_bytes();
    bytes.first().is_some_and(u8::is_ascii_alphanumeric)
        && bytes.last().is_some_and(u8::is_ascii_alphanumeric)
        && bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_names_are_validated_as_in_kafka() {
        for name in ["apache-kafka-java", "4.4.0", "a", "librdkafka", "v1.22.3", "a-.b"] {
            assert!(is_valid_client_name(name), "{name}");
        }
        for name in ["", "-a", "a-", ".", "a b", "a_b", "caf\u{e9}", "a\0"] {
            assert!(!is_valid_client_name(name), "{name:?}");
        }
    }
}
