//! Acquiring and acknowledging records as a member of a share group.
//!
//! A share session belongs to the [`Session`] that opened it, and is closed when the last clone of
//! that is dropped. A front end without connections must keep the `Session` between requests.

use std::sync::Arc;

use highwater_broker_queues::share::{
    Acknowledgement, ShareGroupStats, ShareRequest, ShareRequestError, ShareResponse,
    TopicIdPartition,
};
use highwater_config::Layers;
use highwater_security::acl::{Operation, Resource};

use crate::Step;
use crate::session::Session;

impl Session {
    /// Applies the acknowledgements of `request`, and then fetches if it asks for that. The result
    /// is ready once the acknowledgements are durable.
    pub fn share_request(
        &self,
        mut request: ShareRequest<'_>,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        let broker = self.broker();
        if let Err(error) = self.check_share_group(request.group) {
            return Step::Now(Err(error));
        }
        if let Some(limits) = request.fetch.as_mut().map(|fetch| &mut fetch.limits) {
            let broker_max = usize::try_from(broker.settings.fetch_max_bytes).unwrap_or(0);
            // A limit of 0 would mean that the request does not fetch.
            let allowed = broker_max.min(self.fetch_bytes_max()).max(1);
            limits.bytes_max = limits.bytes_max.min(allowed);
            limits.bytes_min = limits.bytes_min.min(limits.bytes_max);
        }
        let may_read = self.may_read_topics();
        let delivery = &broker.share_delivery;
        let owner = &self.inner.share_sessions;
        let step = match self.routes_to_leaders() {
            true => delivery.route(&request, owner, may_read),
            _ => delivery.serve(&request, owner, may_read),
        };
        let session = self.clone();
        step.map(move |result| {
            result.inspect(|response| session.charge_fetch(response.record_bytes()))
        })
    }

    /// Repeats an acceptance for a member that has left. That changes nothing, since it holds no
    /// lock, so the result is an error: [`AcknowledgeError::AlreadyAccepted`] once an earlier
    /// acceptance of that delivery is durable.
    ///
    /// [`AcknowledgeError::AlreadyAccepted`]: crate::share::AcknowledgeError::AlreadyAccepted
    pub fn repeat_acceptance(
        &self,
        group: &str,
        partition: TopicIdPartition,
        acceptance: Acknowledgement,
    ) -> Step<Result<ShareResponse, ShareRequestError>> {
        if let Err(error) = self.check_share_group(group) {
            return Step::Now(Err(error));
        }
        let partitions = [(partition, Ok(vec![acceptance]))].into();
        // No member with a session has an empty id.
        let request = ShareRequest { group, member: "", session_epoch: 1, partitions, fetch: None };
        self.broker().share_delivery.route_detached(&request, self.may_read_topics())
    }

    fn check_share_group(&self, group: &str) -> Result<(), ShareRequestError> {
        if self.broker().metadata.image().share_version() == 0 {
            return Err(ShareRequestError::Disabled);
        }
        let allowed = self.authorize(Operation::Read, Resource::group(group));
        allowed.map_err(|_| ShareRequestError::Denied)
    }

    fn may_read_topics(&self) -> Arc<impl Fn(&str) -> bool + Send + Sync + use<>> {
        let caller = self.clone();
        Arc::new(move |topic: &str| {
            caller.authorize(Operation::Read, Resource::topic(topic)).is_ok()
        })
    }

    /// The share groups in use on this broker, as many as `highwater.metrics.group.series.max`
    /// allows if each has `series_per_group` series.
    pub fn share_group_stats(&self, series_per_group: usize) -> Vec<ShareGroupStats> {
        /// A series counts once more for every this many bytes of its group id.
        const ID_BYTES_PER_SERIES: usize = 128;
        let broker = self.broker();
        let layers = Layers::from_statics(&broker.settings.statics);
        let mut series_left = layers.size("highwater.metrics.group.series.max");
        let mut groups = broker.share_delivery.stats();
        groups.retain(|stats| {
            let series = series_per_group * (1 + stats.group.len() / ID_BYTES_PER_SERIES);
            series_left.checked_sub(series).inspect(|left| series_left = *left).is_some()
        });
        groups
    }
}
