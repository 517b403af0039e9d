//! What a fault does to one request.
//!
//! To fail some topics or partitions of a request, they are cut out of its body, and their errors
//! are merged into the handler's response to the rest.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use highwater_metadata::Image;
use highwater_types::error_code::ErrorCode;

use super::error_response::{self, Template};
use super::fault::{Action, Fault};
use super::templates;
use crate::message::{Message, Struct};

/// The session epoch of a full fetch that creates a session (KIP-227).
const INITIAL_EPOCH: i64 = 0;
/// The session epoch of a full fetch without a session.
const FINAL_EPOCH: i32 = -1;

#[derive(Debug)]
pub(crate) enum Plan {
    Delay(Duration),
    Throttle(Duration),
    Disconnect,
    /// Sends this response.
    Fail(BytesMut),
    /// Passes `spared` to the handler, and merges `errors`, the response to `failed`, into its
    /// response.
    FailPart {
        failed: Bytes,
        spared: Bytes,
        errors: BytesMut,
    },
    ExpireMember {
        group: String,
        member: String,
    },
    MoveLeader {
        topic: String,
        partition: i32,
    },
    MoveGroupCoordinator(String),
    MoveTransactionCoordinator(String),
}

/// A request that faults are compared with.
pub(super) struct Subject<'a> {
    pub(super) request: Message<'a>,
    /// Empty for an API that Kafka does not have.
    template: Template,
    image: &'a Image,
}

impl<'a> Subject<'a> {
    pub(super) fn new(api: &str, request: Message<'a>, image: &'a Image) -> Self {
        Self { request, template: templates::find(api).unwrap_or_default(), image }
    }

    /// Checks the filters that need the body.
    pub(super) fn matches(&self, fault: &Fault) -> bool {
        is_among(fault.group.as_deref(), &self.request.groups())
            && is_among(fault.transactional_id.as_deref(), &self.request.transactional_ids())
            && (fault.topic.is_none() || self.first_selected(fault).is_some())
    }

    /// Returns `None` if the action does not apply to this request, which `fault` matches.
    pub(super) fn plan(&self, fault: &Fault) -> Option<Plan> {
        let root = &self.request.root;
        match fault.action {
            Action::Count => None,
            Action::Delay(duration) => Some(Plan::Delay(duration)),
            Action::Disconnect => Some(Plan::Disconnect),
            Action::Throttle(_) if self.is_unacknowledged() => None,
            Action::Throttle(duration) => Some(Plan::Throttle(duration)),
            // Closing the connection is how Kafka reports an error without a response.
            Action::Error(_) if self.is_unacknowledged() => Some(Plan::Disconnect),
            Action::Error(code) => self.plan_error(fault, code),
            Action::ExpireMember => {
                let member = root.text("member_id").filter(|member| !member.is_empty())?.to_owned();
                Some(Plan::ExpireMember { group: root.text("group_id")?.to_owned(), member })
            }
            Action::MoveLeader => self.plan_move(fault),
        }
    }

    pub(super) fn error_response(&self, code: ErrorCode) -> Option<BytesMut> {
        error_response::encode(self.template, &self.request, code)
    }

    fn plan_error(&self, fault: &Fault, code: ErrorCode) -> Option<Plan> {
        let whole = self.error_response(code)?;
        if !error_response::is_by_topic(self.template, self.request.version, code) {
            return Some(Plan::Fail(whole));
        }
        let failed = self.part(fault, Part::Selected);
        let spared = self.part(fault, Part::Other);
        if spared.root.elements().is_empty() && !error_response::needs_handler(self.template) {
            return Some(Plan::Fail(whole));
        }
        Some(Plan::FailPart {
            errors: error_response::encode(self.template, &failed, code)?,
            failed: failed.encode().freeze(),
            spared: spared.encode().freeze(),
        })
    }

    fn plan_move(&self, fault: &Fault) -> Option<Plan> {
        let root = &self.request.root;
        if let Some(group) = root.text("group_id") {
            return Some(Plan::MoveGroupCoordinator(group.to_owned()));
        }
        // Produce names a transaction too, but goes to the leaders of its partitions.
        if let Some(id) = root.text("transactional_id")
            && root.number("acks").is_none()
        {
            return Some(Plan::MoveTransactionCoordinator(id.to_owned()));
        }
        let (topic, partition) = self.first_selected(fault)?;
        Some(Plan::MoveLeader { topic: topic.to_owned(), partition: partition? })
    }

    /// The first topic that `fault` selects, with its first selected partition if it lists any.
    fn first_selected(&self, fault: &Fault) -> Option<(&str, Option<i32>)> {
        let is_reported = match fault.partition {
            Some(_) => templates::reports_partitions(self.template),
            None => templates::reports_topics(self.template),
        };
        if !is_reported {
            return None;
        }
        self.request.root.descendants().into_iter().find_map(|topic| {
            let name = topic.topic_name(self.image).filter(|name| selects_topic(fault, name))?;
            let partition = topic.elements().iter().find(|entry| selects_partition(fault, entry));
            let partition = partition.and_then(Struct::partition);
            (fault.partition.is_none() || partition.is_some()).then_some((name, partition))
        })
    }

    /// The request with only some of its topics and partitions.
    fn part(&self, fault: &Fault, part: Part) -> Message<'a> {
        let wanted = part == Part::Selected;
        let mut request = self.request.clone();
        for topics in request.root.arrays_mut().take(1) {
            topics.retain_mut(|topic| {
                let name = topic.topic_name(self.image).unwrap_or_default();
                let is_selected = selects_topic(fault, name);
                if !is_selected || fault.partition.is_none() {
                    return is_selected == wanted;
                }
                for partitions in topic.arrays_mut().take(1) {
                    partitions.retain(|entry| selects_partition(fault, entry) == wanted);
                }
                !topic.elements().is_empty()
            });
        }
        request
    }

    /// True for Produce with `acks=0`.
    fn is_unacknowledged(&self) -> bool {
        self.request.root.number("acks") == Some(0)
    }

    /// Keeps a full fetch from creating a session, whose later requests would omit their
    /// partitions. Returns false for an incremental fetch, whose client must be told to send a full
    /// one.
    pub(super) fn leave_fetch_session(&mut self) -> bool {
        const NO_SESSION: &[u8] = &FINAL_EPOCH.to_be_bytes();
        match self.request.root.number("session_epoch") {
            Some(INITIAL_EPOCH) => {
                self.request.root.set("session_epoch", NO_SESSION);
                true
            }
            epoch => epoch.is_none_or(|epoch| epoch == i64::from(FINAL_EPOCH)),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Part {
    Selected,
    Other,
}

fn is_among(wanted: Option<&str>, named: &[&str]) -> bool {
    wanted.is_none_or(|wanted| named.contains(&wanted))
}

fn selects_topic(fault: &Fault, name: &str) -> bool {
    fault.topic.as_deref().is_none_or(|wanted| wanted == name)
}

fn selects_partition(fault: &Fault, entry: &Struct<'_>) -> bool {
    fault.partition.is_none_or(|wanted| entry.partition() == Some(wanted))
}

/// True if the action can only be applied to a fetch that lists its partitions.
pub(super) fn needs_partitions(action: Action) -> bool {
    match action {
        Action::Error(code) => !templates::is_fetch_session_error(code),
        action => action == Action::MoveLeader,
    }
}
