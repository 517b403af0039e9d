//! Which topics `mirror start` takes.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_config::Delivery;
use highwater_config::mirror::MirrorState;
use highwater_metadata::{ConfigResource, Topic};
use highwater_types::TopicName;

use crate::commands::promote::logs_of;
use crate::commands::{Refusal, covers, refuse_unmatched};
use crate::context::Context;
use crate::patterns::Patterns;
use crate::problem::Problem;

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
