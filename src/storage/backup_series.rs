//! A directory of periodic backups, which `highwater backup --keep` writes and the broker watches.
//!
//! ```text
//! highwater-20270115T020000.250Z.tar.zst              named after its snapshot time
//! highwater-20270116T020000.125Z.incomplete.tar.zst   its source had missing or damaged logs
//! ```

use std::io;
use std::path::{Path, PathBuf};

use highwater_env::FileSystem;
use highwater_types::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

const PREFIX: &str = "highwater-";
const TIME_FORMAT: &str = "%Y%m%dT%H%M%S%.3fZ";

/// The archives of one kind in a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Series {
    Complete,
    Incomplete,
}

impl Series {
    pub fn path(self, directory: &Path, snapshot_time: Timestamp) -> PathBuf {
        let time = jiff::Timestamp::from_millisecond(snapshot_time.get()).unwrap_or_default();
        directory.join(format!("{PREFIX}{}{}", time.strftime(TIME_FORMAT), self.suffix()))
    }

    /// Returns the snapshot times of the archives, oldest first. Blocks.
    pub fn list(self, files: &dyn FileSystem, directory: &Path) -> io::Result<Vec<Timestamp>> {
        let entries = files.list(directory)?;
        let mut times: Vec<_> =
            entries.iter().filter_map(|entry| self.parse(&entry.name)).collect();
        times.sort();
        Ok(times)
    }

    fn parse(self, name: &str) -> Option<Timestamp> {
        let time = name.strip_prefix(PREFIX)?.strip_suffix(self.suffix())?;
        let time = Offset::UTC.to_timestamp(DateTime::strptime(TIME_FORMAT, time).ok()?).ok()?;
        let time = Timestamp::new(time.as_millisecond());
        // Only a name that this module would write is ever deleted.
        (self.path(Path::new(""), time) == Path::new(name)).then_some(time)
    }

    fn suffix(self) -> &'static str {
        match self {
            Self::Complete => ".tar.zst",
            Self::Incomplete => ".incomplete.tar.zst",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_names_of_the_series_are_recognized() {
        let name = "highwater-20010909T014640.250Z.tar.zst";
        assert_eq!(Series::Complete.parse(name), Some(Timestamp::new(1_000_000_000_250)));
        assert_eq!(Series::Incomplete.parse(name), None);
        for other in [
            "highwater-20010909T014640.250Z.incomplete.tar.zst",
            "highwater-20010909T014640Z.tar.zst",
            "highwater-before-upgrade.tar.zst",
            "monday.tar.zst",
        ] {
            assert_eq!(Series::Complete.parse(other), None, "{other}");
        }
    }
}
