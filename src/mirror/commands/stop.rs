//! `mirror stop`: the planned cutover, which refuses unless nothing is missing, and the failover.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::mirror::{AbortedTransaction, MirrorResponse};
use highwater_config::mirror::MirrorState;
use highwater_metadata::Topic;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::{Offset, TopicName, TopicPartition};

use super::promote::{logs_of, promote, skip_schema_ids};
use super::{Refusal, abridged, covers, describe, omissions, refuse_unmatched, unless_cancelled};
use crate::context::{Context, mirrored_topics};
use crate::patterns::Patterns;
use crate::refresh::{ConfigScope, GroupRefresher, Refresher};
use crate::status::Part;

/// The source's high watermarks must stay the same for this long.
const QUIET_TIME: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// After `--wait`, an attempt that has found nothing missing so far still gets this long.
const GRACE: Duration = Duration::from_secs(10);
const READING_TOPICS: &str = "reading the topics, their configs and the ACLs";
const READING_WATERMARKS: &str = "reading the high watermarks";
const TRANSACTIONS_NAMED_MAX: usize = 1_000;
const LOST_SCHEMAS: &str = "schemas that were registered during the lag are missing, and their ids \
                            are skipped; import them to read their records";
const GROUP_IN_USE: &str = "it lacks the source's offsets, because it has members or commits here; \
                            let it catch up, or stop its consumers and delete it here";

type Watermarks = BTreeMap<TopicPartition, Offset>;

pub(super) async fn force(
    refresher: &mut Refresher<'_>,
    patterns: &Patterns,
) -> Result<MirrorResponse, Refusal> {
    let context = refresher.context;
    let topics = select(context, patterns, &[])?;
    let missing = note_missing(context, &topics);
    // The source may have created `_schemas` during the lag.
    let ends_mirroring = patterns.is_empty() && (context.is_discovering() || !topics.is_empty());
    if ends_mirroring || has_schemas(&topics) {
        skip_schema_ids(&context.destination)?;
    }
    let mut response = finish(context, patterns, &topics).await?;
    response.notes.extend(missing);
    Ok(response)
}

fn has_schemas(topics: &[TopicName]) -> bool {
    topics.iter().any(|name| name.as_str() == SCHEMAS_TOPIC)
}

/// Says what a failover lacks besides the lag.
fn note_missing(context: &Context, topics: &[TopicName]) -> Vec<String> {
    if topics.is_empty() {
        return Vec::new();
    }
    let status = context.status.borrow();
    let offsets = match status.offsets_read_at {
        Some(at) => format!(
            "the committed offsets are those that the source had {} s ago",
            context.monotonic().saturating_sub(at).as_secs()
        ),
        None => "no committed offsets were copied since this broker started".to_owned(),
    };
    let mut notes = vec![format!("{offsets}; check the groups with `highwater group describe`")];
    let problems = [Part::Groups, Part::Acls].map(|part| status.problems.get(&part));
    let problems = problems.into_iter().flatten();
    let lasting = problems.filter(|problem| problem.cause != Cause::Unreachable);
    notes.extend(lasting.map(ToString::to_string));
    notes.extend(has_schemas(topics).then(|| LOST_SCHEMAS.to_owned()));
    notes.extend(damage(context, topics).into_reasons());
    notes
}

/// Names the local logs that lack records which the source may still have.
fn damage(context: &Context, topics: &[TopicName]) -> Refusal {
    let mut refusal = Refusal::default();
    for topic in local_topics(context, topics) {
        for (index, log) in logs_of(&context.destination, &topic).enumerate() {
            if let Some(damage) = log.and_then(|log| log.damage()) {
                let reason = format!("the local log needs `highwater repair`: {damage}");
                refusal.add(format_args!("{}-{index}", topic.name), reason);
            }
        }
    }
    refusal
}

pub(super) async fn planned(
    refresher: &mut Refresher<'_>,
    groups: &mut GroupRefresher<'_>,
    patterns: &Patterns,
    wait: Duration,
    cancelled: impl Future<Output = ()>,
) -> Result<MirrorResponse, Refusal> {
    let context = refresher.context;
    let deadline = context.monotonic() + wait;
    let mut last = Refusal::default();
    let step = Cell::new(READING_TOPICS);
    let attempts = async {
        loop {
            let listed: Vec<_> = context.status.borrow().topics.keys().cloned().collect();
            let topics = select(context, patterns, &listed)
                .or_else(|refusal| unless_discovering(context, refusal))?;
            check_states(context, &topics)?;
            damage(context, &topics).into_result()?;
            if !context.is_discovering() {
                return Ok(topics);
            }
            let outcome = match prepare(refresher, patterns, &step).await {
                Ok((topics, omissions)) => {
                    omissions.into_result()?;
                    attempt(refresher, groups, patterns, topics, deadline, &step).await
                }
                Err(refusal) => Err(refusal),
            };
            match outcome {
                Ok(topics) => return Ok(topics),
                Err(refusal) if context.monotonic() >= deadline => return Err(refusal),
                Err(refusal) => last = refusal,
            }
            context.timers().sleep(POLL_INTERVAL).await;
        }
    };
    let attempts =
        context.timers().timeout(wait + GRACE, unless_cancelled(cancelled, attempts)).await;
    let Ok(topics) = attempts else {
        let reason = "the source is slow or unreachable; if it is slow, raise --wait";
        last.add(format_args!("timed out while {}", step.get()), reason);
        return Err(last);
    };
    finish(context, patterns, &topics?).await
}

