//! Selects the archive to restore from a directory of `highwater backup --keep`.

use std::path::{Path, PathBuf};

use highwater_cli_base::CommandError;
use highwater_cli_base::output::progress::note;
use highwater_env::FileSystem;
use highwater_storage::backup_series::Series;
use highwater_types::Timestamp;

/// Returns `path` itself unless it is a directory. Of those that cover `at`, the oldest archive has
/// lost the least to later deletions.
pub(super) fn select(
    files: &dyn FileSystem,
    path: &Path,
    at: Option<Timestamp>,
    accepts_incomplete: bool,
) -> Result<PathBuf, CommandError> {
    if !path.is_dir() {
        return Ok(path.to_owned());
    }
    let failed = |cause: &str| CommandError::Failed(format!("{}: {cause}", path.display()));
    let mut archives = Vec::new();
    for series in [Series::Complete, Series::Incomplete] {
        let times = series.list(files, path).map_err(|error| failed(&error.to_string()))?;
        archives.extend(times.into_iter().map(|time| (time, series)));
    }
    archives.sort_by_key(|(time, _)| *time);
    let newest = archives.last().ok_or_else(|| failed("it has no archive of `backup --keep`"))?;
    let (time, series) = match at {
        None => newest,
        Some(at) => {
            let covering = archives.iter().find(|(time, _)| *time >= at);
            covering.ok_or_else(|| failed("all its archives are older than the restore point"))?
        }
    };
    let archive = series.path(path, *time);
    if *series == Series::Incomplete && !accepts_incomplete {
        return Err(CommandError::Failed(format!(
            "{} has missing or damaged logs; name another archive, or give --incomplete",
            archive.display()
        )));
    }
    note(&format!("using {}", archive.display()));
    Ok(archive)
}
