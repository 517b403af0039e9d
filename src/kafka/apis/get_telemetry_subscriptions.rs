//! GetTelemetrySubscriptions (71), version 0. KIP-714.
//!
//! Kafka advertises this API only with a plug-in that receives the metrics. Here it is advertised
//! while a subscription exists. As in Kafka, it is served even when it is not advertised.

use highwater_broker::telemetry::{Assignment, TelemetryError};
use kafka_protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse,
};

use super::shared::telemetry::{self, CODECS};
use crate::request::{HandlerResult, RequestContext};
use crate::{Outcome, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: GetTelemetrySubscriptionsRequest = request.decode()?;
    let instance_id = codec::id_from_wire(body.client_instance_id);
    let step = request.session.subscribe_telemetry(&request.client_id, instance_id);
    let version = request.version;
    Ok(Outcome::from_step(step, move |result| codec::encode(&response(result), version)))
}

fn response(result: Result<Assignment, TelemetryError>) -> GetTelemetrySubscriptionsResponse {
    let response = GetTelemetrySubscriptionsResponse::default();
    let Assignment { instance_id, subscription_id, selection, payload_bytes_max } = match result {
        Ok(assignment) => assignment,
        Err(error) => return response.with_error_code(telemetry::code(&error).number()),
    };
    response
        .with_client_instance_id(codec::id_to_wire(instance_id))
        .with_subscription_id(subscription_id)
        .with_accepted_compression_types(CODECS.map(|(id, _)| id).into())
        .with_push_interval_ms(selection.interval.as_millis().try_into().unwrap_or(i32::MAX))
        .with_telemetry_max_bytes(payload_bytes_max.try_into().unwrap_or(i32::MAX))
        .with_delta_temporality(true)
        .with_requested_metrics(
            selection.prefixes.iter().map(|prefix| codec::text(prefix)).collect(),
        )
}
