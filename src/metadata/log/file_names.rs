//! Names of the files in `__cluster_metadata-0`.

use highwater_types::{LeaderEpoch, Offset};

/// Identifies a snapshot by its exclusive end offset and the leader epoch of its last record.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SnapshotId {
    pub end: Offset,
    pub epoch: LeaderEpoch,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileKind {
    /// `<base>.log`.
    Segment(Offset),
    /// An index or producer snapshot: `<offset>.index`, `.timeindex`, `.txnindex` or `.snapshot`.
    SegmentSidecar(Offset),
    /// `<end>-<epoch>.checkpoint`.
    Snapshot(SnapshotId),
    /// Left by a crash: `.part`, `.deleted`, `.tmp`.
    Leftover,
    Other,
}

impl FileKind {
    pub fn parse(name: &str) -> Self {
        let leftover = [".part", ".deleted", ".tmp", ".cleaned", ".swap"];
        if leftover.iter().any(|suffix| name.ends_with(suffix)) {
            return Self::Leftover;
        }
        let Some((stem, extension)) = name.rsplit_once('.') else {
            return Self::Other;
        };
        let parsed = match extension {
            "log" => offset(stem).map(Self::Segment),
            "index" | "timeindex" | "txnindex" | "snapshot" => {
                offset(stem).map(Self::SegmentSidecar)
            }
            "checkpoint" => snapshot(stem).map(Self::Snapshot),
            _ => None,
        };
        parsed.unwrap_or(Self::Other)
    }
}

/// `00000000000000000042.log`.
pub fn segment(base: Offset) -> String {
    format!("{:020}.log", base.get())
}

impl SnapshotId {
    /// True if a log whose first segment is at `log_start` can be replayed from this snapshot. One
    /// at offset 0 contains only the voters, and a power failure may bring back one whose segments
    /// are deleted.
    pub(super) fn is_replay_base(self, log_start: Option<Offset>) -> bool {
        self.end > Offset::ZERO && log_start.is_none_or(|start| start <= self.end)
    }

    /// `00000000000000000042-0000000003.checkpoint`.
    pub fn file_name(self) -> String {
        format!("{:020}-{:010}.checkpoint", self.end.get(), self.epoch.get())
    }
}

fn offset(stem: &str) -> Option<Offset> {
    let value: i64 = stem.parse().ok()?;
    (stem.len() == 20 && value >= 0).then_some(Offset::new(value))
}

fn snapshot(stem: &str) -> Option<SnapshotId> {
    let (end, epoch) = stem.split_once('-')?;
    let value: i32 = epoch.parse().ok()?;
    let whole = epoch.len() == 10 && value >= 0;
    whole.then_some(SnapshotId { end: offset(end)?, epoch: LeaderEpoch::new(value) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_match_kafka() {
        let id = SnapshotId { end: Offset::new(42), epoch: LeaderEpoch::new(3) };
        assert_eq!(id.file_name(), "00000000000000000042-0000000003.checkpoint");
        assert_eq!(segment(Offset::new(42)), "00000000000000000042.log");
        let cases = [
            ("00000000000000000042-0000000003.checkpoint", FileKind::Snapshot(id)),
            ("00000000000000000042.log", FileKind::Segment(Offset::new(42))),
            ("00000000000000000042.snapshot", FileKind::SegmentSidecar(Offset::new(42))),
            ("00000000000000000042-0000000003.checkpoint.part", FileKind::Leftover),
            ("00000000000000000042.log.deleted", FileKind::Leftover),
            ("quorum-state", FileKind::Other),
            ("42.log", FileKind::Other),
            ("leader-epoch-checkpoint", FileKind::Other),
        ];
        for (name, kind) in cases {
            assert_eq!(FileKind::parse(name), kind, "{name}");
        }
    }
}
