//! The way of one group through one partition.
//!
//! The frontier is the highest offset that the group has reached. Whatever moves it without a
//! delivery leaves a gap. A gap counts for the acknowledged records in it that are never delivered.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::{Arc, Weak};

use highwater_types::Timestamp;

use super::ranges::Ranges;

#[derive(Debug, Default)]
pub(super) struct Progress {
    /// The client ids that have asked for the group's offset, or committed one.
    pub(super) clients: BTreeSet<Arc<str>>,
    /// What OffsetFetch has returned, until a fetch follows.
    pub(super) start: Option<Start>,
    /// The connection that has asked for it.
    pub(super) asker: Weak<()>,
    /// Where the group's next fetch is expected. `None` until one is known to be the group's.
    pub(super) position: Option<i64>,
    frontier: i64,
    pub(super) has_offset: bool,
    /// The time of its last commit or fetch.
    last_active: Option<Timestamp>,
    /// Why the current run of fetches would repeat records.
    run: Repeat,
    pub(super) delivered: Ranges,
    pub(super) gaps: Vec<(Range<i64>, Gap)>,
    pub(super) repeats: BTreeMap<Repeat, u64>,
    /// The offsets that the group would have passed with Kafka's defaults.
    pub(super) saved: Vec<(Range<i64>, Protection)>,
    pub(super) is_share: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Start {
    NoOffset,
    Committed(i64),
}

/// Why a group has passed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Gap {
    NoOffset,
    ShareStart,
    Deleted,
    OutOfRange,
    Seek,
    Commit,
}

/// Why a group has got records again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Repeat {
    Resumed,
    Restarted,
    #[default]
    Rewound,
    Redelivered,
}

/// A case of `highwater.group.protect.positions`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Protection {
    NewPartition,
    LongPause,
}

/// A fetch at another offset than the one at which its connection had stopped.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Run {
    pub(super) offset: i64,
    /// `None` if the response leaves the partition out.
    pub(super) log_start: Option<i64>,
    /// The connection's previous fetch got OFFSET_OUT_OF_RANGE.
    pub(super) was_out_of_range: bool,
    /// ListOffsets has returned this offset on the same connection.
    pub(super) is_listed: bool,
}

/// What no response tells about a share group in a partition.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ShareState {
    /// The group has finished the records below this offset, or has started there.
    pub(crate) finished: i64,
    pub(crate) starts_at_earliest: bool,
    pub(crate) is_compacted: bool,
}

/// What the last request of a group's members has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Presence {
    /// Its consumers may assign partitions to themselves.
    #[default]
    Unknown,
    Joined,
    Left,
}

/// How well a new run fits a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Fit {
    /// The group is about to start, but elsewhere. It may have sought.
    Possible,
    Expected,
    /// The group has no offset, and the connection has looked one up, as no other group had to.
    Reset,
}

impl Progress {
    /// `protected_ms` is the pause after which Kafka would drop the offset, unless this broker has
    /// Kafka's defaults. `written` is the end of the acknowledged records.
    pub(super) fn offset_fetched(
        &mut self,
        committed: i64,
        (now, protected_ms): (Timestamp, Option<i64>),
        written: i64,
    ) {
        if committed < 0 {
            self.start = Some(Start::NoOffset);
            return;
        }
        if let Some(protected_ms) = protected_ms
            && written > committed
        {
            let pause_ms = self.last_active.map(|last| now.get().saturating_sub(last.get()));
            if committed == 0 && !self.has_offset && self.position.is_none() {
                self.saved.push((0..written, Protection::NewPartition));
            } else if pause_ms.is_some_and(|pause_ms| pause_ms > protected_ms) {
                self.saved.push((committed..written, Protection::LongPause));
                self.last_active = Some(now);
            }
        }
        self.start = Some(Start::Committed(committed));
        self.has_offset = true;
        // The history has not seen this commit, so it cannot tell what the group had read.
        self.frontier = self.frontier.max(committed);
    }

