//! `mirror start`: compares stopped and failed topics with the source, and mirrors them again.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use highwater_broker::mirror::{LocalLog, MirrorResponse};
use highwater_config::Delivery;
use highwater_config::mirror::{MirrorState, MirroredTopic};
use highwater_kafka_client::mirroring::Led;
use highwater_kafka_client::{Client, OffsetAt, Route};
use highwater_metadata::{ConfigResource, Topic};
use highwater_observe::{info, warn};
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, Timestamp, TopicName, TopicPartition};

use super::compare::Comparison;
use super::promote::{log_ends, logs_of};
use super::{REASONS_MAX, Refusal, covers, describe, unless_cancelled};
use crate::context::Context;
use crate::identity::BatchIdentity;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{ConfigScope, Listed, Refresher, epoch_covering, is_copy_of};
use crate::status::indexes;

const INTERRUPTED: &str = "`highwater mirror start` has not finished; run it again";

/// What starting one topic takes.
struct Plan {
    topic: Arc<Topic>,
    /// The source has another topic of this name.
    is_replaced: bool,
    truncations: Vec<Truncation>,
}

/// A partition that loses records.
struct Truncation {
    index: PartitionIndex,
    /// The log stays up to this offset.
    kept: Offset,
    /// The source has the same records up to this offset. It exceeds `kept` if the log is copied
    /// anew.
    common: Offset,
}

pub(super) async fn run(
    refresher: &mut Refresher<'_>,
    patterns: &Patterns,
    may_truncate: bool,
    cancelled: impl Future<Output = ()>,
) -> Result<MirrorResponse, Refusal> {
    let context = refresher.context;
    let checks = async {
        refresher.refresh_leaders().await?;
        refresher.check_access().await?;
        let topics = select(context, patterns)?;
        let acls = refresher.compare_acls(&names_of(&topics)).await?;
        let mut refusal = plan(refresher, &topics, may_truncate).await.err().unwrap_or_default();
        for acl in acls.removed.iter().filter(|_| !may_truncate) {
            refusal.add(acl, "the source no longer has this ACL; --truncate removes it");
        }
        for acl in acls.added.iter().filter(|_| !may_truncate) {
            refusal
                .add(acl, "the source has this ACL, and this broker does not; --truncate adds it");
        }
        let open = context.destination.open_transactions(&names_of(&topics)).await?;
        for id in open.iter().filter(|_| !may_truncate) {
            let subject = Problem::other(format!("transaction {id}"));
            refusal.add(subject, "it is open in these topics; --truncate aborts it");
        }
        refusal.into_result().map(|()| (topics, acls))
    };
    let (topics, acls) = unless_cancelled(cancelled, checks).await?;
    let names = names_of(&topics);
    let source_id = context.status.borrow().source_cluster_id.clone().unwrap_or_default();
    let previous = make_read_only(context, &names, &source_id)?;
    // Producers may have appended since the first comparison.
    let plans = match plan(refresher, &topics, may_truncate).await {
        Ok(plans) => plans,
        Err(refusal) => {
            context.change_states(names, |name, _| previous[name].clone())?;
            return Err(refusal);
        }
    };
    let mut notes = abort_transactions(context, &names).await?;
    if acls.replaces_all {
        context.destination.mark_acls_as_copied()?;
    }
    // The refresh below makes these changes.
    let [removed, added] = [&acls.removed, &acls.added].map(|acls| acls.iter().take(REASONS_MAX));
    notes
        .extend(removed.map(|acl| format!("removing an ACL that the source no longer has: {acl}")));
    notes.extend(added.map(|acl| format!("adding an ACL of the source: {acl}")));
    for plan in &plans {
        remove_records(context, plan, &mut notes)
            .await
            .map_err(|problem| problem.during(&plan.topic.name))?;
    }
    let kept: Vec<_> =
        plans.into_iter().filter(|plan| !plan.is_replaced).map(|plan| plan.topic).collect();
    resume(context, &kept, &source_id).await?;
    context.set_stopped(false)?;
    let before = context.destination.image();
    refresher.restart();
    // The next refresh reports a failure, and tries again.
    let _ = refresher.refresh_topics(ConfigScope::Started(patterns)).await;
    let after = context.destination.image();
    let created = after.topics.keys().filter(|name| before.topic(name.as_str()).is_none());
    let mut started: Vec<_> = kept.iter().map(|topic| &topic.name).chain(created).collect();
    started.sort_unstable();
    let mut response = describe::of_topics(context, started.into_iter());
    response.notes.extend(notes);
    Ok(response)
}

