//! The mark of a log that has lost its oldest segments: an empty file in the partition directory.
//!
//! ```text
//! highwater-lost-offsets.v1.<first offset>.<last offset>
//! ```
//!
//! After a crash, only the first startup can tell that loss from retention. The mark keeps the
//! partition offline at later ones, until the segments are back or a repair has covered their
//! offsets. Kafka ignores the file.

use std::io;
use std::ops::Range;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};
use highwater_types::Offset;

const PREFIX: &str = "highwater-lost-offsets.v1.";
const OFFSET_MAX: i64 = i64::MAX - 1;

/// Whether the file `name` in a partition directory records lost offsets.
pub fn is_loss_mark(name: &str) -> bool {
    parse(name).is_some()
}

/// Returns the lost offsets, if `name` is that of a mark.
pub(crate) fn parse(name: &str) -> Option<Range<Offset>> {
    let (first, last) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let first: i64 = first.parse().ok()?;
    let last: i64 = last.parse().ok()?;
    ((0..=last).contains(&first) && last < OFFSET_MAX)
        .then(|| Offset::new(first)..Offset::new(last + 1))
}

/// Leaves only the mark for `lost` in a directory that has the files `names`. Blocks.
pub(crate) fn replace<'a>(
    files: &dyn FileSystem,
    directory: &Path,
    names: impl IntoIterator<Item = &'a String>,
    lost: Option<&Range<Offset>>,
) -> io::Result<()> {
    let marks = names.into_iter().filter(|name| is_loss_mark(name));
    let (current, outdated): (Vec<_>, Vec<_>) =
        marks.partition(|name| parse(name).as_ref() == lost);
    if let Some(lost) = lost.filter(|_| current.is_empty()) {
        let name = format!("{PREFIX}{}.{}", lost.start, lost.end.plus(-1));
        files.open(&directory.join(name), OpenMode::CreateOrTruncate)?.sync()?;
        files.sync_dir(directory)?;
    }
    outdated.into_iter().try_for_each(|name| files.remove_if_there(&directory.join(name)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_of_version_1_with_a_range_is_a_mark() {
        let lost = parse("highwater-lost-offsets.v1.40.41");
        assert_eq!(lost, Some(Offset::new(40)..Offset::new(42)));
        for rest in ["v2.0.1", "v1.2.1", "v1.-1.2", "v1.0.9223372036854775807", "v1.0", "v1.0.1.x"]
        {
            assert_eq!(parse(&format!("highwater-lost-offsets.{rest}")), None, "{rest}");
        }
    }
}
