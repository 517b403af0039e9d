//! The metrics of delayed and scheduled delivery.

use super::metric::{Counter, DurationHistogram, Gauge, write_family};
use super::sink::{MetricKind, MetricSink};

/// The totals over all delay and schedule topics of one broker.
#[derive(Debug, Default)]
pub struct DeliveryMetrics {
    pub pending: Gauge,
    pub fired: Counter,
    pub expired: Counter,
    pub lateness: DurationHistogram,
    pub blocked_targets: Gauge,
    pub steps_forward: Counter,
    pub steps_backward: Counter,
}

impl DeliveryMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink) {
        let help = "Records of schedule topics that wait for their due time or their target.";
        write_family(out, "highwater_schedules_pending", help, &self.pending);
        let help = "Records of schedule topics that were written to their target.";
        write_family(out, "highwater_schedules_fired_total", help, &self.fired);
        let help = "Records of schedule topics that were dropped because x-expires-at had passed.";
        write_family(out, "highwater_schedules_expired_total", help, &self.expired);
        let help = "Time from a record's due time, or its append if that is later, until it is durable in its target.";
        write_family(out, "highwater_schedule_lateness_seconds", help, &self.lateness);
        let help = "Targets that are missing or failing while records are due, counted for each schedule partition.";
        write_family(out, "highwater_schedule_blocked_targets", help, &self.blocked_targets);
        let name = "highwater_delivery_clock_steps_total";
        let help = "Steps of the system clock by more than a second that delay and schedule topics have compensated.";
        out.family(name, MetricKind::Counter, help);
        out.sample(&[("direction", &"forward")], self.steps_forward.get());
        out.sample(&[("direction", &"backward")], self.steps_backward.get());
    }
}
