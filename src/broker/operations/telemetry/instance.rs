//! One client instance: who it is, when it may send its next request, and what it has pushed
//! (Kafka's `ClientMetricsInstance`).

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::Codec;
use highwater_env::BytePermit;
use highwater_types::{Timestamp, Uuid};

use super::series::{Labels, Series, VALUE_BYTES_MAX, truncated};
use super::{Push, Selection, TelemetryError};

/// An instance expires after this many push intervals without a request, but not before
/// [`EXPIRY_MIN`]. A closed client waits for no interval.
const EXPIRY_INTERVALS: u32 = 3;
const EXPIRY_MIN: Duration = Duration::from_secs(60);

#[derive(Clone, Debug)]
pub struct ClientIdentity {
    pub principal: String,
    pub client_id: String,
    pub software_name: String,
    pub software_version: String,
    pub address: SocketAddr,
}

/// An immutable snapshot of what a client has pushed.
#[derive(Debug)]
pub struct ClientMetrics {
    pub instance_id: Uuid,
    pub identity: Arc<ClientIdentity>,
    pub pushed_at: Timestamp,
    pub is_terminated: bool,
    /// The OTLP resource attributes, such as the group id.
    pub attributes: Labels,
    /// Ordered by name and labels.
    pub series: Vec<Series>,
}

#[derive(Debug)]
pub(super) struct Instance {
    pub(super) identity: Arc<ClientIdentity>,
    pub(super) selection: Arc<Selection>,
    /// Covers everything except `metrics`.
    pub(super) _memory: BytePermit,
    pub(super) last_seen: Duration,
    pub(super) pacing: Pacing,
    pub(super) metrics: Option<(Arc<ClientMetrics>, BytePermit)>,
}

/// What decides whether a request is accepted. It is reset when the subscriptions change.
#[derive(Debug, Default)]
pub(super) struct Pacing {
    /// The last accepted GetTelemetrySubscriptions request, and the last push that was on time.
    last_subscribed: Option<Duration>,
    last_pushed: Option<Duration>,
    /// The last push failed with an error after which a client fetches its subscription at once.
    must_resubscribe: bool,
    pub(super) is_terminated: bool,
}

impl ClientIdentity {
    /// A copy to store, in which the text that the client chose has a bounded length.
    pub(super) fn bounded(&self) -> Self {
        let bounded = |text| truncated(text, VALUE_BYTES_MAX).to_owned();
        Self {
            principal: self.principal.clone(),
            client_id: bounded(&self.client_id),
            software_name: bounded(&self.software_name),
            software_version: bounded(&self.software_version),
            address: self.address,
        }
    }

    pub(super) fn text_bytes(&self) -> usize {
        let texts = [&self.principal, &self.client_id, &self.software_name, &self.software_version];
        texts.iter().map(|text| text.len()).sum()
    }
}

impl Instance {
    pub(super) fn is_expired(&self, now: Duration) -> bool {
        let intervals = if self.pacing.is_terminated { 0 } else { EXPIRY_INTERVALS };
        now >= self.last_seen + EXPIRY_MIN.max(self.selection.interval * intervals)
    }

    pub(super) fn series_count(&self) -> usize {
        self.metrics.as_ref().map_or(0, |(metrics, _)| metrics.series.len())
    }

    pub(super) fn admit_subscription_request(
        &mut self,
        now: Duration,
    ) -> Result<(), TelemetryError> {
        if self.has_interval_elapsed(self.pacing.last_subscribed.max(self.pacing.last_pushed), now)
        {
            self.pacing.last_subscribed = Some(now);
        } else if !self.pacing.must_resubscribe {
            return Err(TelemetryError::TooEarly);
        }
        self.pacing.must_resubscribe = false;
        Ok(())
    }

    /// Checks everything about a push except for the contents of its payload.
    pub(super) fn admit_push(
        &mut self,
        push: &Push,
        payload_bytes_max: usize,
        now: Duration,
    ) -> Result<Codec, TelemetryError> {
        let verdict = self.check_push(push, payload_bytes_max, now);
        // As in Kafka, a rejected push sets the flag too, or clears it.
        self.pacing.is_terminated = push.is_terminating;
        self.pacing.must_resubscribe = matches!(
            verdict,
            Err(TelemetryError::UnknownSubscription | TelemetryError::UnknownCodec)
        );
        verdict
    }

    /// The order of the checks is Kafka's.
    fn check_push(
        &mut self,
        push: &Push,
        payload_bytes_max: usize,
        now: Duration,
    ) -> Result<Codec, TelemetryError> {
        let Pacing { last_subscribed, last_pushed, is_terminated, .. } = self.pacing;
        if is_terminated {
            return Err(TelemetryError::Terminated);
        }
        // Clients add jitter to their first push, so it may come at any time.
        if last_subscribed > last_pushed || self.has_interval_elapsed(last_pushed, now) {
            self.pacing.last_pushed = Some(now);
        } else if !push.is_terminating {
            return Err(TelemetryError::TooEarly);
        }
        if push.subscription_id != self.selection.subscription_id(push.instance_id) {
            return Err(TelemetryError::UnknownSubscription);
        }
        let codec = push.codec.ok_or(TelemetryError::UnknownCodec)?;
        if push.payload.len() > payload_bytes_max {
            return Err(TelemetryError::TooLarge);
        }
        Ok(codec)
    }

    /// Compares whole milliseconds, as Kafka does. Clients time their pushes with a clock of that
    /// resolution, so they may be early by a fraction of one.
    fn has_interval_elapsed(&self, since: Option<Duration>, now: Duration) -> bool {
        since.is_none_or(|since| now.as_millis() >= (since + self.selection.interval).as_millis())
    }
}
