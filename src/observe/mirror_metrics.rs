//! The metrics of the mirror. A broker without one has none of them.

use std::time::Duration;

use super::metric::{Counter, Gauge, Label, PerLabel, write_family};
use super::metrics::label;
use super::sink::MetricSink;

#[derive(Debug, Default)]
pub struct MirrorMetrics {
    pub lag: Gauge,
    pub partitions: PerLabel<MirroredAs, Gauge>,
    pub errors: PerLabel<MirrorErrorCause, Gauge>,
    pub copied_bytes: Counter,
    pub missed_offsets: Counter,
    /// The monotonic time of the last complete refresh in milliseconds; -1 if none is due.
    pub refreshed_at_ms: Gauge,
}

impl MirrorMetrics {
    pub fn write_to(&self, out: &mut dyn MetricSink, now: Duration) {
        let help = "Offsets that the source was last known to have and this broker lacks.";
        write_family(out, "highwater_mirror_lag_records", help, &self.lag);
        let help = "Read-only partitions by their state.";
        write_family(out, "highwater_mirror_partitions", help, &self.partitions);
        let help = "Partitions, and other parts of the mirror, that an error holds up.";
        write_family(out, "highwater_mirror_errors", help, &self.errors);
        let help = "Bytes of the batches that the mirror has appended.";
        write_family(out, "highwater_mirror_copied_bytes_total", help, &self.copied_bytes);
        let help = "Offsets that the source deleted before they were copied.";
        write_family(out, "highwater_mirror_missed_offsets_total", help, &self.missed_offsets);
        let refreshed_at =
            u64::try_from(self.refreshed_at_ms.get()).map_or(now, Duration::from_millis);
        let help = "Time since topics, configs, committed offsets and ACLs were last all copied.";
        let age = now.saturating_sub(refreshed_at).as_secs_f64();
        out.gauge("highwater_mirror_refresh_age_seconds", help, age);
    }
}

label! {
    /// The state of a read-only partition.
    MirroredAs as "state" {
        Mirroring = "mirroring",
        Paused = "paused",
        Failed = "failed",
    }
}

label! {
    /// Why the mirror is held up.
    MirrorErrorCause as "cause" {
        Unreachable = "unreachable",
        /// TLS or the login.
        Authentication = "authentication",
        Authorization = "authorization",
        /// The source's log or topic is no longer the one that was copied.
        Diverged = "diverged",
        Other = "other",
    }
}
