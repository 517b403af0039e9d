//! Creates, finds and cancels the records of schedule topics.
//!
//! The log is the only source: a record is created or cancelled by producing to it, and its state
//! is found by reading it (`history`).

mod create;
mod history;
mod list;
mod single;

use highwater_broker::session::Session;
use highwater_log::{OwnedRecord, Scheduled};
use highwater_metadata::Topic;
use highwater_security::acl::Operation;
use serde::Serialize;
use utoipa::ToSchema;

pub use self::create::{Created, Due, NewSchedule, create};
pub use self::list::{ListOptions, Page, list};
pub use self::single::{Found, Selector, cancel, get};
use super::admin::blocking;
use super::error::ApiError;
use crate::{partition_indexes, topic_for};

/// A record of a schedule topic.
#[derive(Clone, Debug)]
pub struct Schedule {
    /// Its target is the topic's default if the record names none and the caller may see that.
    pub entry: Scheduled,
    /// With the headers that its copy gets. `None` if it has just been deleted, or cannot be read.
    pub record: Option<OwnedRecord>,
}

/// A topic with `highwater.delivery.mode=schedule`.
#[derive(Clone, Debug, Serialize, ToSchema)]
pub struct ScheduleTopic {
    pub topic: String,
    /// The default target. Also null without DescribeConfigs on the topic.
    pub target: Option<String>,
    pub partitions: usize,
    /// The number of pending records, which can lag by a moment. Null while it is being computed.
    pub pending: Option<u64>,
}

/// The schedule topics that the caller may describe, sorted by name.
pub async fn topics(session: &Session) -> Vec<ScheduleTopic> {
    let describe_all = |session: &Session| {
        let metadata = session.metadata();
        let describe = |topic: &Topic| {
            let target = session.schedule_settings(&metadata, topic)?.target;
            Some(ScheduleTopic {
                topic: topic.name.to_string(),
                target: target.map(|target| target.to_string()),
                partitions: topic.partitions.len(),
                pending: None,
            })
        };
        let topics: Vec<_> = metadata.sorted_topics().into_iter().filter_map(describe).collect();
        let partitions: Vec<_> = topics
            .iter()
            .flat_map(|topic| {
                partition_indexes(topic.partitions).map(|index| (topic.topic.as_str(), index))
            })
            .collect();
        let pending = session.pending_schedules(&partitions);
        (topics, pending)
    };
    let (mut topics, pending) = blocking(session, describe_all).await;
    let pending = pending.await;
    let mut rest = &pending[..];
    for topic in &mut topics {
        let own = rest.split_off(..topic.partitions).expect("each partition has a result");
        topic.pending =
            own.iter().map(|pending| Some(pending.as_ref()?.count.unsigned_abs())).sum();
    }
    topics
}

/// Checks the right to `operation`. Returns the partition count and the default target.
fn open(
    session: &Session,
    name: &str,
    operation: Operation,
) -> Result<(usize, Option<String>), ApiError> {
    let metadata = session.metadata();
    let topic = topic_for(&metadata, operation, name)?;
    let settings = session.schedule_settings(&metadata, topic).ok_or_else(|| {
        let cause = "it lacks highwater.delivery.mode=schedule";
        ApiError::new(409, format_args!("{name} is not a schedule topic: {cause}"))
    })?;
    Ok((topic.partitions.len(), settings.target.map(|target| target.to_string())))
}
