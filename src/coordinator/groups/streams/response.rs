//! Builds the response to a successful heartbeat.
//!
//! Deviation: while the group rebalances, members are told to send their next heartbeat early. With
//! Kafka, every step of a rebalance takes up to a whole heartbeat interval.

use super::activity::{Activity, Resolved};
use super::group::{GroupState, Member, StreamsGroup};
use super::messages::{HeartbeatRequest, HeartbeatResponse, Status, StatusCode};
use crate::groups::Call;

/// The shortest heartbeat interval that a member is told.
pub const EARLY_HEARTBEAT_MS: i32 = 50;

/// How many times more often members send heartbeats while tasks move between them.
const REBALANCE_SPEEDUP: i32 = 10;

/// The first version whose clients know [`StatusCode::MissingClientTags`].
const CLIENT_TAGS_STATUS_SINCE: i16 = 1;

/// Why the target assignment is not computed yet, and the milliseconds until it can be.
#[derive(Clone, Copy, Debug)]
pub(super) enum Delay {
    /// `streams.initial.rebalance.delay.ms`.
    Initial(i32),
    /// `streams.assignment.interval.ms`.
    Interval(i32),
}

/// The state after a heartbeat.
pub(super) struct Outcome<'a> {
    pub(super) group: &'a StreamsGroup,
    pub(super) activity: &'a Activity,
    pub(super) resolved: &'a Resolved,
    pub(super) delay: Option<Delay>,
    pub(super) needs_tasks: bool,
}

pub(super) fn build(outcome: &Outcome<'_>, call: &Call<HeartbeatRequest>) -> HeartbeatResponse {
    let Outcome { group, activity, resolved, .. } = outcome;
    let request = &call.request;
    let member = &group.members[request.member_id.as_str()];
    let tasks = outcome.needs_tasks.then(|| member.current.assigned.to_lists());
    let (active_tasks, standby_tasks, warmup_tasks) = tasks.map_or((None, None, None), |tasks| {
        (Some(tasks.active), Some(tasks.standby), Some(tasks.warmup))
    });
    let (endpoint_information_epoch, partitions_by_user_endpoint) =
        activity.endpoints.update_for(request);
    HeartbeatResponse {
        member_id: request.member_id.clone(),
        member_epoch: member.current.epoch,
        heartbeat_interval_ms: heartbeat_interval_ms(outcome),
        task_offset_interval_ms: resolved.settings.task_offset_interval_ms,
        acceptable_recovery_lag: resolved.settings.acceptable_recovery_lag,
        status: Some(statuses(outcome, member, call.version)),
        active_tasks,
        standby_tasks,
        warmup_tasks,
        endpoint_information_epoch,
        partitions_by_user_endpoint,
        ..HeartbeatResponse::default()
    }
}

/// A group that is not ready keeps the full interval: Kafka Streams waits two intervals for missing
/// source topics before it fails.
fn heartbeat_interval_ms(outcome: &Outcome<'_>) -> i32 {
    let interval_ms = outcome.resolved.settings.heartbeat_interval_ms;
    let early_ms = match (outcome.group.state(), outcome.delay) {
        (GroupState::Empty | GroupState::NotReady | GroupState::Stable, _) => return interval_ms,
        (_, Some(Delay::Initial(left_ms))) => left_ms,
        (_, Some(Delay::Interval(left_ms))) => left_ms.min(interval_ms / REBALANCE_SPEEDUP),
        (GroupState::Assigning | GroupState::Reconciling, None) => interval_ms / REBALANCE_SPEEDUP,
    };
    early_ms.max(EARLY_HEARTBEAT_MS).min(interval_ms)
}

fn statuses(outcome: &Outcome<'_>, member: &Member, version: i16) -> Vec<Status> {
    let Outcome { group, activity, resolved, delay, .. } = outcome;
    let own_epoch = member.metadata.topology_epoch;
    let tags = &member.metadata.client_tags;
    let stale =
        group.topology.as_ref().filter(|topology| own_epoch < topology.epoch).map(|topology| {
            let detail = format!(
                "The member's topology epoch {own_epoch} is behind the group's topology epoch {}.",
                topology.epoch
            );
            Status::new(StatusCode::StaleTopology, detail)
        });
    let delayed = delay.map(|delay| {
        let cause = match delay {
            Delay::Initial(_) => "initial rebalance delay",
            Delay::Interval(_) => "assignment interval",
        };
        let detail = format!("Assignment delayed due to the configured {cause}.");
        Status::new(StatusCode::AssignmentDelayed, detail)
    });
    let shutdown = activity.shutdown_requester.as_ref().map(|requester| {
        let detail = format!(
            "Streams group member {requester} encountered a fatal error and requested a shutdown \
             for the entire application."
        );
        Status::new(StatusCode::ShutdownApplication, detail)
    });
    let required = resolved.settings.required_client_tags.iter().map(String::as_str);
    let missing: Vec<_> = required.filter(|key| tags.iter().all(|tag| tag.key != *key)).collect();
    let untagged = (version >= CLIENT_TAGS_STATUS_SINCE && !missing.is_empty()).then(|| {
        let detail = format!(
            "Missing required client tags for rack-aware standby assignment: [{}]. Configure them \
             via 'client.tag.<tagKey>' in your Streams config.",
            missing.join(", ")
        );
        Status::new(StatusCode::MissingClientTags, detail)
    });
    let all = [stale, delayed, resolved.topology.problem.clone(), shutdown, untagged];
    all.into_iter().flatten().collect()
}
