//! Logs each administrative change that has taken effect, with its principal. Values of configs are
//! left out, since they may be secret.

use std::collections::{HashMap, VecDeque};
use std::fmt::Display;
use std::time::Duration;

use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_security::Principal;
use highwater_security::audit::{self, Change};

use super::{ListenerId, Session};
use crate::{BoxFuture, CoordinatorError};

const SET_OFFSETS: &str = "set offsets of a group from outside it";
const SEND_OFFSETS: &str = "sent offsets of a group to a transaction from outside the group";

/// A consumer that assigns its own partitions commits in the same way as an administrator. So a
/// connection gets this many lines for one group at once, and then one for each interval.
const COMMIT_LINES_BURST: u32 = 20;
const COMMIT_LINE_INTERVAL: Duration = Duration::from_secs(60);

/// The most partitions that one line lists.
const PARTITIONS_MAX: usize = 16;

type Reply = BoxFuture<Result<GroupReply, CoordinatorError>>;

/// A change to a group that is logged if it succeeds.
pub(super) struct GroupChange {
    action: &'static str,
    topics: Vec<RequestedTopic>,
}

struct RequestedTopic {
    name: String,
    /// Each with its new offset, unless that is deleted.
    partitions: Vec<(i32, Option<i64>)>,
}

/// The lines that a connection has had for its commits to one group.
#[derive(Debug, Default)]
pub(super) struct CommitLines {
    group: String,
    /// The monotonic time at which the whole burst is available again.
    restored_at: Duration,
    suppressed: u64,
}

impl Session {
    pub(super) fn audit(&self, action: &'static str, resource: impl Display) {
        self.audit_with(action, resource, "");
    }

    /// A front end calls this for a change that it implements itself.
    pub fn audit_with(&self, action: &'static str, resource: impl Display, details: impl Display) {
        let caller = self.caller();
        let broker = (caller.listener == ListenerId::Internal).then(Principal::of_broker);
        audit::log_change(&Change {
            action,
            principal: broker.as_ref().unwrap_or(&caller.principal),
            host: caller.address.ip(),
            resource: &resource,
            details: &details,
        });
    }

    pub(super) fn audit_group_reply(
        &self,
        change: GroupChange,
        group: &str,
        reply: Reply,
    ) -> Reply {
        let session = self.clone();
        let group = group.to_owned();
        Box::pin(async move {
            let reply = reply.await?;
            if let Some(details) = change.details(&reply) {
                session.audit_group_change(change.action, &group, details);
            }
            Ok(reply)
        })
    }

    fn audit_group_change(&self, action: &'static str, group: &str, details: String) {
        let suppressed = match action {
            SET_OFFSETS | SEND_OFFSETS => {
                self.inner.commit_lines.lock().admit(group, self.clock().monotonic())
            }
            _ => Some(0),
        };
        match suppressed {
            None => {}
            Some(0) => self.audit_with(action, group, details),
            Some(count) => {
                let details = format!("after {count} commits without a line: {details}");
                self.audit_with(action, group, details);
            }
        }
    }
}

impl CommitLines {
    /// If a commit gets a line, returns the number suppressed since the previous line.
    fn admit(&mut self, group: &str, now: Duration) -> Option<u64> {
        if self.group != audit::truncated(group) {
            *self = Self { group: audit::truncated(group).to_owned(), ..Self::default() };
        }
        let restored_at = self.restored_at.max(now) + COMMIT_LINE_INTERVAL;
        if restored_at > now + COMMIT_LINE_INTERVAL * COMMIT_LINES_BURST {
            self.suppressed += 1;
            return None;
        }
        self.restored_at = restored_at;
        Some(std::mem::take(&mut self.suppressed))
    }
}

