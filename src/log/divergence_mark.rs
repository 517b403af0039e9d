//! An empty file whose name says that some leader epochs had other records from an offset on, which
//! `highwater mirror start` has removed. The leader epoch cache cannot express that, because the
//! records that replace them may be of a lower epoch. Kafka ignores the file.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};
use highwater_types::{LeaderEpoch, Offset};

const PREFIX: &str = "highwater-diverged.v1.";

/// A consumer whose position is in one of these epochs has read other records than the log's from
/// `offset` on. If `first_epoch` follows `last_epoch`, the mark has no epoch, and only says how far
/// a log that is copied anew has reached before.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DivergenceMark {
    pub(crate) first_epoch: LeaderEpoch,
    pub(crate) last_epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

impl DivergenceMark {
    pub(crate) fn covers(&self, epoch: LeaderEpoch) -> bool {
        (self.first_epoch..=self.last_epoch).contains(&epoch)
    }
}

pub fn is_divergence_mark(name: &str) -> bool {
    name.starts_with(PREFIX)
}

pub(crate) fn parse_all<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<DivergenceMark> {
    names.into_iter().filter_map(|name| parse(name)).collect()
}

fn parse(name: &str) -> Option<DivergenceMark> {
    let (epochs, offset) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let (first, last) = epochs.split_once('-')?;
    let first_epoch = LeaderEpoch::new(first.parse().ok()?);
    let last_epoch = LeaderEpoch::new(last.parse().ok()?);
    let offset = Offset::new(offset.parse().ok()?);
    let is_range = first_epoch.get().saturating_sub(1) <= last_epoch.get();
    (is_range && offset >= Offset::ZERO).then_some(DivergenceMark {
        first_epoch,
        last_epoch,
        offset,
    })
}

/// Blocks.
pub(crate) fn write_all(
    files: &dyn FileSystem,
    directory: &Path,
    marks: &[DivergenceMark],
) -> io::Result<()> {
    for DivergenceMark { first_epoch, last_epoch, offset } in marks {
        let name = format!("{PREFIX}{first_epoch}-{last_epoch}.{offset}");
        files.open(&directory.join(name), OpenMode::CreateOrTruncate)?;
    }
    if marks.is_empty() { Ok(()) } else { files.sync_dir(directory) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_possible_epochs_and_an_offset_is_a_mark() {
        let endings =
            ["5-9.7", "", "1.7", "1-1.", "-1-1.7", "3-1.7", "1-1.-7", "1-1.7.0", "1-2147483648.7"];
        let names = endings.map(|ending| format!("highwater-diverged.v1.{ending}"));
        let [first_epoch, last_epoch] = [5, 9].map(LeaderEpoch::new);
        let mark = DivergenceMark { first_epoch, last_epoch, offset: Offset::new(7) };
        assert_eq!(parse_all(&names), [mark]);
    }
}
