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

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use highwater_config::{Sources, load};
    use highwater_env::{Disk, ManualClock, OpenMode};

    use super::*;

    const WRITTEN_MS: i64 = 1_700_000_000_000;
    const DAY_MS: i64 = 86_400_000;

    #[test]
    fn only_a_downtime_of_up_to_a_week_counts_at_once() {
        let directory = tempfile::tempdir().unwrap();
        let file = Disk.open(&directory.path().join("checkpoint"), OpenMode::CreateNew).unwrap();
        file.set_modified(Timestamp::new(WRITTEN_MS)).unwrap();
        let flags = vec![("log.dirs".to_owned(), directory.path().display().to_string())];
        let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
        for (idle_days, counted_days) in [(0, 0), (7, 7), (8, 0), (365, 0)] {
            let clock = ManualClock::new(Timestamp::new(WRITTEN_MS + idle_days * DAY_MS));
            let env = Env { clock: Arc::new(clock), ..Env::system() };
            distrust_if_long(&env, &settings);
            assert_eq!(env.clock.expiry_time().get(), WRITTEN_MS + counted_days * DAY_MS);
        }
    }
}