/// Returns `None` for the commands of a group's members, and for queries.
pub(super) fn group_change(command: &GroupCommand) -> Option<GroupChange> {
    let (action, topics) = match command {
        GroupCommand::DeleteGroup(_) => ("deleted a group", Vec::new()),
        GroupCommand::DeleteOffsets(request) => {
            let topics = request.topics.iter().map(|topic| RequestedTopic {
                name: topic.name.to_string(),
                partitions: topic.partitions.iter().map(|p| (p.partition_index, None)).collect(),
            });
            ("deleted offsets of a group", topics.collect())
        }
        GroupCommand::CommitOffsets(call) if call.request.generation_id_or_member_epoch < 0 => {
            let topics = call.request.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let offsets = partitions.map(|p| (p.partition_index, Some(p.committed_offset)));
                RequestedTopic { name: topic.name.to_string(), partitions: offsets.collect() }
            });
            (SET_OFFSETS, topics.collect())
        }
        GroupCommand::CommitInTransaction(call)
            if call.request.generation_id_or_member_epoch < 0 =>
        {
            let topics = call.request.topics.iter().map(|topic| {
                let partitions = topic.partitions.iter();
                let offsets = partitions.map(|p| (p.partition_index, Some(p.committed_offset)));
                RequestedTopic { name: topic.name.to_string(), partitions: offsets.collect() }
            });
            (SEND_OFFSETS, topics.collect())
        }
        _ => return None,
    };
    Some(GroupChange { action, topics })
}

impl GroupChange {
    /// Lists the partitions that `reply` confirms. Returns `None` if nothing has changed.
    fn details(&self, reply: &GroupReply) -> Option<String> {
        if let GroupReply::DeleteGroup(result) = reply {
            return (result.error_code == 0).then(String::new);
        }
        let mut error_codes = error_codes(reply);
        let requested = self.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|(index, offset)| (topic.name.as_str(), *index, *offset))
        });
        let confirmed = requested.filter(|(name, index, _)| {
            error_codes.get_mut(&(*name, *index)).and_then(VecDeque::pop_front) == Some(0)
        });
        let listed = list_partitions(confirmed.map(|(name, index, offset)| match offset {
            Some(offset) => format!("{name}-{index}={offset}"),
            None => format!("{name}-{index}"),
        }));
        (!listed.is_empty()).then_some(listed)
    }
}

/// The results of each partition, which a request may name several times, in the request's order.
fn error_codes(reply: &GroupReply) -> HashMap<(&str, i32), VecDeque<i16>> {
    let mut codes: HashMap<_, VecDeque<_>> = HashMap::new();
    let mut add = |name, index, code| codes.entry((name, index)).or_default().push_back(code);
    match reply {
        GroupReply::DeleteOffsets(response) if response.error_code == 0 => {
            for topic in &response.topics {
                for partition in &topic.partitions {
                    add(topic.name.as_str(), partition.partition_index, partition.error_code);
                }
            }
        }
        GroupReply::CommitOffsets(response) => {
            for topic in &response.topics {
                for partition in &topic.partitions {
                    add(topic.name.as_str(), partition.partition_index, partition.error_code);
                }
            }
        }
        GroupReply::CommitInTransaction(response) => {
            for topic in &response.topics {
                for partition in &topic.partitions {
                    add(topic.name.as_str(), partition.partition_index, partition.error_code);
                }
            }
        }
        _ => {}
    }
    codes
}

pub(super) fn list_partitions(mut entries: impl Iterator<Item = String>) -> String {
    let mut listed: Vec<_> = entries.by_ref().take(PARTITIONS_MAX).collect();
    listed.extend(entries.next().map(|_| "...".to_owned()));
    listed.join(", ")
}

#[test]
fn commits_beyond_a_burst_get_one_line_a_minute_that_counts_them() {
    let mut lines = CommitLines::default();
    let mut admit = |group, second| lines.admit(group, Duration::from_secs(second));
    assert_eq!((0..25).filter_map(|_| admit("g", 0)).collect::<Vec<_>>(), [0; 20]);
    assert_eq!([admit("g", 59), admit("g", 60), admit("g", 61)], [None, Some(6), None]);
    assert_eq!(admit("other", 61), Some(0));
}
