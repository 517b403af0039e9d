//! `mirror copy`: mirrors once, up to the high watermarks at its start, and promotes.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker::Broker;
use highwater_broker::mirror::Destination;
use highwater_config::TopicSettings;
use highwater_env as env;
use highwater_kafka_client::OffsetAt;
use highwater_metadata::ConfigResource;
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::{Offset, Timestamp, TopicName, TopicPartition};

use super::promote::promote;
use super::{Refusal, describe, omissions};
use crate::config::MirrorConfig;
use crate::context::{Context, Shared, mirrored_topics};
use crate::fetcher;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{ConfigScope, GroupRefresher, Listed, Refresher};
use crate::status::indexes;

const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The copy fails after this long without progress.
const STALL_MAX: Duration = Duration::from_secs(30);

/// The first offset that is copied from each partition of a topic that is not compacted.
#[derive(Clone, Copy, Debug)]
pub enum CopyFrom {
    Offset(Offset),
    /// This many offsets before the end.
    Last(i64),
    Time(Timestamp),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CopyProgress {
    pub topics: usize,
    /// Offsets, which in a compacted topic are more than records.
    pub copied: u64,
    pub total: u64,
    pub bytes: u64,
}

/// Copies into a broker without topics, and returns what the operator should know, or why it has
/// failed. `interrupted` returns the name of a signal. The runtime of the broker must be entered.
/// Blocks.
pub fn copy(
    broker: Arc<Broker>,
    mut config: MirrorConfig,
    from: CopyFrom,
    progress: &mut dyn FnMut(CopyProgress),
    interrupted: impl Future<Output = &'static str>,
) -> Result<Vec<String>, Vec<String>> {
    let destination = Destination::new(broker);
    config.copies_acls = false;
    let shared =
        Shared::prepare(&destination, Some(config)).map_err(|error| vec![error.to_string()])?;
    let context = Context::new(destination, shared);
    let copied = env::block_on(async {
        tokio::select! {
            copied = run(&context, from, progress) => copied,
            signal = interrupted => Err(Problem::other(format!("interrupted by {signal}")).into()),
            () = fetcher::run_all(&context) => unreachable!("the fetchers never end"),
        }
    });
    copied.map_err(Refusal::into_reasons)
}

async fn run(
    context: &Context,
    from: CopyFrom,
    progress: &mut dyn FnMut(CopyProgress),
) -> Result<Vec<String>, Refusal> {
    let refresher = &mut Refresher::new(context);
    refresher.is_copy = true;
    refresher.refresh_topics(ConfigScope::All).await?;
    check(context, |_| true)?;
    let topics: Vec<_> = context.status.borrow().topics.keys().cloned().collect();
    omissions::find(&mut refresher.source, &Patterns::default()).await?.into_result()?;
    let selection = &context.source_config().topics;
    if !topics.iter().any(|name| selection.contains(name.as_str())) {
        let reason = "the file selects no topic that the source has and lets it describe";
        return Err(refusal_with_notes(context, reason));
    }
    // Before the high watermarks, so that no offset is ahead of the records.
    let mut groups = GroupRefresher::new(context);
    let offsets = groups.read_all_offsets().await?;
    set_bounds(refresher, &topics, from).await?;
    refresher.follow();
    let mut last = (CopyProgress::default(), context.monotonic());
    loop {
        let (measured, is_complete) = measure(context);
        progress(measured);
        if is_complete {
            break;
        }
        if measured != last.0 {
            last = (measured, context.monotonic());
        }
        let is_stalled = has_passed(context, last.1 + STALL_MAX);
        check(context, |cause| {
            is_stalled || matches!(cause, Cause::Authentication | Cause::Authorization)
        })?;
        if is_stalled {
            return Err(refusal_with_notes(context, "the source sends no more records"));
        }
        if context.timers().timeout(POLL_INTERVAL, context.leaders_stale.notified()).await.is_ok() {
            // A failure shows in the partitions.
            let _ = refresher.refresh_leaders().await;
            context.timers().sleep(POLL_INTERVAL).await;
        }
    }
    groups.apply_offsets(&offsets, &topics).await?;
    context.set_stopped(true)?;
    let aborted = promote(context, &topics).await?.len();
    let mut notes = describe::notes(context);
    if aborted > 0 {
        notes.push(format!("transactions that were open, and are aborted in the copy: {aborted}"));
    }
    Ok(notes)
}

/// A fetch that began before the deadline may finish, since it fails once the source is silent.
fn has_passed(context: &Context, deadline: Duration) -> bool {
    let status = context.status.borrow();
    context.monotonic() > deadline && status.fetching_since.values().all(|since| *since > deadline)
}

/// The notes may name the cause, such as a quota or a misspelled pattern.
fn refusal_with_notes(context: &Context, reason: &str) -> Refusal {
    Refusal([vec![reason.to_owned()], describe::notes(context)].concat())
}

async fn set_bounds(
    refresher: &mut Refresher<'_>,
    topics: &[TopicName],
    from: CopyFrom,
) -> Result<(), Problem> {
    let context = refresher.context;
    let by_time = match from {
        CopyFrom::Time(time) => refresher.source.list_offsets(topics, OffsetAt::Time(time)).await?,
        CopyFrom::Offset(_) | CopyFrom::Last(_) => Listed::new(),
    };
    let starts = refresher.source.list_offsets(topics, OffsetAt::Earliest).await?;
    let ends = refresher.source.list_offsets(topics, OffsetAt::Latest).await?;
    if let CopyFrom::Offset(offset) = from
        && ends.values().all(|end| end.as_ref().is_ok_and(|end| *end < offset))
    {
        return Err(Problem::other(format!(
            "--from {offset} is an offset beyond the end of every partition; write a time as \
             2026-05-01T08:00:00Z or @MILLISECONDS"
        )));
    }
    let defaults = context.destination.configs();
    for (name, end) in ends {
        let in_partition = |problem: Problem| problem.during(&name);
        let end = end.map_err(in_partition)?;
        let start = starts[&name].clone().map_err(in_partition)?;
        let overrides =
            context.destination.image().overrides(&ConfigResource::Topic(name.topic.clone()));
        let is_compacted =
            TopicSettings::resolve(defaults.layers(), &overrides).cleanup_policy.compact;
        let first = match from {
            _ if is_compacted => start,
            CopyFrom::Offset(offset) => offset,
            CopyFrom::Last(count) => Offset::new(end.get().saturating_sub(count)),
            CopyFrom::Time(_) => {
                let found = by_time[&name].clone().map_err(in_partition)?;
                if found >= Offset::ZERO { found } else { end }
            }
        };
        if let Some(partition) = context.status.borrow_mut().partition_mut(&name) {
            partition.bounds = Some(first.max(start).min(end)..end);
        }
    }
    Ok(())
}

/// Returns the progress, and whether every partition has reached its bound.
fn measure(context: &Context) -> (CopyProgress, bool) {
    let status = context.status.borrow();
    let image = context.destination.image();
    let bytes = context.shared.metrics.copied_bytes.get();
    let topics = mirrored_topics(&image);
    let mut progress = CopyProgress { topics: topics.len(), bytes, ..CopyProgress::default() };
    let mut is_complete = topics.iter().all(|(topic, _)| {
        status.topics.get(&topic.name).is_some_and(|source| source.following.is_some())
    });
    for (led, following, partition) in status.followed() {
        let Some(bounds) = &partition.bounds else { continue };
        let log = context.destination.log(following.local_id, led.partition.partition);
        let end = log.map_or(Offset::ZERO, |log| log.offsets().end);
        is_complete &= end >= bounds.end;
        let count =
            |to: Offset| (to.min(bounds.end).get() - bounds.start.get()).max(0).unsigned_abs();
        progress.copied += count(end);
        progress.total += count(bounds.end);
    }
    (progress, is_complete)
}

/// Fails if a topic has failed, or there is a problem whose cause `is_fatal`.
fn check(context: &Context, is_fatal: impl Fn(Cause) -> bool) -> Result<(), Refusal> {
    let mut refusal = Refusal::default();
    for (topic, state) in mirrored_topics(&context.destination.image()) {
        state.error.into_iter().for_each(|error| refusal.add(&topic.name, error));
    }
    let status = context.status.borrow();
    for (name, topic) in &status.topics {
        let names = indexes(topic.partitions.len())
            .map(|partition| TopicPartition { topic: name.clone(), partition });
        let mut problems = names.filter_map(|name| status.problem_of(&name));
        if let Some(problem) = problems.find(|problem| is_fatal(problem.cause)) {
            refusal.add(name, problem);
        }
    }
    refusal.into_result()
}