/// A pattern may name a topic that the first refresh has not listed yet.
fn unless_discovering(context: &Context, refusal: Refusal) -> Result<Vec<TopicName>, Refusal> {
    let is_unlisted = context.is_discovering() && context.status.borrow().listings == 0;
    if is_unlisted { Ok(Vec::new()) } else { Err(refusal) }
}

/// Returns the topics to stop, and the omissions, which waiting does not resolve.
async fn prepare(
    refresher: &mut Refresher<'_>,
    patterns: &Patterns,
    step: &Cell<&str>,
) -> Result<(Vec<TopicName>, Refusal), Refusal> {
    step.set(READING_TOPICS);
    let topics = refresh(refresher, patterns, ConfigScope::InTurn).await?;
    step.set("looking for hidden topics");
    Ok((topics, omissions::find(&mut refresher.source, patterns).await?))
}

/// Returns the topics once they have everything that the source has. `step` is what it is doing.
async fn attempt(
    refresher: &mut Refresher<'_>,
    groups: &mut GroupRefresher<'_>,
    patterns: &Patterns,
    topics: Vec<TopicName>,
    deadline: Duration,
    step: &Cell<&str>,
) -> Result<Vec<TopicName>, Refusal> {
    let context = refresher.context;
    step.set(READING_WATERMARKS);
    let watermarks = caught_up(refresher, &topics, deadline).await?;
    context.timers().sleep(QUIET_TIME).await;
    let mut refusal = Refusal::default();
    step.set(READING_TOPICS);
    if refresh(refresher, patterns, ConfigScope::All).await? != topics {
        refusal.add("the source", "its topics are still changing");
    }
    refresher.restart();
    step.set("reading the committed offsets");
    let offsets = groups.read_all_offsets().await?;
    step.set("reading the users and quotas");
    refresher.source.note_missing_users_and_quotas().await;
    step.set(READING_WATERMARKS);
    let later = read_watermarks(refresher, &topics).await?;
    for (name, offset) in &later {
        if watermarks.get(name) != Some(offset) {
            let reason = format!("it is still being written to, up to offset {offset}");
            refusal.add(name, format_args!("{reason}; stop its producers"));
        }
    }
    refusal.into_result()?;
    check_states(context, &topics)?;
    check_logs(context, &later)?;
    damage(context, &topics).into_result()?;
    step.set("storing the committed offsets");
    let mut refusal = Refusal::default();
    for group in groups.apply_offsets(&offsets, &topics).await? {
        refusal.add(format_args!("group {group}"), GROUP_IN_USE);
    }
    refusal.into_result().map(|()| topics)
}

/// Copies topics, configs and ACLs, and returns the topics to stop.
async fn refresh(
    refresher: &mut Refresher<'_>,
    patterns: &Patterns,
    scope: ConfigScope<'_>,
) -> Result<Vec<TopicName>, Refusal> {
    let context = refresher.context;
    let refreshed = refresher.refresh_topics(scope).await;
    context.status.borrow_mut().settle(Part::Source, refreshed.clone());
    refreshed?;
    let listed: Vec<_> = context.status.borrow().topics.keys().cloned().collect();
    let topics = select(context, patterns, &listed)?;
    let mut refusal = Refusal::default();
    for (part, problem) in &context.status.borrow().problems {
        match part {
            Part::Topic(name) | Part::Configs(name) if topics.binary_search(name).is_ok() => {
                refusal.add(name, problem)
            }
            Part::Acls => refusal.0.push(problem.to_string()),
            _ => {}
        }
    }
    refusal.into_result().map(|()| topics)
}

/// Returns high watermarks that the logs have reached.
async fn caught_up(
    refresher: &mut Refresher<'_>,
    topics: &[TopicName],
    deadline: Duration,
) -> Result<Watermarks, Refusal> {
    let context = refresher.context;
    let watermarks = read_watermarks(refresher, topics).await?;
    let deadline =
        deadline.min(context.monotonic() + QUIET_TIME).max(context.monotonic() + POLL_INTERVAL);
    let is_behind = |(name, offset): (&TopicPartition, &Offset)| {
        context.log_end(&context.destination.image(), name).is_some_and(|end| end < *offset)
    };
    while watermarks.iter().any(is_behind) && context.monotonic() < deadline {
        context.timers().sleep(POLL_INTERVAL / 4).await;
    }
    if watermarks.iter().any(is_behind) {
        check_logs(context, &watermarks)?;
    }
    Ok(watermarks)
}

