//! Runs the operations of [`highwater_broker::redrive`] for a request, within its limits.

mod access;
mod transaction;

use std::collections::HashSet;

use highwater_broker::redrive::{
    self, DeadLetter, DeadLetterTopic, Filter, ListOptions, Page, PurgeOptions, Purged,
    RedriveOptions, Redriven, Refusal,
};
use highwater_broker::session::Session;
use highwater_broker::topics::Mode;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_security::acl::{Operation, Resource};
use parking_lot::Mutex;

use self::access::SessionAccess;
use super::error::ApiError;
use crate::queue::{check_group_id, describe};
use crate::reserve;

const NO_DEAD_LETTER_TOPIC: u32 = 40411;
const ALREADY_RUNNING: u32 = 40911;
const RECORD_UNAVAILABLE: u32 = 40912;

/// A filter is part of a group id, and is compared with every dead letter.
const CONDITION_BYTES_MAX: usize = 1024;

/// Larger limits are lowered to these.
const LISTED_MAX: usize = 1000;
const REDRIVEN_MAX: u64 = 100_000;

/// A page ends after this many bytes, or this fraction (1/n) of its memory pool.
const PAGE_BYTES: usize = 4 << 20;
const POOL_SHARE: usize = 16;

/// Returns the dead-letter topic of a group, which the caller may read. `topic` overrides the
/// group's `errors.deadletterqueue.topic.name`.
pub fn find_topic(
    session: &Session,
    group: &str,
    topic: Option<String>,
) -> Result<DeadLetterTopic, ApiError> {
    check_group_id(group)?;
    let topic = match topic {
        Some(topic) => topic,
        None => describe::dead_letter_topic(session, group)?.ok_or_else(|| {
            let cause = format!("group {group} has no errors.deadletterqueue.topic.name");
            ApiError::new(NO_DEAD_LETTER_TOPIC, format!("{cause}; name the topic with dlq"))
        })?,
    };
    session.authorize(Operation::Read, Resource::topic(&topic))?;
    Ok(DeadLetterTopic { group: group.to_owned(), topic })
}

/// Also returns the memory of the page, which must be dropped after it.
pub async fn list(
    session: &Session,
    of: &DeadLetterTopic,
    mut options: ListOptions,
    stopping: &Shutdown,
) -> Result<(Page<ApiError>, BytePermit), ApiError> {
    check_filter(&options.filter)?;
    options.limit = options.limit.clamp(1, LISTED_MAX);
    let pool_bytes = session.memory_pool(Pool::DecodedRequests).limit_bytes();
    let bytes_max = PAGE_BYTES.min(pool_bytes / POOL_SHARE);
    let mut memory = reserve(session, Pool::DecodedRequests, bytes_max).await?;
    let mut access = SessionAccess::new(session, stopping);
    let page = redrive::list(&mut access, of, options, bytes_max).await?;
    memory.resize(page.dead_letters.iter().map(DeadLetter::memory_bytes).sum());
    Ok((page, memory))
}

pub async fn purge(
    session: &Session,
    of: &DeadLetterTopic,
    options: PurgeOptions,
    stopping: &Shutdown,
) -> Result<Purged<ApiError>, ApiError> {
    session.authorize(Operation::Delete, Resource::topic(&of.topic))?;
    redrive::purge(&mut SessionAccess::new(session, stopping), of, options).await
}

/// The groups with a redrive in progress. A second one is refused, instead of aborting the first.
/// In a cluster, a redrive runs on the coordinator of its group.
#[derive(Debug, Default)]
pub struct Redrives(Mutex<HashSet<String>>);

struct Running<'a>(&'a Redrives, &'a str);

impl Redrives {
    pub async fn redrive(
        &self,
        session: &Session,
        of: &DeadLetterTopic,
        mut options: RedriveOptions,
        stopping: &Shutdown,
    ) -> Result<Redriven<ApiError>, ApiError> {
        check_filter(&options.filter)?;
        options.limit = options.limit.clamp(1, REDRIVEN_MAX);
        session.authorize(Operation::Read, Resource::group(&options.group_id(&of.group)))?;
        let _running = (options.mode == Mode::Apply).then(|| self.start(&of.group)).transpose()?;
        redrive::redrive(&mut SessionAccess::new(session, stopping), of, options).await
    }

    fn start<'a>(&'a self, group: &'a str) -> Result<Running<'a>, ApiError> {
        if !self.0.lock().insert(group.to_owned()) {
            return Err(ApiError::new(ALREADY_RUNNING, "a redrive of this group is in progress"));
        }
        Ok(Running(self, group))
    }
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        self.0.0.lock().remove(self.1);
    }
}

fn check_filter(
    Filter { topic, key, contains, header, text, .. }: &Filter,
) -> Result<(), ApiError> {
    let mut conditions = [topic, key, contains, header, text].into_iter().flatten();
    if conditions.any(|text| text.len() > CONDITION_BYTES_MAX) {
        let message = format!("a condition of a filter has at most {CONDITION_BYTES_MAX} bytes");
        return Err(ApiError::new(422, message));
    }
    Ok(())
}

impl From<Refusal> for ApiError {
    fn from(refusal: Refusal) -> Self {
        let (code, remedy) = match refusal {
            Refusal::InvalidCursor => (400, ""),
            Refusal::Hidden(_) => (409, ""),
            Refusal::Lost(_) => {
                (RECORD_UNAVAILABLE, "; set skip_lost to continue without such records")
            }
            Refusal::Uncommitted(_) => (RECORD_UNAVAILABLE, ""),
            Refusal::IntoItself(_) => (422, ""),
            Refusal::Compacted(_) | Refusal::MayBeCompacted(_) => {
                (409, "; name it or another topic as the target to go ahead")
            }
            Refusal::Fenced => (ALREADY_RUNNING, ""),
        };
        Self::new(code, format_args!("{refusal}{remedy}"))
    }
}