fn names_of(topics: &[Arc<Topic>]) -> Vec<TopicName> {
    topics.iter().map(|topic| topic.name.clone()).collect()
}

/// The selected topics that `patterns` cover, and that are not being mirrored.
fn select(context: &Context, patterns: &Patterns) -> Result<Vec<Arc<Topic>>, Refusal> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let covered = image.topics.values().filter(|topic| covers(patterns, &topic.name));
    let mut covered: Vec<_> = covered.cloned().collect();
    covered.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    let mut refusal = Refusal::default();
    if covered.is_empty()
        && !patterns.is_empty()
        && !status.topics.keys().any(|name| covers(patterns, name))
    {
        refusal.0.push("no topic matches --topics".to_owned());
    }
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

async fn plan(
    refresher: &mut Refresher<'_>,
    topics: &[Arc<Topic>],
    may_truncate: bool,
) -> Result<Vec<Plan>, Refusal> {
    let context = refresher.context;
    let names = names_of(topics);
    let starts = refresher.list_offsets(&names, OffsetAt::Earliest).await?;
    let ends = refresher.list_offsets(&names, OffsetAt::Latest).await?;
    let mut refusal = Refusal::default();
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
            let common = match is_replaced {
                true => Offset::ZERO,
                false => common_end(refresher, &name, &log, [&starts, &ends])
                    .await
                    .map_err(|problem| problem.during(&name))?,
            };
            let source_start = starts.get(&name).cloned().and_then(Result::ok).unwrap_or_default();
            let is_copied_anew = keeps_nothing
                || common < local.start
                // A log cannot grow at its start, and the source may have other records there.
                || source_start < local.start
                // Following the source's log start would delete records that it may never have had.
                || (common <= source_start && !local.is_empty())
                // The local cleaner may have removed records for the sake of those that go.
                || (common < local.end && log.cleaned_to() > Some(common));
            let kept = if is_copied_anew { Offset::ZERO } else { common };
            if kept < local.end {
                truncations.push(Truncation { index, kept, common });
                if let Err(error) = context.destination.check_truncation(&log, kept) {
                    refusal.add(
                        &name,
                        format_args!("it cannot be truncated at offset {kept}: {error}"),
                    );
                } else if !may_truncate && !local.is_empty() {
                    refusal.add(
                        &name,
                        format_args!("{} would be removed; add --truncate", removed(&log, kept)),
                    );
                }
            }
        }
        if is_replaced && !may_truncate {
            refusal.add(
                &topic.name,
                "the source has another topic of this name; --truncate replaces the local one",
            );
        }
        plans.push(Plan { topic: Arc::clone(topic), is_replaced, truncations });
    }
    refusal.into_result().map(|()| plans)
}

async fn common_end(
    refresher: &mut Refresher<'_>,
    name: &TopicPartition,
    log: &LocalLog,
    [starts, ends]: [&Listed; 2],
) -> Result<Offset, Problem> {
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
    let mut compare = async |client: &mut Client| {
        comparison.common_end(client).await.map_err(|failure| {
            problem = Some(failure);
            highwater_kafka_client::ClientError::Closed { address: String::new() }
        })
    };
    let end = refresher.cluster().await?.once(Route::Broker(leader), &mut compare).await;
    end.map_err(|error| problem.unwrap_or_else(|| error.into()))
}

fn removed(log: &LocalLog, kept: Offset) -> String {
    let offsets = log.offsets();
    let from = offsets.start.max(kept);
    let count = offsets.end.get() - from.get();
    let noun = if count == 1 { "record" } else { "records" };
    format!("{count} {noun} at the offsets {from} to {}", offsets.end.plus(-1))
}

