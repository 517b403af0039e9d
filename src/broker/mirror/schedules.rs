//! Makes the firing log of a schedule topic agree with its targets before it is promoted.
//!
//! A crash leaves a prefix of intent, copy and outcome. A mirror fetches the partitions
//! independently, so a target can have a copy whose intent is missing, and that record would fire
//! again. The missing intents and outcomes are therefore appended here. The opposite case, an
//! outcome without its copy, the mirror avoids by holding the outcome back.

use std::collections::{BTreeSet, HashMap};
use std::io;
use std::sync::Arc;

use highwater_broker_partitions::partition::Partition;
use highwater_log::Origin;
use highwater_log::schedule::firing_log::{Event, Intent, ROUND_RECORDS_MAX, Target, may_be_fired};
use highwater_log::schedule::headers::{Instruction, Provenance};
use highwater_log::schedule::reading::for_each_record;
use highwater_metadata::Topic;
use highwater_types::{Offset, PartitionIndex, TopicId, TopicName};

use super::logs::for_each_batch;
use super::{Destination, DestinationError, LocalLog};

/// What the log of a schedule partition says about its targets.
#[derive(Default)]
struct Firings {
    /// The existing topics that its records name.
    targets: BTreeSet<TopicName>,
    /// Every copy below this offset of a target partition has its outcome.
    settled_to: HashMap<(TopicId, PartitionIndex), Offset>,
}

impl Destination {
    /// The topics into which the records of `log` fire; none unless it is of a schedule topic.
    /// Reads the whole log.
    pub fn schedule_targets(
        &self,
        log: &LocalLog,
    ) -> Result<BTreeSet<TopicName>, DestinationError> {
        let firings = log.0.as_ref().map(|source| self.read_firings(source)).transpose()?;
        Ok(firings.unwrap_or_default().targets)
    }

    /// Appends an intent and an outcome for the copies that the targets of `log` have, and for
    /// which it has no outcome. The targets must be synced.
    pub fn settle_firings(&self, log: &LocalLog) -> Result<(), DestinationError> {
        let Some(source) = &log.0 else { return Ok(()) };
        let firings = self.read_firings(source)?;
        let image = self.image();
        for topic in firings.targets.iter().filter_map(|name| image.topic(name.as_str())) {
            for index in (0..).take(topic.partitions.len()).map(PartitionIndex::new) {
                let from = firings.settled_to.get(&(topic.id, index)).copied();
                self.settle_target(source, topic, index, from.unwrap_or(Offset::ZERO))?;
            }
        }
        Ok(())
    }

    fn read_firings(&self, source: &Partition) -> io::Result<Firings> {
        let mut firings = Firings::default();
        let Some(settings) = source.topic().policy().delivery.schedule().cloned() else {
            return Ok(firings);
        };
        firings.targets.extend(settings.target);
        let image = self.image();
        for_each_batch(source, Offset::ZERO, |batch| {
            firings.apply(Event::of(batch)?);
            for_each_record(batch, |header, record| {
                if let Ok(Instruction::Deliver(deliver)) =
                    Instruction::of(record, record.timestamp(header))
                    && let Some(topic) = deliver.topic.and_then(|name| image.topic(name))
                {
                    firings.targets.insert(topic.name.clone());
                }
                Ok(())
            })
        })?;
        Ok(firings)
    }

    fn settle_target(
        &self,
        source: &Arc<Partition>,
        topic: &Topic,
        partition: PartitionIndex,
        from: Offset,
    ) -> Result<(), DestinationError> {
        let LocalLog(Some(log)) = self.log(topic.id, partition)? else { return Ok(()) };
        let target = Target { topic_id: topic.id, topic: topic.name.clone(), partition };
        let name = source.name();
        let stored = source.offsets().view;
        let mut fired = Vec::new();
        let mut has_copies = false;
        for_each_batch(&log, from, |batch| {
            if !batch.header().is_some_and(|header| may_be_fired(&header)) {
                return Ok(());
            }
            for_each_record(batch, |header, record| {
                let origin = Provenance::of(record).filter(|origin| {
                    origin.topic == name.topic.as_str() && origin.partition == name.partition
                });
                let Some(origin) = origin.filter(|origin| origin.offset >= stored.log_start) else {
                    return Ok(());
                };
                has_copies = true;
                // Otherwise the failover has lost the record, and a new one will get its offset.
                if origin.offset < stored.log_end {
                    fired.push((origin.offset, record.offset(header)));
                }
                match fired.get(ROUND_RECORDS_MAX - 1).and(fired.first()) {
                    Some(&(_, first)) => self.record(source, &target, first, &mut fired),
                    None => Ok(()),
                }
            })
        })?;
        if let Some(&(_, first)) = fired.first() {
            self.record(source, &target, first, &mut fired)?;
        }
        if has_copies {
            // Keeps a later promotion from taking the copies of lost records for those of new ones.
            self.record(source, &target, log.offsets().view.log_end, &mut fired)?;
        }
        Ok(())
    }

    /// Appends an intent and its outcome for the records that it takes from `fired`.
    fn record(
        &self,
        source: &Arc<Partition>,
        target: &Target,
        search_from: Offset,
        fired: &mut Vec<(Offset, Offset)>,
    ) -> io::Result<()> {
        let offsets = fired.iter().map(|(offset, _)| *offset).collect();
        let intent = Event::Intent(Intent { target: target.clone(), search_from, offsets });
        let outcome = Event::Outcome { target: target.clone(), fired: std::mem::take(fired) };
        let now = self.0.env.clock.wall();
        [intent, outcome].iter().try_for_each(|event| {
            let appended =
                source.append_for_promotion(event.to_batch(now)?, Origin::Coordinator, now);
            appended.map_err(io::Error::other)
        })
    }
}

impl Firings {
    fn apply(&mut self, event: Option<Event>) {
        let (target, offset) = match event {
            // The scheduler writes an intent only after the outcome of the previous one.
            Some(Event::Intent(intent)) => (intent.target, intent.search_from),
            Some(Event::Outcome { target, fired }) => {
                let last = fired.iter().map(|(_, offset)| *offset).max();
                (target, last.map_or(Offset::ZERO, |last| last.plus(1)))
            }
            Some(Event::Expired(_)) | None => return,
        };
        let settled_to = self.settled_to.entry((target.topic_id, target.partition)).or_default();
        *settled_to = offset.max(*settled_to);
    }
}