async fn read_watermarks(
    refresher: &mut Refresher<'_>,
    topics: &[TopicName],
) -> Result<Watermarks, Refusal> {
    let mut refusal = Refusal::default();
    let mut watermarks = Watermarks::new();
    for (name, listed) in refresher.source.read_watermarks(topics).await? {
        match listed {
            Ok(offset) => drop(watermarks.insert(name, offset)),
            Err(problem) => refusal.add(name, problem),
        }
    }
    refusal.into_result().map(|()| watermarks)
}

/// Checks that each log ends at its high watermark, outside any transaction.
fn check_logs(context: &Context, watermarks: &Watermarks) -> Result<(), Refusal> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let mut refusal = Refusal::default();
    for (name, source_end) in watermarks {
        let Some(topic) = image.topic(name.topic.as_str()) else { continue };
        let log = context.log(topic, name)?;
        let end = log.offsets().end;
        if let Some(problem) = status.problem_of(name) {
            refusal.add(name, problem);
        } else if end != *source_end {
            let reason = format!("it ends at offset {end}, and at the source at {source_end}");
            refusal.add(name, reason);
        } else if let Some(offset) = log.first_open() {
            refusal.add(name, format_args!("a transaction is open since offset {offset}"));
        } else if !status.partition(name).is_some_and(|partition| partition.is_verified) {
            refusal.add(name, "it has not been compared with the source yet");
        }
    }
    refusal.into_result()
}

/// Waiting does not help a topic that is not being mirrored.
fn check_states(context: &Context, topics: &[TopicName]) -> Result<(), Refusal> {
    let image = context.destination.image();
    let mut refusal = Refusal::default();
    for (name, state) in topics.iter().filter_map(|name| Some((name, image.mirror_state(name)?))) {
        let advice =
            format!("`highwater mirror stop --force --topics {name}` promotes it as it is");
        match state.state {
            MirrorState::Failed => {
                let error = state.error.unwrap_or_default();
                refusal.add(name, format_args!("it is FAILED: {error}; {advice}"));
            }
            MirrorState::Mirroring if context.selects_topic(name.as_str()) => {}
            _ => refusal.add(name, format_args!("it is PAUSED, so its lag is unknown; {advice}")),
        }
    }
    refusal.into_result()
}

/// The read-only topics that `patterns` cover, the `listed` ones that are yet to be created, and
/// the read-only targets of the schedule topics among them.
fn select(
    context: &Context,
    patterns: &Patterns,
    listed: &[TopicName],
) -> Result<Vec<TopicName>, Refusal> {
    let destination = &context.destination;
    let image = destination.image();
    let mut read_only = mirrored_topics(&image);
    read_only.retain(|(_, state)| state.state.is_read_only());
    let missing = listed
        .iter()
        .filter(|name| context.is_discovering() && image.topic(name.as_str()).is_none());
    let all = read_only.iter().map(|(topic, _)| &topic.name).chain(missing);
    let mut topics: BTreeSet<_> = all.filter(|name| covers(patterns, name)).cloned().collect();
    if patterns.is_empty() {
        return Ok(topics.into_iter().collect());
    }
    refuse_unmatched(patterns, image.topics.keys().chain(&topics)).into_result()?;
    for (topic, _) in read_only.iter().filter(|(topic, _)| covers(patterns, &topic.name)) {
        for log in logs_of(destination, topic).flatten() {
            let targets = destination.schedule_targets(&log)?.into_iter();
            topics.extend(
                targets.filter(|name| read_only.iter().any(|(target, _)| target.name == *name)),
            );
        }
    }
    Ok(topics.into_iter().collect())
}

/// Promotes the topics. The response has the last offsets that the source was known to have.
async fn finish(
    context: &Context,
    patterns: &Patterns,
    topics: &[TopicName],
) -> Result<MirrorResponse, Refusal> {
    context.destination.sync(&local_topics(context, topics)).await?;
    let mut response = describe::of_topics(context, topics.iter());
    if patterns.is_empty() || !topics.is_empty() {
        context.set_stopped(true)?;
    }
    let aborted = promote(context, topics).await?;
    let status = context.status.borrow();
    for row in &mut response.partitions {
        let name = TopicName::new(&row.topic)
            .map(|topic| TopicPartition { topic, partition: row.partition });
        let source = name.ok().and_then(|name| status.partition(&name)?.high_watermark);
        row.source_offset = source.unwrap_or(Offset::NONE);
        row.state = "STOPPED".to_owned();
        row.error = None;
    }
    response.errors.clear();
    let notes = aborted.iter().map(|AbortedTransaction { partition, producer, first_offset }| {
        format!("aborted the transaction of producer {producer} in {partition}, open since offset {first_offset}")
    });
    let hint = "; the broker's log lists the aborted transactions";
    response.notes.extend(abridged(notes.collect(), TRANSACTIONS_NAMED_MAX, hint));
    Ok(response)
}

fn local_topics(context: &Context, names: &[TopicName]) -> Vec<Arc<Topic>> {
    let image = context.destination.image();
    names.iter().filter_map(|name| image.topic(name.as_str()).cloned()).collect()
}
