//! Holds back the outcome of a firing until its copies are durable in the mirrored target. After a
//! failover, an outcome without its copy would be a record that never fires.

use highwater_config::mirror::MirrorState;
use highwater_log::VerifiedBatches;
use highwater_log::schedule::firing_log::{Event, Target};
use highwater_types::{Offset, TopicPartition};

use super::{Fetcher, Setback};
use crate::problem::Problem;

const ABSENT_TARGETS_MAX: usize = 10_000;

impl Fetcher<'_> {
    /// Returns the batches before the first outcome that must wait, and what that waits for.
    pub(super) fn hold_back_outcomes<'a>(
        &mut self,
        name: &TopicPartition,
        batches: VerifiedBatches<'a>,
    ) -> Result<(VerifiedBatches<'a>, Option<Setback>), Setback> {
        if self.cursors[name].following.delivery.schedule().is_none() {
            return Ok((batches, None));
        }
        let mut waiting = Ok(None);
        let [ready, _] = batches.split_while(|batch| {
            // The scheduler reports an event that it cannot read.
            let Ok(Some(Event::Outcome { target, fired })) = Event::of(batch) else { return true };
            let Some(last) = fired.iter().map(|(_, offset)| *offset).max() else { return true };
            waiting = self.has_copy(&target, last).map(|has_copy| (!has_copy).then_some(target));
            matches!(waiting, Ok(None))
        });
        let held = waiting?.map(|Target { topic, partition, .. }| {
            Setback::Held(Problem::other(format!("waiting for its target {topic}-{partition}")))
        });
        Ok((ready, held))
    }

    /// Also true if the target is not mirrored.
    fn has_copy(&mut self, target: &Target, offset: Offset) -> Result<bool, Problem> {
        let destination = &self.context.destination;
        let image = destination.image();
        let Some(topic) = image.topic_by_id(target.topic_id) else {
            return Ok(!self.may_still_be_created(target));
        };
        let state = image.mirror_state(&topic.name).map(|topic| topic.state);
        if !state.is_some_and(MirrorState::is_read_only)
            || !self.context.selects_topic(topic.name.as_str())
        {
            return Ok(true);
        }
        if topic.partition(target.partition).is_none() {
            return Ok(false);
        }
        let log = destination.log(topic.id, target.partition)?;
        destination.request_sync(&log);
        Ok(log.synced_offset() > offset)
    }

    /// False once a listing that began after the outcome was fetched lacks the target.
    fn may_still_be_created(&mut self, target: &Target) -> bool {
        let image = self.context.destination.image();
        if !self.context.selects_topic(target.topic.as_str())
            || image.topic(target.topic.as_str()).is_some()
        {
            return false;
        }
        let status = self.context.status.borrow();
        let absent = &mut self.absent_targets;
        if absent.len() >= ABSENT_TARGETS_MAX {
            absent.clear();
        }
        let missed_at = *absent.entry(target.topic_id).or_insert(status.listings);
        status.listings < missed_at + 2
            || status.topics.get(&target.topic).is_some_and(|source| source.id == target.topic_id)
    }
}
