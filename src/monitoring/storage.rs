//! The metrics of storage: the space on the volumes of the log directories, their write-ahead
//! journals and their backups, and tiered storage.

use highwater_broker::session::{Session, SpaceReport};
use highwater_observe::{MetricKind, MetricSink};

/// Blocks on the file system.
pub(crate) fn expose_log_dirs(out: &mut dyn MetricSink, session: &Session) {
    journals(out, session);
    if let Some(time) = session.newest_backup() {
        out.gauge(
            "highwater_backup_newest_timestamp_seconds",
            "Unix time of the newest complete archive in highwater.backup.dir, or 0 if there is none.",
            time.get() / 1000,
        );
    }
    let volumes = session.log_dir_space();
    let mut per_directory = |name: &str, help: &str, value: fn(&SpaceReport) -> u64| {
        out.family(name, MetricKind::Gauge, help);
        for (path, report) in &volumes {
            out.sample(&[("path", &path.to_string_lossy())], value(report));
        }
    };
    per_directory(
        "highwater_log_dir_capacity_bytes",
        "Size of the volume of an online log directory.",
        |report| report.space.total_bytes,
    );
    per_directory(
        "highwater_log_dir_usable_bytes",
        "Free space that the broker can use on the volume of an online log directory.",
        |report| report.space.usable_bytes,
    );
    per_directory(
        "highwater_log_dir_floor_bytes",
        "Free space of an online log directory below which producers are refused.",
        |report| report.floor_bytes,
    );
    out.family(
        "highwater_log_dir_largest_topic_bytes",
        MetricKind::Gauge,
        "Size of each of the three largest topics in a log directory, only while that is short of space.",
    );
    for (path, report) in &volumes {
        for (topic, bytes) in &report.largest_topics {
            out.sample(&[("path", &path.to_string_lossy()), ("topic", topic)], *bytes);
        }
    }
}

fn journals(out: &mut dyn MetricSink, session: &Session) {
    let stats = session.journal_stats();
    out.counter(
        "highwater_journal_written_bytes_total",
        "Bytes of commits to the write-ahead journals, including padding.",
        stats.iter().map(|journal| journal.written_bytes).sum::<u64>(),
    );
    out.counter(
        "highwater_journal_checkpoints_total",
        "Checkpoints of the write-ahead journals; each syncs the segments of the journaled batches.",
        stats.iter().map(|journal| journal.checkpoints).sum::<u64>(),
    );
    out.counter(
        "highwater_journal_commits_total",
        "Commits to the write-ahead journals; each is one write and one sync.",
        stats.iter().map(|journal| journal.commits).sum::<u64>(),
    );
    out.counter(
        "highwater_journal_write_seconds_total",
        "Time that commits to the write-ahead journals took to write their blocks.",
        stats.iter().map(|journal| journal.write_time.as_secs_f64()).sum::<f64>(),
    );
    out.counter(
        "highwater_journal_sync_seconds_total",
        "Time that commits to the write-ahead journals took to sync their blocks.",
        stats.iter().map(|journal| journal.sync_time.as_secs_f64()).sum::<f64>(),
    );
    out.counter(
        "highwater_journal_checkpoint_seconds_total",
        "Duration of the checkpoints of the write-ahead journals, during which commits continue.",
        stats.iter().map(|journal| journal.checkpoint_time.as_secs_f64()).sum::<f64>(),
    );
}

pub(crate) fn expose_tiering(out: &mut dyn MetricSink, session: &Session) {
    let stats = session.tiering_stats();
    stats.store.write_to(out);
    out.gauge(
        "highwater_store_superseded",
        "1 if a copy of the log directory has taken over the object store, so that this broker only reads it.",
        stats.is_superseded,
    );
    out.gauge(
        "highwater_tier_remote_bytes",
        "Size of the segments that are only in the object store.",
        stats.remote_bytes,
    );
    out.gauge(
        "highwater_tier_untiered_bytes",
        "Size of the sealed segments of tiered topics that have not been uploaded.",
        stats.untiered_bytes,
    );
}
