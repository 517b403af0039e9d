//! Which topics `mirror start` takes, and which of their records it must remove. Changes nothing.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use highwater_broker::mirror::{Destination, DestinationError, LocalLog};
use highwater_config::Delivery;
use highwater_config::mirror::MirrorState;
use highwater_kafka_client::{Client, ClientError, OffsetAt, Route};
use highwater_metadata::{ConfigResource, Topic};
use highwater_types::{Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::compare::{Compared, Comparison, compare_all};
use super::names_of;
use crate::commands::promote::logs_of;
use crate::commands::{Refusal, covers, refuse_unmatched};
use crate::context::Context;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{Listed, Refresher, is_copy_of};
use crate::status::indexes;

const REPLACE: &str = "to give up its records, delete the topic here and run the command again";
const REPLACED: &str = "the source has another topic of this name, or fewer partitions; --truncate \
                        replaces the local one";

/// The selected topics that `patterns` cover, and that are not being mirrored.
pub(super) fn select(context: &Context, patterns: &Patterns) -> Result<Vec<Arc<Topic>>, Refusal> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let covered = image.topics.values().filter(|topic| covers(patterns, &topic.name));
    let mut covered: Vec<_> = covered.cloned().collect();
    covered.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let mut refusal = refuse_unmatched(patterns, image.topics.keys().chain(status.topics.keys()));
    covered.retain(|topic| {
        let state = image.mirror_state(&topic.name).map(|topic| topic.state);
        let obstacle = match state {
            _ if highwater_broker::topics::is_internal(topic.name.as_str()) => return false,
            _ if !context.selects_topic(topic.name.as_str()) => "the mirror's file does not select it",
            Some(MirrorState::Mirroring) => return false,
            Some(MirrorState::Stopping) => "its promotion has not finished",
            _ if !status.topics.contains_key(&topic.name) => {
                &format!(
                    "the source does not have it; `highwater mirror stop --force --topics {}` makes it an ordinary topic",
                    topic.name
                )
            }
            _ => return true,
        };
        let is_selected = context.selects_topic(topic.name.as_str());
        if !patterns.is_empty() || (is_selected && state.is_some_and(MirrorState::is_read_only)) {
            refusal.add(&topic.name, obstacle);
        }
        false
    });
    if !patterns.is_empty() {
        check_schedules(context, &covered, &mut refusal)?;
    }
    refusal.into_result().map(|()| covered)
}

/// If only one of a schedule topic and its target is mirrored, records fire twice or never.
fn check_schedules(
    context: &Context,
    started: &[Arc<Topic>],
    refusal: &mut Refusal,
) -> Result<(), Problem> {
    let destination = &context.destination;
    let image = destination.image();
    let is_started =
        |name: &TopicName| started.binary_search_by(|topic| topic.name.cmp(name)).is_ok();
    let stays_writable = |name: &TopicName| {
        context.status.borrow().topics.contains_key(name)
            && image.topic(name.as_str()).is_some()
            && !(is_started(name) || image.is_read_only(name.as_str()))
    };
    for topic in image.topics.values() {
        let overrides = image.overrides(&ConfigResource::Topic(topic.name.clone()));
        let delivery = Delivery::of(&overrides);
        let Some(schedule) = delivery.schedule() else { continue };
        let mut targets = BTreeSet::from_iter(schedule.target.clone());
        for log in logs_of(destination, topic).flatten() {
            targets.extend(destination.schedule_targets(&log)?);
        }
        let pairs =
            targets.iter().flat_map(|target| [[&topic.name, target], [target, &topic.name]]);
        for [one, other] in pairs.filter(|[one, other]| is_started(one) && stays_writable(other)) {
            let reason = "a schedule topic and its targets must be started together";
            refusal.add(one, format_args!("{reason}; add {other} to --topics"));
        }
    }
    Ok(())
}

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

/// Adds to `refusal` what stands in the way.
pub(super) async fn plan(
    refresher: &mut Refresher<'_>,
    topics: &[Arc<Topic>],
    may_truncate: bool,
    refusal: &mut Refusal,
) -> Result<Vec<Plan>, Problem> {
    let context = refresher.context;
    let names = names_of(topics);
    let starts = refresher.source.list_offsets(&names, OffsetAt::Earliest).await?;
    let ends = refresher.source.list_offsets(&names, OffsetAt::Latest).await?;
    let mut compared = compare(refresher, topics, [&starts, &ends]).await?;
    let mut plans = Vec::new();
    for topic in topics {
        let is_replaced = is_replaced(context, topic);
        let state = context.destination.image().mirror_state(&topic.name);
        let keeps_nothing =
            is_replaced || state.is_some_and(|state| state.caught_up_at == Timestamp::NONE);
        let mut truncations = Vec::new();
        let mut has_diverged = is_replaced;
        for index in indexes(topic.partitions.len()) {
            let name = TopicPartition { topic: topic.name.clone(), partition: index };
            let log = context.log(topic, &name)?;
            let local = log.offsets();
            let Compared { common, ends_inside_batch } = match compared.remove(&name) {
                _ if local.end == Offset::ZERO => continue,
                Some(compared) => compared,
                // It is replaced, or has got its first records meanwhile.
                None => Compared::default(),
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

fn is_replaced(context: &Context, topic: &Topic) -> bool {
    let image = context.destination.image();
    let status = context.status.borrow();
    let source = status.topics.get(&topic.name);
    source.is_none_or(|source| !is_copy_of(&image, topic, source.id, source.partitions.len()))
}

/// Compares the logs that have had records, except those of topics that are replaced.
async fn compare(
    refresher: &mut Refresher<'_>,
    topics: &[Arc<Topic>],
    [starts, ends]: [&Listed; 2],
) -> Result<HashMap<TopicPartition, Compared>, Problem> {
    let context = refresher.context;
    let mut by_leader = BTreeMap::<_, Vec<_>>::new();
    for topic in topics.iter().filter(|topic| !is_replaced(context, topic)) {
        for index in indexes(topic.partitions.len()) {
            let name = TopicPartition { topic: topic.name.clone(), partition: index };
            let log = context.log(topic, &name)?;
            if log.offsets().end == Offset::ZERO {
                continue;
            }
            // A truncation to nothing that a crash has interrupted leaves a start without records.
            context.destination.skip_empty_start(&log);
            let start = starts[&name].clone().map_err(|problem| problem.during(&name))?;
            let end = ends[&name].clone().map_err(|problem| problem.during(&name))?;
            let comparison = Comparison::new(context, name, log, start..end);
            by_leader.entry(comparison.leader).or_default().push(comparison);
        }
        // Opening a log blocks, and `describe` and the other topics share the thread.
        tokio::task::yield_now().await;
    }
    let mut compared = HashMap::new();
    for (leader, mut comparisons) in by_leader {
        // After a failure, the connection may be in the middle of a response.
        let mut problem = None;
        let mut request = async |client: &mut Client| {
            compare_all(client, &mut comparisons).await.map_err(|failure| {
                problem = Some(failure);
                ClientError::Closed { address: String::new() }
            })
        };
        let cluster = refresher.source.cluster().await?;
        let outcome = cluster.once(Route::Broker(leader), &mut request).await;
        compared.extend(outcome.map_err(|error| problem.unwrap_or_else(|| error.into()))?);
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
