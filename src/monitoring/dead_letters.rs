//! The dead-letter metrics of share groups. A group appears with its first dead letter.

use highwater_broker::DeadLetterCounts;
use highwater_broker::session::Session;
use highwater_observe::{MetricKind, MetricSink};

/// A group appears with its first dead letter.
pub(crate) fn expose_dead_letters(out: &mut dyn MetricSink, session: &Session) {
    let groups = session.dead_letter_counts();
    let mut family = |name: &str, kind, help: &str, value: fn(&DeadLetterCounts) -> u64| {
        out.family(name, kind, help);
        for (group, counts) in &groups {
            out.sample(&[("consumergroup", group)], value(counts));
        }
    };
    let name = "highwater_share_dead_letters_total";
    family(name, MetricKind::Counter, "Dead letters written.", |counts| counts.written);
    let name = "highwater_share_dead_letters_waiting";
    let help = "Records whose dead letters have not been written yet.";
    family(name, MetricKind::Gauge, help, |counts| counts.waiting);
    let name = "highwater_share_dead_letter_failures_total";
    let help = "Failed attempts to write dead letters; each is retried.";
    family(name, MetricKind::Counter, help, |counts| counts.failures);
}
