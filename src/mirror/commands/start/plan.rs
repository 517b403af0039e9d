//! Which records `mirror start` must remove. Changes nothing.

use std::sync::Arc;

use highwater_broker::mirror::{Destination, DestinationError, LocalLog};
use highwater_config::Delivery;
use highwater_kafka_client::mirroring::Led;
use highwater_kafka_client::{Client, OffsetAt, Route};
use highwater_metadata::{ConfigResource, Topic};
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicPartition};

use super::compare::Comparison;
use super::names_of;
use crate::commands::Refusal;
use crate::commands::promote::first_own_epoch;
use crate::problem::Problem;
use crate::refresh::{Listed, Refresher, is_copy_of};
use crate::status::indexes;

const REPLACE: &str = "to give up its records, delete the topic here and run the command again";
const REPLACED: &str = "the source has another topic of this name, or fewer partitions; --truncate \
                        replaces the local one";

/// What starting one topic takes.
pub(super) struct Plan {
    pub(super) topic: Arc<Topic>,
    /// The source has another topic of this name.
    pub(super) is_replaced: bool,
    /// It is replaced, or the source may have other records at some of its offsets.
    pub(super) has_diverged: bool,
    pub(super) truncations: Vec<Truncation>,
}

/// A partition that loses records.
pub(super) struct Truncation {
    pub(super) index: PartitionIndex,
    /// The log stays up to this offset.
    pub(super) kept: Offset,
    /// The source has the same records up to this offset. It exceeds `kept` if the log is copied
    /// anew.
    pub(super) common: Offset,
    /// A clause that says why the log is copied anew, or nothing.
    pub(super) cause: String,
}

#[derive(Default)]
struct Compared {
    /// See [`Truncation::common`].
    common: Offset,
    ends_inside_batch: bool,
}

/// Adds to `refusal` what stands in the way.
pub(super) async fn plan(
    refresher: &mut Refresher<'_>,
    topics: &[Arc<Topic>],
    may_truncate: bool,
    refusal: &mut Refusal,
) -> Result<Vec<Plan>, Problem> {
    let context = refresher.context;
    let names = names_of(topics);
    let starts = refresher.list_offsets(&names, OffsetAt::Earliest).await?;
    let ends = refresher.list_offsets(&names, OffsetAt::Latest).await?;
    let mut plans = Vec::new();
    for topic in topics {
        let is_replaced = context
            .status
            .borrow()
            .topics
            .get(&topic.name)
            .is_none_or(|source| !is_copy_of(topic, source.id, source.partitions.len()));
        let state = context.destination.image().mirror_state(&topic.name);
        let keeps_nothing =
            is_replaced || state.is_some_and(|state| state.caught_up_at == Timestamp::NONE);
        let mut truncations = Vec::new();
        let mut has_diverged = is_replaced;
        for index in indexes(topic.partitions.len()) {
            let name = TopicPartition { topic: topic.name.clone(), partition: index };
            let log = context
                .destination
                .log(topic.id, index)
                .map_err(|error| Problem::from(error).during(&name))?;
            let local = log.offsets();
            if local.end == Offset::ZERO {
                continue;
            }
            let Compared { common, ends_inside_batch } = match is_replaced {
                true => Compared::default(),
                false => compare(refresher, &name, &log, [&starts, &ends])
                    .await
                    .map_err(|problem| problem.during(&name))?,
            };
            has_diverged |= common < local.end;
            let source_start = starts.get(&name).cloned().and_then(Result::ok).unwrap_or_default();
            let new_copy = match keeps_nothing {
                true => Some("the topic must be copied anew"),
                false if ends_inside_batch => Some("it ends inside the source's first batch"),
                false => why_copied_anew(&context.destination, &log, source_start, common)?,
            };
            let kept = if new_copy.is_some() { Offset::ZERO } else { common };
            let cause = new_copy.map(|cause| format!(", since {cause}")).unwrap_or_default();
            if kept < local.end {
                let truncation = Truncation { index, kept, common, cause };
                if let Err(error) = context.destination.check_truncation(&log, kept) {
                    let need = format!("it must be truncated at offset {kept}{}", truncation.cause);
                    refusal.add(&name, format_args!("{need}, but {error}; {REPLACE}"));
                } else if !may_truncate && let Some(loss) = truncation.loss(&log, is_replaced) {
                    refusal.add(&name, format_args!("{loss}; add --truncate"));
                }
                truncations.push(truncation);
            }
        }
        if is_replaced && !may_truncate {
            refusal.add(&topic.name, REPLACED);
        }
        plans.push(Plan { topic: Arc::clone(topic), is_replaced, has_diverged, truncations });
    }
    Ok(plans)
}

