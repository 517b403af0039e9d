//! The rules by which the lags of partitions add up to that of a group. The metrics, the gateway
//! and the command line all use them, so that they show the same number.

use std::fmt;

use crate::Offset;

/// The log start offset and the high watermark of a partition.
pub type LogRange = (Offset, Offset);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TotalLag {
    /// `None` if it is unknown.
    pub records: Option<i64>,
    /// True if `records` leaves out partitions, and is therefore only a lower bound.
    pub is_partial: bool,
}

/// Where a consumer group is in one partition.
#[derive(Clone, Copy, Debug)]
pub struct ConsumerPosition {
    /// `None` if the group has not committed there.
    pub committed: Option<Offset>,
    /// `None` if the partition is offline.
    pub log: Option<LogRange>,
}

impl ConsumerPosition {
    /// True if records may be waiting that no committed offset accounts for. The client's
    /// `auto.offset.reset` decides whether it reads them.
    pub fn hides_lag(self) -> bool {
        self.committed.is_none() && self.log.is_none_or(|(start, end)| start < end)
    }
}

impl TotalLag {
    /// Adds up the lags that are known.
    pub fn of(lags: impl IntoIterator<Item = Option<i64>>) -> Self {
        let mut records: Option<i64> = None;
        let mut has_unknown = false;
        for lag in lags {
            match lag {
                Some(lag) => records = Some(records.unwrap_or(0).saturating_add(lag)),
                None => has_unknown = true,
            }
        }
        Self { records, is_partial: has_unknown && records.is_some() }
    }

    /// Takes every partition of the topics that a group consumes. The total is unknown if a
    /// partition with a committed offset is offline.
    pub fn of_consumer_group(positions: impl IntoIterator<Item = ConsumerPosition>) -> Self {
        let mut lags = Vec::new();
        for position in positions {
            match (position.committed, position.log) {
                (Some(committed), Some(log)) => lags.push(Some(unread(committed, log))),
                (Some(_), None) => return Self::default(),
                (None, _) if position.hides_lag() => lags.push(None),
                (None, _) => {}
            }
        }
        Self::of(lags)
    }
}

/// Prints `-` for an unknown lag, and `>=` before a partial one.
impl fmt::Display for TotalLag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.records {
            None => f.write_str("-"),
            Some(records) if self.is_partial => write!(f, ">={records}"),
            Some(records) => write!(f, "{records}"),
        }
    }
}

/// The lag of a reader at `position`. Records that have been deleted are not waiting to be read.
pub fn unread(position: Offset, (start, end): LogRange) -> i64 {
    between(position.max(start), end)
}

/// The number of offsets from `position` to `end`. It is not negative, although a client can commit
/// an offset beyond the end, and a recreated topic can end below an old position.
pub fn between(position: Offset, end: Offset) -> i64 {
    end.get().saturating_sub(position.get()).max(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The committed offset, and the start and end of the log.
    type Position = (Option<i64>, Option<(i64, i64)>);

    fn total(positions: &[Position]) -> String {
        let positions = positions.iter().map(|(committed, log)| ConsumerPosition {
            committed: committed.map(Offset::new),
            log: log.map(|(start, end)| (Offset::new(start), Offset::new(end))),
        });
        TotalLag::of_consumer_group(positions).to_string()
    }

    #[test]
    fn deleted_records_are_no_lag() {
        assert_eq!(total(&[(Some(100), Some((10_000, 10_000)))]), "0");
        assert_eq!(total(&[(Some(100), Some((9_000, 10_000)))]), "1000");
    }

    #[test]
    fn records_without_a_committed_offset_make_a_total_partial() {
        let behind = (Some(4), Some((0, 10)));
        assert_eq!(total(&[behind, (Some(11), Some((0, 10)))]), "6");
        assert_eq!(total(&[behind, (None, Some((5, 5)))]), "6");
        assert_eq!(total(&[behind, (None, Some((0, 1)))]), ">=6");
        assert_eq!(total(&[behind, (None, None)]), ">=6");
        assert_eq!(total(&[behind, (Some(1), None)]), "-");
        assert_eq!(total(&[(None, Some((0, 1)))]), "-");
    }
}
