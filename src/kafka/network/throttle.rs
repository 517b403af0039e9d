//! Writes a request's throttle time into its response (KIP-219).
//!
//! Handlers encode a zero, because the time is known only when they have finished. The field is at
//! a fixed distance from one end of almost every response, so it is overwritten in place.

use std::future::poll_fn;
use std::pin::Pin;

use highwater_broker::session::Session;
use highwater_types::wire::StructReader;

use crate::api_table::Api;
use crate::codec::produce;
use crate::handler::{Outcome, Response, ResponsePart};

const FIELD_BYTES: usize = 4;

/// A request that is charged to its client's quotas.
#[derive(Debug)]
pub(super) struct Metered {
    /// From [`Session::metered`].
    pub(super) session: Session,
    pub(super) api: &'static Api,
    pub(super) version: i16,
}

impl Metered {
    /// Measures the deferred parts of `outcome`, and reports the throttle time in its response.
    pub(super) fn attach(self, outcome: Outcome) -> Outcome {
        match outcome {
            Outcome::Ready(response) => Outcome::Ready(self.complete(response)),
            Outcome::Later(pending) => Outcome::Later(Box::pin(async move {
                let response = self.measure(pending).await?;
                Ok(self.complete(response))
            })),
            Outcome::Serial(effect) => Outcome::Serial(Box::pin(async move {
                let outcome = self.measure(effect).await;
                self.attach(outcome)
            })),
            Outcome::NoReply | Outcome::Close(_) => {
                self.session.throttle_time();
                outcome
            }
        }
    }

    async fn measure<T>(&self, mut future: Pin<Box<dyn Future<Output = T> + Send>>) -> T {
        poll_fn(|cx| self.session.measure(|| future.as_mut().poll(cx))).await
    }

    fn complete(&self, mut response: Response) -> Response {
        let millis = i32::try_from(self.session.throttle_time().as_millis()).unwrap_or(i32::MAX);
        // Only responses with records have several parts, and their field comes first.
        if millis > 0
            && let Some(ResponsePart::Inline(body)) = response.parts.first_mut()
            && let Some(start) = field_position(self.api, self.version, body)
            && let Some(field) = body.get_mut(start..start + FIELD_BYTES)
        {
            debug_assert_eq!(field, [0; FIELD_BYTES], "{} v{}", self.api.name, self.version);
            field.copy_from_slice(&millis.to_be_bytes());
        }
        response
    }
}

/// The position of `throttle_time_ms` in a response body, or `None` if it has no such field.
fn field_position(api: &Api, version: i16, body: &[u8]) -> Option<usize> {
    /// An API key and two versions, with empty tags.
    const API_RANGE_BYTES: usize = 7;
    const ERROR_CODE_BYTES: usize = 2;
    let is_flexible = api.is_flexible(version);
    // These responses never have top-level tagged fields, so their tags are one byte.
    let last = body.len().checked_sub(FIELD_BYTES + usize::from(is_flexible));
    let (since, position) = match api.name {
        "SaslHandshake" | "SaslAuthenticate" | "WriteTxnMarkers" | "DescribeQuorum" => return None,
        name if name.contains("ShareGroupState") => return None,
        "ApiVersions" if is_flexible => {
            let mut reader = StructReader::new(body.get(ERROR_CODE_BYTES..)?);
            let count = (reader.unsigned_varint().ok()? as usize).checked_sub(1)?;
            (0, Some(body.len() - reader.rest().len() + count * API_RANGE_BYTES))
        }
        "Produce" if version >= produce::LEADER_FROM => {
            (0, produce::throttle_position(body, version))
        }
        "ApiVersions" | "Produce" => (1, last),
        name if name.ends_with("DelegationToken") => (0, last),
        "OffsetDelete" => (0, Some(ERROR_CODE_BYTES)),
        "Metadata" | "OffsetCommit" | "OffsetFetch" => (3, Some(0)),
        "ListOffsets" | "JoinGroup" | "OffsetForLeaderEpoch" | "CreateTopics" => (2, Some(0)),
        "FindCoordinator" | "Heartbeat" | "LeaveGroup" | "SyncGroup" | "DescribeGroups"
        | "ListGroups" | "DeleteTopics" => (1, Some(0)),
        _ => (0, Some(0)),
    };
    if version >= since { position } else { None }
}
