//! The layouts of the requests for client telemetry.

use super::requests::{BYTE, INT32, UUID};
use super::schema::Kind::Blob;
use super::schema::{Field, always};

/// GetTelemetrySubscriptions (71).
pub(crate) static GET_TELEMETRY_SUBSCRIPTIONS: &[Field] = &[
    always(UUID),                       // client_instance_id
];

/// PushTelemetry (72).
pub(crate) static PUSH_TELEMETRY: &[Field] = &[
    always(UUID),                       // client_instance_id
    always(INT32),                      // subscription_id
    always(BYTE),                       // terminating
    always(BYTE),                       // compression_type
    always(Blob),                       // metrics
];
