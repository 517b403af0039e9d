//! An empty file whose name says that a leader epoch had other records from some offset on, which
//! `highwater mirror start` has removed. The leader epoch cache cannot express that, because the
//! records that replace them may be of a lower epoch. Kafka ignores the file.

use std::io;
use std::path::Path;

use highwater_env::{FileSystem, OpenMode};
use highwater_types::{LeaderEpoch, Offset};

const PREFIX: &str = "highwater-diverged.v1.";

/// A consumer whose position is in `epoch` has read other records than the log's from `offset` on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DivergenceMark {
    pub(crate) epoch: LeaderEpoch,
    pub(crate) offset: Offset,
}

pub(crate) fn parse_all<'a>(names: impl IntoIterator<Item = &'a String>) -> Vec<DivergenceMark> {
    let parse = |name: &String| {
        let (epoch, offset) = name.strip_prefix(PREFIX)?.split_once('.')?;
        let epoch = LeaderEpoch::new(epoch.parse().ok()?);
        let offset = Offset::new(offset.parse().ok()?);
        (epoch > LeaderEpoch::NONE && offset >= Offset::ZERO)
            .then_some(DivergenceMark { epoch, offset })
    };
    names.into_iter().filter_map(parse).collect()
}

/// Blocks.
pub(crate) fn write_all(
    files: &dyn FileSystem,
    directory: &Path,
    marks: &[DivergenceMark],
) -> io::Result<()> {
    for DivergenceMark { epoch, offset } in marks {
        files.open(
            &directory.join(format!("{PREFIX}{epoch}.{offset}")),
            OpenMode::CreateOrTruncate,
        )?;
    }
    if marks.is_empty() { Ok(()) } else { files.sync_dir(directory) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_with_a_possible_epoch_and_offset_is_a_mark() {
        let endings = ["1000.7", "", "1", "1.", ".1", "-1.7", "1.-7", "1.7.0", "2147483648.7"];
        let names = endings.map(|ending| format!("highwater-diverged.v1.{ending}"));
        let mark = DivergenceMark { epoch: LeaderEpoch::new(1000), offset: Offset::new(7) };
        assert_eq!(parse_all(&names), [mark]);
    }
}
