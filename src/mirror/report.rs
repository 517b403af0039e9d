//! Shows the state of the mirror in the metrics, the log and `/readyz`.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_config::mirror::MirrorState;
use highwater_observe::{MirrorErrorCause as Cause, MirroredAs, info, warn};

use crate::context::{Context, mirrored_topics};
use crate::problem::Problem;
use crate::status::Part;

const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// A problem is logged once it has lasted this long, which the move of a leader does not.
const LOG_DELAY: Duration = Duration::from_secs(2);
/// A problem that lasts is logged again after this time.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
const CAUSES: [Cause; 5] = [
    Cause::Unreachable,
    Cause::Authentication,
    Cause::Authorization,
    Cause::Diverged,
    Cause::Other,
];

/// The problems of one cause.
struct Tally {
    count: i64,
    example: String,
}

/// Never returns.
pub(crate) async fn run(context: &Context) {
    let interval = context.destination.settings().mirror_refresh_interval().min(INTERVAL_MAX);
    // When each cause is logged next, and whether it has been.
    let mut schedule = BTreeMap::new();
    loop {
        let tallies = tally(context);
        for cause in CAUSES {
            let tally = tallies.get(&(cause as usize));
            context.shared.metrics.errors.of(cause).set(tally.map_or(0, |tally| tally.count));
            let subject = format!("mirror ({})", format!("{cause:?}").to_lowercase());
            let Some(Tally { count, example }) = tally else {
                if let Some((_, true)) = schedule.remove(&subject) {
                    info!(?cause, "the mirror has no more errors of this cause");
                }
                context.destination.health().forget(subject);
                continue;
            };
            let now = context.monotonic();
            context.destination.health().note(&subject, example);
            let next = schedule.entry(subject).or_insert((now + LOG_DELAY, false));
            if now >= next.0 {
                warn!(
                    errors = count,
                    first = example,
                    "the mirror is held up; see `highwater mirror describe`"
                );
                *next = (now + LOG_INTERVAL, true);
            }
        }
        context.timers().sleep(interval).await;
    }
}

/// Also sets the other gauges.
fn tally(context: &Context) -> BTreeMap<usize, Tally> {
    let mut tallies = BTreeMap::<usize, Tally>::new();
    let mut add = |subject: &dyn std::fmt::Display, problem: &Problem, count: usize| {
        let first = || Tally { count: 0, example: format!("{subject}{problem}") };
        tallies.entry(problem.cause as usize).or_insert_with(first).count += count as i64;
    };
    let image = context.destination.image();
    let status = context.status.borrow();
    for (part, problem) in &status.problems {
        match part {
            Part::Topic(name) | Part::Configs(name) => add(&format_args!("{name}: "), problem, 1),
            Part::Source | Part::Acls | Part::Groups | Part::Promotion => add(&"", problem, 1),
        }
    }
    let mut lag = 0_i64;
    for (led, following, partition) in status.followed() {
        let name = led.partition;
        partition.problem.iter().for_each(|problem| add(&format_args!("{name}: "), problem, 1));
        let topic = image.topic_by_id(following.local_id);
        let local =
            topic.and_then(|topic| context.destination.high_watermark(topic, name.partition).ok());
        let behind =
            partition.high_watermark.zip(local).map(|(source, local)| source.get() - local.get());
        lag = lag.saturating_add(behind.unwrap_or(0).max(0));
    }
    let mut counts =
        [MirroredAs::Mirroring, MirroredAs::Paused, MirroredAs::Failed].map(|state| (state, 0));
    for (topic, state) in mirrored_topics(&image) {
        let shown = match state.state {
            MirrorState::Mirroring if context.selects_topic(topic.name.as_str()) => {
                MirroredAs::Mirroring
            }
            MirrorState::Mirroring | MirrorState::Stopping => MirroredAs::Paused,
            MirrorState::Failed => MirroredAs::Failed,
            MirrorState::Stopped => continue,
        };
        counts[shown as usize].1 += topic.partitions.len() as i64;
        if let Some(error) = state.error {
            let problem = Problem::new(Cause::Diverged, error);
            add(&format_args!("{}: ", topic.name), &problem, topic.partitions.len());
        }
    }
    let metrics = &context.shared.metrics;
    metrics.lag.set(lag);
    counts.into_iter().for_each(|(state, count)| metrics.partitions.of(state).set(count));
    tallies
}
