//! UpdateFeatures (57), versions 0-2. KIP-584, KIP-778, KIP-1022.
//!
//! All updates are applied or none. `allow_downgrade` of version 0 is honoured; Kafka 4.4
//! ignores it.

use std::collections::BTreeMap;

use highwater_broker::session::{Session, UpdateFeaturesError};
use highwater_broker::topics::Mode;
use highwater_metadata::features::{FeatureUpdate, UpgradeType};
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::update_features_response::UpdatableFeatureResult;
use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{ErrorCode, codec};

/// The last version with a result for each feature.
const RESULTS_UNTIL: i16 = 1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: UpdateFeaturesRequest = request.decode()?;
    let version = request.version;
    Ok(blocking::change(request, move |session| respond(session, &body, version)))
}

fn respond(
    session: &Session,
    body: &UpdateFeaturesRequest,
    version: i16,
) -> UpdateFeaturesResponse {
    // As in Kafka, the last update of a repeated feature wins.
    let updates: BTreeMap<&str, FeatureUpdate> =
        body.feature_updates.iter().map(|key| (key.feature.as_str(), update(key))).collect();
    let mode = if body.validate_only { Mode::ValidateOnly } else { Mode::Apply };
    let response = UpdateFeaturesResponse::default().with_error_message(None);
    match session.update_features(&updates, mode) {
        Ok(()) if version > RESULTS_UNTIL => response,
        Ok(()) => response.with_results(updates.into_keys().map(updated).collect()),
        Err(error) => response
            .with_error_code(code(&error).number())
            .with_error_message(Some(codec::error_message(&error))),
    }
}

fn update(key: &FeatureUpdateKey) -> FeatureUpdate {
    let kind = match key.upgrade_type {
        _ if key.allow_downgrade => Some(UpgradeType::SafeDowngrade),
        1 => Some(UpgradeType::Upgrade),
        2 => Some(UpgradeType::SafeDowngrade),
        3 => Some(UpgradeType::UnsafeDowngrade),
        _ => None,
    };
    FeatureUpdate { level: key.max_version_level, kind }
}

/// Kafka sends the name of the error code as the message.
fn updated(feature: &str) -> UpdatableFeatureResult {
    UpdatableFeatureResult::default()
        .with_feature(codec::text(feature))
        .with_error_message(Some(codec::text(ErrorCode::None.name())))
}

fn code(error: &UpdateFeaturesError) -> ErrorCode {
    match error {
        UpdateFeaturesError::Invalid(_) => ErrorCode::InvalidUpdateVersion,
        UpdateFeaturesError::Storage(_) => ErrorCode::FeatureUpdateFailed,
        UpdateFeaturesError::Denied(denied) => (*denied).into(),
    }
}