impl Truncation {
    /// Describes what needs `--truncate`, if anything does.
    fn loss(&self, log: &LocalLog, is_replaced: bool) -> Option<String> {
        let local = log.offsets();
        let records = (!local.is_empty())
            .then(|| format!("{} would be removed{}", removed(log, self.kept), self.cause));
        let groups = (self.common < local.start && !is_replaced).then(|| rewound(self.common));
        records.into_iter().chain(groups).reduce(|records, groups| format!("{records}; {groups}"))
    }
}

/// Returns `None` if the log can stay up to `common`.
fn why_copied_anew(
    destination: &Destination,
    log: &LocalLog,
    source_start: Offset,
    common: Offset,
) -> Result<Option<&'static str>, DestinationError> {
    let local = log.offsets();
    Ok(if source_start < local.start {
        // A log cannot grow at its start.
        Some("the source's log starts earlier")
    } else if common <= source_start && !local.is_empty() {
        // Following the source's log start would delete them without a copy.
        Some("the source has none of them, or may still commit the first")
    } else if common < local.end && is_compacted_for(destination, log, common)? {
        Some(
            "records may have been compacted here for the sake of some that the source lacks, \
             so its consumers should start over",
        )
    } else {
        None
    })
}

/// True if a cleaner may have removed a record because of one at or after `offset`. A marker
/// counts, since it decides which records of its transaction stay.
fn is_compacted_for(
    destination: &Destination,
    log: &LocalLog,
    offset: Offset,
) -> Result<bool, DestinationError> {
    let Some(compacted_to) = destination.compacted_to(log)? else { return Ok(false) };
    let has_gaps = compacted_to > log.offsets().start;
    // A log that cannot be read must not keep the command from replacing it.
    let is_spanned = || log.may_have_transaction_across(compacted_to..offset).unwrap_or(true);
    Ok(compacted_to > offset || (has_gaps && is_spanned()))
}

async fn compare(
    refresher: &mut Refresher<'_>,
    name: &TopicPartition,
    log: &LocalLog,
    [starts, ends]: [&Listed; 2],
) -> Result<Compared, Problem> {
    let context = refresher.context;
    let overrides =
        context.destination.image().overrides(&ConfigResource::Topic(name.topic.clone()));
    let (leader, comparison) = {
        let status = context.status.borrow();
        let partition =
            status.partition(name).expect("the source has at least the local partitions");
        let comparison = Comparison {
            led: Led { partition: name.clone(), leader_epoch: partition.leader_epoch },
            source_id: status.topics[&name.topic].id,
            source: starts[name].clone()?..ends[name].clone()?,
            log,
            is_delayed: Delivery::of(&overrides).delay_ms() > 0,
        };
        (partition.leader, comparison)
    };
    // After a failure, the connection may be in the middle of a response.
    let mut problem = None;
    let mut request = async |client: &mut Client| {
        let compared = async {
            let common = comparison.common_end(client).await?;
            Ok(Compared { common, ends_inside_batch: comparison.ends_inside_batch(client).await? })
        };
        compared.await.map_err(|failure: Problem| {
            problem = Some(failure);
            highwater_kafka_client::ClientError::Closed { address: String::new() }
        })
    };
    let compared = refresher.cluster().await?.once(Route::Broker(leader), &mut request).await;
    let mut compared = compared.map_err(|error| problem.unwrap_or_else(|| error.into()))?;
    let end = compared.common;
    let is_promoted = log.epoch_at(end) >= Some(first_own_epoch(comparison.led.leader_epoch));
    // The source may commit what the promotion has aborted, so readers must go back to it.
    if end < log.offsets().end
        && is_promoted
        && let Some(first) = log.first_aborted_from(end)?
    {
        compared.common = first.max(comparison.source.start).min(end);
    }
    Ok(compared)
}

pub(super) fn removed(log: &LocalLog, kept: Offset) -> String {
    let offsets = log.offsets();
    let from = offsets.start.max(kept);
    let count = offsets.end.get() - from.get();
    let noun = if count == 1 { "record" } else { "records" };
    format!("{count} {noun} at the offsets {from} to {}", offsets.end.plus(-1))
}

/// For a log that starts above `common`.
pub(super) fn rewound(common: Offset) -> String {
    format!(
        "no record shows that the source has the same, so local groups go back to offset {common}"
    )
}