/// Returns the previous states. A crash from here on leaves the topics FAILED.
fn make_read_only(
    context: &Context,
    topics: &[TopicName],
    source_id: &str,
) -> Result<HashMap<TopicName, Option<MirroredTopic>>, Problem> {
    let mut previous = HashMap::new();
    let starting = MirroredTopic::starting(source_id, context.wall());
    context.change_states(topics.iter().cloned(), |name, state| {
        previous.insert(name.clone(), state.clone());
        let failed = state.filter(|state| state.state == MirrorState::Failed);
        let state = failed.unwrap_or_else(|| starting.clone());
        Some(MirroredTopic {
            state: MirrorState::Failed,
            error: Some(INTERRUPTED.to_owned()),
            ..state
        })
    })?;
    Ok(previous)
}

/// A commit could not write its markers, and would make only a part of the transaction visible.
async fn abort_transactions(
    context: &Context,
    topics: &[TopicName],
) -> Result<Vec<String>, Problem> {
    let mut notes = Vec::new();
    for id in context.destination.open_transactions(topics).await? {
        context.destination.fence_producer(&id).await?;
        warn!(transactional_id = id, "aborted a transaction in a topic that is mirrored again");
        notes.push(Problem::other(format!("aborted the open transaction {id}")).to_string());
    }
    notes.truncate(REASONS_MAX);
    Ok(notes)
}

async fn remove_records(
    context: &Context,
    plan: &Plan,
    notes: &mut Vec<String>,
) -> Result<(), Problem> {
    let destination = &context.destination;
    let Plan { topic, is_replaced, truncations } = plan;
    let mut epochs = Vec::new();
    for Truncation { index, kept, common } in truncations {
        // A truncation blocks, and `describe` and the other topics share the thread.
        tokio::task::yield_now().await;
        let log = destination.log(topic.id, *index)?;
        let name = TopicPartition { topic: topic.name.clone(), partition: *index };
        let records = Some(removed(&log, *kept)).filter(|_| !log.offsets().is_empty());
        destination.mark_divergence(&log, *common)?;
        let epoch = topic.partition(*index).map_or(LeaderEpoch::NONE, |state| state.leader_epoch);
        let epoch = epoch_covering(epoch);
        destination.truncate(log, *kept, epoch)?;
        epochs.push((topic.id, *index, epoch_covering(epoch)));
        if let Some(records) = records {
            warn!(partition = %name, records, "removed the records that the source does not have; they are saved in highwater-cut.* files");
            notes.push(format!("{name}: removed {records}; they are saved as highwater-cut.{name}.* in the log directory"));
        }
    }
    // Readers inside the broker watch the metadata, which has changed before the logs.
    destination.raise_leader_epochs(&epochs)?;
    if *is_replaced {
        destination.delete_topic(topic)?;
    }
    Ok(())
}

/// From here on, the source's offsets replace those that local groups have committed.
async fn resume(context: &Context, topics: &[Arc<Topic>], source_id: &str) -> Result<(), Problem> {
    let destination = &context.destination;
    let starting = MirroredTopic::starting(source_id, context.wall());
    let ends = log_ends(destination, topics, LocalLog::known_end);
    destination.restamp_offsets(starting.inherited_at(), ends).await?;
    destination.reset_share_offsets(topics).await?;
    let mut last_written = HashMap::new();
    for topic in topics {
        let last_batch =
            |log: LocalLog| log.with_batch(log.offsets().end.plus(-1), BatchIdentity::of).ok()?;
        let times = logs_of(destination, topic)
            .flatten()
            .filter_map(last_batch)
            .map(|batch| batch.max_timestamp);
        last_written.insert(topic.name.clone(), times.max());
    }
    context.change_states(last_written.keys().cloned(), |name, failed| {
        info!(topic = %name, "mirroring the topic again");
        // The source may have compacted anything that it got after the last local record.
        let caught_up_at = match last_written[name] {
            Some(time) => time.max(Timestamp::new(0)).min(failed?.caught_up_at),
            None => starting.caught_up_at,
        };
        Some(MirroredTopic { caught_up_at, ..starting.clone() })
    })?;
    Ok(())
}