    pub(super) fn fit(&self, client_id: &str, run: Run, presence: Presence) -> Option<Fit> {
        if !self.clients.contains(client_id) {
            return None;
        }
        // Without a member, the offset may only have been looked up to compute the lag.
        let has_member = presence == Presence::Joined;
        let possible = has_member.then_some(Fit::Possible);
        let goes_on = self.position == Some(run.offset);
        match self.start {
            Some(_) if !has_member && self.asker.strong_count() == 0 => None,
            Some(Start::Committed(committed)) if committed != run.offset => possible,
            Some(Start::NoOffset) if run.is_listed => Some(Fit::Reset),
            // A member that has kept its partition through a rebalance goes on where it was.
            Some(Start::NoOffset) if self.position.is_some() && !goes_on => possible,
            Some(_) => Some(Fit::Expected),
            None => (goes_on && presence != Presence::Left).then_some(Fit::Expected),
        }
    }

    pub(super) fn begin(&mut self, run: Run) {
        let start = self.start.take();
        let is_at_log_start = run.log_start.is_some_and(|log_start| run.offset <= log_start);
        let gap = match start {
            // What was deleted before the group came is not the group's to skip.
            _ if is_at_log_start && !self.has_offset && self.position.is_none() => None,
            _ if is_at_log_start => Some(Gap::Deleted),
            _ if run.was_out_of_range => Some(Gap::OutOfRange),
            Some(Start::NoOffset) => Some(Gap::NoOffset),
            Some(Start::Committed(_)) | None => Some(Gap::Seek),
        };
        self.reach(run.offset, gap);
        self.run = match start {
            Some(Start::Committed(committed)) if committed == run.offset => Repeat::Resumed,
            Some(Start::NoOffset) => Repeat::Restarted,
            Some(Start::Committed(_)) | None => Repeat::Rewound,
        };
        self.position = Some(run.offset);
    }

    /// A member that gets its partition back may go on where it was, on the same connection.
    pub(super) fn is_starting_at(&self, offset: i64) -> bool {
        self.start == Some(Start::Committed(offset))
    }

    pub(super) fn deliver(&mut self, offsets: Range<i64>, acknowledged: &Ranges, now: Timestamp) {
        let again = self.delivered.within(offsets.clone());
        let again: u64 = again.map(|part| acknowledged.count_within(part)).sum();
        if again > 0 {
            let cause = if self.is_share { Repeat::Redelivered } else { self.run };
            *self.repeats.entry(cause).or_default() += again;
        }
        self.position = Some(offsets.end);
        self.last_active = Some(now);
        // The members of a share group get their records in no order.
        if !self.is_share {
            self.frontier = self.frontier.max(offsets.end);
        }
        self.delivered.insert(offsets);
    }

    pub(super) fn commit(&mut self, offset: i64, now: Timestamp) {
        // A client may commit the position that it has chosen before its first fetch returns.
        let is_first_position = self.start == Some(Start::NoOffset) && self.position.is_none();
        self.reach(offset, Some(if is_first_position { Gap::NoOffset } else { Gap::Commit }));
        self.has_offset = true;
        self.last_active = Some(now);
    }

    /// What was deleted before the group came, or replaced by compaction, is not its to skip.
    pub(super) fn finish_shared(&mut self, state: ShareState) {
        let first = self.delivered.within(0..state.finished).next();
        let start = first.map_or(state.finished, |first| first.start);
        self.reach(start, (!state.starts_at_earliest).then_some(Gap::ShareStart));
        self.reach(state.finished, (!state.is_compacted).then_some(Gap::Deleted));
    }

    pub(super) fn reach(&mut self, offset: i64, gap: Option<Gap>) {
        if offset > self.frontier {
            self.gaps.extend(gap.map(|gap| (self.frontier..offset, gap)));
            self.frontier = offset;
        }
    }

    pub(super) fn bytes(&self) -> usize {
        let lists = size_of_val(&self.gaps[..]) + size_of_val(&self.saved[..]);
        let clients: usize = self.clients.iter().map(|id| size_of_val(id) + id.len()).sum();
        2 * (size_of::<Self>() + lists) + clients + self.delivered.bytes()
    }
}
