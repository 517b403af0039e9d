//! The partitions that a tail or a search covers, and the text with which a client resumes it.
//!
//! A cursor is `TOPIC_ID.PARTITION-OFFSET.PARTITION-OFFSET...`, with two offsets per partition for
//! a search. An entry ends with `_EPOCH` if its leader epoch is known. It needs no escaping in a
//! URL, and grants nothing: rights are checked on every read.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use highwater_broker::session::Session;
use highwater_security::acl::Operation;
use highwater_types::{LeaderEpoch, Offset, PartitionIndex, TopicId};

use super::error::ApiError;
use super::read::NextOffset;
use crate::{partition_indexes, topic_for};

/// Keeps a cursor below the size limit of request headers.
const PARTITIONS_MAX: usize = 2000;

/// The error code for a cursor into a topic that has been deleted.
const STALE_CURSOR: u32 = 41001;

/// Partitions of a topic that the caller may read.
#[derive(Clone, Debug)]
pub struct Selection {
    pub(crate) topic: Arc<str>,
    pub(crate) topic_id: TopicId,
    /// Sorted and distinct.
    pub(crate) partitions: Vec<PartitionIndex>,
    /// No partitions were named.
    pub(crate) is_whole_topic: bool,
}

impl Selection {
    /// Selects the `named` partitions, or all.
    pub fn new(
        session: &Session,
        topic: &str,
        named: Option<Vec<PartitionIndex>>,
    ) -> Result<Self, ApiError> {
        let metadata = session.metadata();
        let found = topic_for(&metadata, Operation::Read, topic)?;
        let is_whole_topic = named.is_none();
        let mut partitions =
            named.unwrap_or_else(|| partition_indexes(found.partitions.len()).collect());
        partitions.sort_unstable();
        partitions.dedup();
        if let Some(missing) =
            partitions.iter().find(|partition| found.partition(**partition).is_none())
        {
            return Err(ApiError::unknown_partition(topic, *missing));
        }
        if partitions.len() > PARTITIONS_MAX {
            return Err(ApiError::new(400, format!("select at most {PARTITIONS_MAX} partitions")));
        }
        Ok(Self { topic: topic.into(), topic_id: found.id, partitions, is_whole_topic })
    }

    /// Checks the caller's rights again, and adds the partitions that a whole topic has gained.
    pub(crate) fn refresh(&mut self, session: &Session) -> Result<(), ApiError> {
        let named = (!self.is_whole_topic).then(|| self.partitions.clone());
        let current = Self::new(session, &self.topic, named)?;
        current.check_id(self.topic_id)?;
        *self = current;
        Ok(())
    }

    /// Reads a cursor into this topic.
    pub fn parse_cursor<const N: usize>(&self, text: &str) -> Result<Cursor<N>, ApiError> {
        let cursor = Cursor::parse(text)
            .ok_or_else(|| ApiError::new(400, "the cursor is not one that this route returned"))?;
        self.check_id(cursor.topic_id)?;
        Ok(cursor)
    }

    fn check_id(&self, id: TopicId) -> Result<(), ApiError> {
        if id == self.topic_id {
            return Ok(());
        }
        let message = format!("the position is in another topic, or {} was recreated", self.topic);
        Err(ApiError::new(STALE_CURSOR, message))
    }
}

/// `N` offsets for each partition, and their [epoch](NextOffset::epoch).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Cursor<const N: usize> {
    pub topic_id: TopicId,
    pub offsets: BTreeMap<PartitionIndex, ([Offset; N], LeaderEpoch)>,
}

impl<const N: usize> Cursor<N> {
    fn parse(text: &str) -> Option<Self> {
        let mut entries = text.split('.');
        let topic_id = entries.next()?.parse().ok()?;
        let offsets = entries.map(|entry| {
            let (entry, epoch) = match entry.split_once('_') {
                Some((entry, epoch)) => (entry, epoch.parse().ok().filter(|epoch| *epoch >= 0)?),
                None => (entry, LeaderEpoch::NONE.get()),
            };
            let mut numbers = entry.split('-');
            let partition = PartitionIndex::new(numbers.next()?.parse().ok()?);
            let offsets = numbers.map(|number| number.parse().ok().map(Offset::new));
            let offsets = offsets.collect::<Option<Vec<_>>>()?.try_into().ok()?;
            Some((partition, (offsets, LeaderEpoch::new(epoch))))
        });
        Some(Self { topic_id, offsets: offsets.collect::<Option<_>>()? })
    }
}

impl Cursor<1> {
    /// A partition that the cursor lacks is new, and is read from its start.
    pub fn get(&self, partition: PartitionIndex) -> NextOffset {
        let next = |&([offset], epoch): &([Offset; 1], _)| NextOffset { offset, epoch };
        self.offsets.get(&partition).map_or(Offset::ZERO.into(), next)
    }

    pub fn set(&mut self, partition: PartitionIndex, NextOffset { offset, epoch }: NextOffset) {
        self.offsets.insert(partition, ([offset], epoch));
    }
}

impl<const N: usize> fmt::Display for Cursor<N> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.topic_id)?;
        for (partition, (offsets, epoch)) in &self.offsets {
            write!(f, ".{partition}")?;
            offsets.iter().try_for_each(|offset| write!(f, "-{offset}"))?;
            if *epoch != LeaderEpoch::NONE {
                write!(f, "_{epoch}")?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::{Random, SeededRandom};

    use super::*;

    #[test]
    fn a_damaged_cursor_is_refused_or_has_no_negative_offset() {
        let valid = "ABCDEFGHIJKLMNOPQRSTUw.0-5-9_3.17-0-9223372036854775807";
        let random = SeededRandom::new(1);
        assert_eq!(Cursor::<2>::parse(valid).unwrap().to_string(), valid);
        assert_eq!(Cursor::<1>::parse(valid), None);
        let pick = |count: usize| random.next_u64() as usize % count;
        for _ in 0..5000 {
            let mut text: Vec<char> = valid.chars().collect();
            for _ in 0..=pick(3) {
                text[pick(valid.len())] = ['-', '.', '9', '+', 'é', ' ', '_'][pick(7)];
            }
            let Some(cursor) = Cursor::<2>::parse(&String::from_iter(text)) else { continue };
            let mut offsets = cursor.offsets.values().flat_map(|(offsets, _)| offsets);
            assert!(offsets.all(|offset| *offset >= Offset::ZERO));
            assert_eq!(Cursor::parse(&cursor.to_string()), Some(cursor));
        }
    }
}
