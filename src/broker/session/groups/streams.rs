//! Requests about streams groups (KIP-1071), and the creation of their internal topics.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_broker_partitions::internal_topics::is_internal;
use highwater_coordinator::groups::Call;
use highwater_coordinator::streams::messages::{
    DescribedGroup, HeartbeatRequest, HeartbeatResponse, InternalTopic, Status, StatusCode,
    Topology,
};
use highwater_coordinator::streams::{
    EARLY_HEARTBEAT_MS, HeartbeatReply, InvalidTopology, requests,
};
use highwater_metadata::ChangeError;
use highwater_security::acl::{Operation, Resource};
use highwater_types::TopicName;
use highwater_types::error_code::ErrorCode;

use crate::session::{Denied, OverQuota, Session};
use crate::topics::{BATCH_RECORDS_MAX, CreateTopicError, CreateTopics, Mode, TopicSpec};
use crate::{BoxFuture, CoordinatorError, off_thread};

/// The number of failed topic creations that a status names.
const FAILURES_SHOWN: usize = 3;

/// Why a request about a streams group gets no response from the coordinator.
#[derive(Debug, thiserror::Error)]
pub enum StreamsRequestError {
    #[error(
        "Streams groups are disabled by streams.version or group.coordinator.rebalance.protocols."
    )]
    Disabled,
    #[error("The group id is empty.")]
    EmptyGroupId,
    #[error("The described group uses topics that the client is not authorized to describe.")]
    HiddenTopics,
    #[error(transparent)]
    Denied(#[from] Denied),
    #[error(transparent)]
    InvalidTopology(#[from] InvalidTopology),
    #[error(transparent)]
    Coordinator(#[from] CoordinatorError),
}

type Pending<T> = BoxFuture<Result<T, StreamsRequestError>>;

impl Session {
    /// The heartbeat is queued before this returns, unless it joins under ACLs. Internal topics
    /// that the group lacks are created with the caller's rights before the response is complete.
    pub fn streams_heartbeat(
        &self,
        call: Call<HeartbeatRequest>,
    ) -> Result<Pending<HeartbeatResponse>, StreamsRequestError> {
        self.authorize_streams_group(Operation::Read, &call.request.group_id)?;
        call.request.topology.iter().try_for_each(|topology| self.authorize_topology(topology))?;
        let reply = self.send_streams_heartbeat(call);
        let session = self.clone();
        Ok(Box::pin(async move {
            let HeartbeatReply { mut response, missing_topics } = reply.await?;
            if !missing_topics.is_empty() {
                match off_thread(move || session.create_internal_topics(&missing_topics)).await {
                    Ok(()) => {
                        response.heartbeat_interval_ms =
                            response.heartbeat_interval_ms.min(EARLY_HEARTBEAT_MS);
                    }
                    Err(cause) => explain_missing_topics(&mut response, &cause),
                }
            }
            Ok(response)
        }))
    }

    /// A member with an outdated topology would learn the topics of the group's, so it needs the
    /// rights on those too.
    fn send_streams_heartbeat(&self, call: Call<HeartbeatRequest>) -> Pending<HeartbeatReply> {
        let coordinators = Arc::clone(&self.broker().coordinators);
        let reach = self.reach();
        let epoch = call.request.topology.as_ref().map(|topology| topology.epoch);
        let (Some(epoch), Some(_)) = (epoch, self.subject()) else {
            let reply = coordinators.streams_group_call(reach, requests::Heartbeat(Box::new(call)));
            return Box::pin(async move { Ok(reply.await?) });
        };
        let describe = requests::Describe(call.request.group_id.as_str().into());
        let described = coordinators.streams_group_call(reach, describe);
        let session = self.clone();
        Box::pin(async move {
            let group = described.await?;
            if group.topology.as_ref().is_some_and(|topology| epoch < topology.epoch) {
                let mut topics = group.subtopologies().flat_map(|subtopology| subtopology.topics());
                topics.try_for_each(|topic| {
                    session.authorize(Operation::Describe, Resource::topic(topic))
                })?;
            }
            Ok(coordinators.streams_group_call(reach, requests::Heartbeat(Box::new(call))).await?)
        })
    }

    /// The result lacks the group id. The command is queued before this returns.
    pub fn describe_streams_group(
        &self,
        group: &str,
    ) -> Result<Pending<DescribedGroup>, StreamsRequestError> {
        self.authorize_streams_group(Operation::Describe, group)?;
        if group.is_empty() {
            return Err(StreamsRequestError::EmptyGroupId);
        }
        let command = requests::Describe(group.into());
        let reply = self.broker().coordinators.streams_group_call(self.reach(), command);
        let session = self.clone();
        Ok(Box::pin(async move {
            let group = reply.await?;
            let is_visible =
                |topic: &String| session.allows(Operation::Describe, Resource::topic(topic));
            let are_visible =
                group.subtopologies().flat_map(|subtopology| subtopology.topics()).all(is_visible);
            if are_visible { Ok(group) } else { Err(StreamsRequestError::HiddenTopics) }
        }))
    }

    /// Checks that streams groups are enabled, and the caller's right on one of them.
    pub fn authorize_streams_group(
        &self,
        operation: Operation,
        group: &str,
    ) -> Result<(), StreamsRequestError> {
        if !self.broker().coordinators.supports_streams_protocol() {
            return Err(StreamsRequestError::Disabled);
        }
        Ok(self.authorize(operation, Resource::group(group))?)
    }

    fn authorize_topology(&self, topology: &Topology) -> Result<(), StreamsRequestError> {
        let topics: BTreeSet<_> = topology.topics().collect();
        let names_where = |matches: fn(&str) -> bool| {
            let names: Vec<_> = topics.iter().copied().filter(|name| matches(name)).collect();
            (!names.is_empty()).then(|| names.join(","))
        };
        if let Some(names) = names_where(is_internal) {
            return Err(InvalidTopology::ProhibitedTopics(names).into());
        }
        if let Some(names) = names_where(|name| TopicName::new(name).is_err()) {
            return Err(InvalidTopology::InvalidNames(names).into());
        }
        let authorize = |name: &&str| self.authorize(Operation::Describe, Resource::topic(name));
        Ok(topics.iter().try_for_each(authorize)?)
    }

    /// Creates no topic unless the caller may create all. Returns a sentence about the failures.
    /// Blocks.
    fn create_internal_topics(&self, topics: &[InternalTopic]) -> Result<(), String> {
        let names = topics.iter().map(|topic| topic.name.as_str());
        let denied: Vec<_> = names.filter(|name| !self.authorize_creation(name)).collect();
        if !denied.is_empty() {
            return Err(format!("Unauthorized to CREATE on topics {}.", denied.join(", ")));
        }
        for InternalTopic { name, .. } in topics {
            self.check_not_reserved(name)
                .map_err(|error| format!("Creation failed: {name} ({error})."))?;
        }
        let request = CreateTopics { topics: first_batch(topics), mode: Mode::Apply };
        let changes = self.create_topics(request, OverQuota::Reject);
        let failed = changes.outcomes.iter().filter_map(|outcome| match &outcome.result {
            // Another member was faster.
            Ok(_) | Err(ChangeError::Failed(CreateTopicError::Exists(_))) => None,
            Err(error @ (ChangeError::OverLimit(_) | ChangeError::ReadOnly(_))) => {
                Some(format!("{} ({error})", outcome.name))
            }
            Err(ChangeError::Failed(error)) => {
                Some(format!("{} ({})", outcome.name, error.message(self.broker_count())))
            }
        });
        let over_quota = ErrorCode::ThrottlingQuotaExceeded.text();
        let throttled = changes.throttled.iter().map(|name| format!("{name} ({over_quota})"));
        let failures: Vec<_> = failed.chain(throttled).collect();
        let (shown, others) = failures.split_at(failures.len().min(FAILURES_SHOWN));
        match (shown.join(", "), others.len()) {
            _ if failures.is_empty() => Ok(()),
            (shown, 0) => Err(format!("Creation failed: {shown}.")),
            (shown, others) => Err(format!("Creation failed: {shown} and {others} more.")),
        }
    }
}

/// As many topics as one request may create. Later heartbeats create the others.
fn first_batch(topics: &[InternalTopic]) -> Vec<TopicSpec> {
    let mut records = 0;
    let fits = |(index, topic): &(usize, &InternalTopic)| {
        records += 1 + topic.configs.len() + topic.partitions.unsigned_abs() as usize;
        *index == 0 || records <= BATCH_RECORDS_MAX
    };
    topics.iter().enumerate().take_while(fits).map(|(_, topic)| spec(topic)).collect()
}

fn spec(topic: &InternalTopic) -> TopicSpec {
    let defaults = TopicSpec::with_defaults(&topic.name);
    let configs = topic.configs.iter();
    TopicSpec {
        partitions: topic.partitions,
        replication_factor: match topic.replication_factor {
            0 => defaults.replication_factor,
            requested => requested,
        },
        configs: configs.map(|config| (config.key.clone(), Some(config.value.clone()))).collect(),
        ..defaults
    }
}

fn explain_missing_topics(response: &mut HeartbeatResponse, cause: &str) {
    let code = StatusCode::MissingInternalTopics;
    for status in response.status.iter_mut().flatten().filter(|status| status.code == code as i8) {
        *status = Status::new(code, format!("{}; {cause}", status.detail));
    }
}
