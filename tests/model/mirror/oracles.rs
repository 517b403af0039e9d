//! Compares the two nodes with each other, and the primary with what has been acknowledged.

use std::collections::BTreeMap;

use bytes::Bytes;
use highwater_records::scan::StoredBatch;

use super::side::poll;
use super::writes::DELAY_MS_MAX;
use super::{COMPACTED, FIRED, GROUP, PARTITIONS, PLAIN, Pair, TIMERS};
use crate::client::data::{self, EARLIEST, Isolation, LATEST};
use crate::client::{Reply, TopicPartition, coordinators, messages};
use crate::node::Node;
use crate::records;
use crate::support::scheduling::{Message, decode};

/// A partition as a consumer sees it.
#[derive(Debug, PartialEq, Eq)]
struct Log {
    start: i64,
    last_stable: i64,
    end: i64,
    /// By their end offset.
    batches: BTreeMap<i64, Bytes>,
}

impl Log {
    /// Fails if the log start offset moves meanwhile.
    fn read(node: &mut Node, name: TopicPartition) -> Reply<Self> {
        let start = data::list_offset(node, name, EARLIEST, Isolation::ReadUncommitted)?;
        let mut log = Self { start, last_stable: 0, end: start, batches: BTreeMap::new() };
        loop {
            let fetched = data::fetch(node, name, log.end, Isolation::ReadUncommitted, 1 << 20)?;
            let bytes = fetched.records.unwrap_or_default();
            if bytes.is_empty() {
                let end = fetched.high_watermark;
                return Ok(Self { last_stable: fetched.last_stable_offset, end, ..log });
            }
            for batch in records::split(&bytes).into_iter().map(|range| bytes.slice(range)) {
                log.end = records::offsets(&batch).expect("a valid checksum").end;
                log.batches.insert(log.end, batch);
            }
        }
    }

    /// The offset of the last committed record of each key.
    fn committed_offsets(&self) -> BTreeMap<Option<Vec<u8>>, i64> {
        let mut is_committed = BTreeMap::new();
        let mut offsets = BTreeMap::new();
        for batch in self.batches.values().rev() {
            let header = StoredBatch::first(batch).unwrap().header().unwrap();
            if header.is_control() {
                let marker = records::decode(batch).unwrap();
                is_committed.insert(header.producer_id, !marker.is_abort_marker);
            } else if !header.is_transactional()
                || is_committed.get(&header.producer_id) == Some(&true)
            {
                for record in decode(batch).0.into_iter().rev() {
                    offsets.entry(record.key).or_insert(record.offset);
                }
            }
        }
        offsets
    }
}

fn read_records(node: &mut Node, name: TopicPartition) -> Vec<Message> {
    poll(|| messages::read(node, name, 0, Isolation::ReadUncommitted))
}

/// The last record of each key.
fn table(records: Vec<Message>) -> BTreeMap<Option<Vec<u8>>, Message> {
    records.into_iter().map(|record| (record.key.clone(), record)).collect()
}

impl Pair {
    /// The standby has a prefix of the history, with all that it had `served` before its restart.
    pub(super) fn check_prefix(&mut self, served: &BTreeMap<TopicPartition, i64>) {
        for name in PARTITIONS {
            let copy = poll(|| Log::read(&mut self.standby.node, name));
            let source = poll(|| Log::read(&mut self.primary.node, name));
            assert!(copy.end <= source.end, "{name:?} ends at {}, beyond its source", copy.end);
            assert!(
                served.get(&name).is_none_or(|end| *end <= copy.end),
                "{name:?} has lost records"
            );
            if name == COMPACTED {
                self.check_compacted_prefix(copy.end);
                continue;
            }
            let common = |log: &Log| {
                let is_common =
                    |end: &i64| (source.start.max(copy.start) + 1..=copy.end).contains(end);
                Vec::from_iter(log.batches.clone().into_iter().filter(|(end, _)| is_common(end)))
            };
            assert_eq!(common(&copy), common(&source), "{name:?} is not a prefix of its source");
            let first = self.acknowledged[&name].keys().next();
            assert!(first.is_none_or(|first| copy.start <= *first), "{name:?} starts too late");
        }
    }

    /// Each record of the standby is of the history, and it lacks none that the primary still has.
    fn check_compacted_prefix(&mut self, end: i64) {
        let copy = read_records(&mut self.standby.node, COMPACTED);
        for record in &copy {
            let written = self.acknowledged[&COMPACTED].get(&record.offset);
            assert!(
                written.is_none_or(|written| record.value.as_ref() == Some(&written.value)),
                "{record:?}"
            );
        }
        let copied = table(copy);
        for record in read_records(&mut self.primary.node, COMPACTED)
            .iter()
            .filter(|record| record.offset < end)
            .filter(|record| self.acknowledged[&COMPACTED].contains_key(&record.offset))
        {
            let is_covered =
                copied.get(&record.key).is_some_and(|copy| copy.offset >= record.offset);
            assert!(is_covered, "the standby lacks {record:?}");
        }
    }

