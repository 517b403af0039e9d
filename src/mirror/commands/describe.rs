//! `mirror describe`: the state and the offsets of each partition.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_broker::mirror::{MirrorResponse, MirroredPartition};
use highwater_config::mirror::MirrorState;
use highwater_metadata::Image;
use highwater_observe::MirrorErrorCause as Cause;
use highwater_types::{Offset, TopicName, TopicPartition};

use super::omissions::shadowed_topics;
use crate::context::Context;
use crate::problem::some_of;
use crate::status::{Part, indexes};

/// A source that has not responded for this long after a refresh was due counts as unreachable,
/// although no request has timed out yet.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// A quota is named until this long after its last pause.
const THROTTLE_NOTE_TIME: Duration = Duration::from_secs(30);

pub(super) fn all(context: &Context) -> MirrorResponse {
    let image = context.destination.image();
    let is_shown = |name: &&TopicName| {
        context.selects_topic(name.as_str()) || image.mirror_state(name).is_some()
    };
    let mut topics: BTreeSet<_> = image.topics.keys().filter(is_shown).cloned().collect();
    if context.is_discovering() {
        topics.extend(context.status.borrow().topics.keys().cloned());
    }
    let mut response = of_topics(context, topics.iter());
    if context.config().is_some() && !context.is_discovering() {
        let note = "the mirroring has ended; `highwater mirror start` resumes it";
        response.notes.push(note.to_owned());
    }
    response
}

pub(super) fn of_topics<'a>(
    context: &Context,
    topics: impl Iterator<Item = &'a TopicName>,
) -> MirrorResponse {
    let image = context.destination.image();
    let partitions = topics.flat_map(|name| partitions_of(context, &image, name)).collect();
    let status = context.status.borrow();
    let stored_id =
        || image.topics.keys().find_map(|name| Some(image.mirror_state(name)?.source_cluster_id));
    let problems = status.problems.iter();
    let general = problems.filter(|(part, _)| !matches!(part, Part::Topic(_) | Part::Configs(_)));
    MirrorResponse {
        source_cluster_id: status.source_cluster_id.clone().or_else(stored_id),
        partitions,
        errors: general.map(|(_, problem)| problem.to_string()).collect(),
        notes: notes(context),
        ..MirrorResponse::default()
    }
}

pub(super) fn notes(context: &Context) -> Vec<String> {
    let status = context.status.borrow();
    let is_recent = |until| context.monotonic() < until + THROTTLE_NOTE_TIME;
    let throttled = status.throttled_until.is_some_and(is_recent);
    let throttled =
        throttled.then(|| "a quota at the source limits the rate of copying".to_owned());
    let shadowed = some_of(shadowed_topics(context).iter(), ", ").map(|names| {
        format!(
            "these topics of the source are not mirrored, because this broker has its own of the \
             same name: {names}; see `highwater mirror start`"
        )
    });
    status.notes.values().cloned().chain(shadowed).chain(throttled).collect()
}

fn partitions_of(context: &Context, image: &Image, name: &TopicName) -> Vec<MirroredPartition> {
    let status = context.status.borrow();
    let local = image.topic(name.as_str());
    let stored = image.mirror_state(name);
    let (state, error) = match stored.map(|stored| (stored.state, stored.error)) {
        None if local.is_none() => ("MIRRORING", None),
        Some((MirrorState::Mirroring, _)) if context.selects_topic(name.as_str()) => {
            ("MIRRORING", None)
        }
        Some((MirrorState::Mirroring, _)) => ("PAUSED", None),
        Some((MirrorState::Stopping, _)) => {
            ("PAUSED", Some("its promotion has not finished".to_owned()))
        }
        Some((MirrorState::Failed, error)) => ("FAILED", error),
        Some((MirrorState::Stopped, _)) | None => ("STOPPED", None),
    };
    let is_mirroring = state == "MIRRORING";
    let source = if is_mirroring { status.topics.get(name) } else { None };
    let listed = source.map_or(0, |source| source.partitions.len());
    let count = local.map_or(0, |topic| topic.partitions.len()).max(listed);
    let is_silent = is_silent(context);
    let row = |index| {
        let partition = TopicPartition { topic: name.clone(), partition: index };
        let problem = if is_mirroring { status.problem_of(&partition) } else { None };
        let is_cut_off = problem.is_some_and(|problem| {
            matches!(problem.cause, Cause::Unreachable | Cause::Authentication)
        });
        let source = status
            .partition(&partition)
            .filter(|source| is_mirroring && source.is_current && !is_cut_off && !is_silent);
        let end = local.filter(|topic| topic.partition(index).is_some());
        let end =
            end.map_or(Ok(Offset::ZERO), |topic| context.destination.high_watermark(topic, index));
        let silence = (is_mirroring && is_silent)
            .then(|| "the source is unreachable: it does not respond".to_owned());
        MirroredPartition {
            topic: name.to_string(),
            partition: index,
            state: state.to_owned(),
            source_offset: source.and_then(|source| source.high_watermark).unwrap_or(Offset::NONE),
            destination_offset: *end.as_ref().unwrap_or(&Offset::NONE),
            error: (error.clone())
                .or_else(|| problem.map(ToString::to_string))
                .or_else(|| end.err().map(|error| error.to_string()))
                .or(silence),
        }
    };
    indexes(count).map(row).collect()
}

fn is_silent(context: &Context) -> bool {
    let due = context.destination.settings().mirror_refresh_interval() + SILENCE_MAX;
    context.monotonic() > context.status.borrow().contacted_at.unwrap_or_default() + due
}
