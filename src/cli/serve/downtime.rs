//! Guards against a system clock that is far ahead when the broker starts, as before its first
//! synchronization. A step cannot be observed then, so a long downtime is treated as one.

use std::path::Path;

use highwater_config::BrokerSettings;
use highwater_env::{EntryKind, Env, FileSystem};
use highwater_observe::warn;
use highwater_types::Timestamp;

/// The default retention, after which a broker would delete all its records at once.
const TRUSTED_MS_MAX: i64 = 7 * 24 * 3_600_000;

/// Must precede the first write to the log directories. Blocks.
pub(super) fn distrust_if_long(env: &Env, settings: &BrokerSettings) {
    let directories = settings.log_dirs.iter().chain([&settings.metadata_log_dir]);
    let written = directories.filter_map(|directory| last_write(env.files.as_ref(), directory));
    let Some(written) = written.max() else { return };
    let idle_ms = env.clock.wall().get().saturating_sub(written.get());
    if idle_ms > TRUSTED_MS_MAX {
        warn!(
            idle_ms,
            "by the system clock, the log directories were last written over a week ago; in case that clock is wrong, retention and expiry catch up at a minute per second, for at most a day"
        );
        env.clock.resume_from(written);
    }
}

/// Every run replaces files of the directory itself. Startup reports one that cannot be read.
fn last_write(files: &dyn FileSystem, directory: &Path) -> Option<Timestamp> {
    let entries = files.list(directory).ok()?;
    let files_only = entries.into_iter().filter(|entry| entry.kind == EntryKind::File);
    let stats = files_only.filter_map(|entry| files.stat(&directory.join(entry.name)).ok()?);
    stats.map(|stat| stat.modified).max()
}