    /// The primary has each acknowledged record, or in the compacted topic a later one of its key.
    pub(super) fn check_acknowledged(&mut self) {
        for (name, acknowledged) in &self.acknowledged {
            let records = read_records(&mut self.primary.node, *name);
            for (offset, written) in acknowledged {
                let is_there = |record: &Message| {
                    let supersedes = *name == COMPACTED && record.offset > *offset;
                    record.key.as_ref() == Some(&written.key)
                        && (supersedes
                            || (record.offset, record.value.as_ref())
                                == (*offset, Some(&written.value)))
                };
                assert!(
                    records.iter().any(is_there),
                    "{name:?} lacks offset {offset}: {written:?}"
                );
            }
        }
    }

    /// After a failover. The standby was known to have the offsets below `kept`, and a response
    /// that had already arrived may have brought more.
    pub(super) fn forget_lost(&mut self, kept: &BTreeMap<TopicPartition, i64>) {
        for (name, acknowledged) in &mut self.acknowledged {
            acknowledged.retain(|offset, _| *offset < kept[name]);
        }
        // The old primary may have compacted these for the sake of records that are lost.
        let copied = read_records(&mut self.primary.node, COMPACTED);
        let is_copied = |offset: &i64| copied.iter().any(|record| record.offset == *offset);
        self.acknowledged.get_mut(&COMPACTED).unwrap().retain(|offset, _| is_copied(offset));
    }

    /// After a switch, no offset is beyond the end, and a cutover has kept the last commit.
    pub(super) fn check_commit(&mut self) {
        let node = &mut self.primary.node;
        let committed = poll(|| committed_offset(node));
        let end = poll(|| data::list_offset(node, PLAIN, LATEST, Isolation::ReadUncommitted));
        assert!(committed <= end, "the group would skip the offsets {end} to {committed}");
        assert!(
            self.committed.is_none_or(|offset| offset == committed),
            "the commit is {committed}"
        );
    }

    pub(super) fn await_equality(&mut self) {
        poll(|| {
            let difference =
                self.difference().unwrap_or_else(|failure| Some(format!("{failure:?}")));
            let Some(difference) = difference else { return Ok(()) };
            let described = self.standby.try_command("describe").unwrap();
            assert!(!described.contains("FAILED"), "{described}");
            Err(format!("{difference}\n{described}"))
        });
    }

    fn difference(&mut self) -> Reply<Option<String>> {
        let [primary, standby] = [&mut self.primary.node, &mut self.standby.node];
        for name in PARTITIONS {
            let mut logs = [Log::read(primary, name)?, Log::read(standby, name)?];
            if name == COMPACTED {
                let tables = logs.each_ref().map(Log::committed_offsets);
                if tables[0] != tables[1] {
                    return Ok(Some(format!("the keys of {name:?} are at the offsets {tables:?}")));
                }
                logs.iter_mut().for_each(|log| log.batches.clear());
            }
            if logs[0] != logs[1] {
                let offsets =
                    logs.map(|log| (log.start, log.last_stable, log.end, log.batches.len()));
                return Ok(Some(format!("{name:?} differs: {offsets:?}")));
            }
        }
        let offsets = [committed_offset(primary)?, committed_offset(standby)?];
        // An old primary keeps a commit that the failover has lost, until there is another.
        Ok((offsets[0] != -1 && offsets[0] != offsets[1])
            .then(|| format!("the commits differ: {offsets:?}")))
    }

    /// Each schedule of the history fires, and none twice.
    pub(super) fn check_firings(&mut self) {
        self.advance_clock(DELAY_MS_MAX + 1);
        let node = &mut self.primary.node;
        let scheduled = read_records(node, TIMERS);
        poll(|| {
            node.advance_clock(1_000);
            let fired = read_records(node, FIRED);
            let count =
                |record: &Message| fired.iter().filter(|copy| copy.value == record.value).count();
            assert!(fired.iter().all(|record| count(record) == 1), "fired twice: {fired:#?}");
            scheduled.iter().find(|record| count(record) == 0).map_or(Ok(()), Err)
        });
    }
}

fn committed_offset(node: &mut Node) -> Reply<i64> {
    coordinators::fetch_offsets(node, GROUP, PLAIN.topic, 1)?.remove(0)
}
