//! Logs each administrative change that has taken effect, with its principal. Values of configs are
//! left out, since they may be secret.

use std::fmt::Display;
use std::time::Duration;

use highwater_coordinator::groups::{GroupCommand, GroupReply};
use highwater_security::audit::{self, Change};

use super::Session;
use crate::{BoxFuture, CoordinatorError};

const SET_OFFSETS: &str = "set offsets of a group from outside it";
const COMMIT_LINE_INTERVAL: Duration = Duration::from_secs(60);

type Reply = BoxFuture<Result<GroupReply, CoordinatorError>>;

impl Session {
    pub(super) fn audit(&self, action: &'static str, resource: impl Display) {
        self.audit_with(action, resource, "");
    }

    pub(super) fn audit_with(
        &self,
        action: &'static str,
        resource: impl Display,
        details: impl Display,
    ) {
        let caller = self.caller();
        audit::log_change(&Change {
            action,
            principal: &caller.principal,
            host: caller.address.ip(),
            resource: &resource,
            details: &details,
        });
    }

    pub(super) fn audit_group_reply(
        &self,
        action: &'static str,
        group: &str,
        reply: Reply,
    ) -> Reply {
        let session = self.clone();
        let group = group.to_owned();
        Box::pin(async move {
            let reply = reply.await?;
            if has_changed_group(&reply) && (action != SET_OFFSETS || session.is_new_commit(&group))
            {
                session.audit(action, group);
            }
            Ok(reply)
        })
    }

    /// A consumer that assigns its own partitions commits in the same way as an administrator, so
    /// a connection's repeated commits to one group get one line a minute.
    fn is_new_commit(&self, group: &str) -> bool {
        let now = self.clock().monotonic();
        let mut last = self.inner.last_audited_commit.lock();
        let is_repeated = last.as_ref().is_some_and(|(last_group, at)| {
            last_group == audit::truncated(group) && now < *at + COMMIT_LINE_INTERVAL
        });
        if !is_repeated {
            *last = Some((audit::truncated(group).to_owned(), now));
        }
        !is_repeated
    }
}

/// Returns `None` for the commands of a group's members, and for queries.
pub(super) fn group_action(command: &GroupCommand) -> Option<&'static str> {
    match command {
        GroupCommand::DeleteGroup(_) => Some("deleted a group"),
        GroupCommand::DeleteOffsets(_) => Some("deleted offsets of a group"),
        GroupCommand::CommitOffsets(call) if call.request.generation_id_or_member_epoch < 0 => {
            Some(SET_OFFSETS)
        }
        _ => None,
    }
}

fn has_changed_group(reply: &GroupReply) -> bool {
    match reply {
        GroupReply::DeleteGroup(result) => result.error_code == 0,
        GroupReply::DeleteOffsets(response) => {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            response.error_code == 0 && partitions.any(|partition| partition.error_code == 0)
        }
        GroupReply::CommitOffsets(response) => {
            let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
            partitions.any(|partition| partition.error_code == 0)
        }
        _ => false,
    }
}
