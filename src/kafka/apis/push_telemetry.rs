//! PushTelemetry (72), version 0. KIP-714.
//!
//! Advertised together with GetTelemetrySubscriptions. Deviation: an instance id that another
//! principal is using gets INVALID_REQUEST.

use highwater_broker::telemetry::Push;
use highwater_config::Codec;
use kafka_protocol::messages::{PushTelemetryRequest, PushTelemetryResponse};

use super::shared::telemetry::{self, CODECS};
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome, codec};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: PushTelemetryRequest = request.decode()?;
    let mut codecs = CODECS.into_iter().chain([(0, Codec::None)]);
    let push = Push {
        instance_id: codec::id_from_wire(body.client_instance_id),
        subscription_id: body.subscription_id,
        is_terminating: body.terminating,
        codec: codecs.find(|(id, _)| *id == body.compression_type).map(|(_, codec)| codec),
        payload: body.metrics,
    };
    let step = request.session.push_telemetry(&request.client_id, push);
    let version = request.version;
    Ok(Outcome::from_step(step, move |result| {
        let code = result.map_or_else(|error| telemetry::code(&error), |()| ErrorCode::None);
        codec::encode(&PushTelemetryResponse::default().with_error_code(code.number()), version)
    }))
}
