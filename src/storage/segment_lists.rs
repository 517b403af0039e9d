//! The lines of the partition manifest that say which segments each log has:
//!
//! ```text
//! <version 2> run <broker epoch of the previous run, or -1> <broker epoch>
//! <version 2> <topic id> <topic> <partition> <kept from> <kept to> <base offset>:<length> ...
//! ```
//!
//! The second kind keeps the log's listed segments whose base offsets are in the kept range, and
//! adds the others. The lists hold only while each run follows the one before it. Kafka and earlier
//! releases change segments without listing them, and they register with a broker epoch of their
//! own.

use std::collections::HashMap;
use std::fmt;
use std::ops::Range;

use highwater_types::{Offset, TopicId, TopicPartition};

use crate::checkpoint_file::partition_from_fields;

const VERSION: &str = "2";
const RUN: &str = "run";
pub(crate) const NO_EPOCH: i64 = -1;

/// A segment whose `.log` was durable when it was listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ListedSegment {
    pub base_offset: Offset,
    /// 0 if the segment may still grow.
    pub len_bytes: u64,
}

/// One line, without its checksum.
#[derive(Debug)]
pub(crate) enum Change {
    Run { previous_epoch: i64, broker_epoch: i64 },
    Log { topic: TopicId, name: TopicPartition, kept: Range<Offset>, added: Vec<ListedSegment> },
}

/// The result of all lines so far.
#[derive(Debug, Default)]
pub(crate) struct SegmentLists {
    /// The last run.
    pub(crate) broker_epoch: Option<i64>,
    /// No list is empty.
    pub(crate) logs: HashMap<TopicPartition, (TopicId, Vec<ListedSegment>)>,
}

impl SegmentLists {
    pub(crate) fn of(&self, topic: TopicId, name: &TopicPartition) -> &[ListedSegment] {
        match self.logs.get(name) {
            Some((listed_topic, segments)) if *listed_topic == topic => segments,
            _ => &[],
        }
    }

    /// Returns a short line that replaces the list of a log with `segments`, which are sorted.
    pub(crate) fn change_to(
        &self,
        topic: TopicId,
        name: &TopicPartition,
        segments: &[ListedSegment],
    ) -> Change {
        let stays = |listed: &&ListedSegment| segments.binary_search(listed).is_ok();
        let from_first_kept = self.of(topic, name).iter().skip_while(|listed| !stays(listed));
        let kept = from_first_kept.take_while(stays).map(|listed| listed.base_offset);
        let kept = kept.map(|base| base..base.plus(1)).reduce(|first, last| first.start..last.end);
        let kept = kept.unwrap_or(Offset::ZERO..Offset::ZERO);
        let mut added = segments.to_vec();
        added.retain(|segment| {
            !kept.contains(&segment.base_offset)
                || self.of(topic, name).binary_search(segment).is_err()
        });
        Change::Log { topic, name: name.clone(), kept, added }
    }

    pub(crate) fn apply(&mut self, change: Change) {
        match change {
            Change::Run { previous_epoch, broker_epoch } => {
                if self.broker_epoch.replace(broker_epoch) != Some(previous_epoch) {
                    self.logs.clear();
                }
            }
            Change::Log { topic, name, kept, added: mut segments } => {
                let listed = self.of(topic, &name).iter();
                segments.extend(listed.filter(|listed| kept.contains(&listed.base_offset)));
                segments.sort_unstable();
                if segments.is_empty() {
                    self.logs.remove(&name);
                } else {
                    self.logs.insert(name, (topic, segments));
                }
            }
        }
    }

    /// The lines of a rewritten file.
    pub(crate) fn snapshot(&self) -> Vec<Change> {
        let Some(broker_epoch) = self.broker_epoch else { return Vec::new() };
        let logs = self.logs.iter().map(|(name, (topic, segments))| Change::Log {
            topic: *topic,
            name: name.clone(),
            kept: Offset::ZERO..Offset::ZERO,
            added: segments.clone(),
        });
        [Change::Run { previous_epoch: NO_EPOCH, broker_epoch }].into_iter().chain(logs).collect()
    }
}

impl Change {
    pub(crate) fn parse(fields: &[&str]) -> Option<Self> {
        match fields {
            [VERSION, RUN, previous_epoch, broker_epoch] => Some(Self::Run {
                previous_epoch: previous_epoch.parse().ok()?,
                broker_epoch: broker_epoch.parse().ok()?,
            }),
            [VERSION, id, topic, partition, from, to, added @ ..] => Some(Self::Log {
                topic: id.parse().ok()?,
                name: partition_from_fields(topic, partition)?,
                kept: parse_offset(from)?..parse_offset(to)?,
                added: added.iter().map(|field| parse_segment(field)).collect::<Option<_>>()?,
            }),
            _ => None,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Run { previous_epoch, broker_epoch } => {
                write!(f, "{VERSION} {RUN} {previous_epoch} {broker_epoch}")
            }
            Self::Log { topic, name, kept, added } => {
                write!(f, "{VERSION} {topic} {} {}", name.topic, name.partition)?;
                write!(f, " {} {}", kept.start, kept.end)?;
                added.iter().try_for_each(|segment| {
                    write!(f, " {}:{}", segment.base_offset, segment.len_bytes)
                })
            }
        }
    }
}

fn parse_segment(field: &str) -> Option<ListedSegment> {
    let (base_offset, len_bytes) = field.split_once(':')?;
    Some(ListedSegment {
        base_offset: parse_offset(base_offset)?,
        len_bytes: len_bytes.parse().ok()?,
    })
}

fn parse_offset(field: &str) -> Option<Offset> {
    let offset: i64 = field.parse().ok()?;
    (0..i64::MAX).contains(&offset).then(|| Offset::new(offset))
}
