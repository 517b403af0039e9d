//! Registers a schema at the controller of a cluster, which is the only writer of `_schemas`.
//! Another broker needs that for a produce request with the text of a new schema.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_broker::session::{Caller, Session};
use highwater_env::Backoff;
use highwater_gateway_schema::Format;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::open_unmetered_session;
use highwater_security::Principal;
use highwater_types::wire::{decode, encode, wire_structs};

use super::queries::subject_name;
use super::store::Registry;

const VERSION: i16 = 0;

/// It covers the failure of the controller with the default lease.
const CONTROLLER_WAIT_MAX: Duration = Duration::from_secs(20);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(250));

wire_structs! {
    struct Register {
        principal_type: String,
        principal_name: String,
        address: String,
        subject: String,
        format: String,
        text: String,
    }

    struct Registered {
        /// That of an [`ApiError`], or 0.
        error_code: i64,
        message: String,
    }
}

impl Registry {
    /// A registration can be repeated, so this retries until a controller has responded.
    pub(super) async fn register_at_controller(
        &self,
        session: &Session,
        subject: &str,
        format: Format,
        text: &str,
    ) -> Result<(), ApiError> {
        let Caller { principal, address, .. } = session.caller();
        let request = Register {
            principal_type: principal.principal_type().to_owned(),
            principal_name: principal.name().to_owned(),
            address: address.to_string(),
            subject: subject.to_owned(),
            format: format.name().to_owned(),
            text: text.to_owned(),
        };
        let request = Bytes::from(encode(&request, VERSION));
        let clock = session.clock();
        let deadline = clock.monotonic() + CONTROLLER_WAIT_MAX;
        let mut backoff = BACKOFF;
        loop {
            let response = self.sessions.call_registry(request.clone()).await;
            match response.and_then(|bytes| decode(&bytes, VERSION)) {
                Some(Registered { error_code: 0, .. }) => return Ok(()),
                Some(Registered { error_code, message }) => {
                    return Err(ApiError::new(error_code.try_into().unwrap_or(503), message));
                }
                None if clock.monotonic() < deadline => backoff.wait(&**clock).await,
                None => return Err(ApiError::new(503, "the cluster has no controller; try again")),
            }
        }
    }

    /// The caller's rights are checked here.
    pub(super) async fn serve_registration(self: Arc<Self>, request: Bytes) -> Option<Bytes> {
        let Register { principal_type, principal_name, address, subject, format, text } =
            decode(&request, VERSION)?;
        let principal = Principal::new(&principal_type, &principal_name);
        let caller = Caller::of_gateway(address.parse().ok()?, 0);
        let format = Format::from_name(&format)?;
        let subject = subject_name(&subject).ok()?;
        let session = open_unmetered_session(&self.sessions.open(caller), principal);
        let response = match self.register_text(&session, subject, format, text).await {
            Ok(_) => Registered::default(),
            Err(error) => {
                Registered { error_code: error.error_code.into(), message: error.message }
            }
        };
        Some(encode(&response, VERSION).into())
    }
}
