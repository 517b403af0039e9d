//! Applies what the leader has responded for one partition.

use std::ops::Range;

use highwater_kafka_client::ClientError;
use highwater_kafka_client::mirroring::{FollowedRecords, Position};
use highwater_log::{FOLLOWED_OFFSET_MAX, VerifiedBatches};
use highwater_observe::warn;
use highwater_types::error_code::ErrorCode;
use highwater_types::{LeaderEpoch, Offset, TopicPartition};

use super::{Cursor, Fetcher, RETRY_BACKOFF, Setback, diverged};
use crate::context::Failure;
use crate::identity::BatchIdentity;
use crate::problem::Problem;
use crate::refresh::epoch_covering;
use crate::status::CatchUp;

impl Fetcher<'_> {
    /// Returns the number of bytes that it has appended.
    pub(super) fn apply(
        &mut self,
        name: &TopicPartition,
        mut position: Position,
        result: Result<FollowedRecords, ClientError>,
    ) -> Result<usize, Setback> {
        let cursor = self.cursor(name);
        let fetched = result.inspect_err(|error| {
            let is_out_of_range = error.code() == Some(ErrorCode::OffsetOutOfRange);
            cursor.out_of_range = is_out_of_range.then_some(position.offset);
        })?;
        check(name, position, &fetched)?;
        let (batches, invalid) = VerifiedBatches::verify(&fetched.records);
        let batches = cursor.pass_last_batch(name, &mut position, batches)?;
        let bounds = self.with_status(name, |partition| {
            partition.note_high_watermark(fetched.high_watermark);
            partition.bounds.clone()
        });
        let bounds = bounds.flatten().unwrap_or(Offset::ZERO..FOLLOWED_OFFSET_MAX);
        let [batches, beyond] = batches.split_while(|batch| batch.offset_field() < bounds.end);
        let (batches, held) = self.hold_back_outcomes(name, batches)?;
        // The source has served the fetch offset, whatever it has deleted since.
        let log_start = fetched.log_start.max(bounds.start).min(position.offset);
        self.append(name, batches, log_start..fetched.high_watermark.min(bounds.end))?;
        if let Some(last) = batches.iter().last() {
            position.offset = last.last_offset().plus(1);
            position.last_epoch = last.leader_epoch().max(LeaderEpoch::NONE);
        }
        if self.cursor(name).omits_last_epoch {
            position.last_epoch = LeaderEpoch::NONE;
        }
        self.session.set(name, position);
        if beyond.first().is_some() {
            self.session.remove(name);
            self.with_status(name, |partition| {
                partition.bounds = Some(bounds.start..position.offset)
            });
        }
        let invalid = invalid.map(|invalid| Problem::source_failed(invalid).into());
        held.or(invalid).map_or(Ok(()), Err)?;
        let is_verified = self.cursor(name).expected.is_none();
        self.with_status(name, |partition| {
            partition.problem = None;
            partition.is_verified = is_verified;
        });
        self.cursor(name).backoff = RETRY_BACKOFF;
        Ok(batches.len_bytes())
    }

    /// `source` are the offsets that the source has.
    pub(super) fn append(
        &mut self,
        name: &TopicPartition,
        batches: VerifiedBatches<'_>,
        source: Range<Offset>,
    ) -> Result<(), Setback> {
        let destination = &self.context.destination;
        let topic_id = self.cursors[name].following.local_id;
        let log = destination.log(topic_id, name.partition)?;
        let local = log.offsets();
        // A copy begins at the source's log start, and has not missed the offsets before that.
        let is_new = self.with_status(name, |partition| {
            partition.is_new &= local.end == Offset::ZERO && source.start > Offset::ZERO;
            partition.is_new
        });
        if local.end == source.end {
            // The source may have lost records since `start` has compared the logs.
            destination.end_refill(&log)?;
        }
        match batches.first().map(|batch| batch.offset_field()) {
            Some(first) if first < local.end => {
                let how =
                    format!("the source has a batch from offset {first} to beyond {}", local.end);
                return Err(diverged(name, how));
            }
            Some(_) => self.check_tombstones(name, &local, source.start, || {
                // A compressed message of an old format hides its first offset, and so any gap.
                batches.end_of_gaps(local.end).is_some()
            })?,
            None if source.start <= local.start => return Ok(()),
            // The response was full, and a batch may contain the log start offset.
            None if source.start > local.end && !source.is_empty() => return Ok(()),
            None => {}
        }
        let image = destination.image();
        let state = image.topic_by_id(topic_id).and_then(|topic| topic.partition(name.partition));
        if let Some(state) = state
            && let Some(epoch) = batches.iter().map(|batch| batch.leader_epoch()).max()
            && state.leader_epoch < epoch
        {
            let raised = (topic_id, name.partition, epoch_covering(epoch));
            destination.raise_leader_epochs(&[raised])?;
        }
        // A log that is copied anew has reached further before.
        let reached = if local.end == Offset::ZERO { log.known_end() } else { local.end };
        let skipped = destination.append((topic_id, name.partition), batches, source.start)?;
        if source.start > local.start {
            self.trimmed.insert(topic_id);
        }
        let missed = reached..skipped.end;
        if !missed.is_empty() && is_new == Some(false) {
            warn!(partition = %name, from = %missed.start, to = %missed.end, "the source has deleted records before they were copied; restarting the log after them");
            let count = missed.end.get() - missed.start.get();
            self.context.shared.metrics.missed_offsets.add(count.unsigned_abs());
        }
        Ok(())
    }

    /// Fails if the source's compaction may have removed a tombstone or a marker for a local
    /// record.
    pub(super) fn check_tombstones(
        &self,
        name: &TopicPartition,
        local: &Range<Offset>,
        source_start: Offset,
        has_gap: impl FnOnce() -> bool,
    ) -> Result<(), Setback> {
        let Some(tombstone_ms) = self.cursors[name].following.tombstone_ms else { return Ok(()) };
        let now = self.context.wall();
        let is_too_far_behind = self.with_status(name, |partition| {
            if local.start.max(source_start) >= local.end {
                partition.catch_up = CatchUp::as_of(now);
            }
            partition.catch_up.is_too_far_behind(now, tombstone_ms)
        });
        if is_too_far_behind != Some(true) || !has_gap() {
            return Ok(());
        }
        let remedy = match self.with_status(name, |partition| partition.bounds.is_some()) {
            Some(true) => "or list it in topic.properties.exclude, and copy again".to_owned(),
            _ => format!(
                "`highwater mirror start --truncate --topics {}` copies the topic anew",
                name.topic
            ),
        };
        let reason = format!(
            "{name} is further behind than delete.retention.ms ({tombstone_ms}), and the source has \
             compacted offsets from {} on, so tombstones may be missing; raise that config if a \
             copy takes longer; {remedy}",
            local.end
        );
        Err(Setback::Fail(Failure { reason, needs_new_copy: true }))
    }

    pub(super) fn cursor(&mut self, name: &TopicPartition) -> &mut Cursor {
        self.cursors.get_mut(name).expect("the session has only assigned partitions")
    }
}

impl Cursor {
    /// If the last local batch has been fetched again, compares it, and returns those after it.
    fn pass_last_batch<'a>(
        &mut self,
        name: &TopicPartition,
        position: &mut Position,
        batches: VerifiedBatches<'a>,
    ) -> Result<VerifiedBatches<'a>, Setback> {
        let Some((local, first)) = self.expected.zip(batches.first()) else { return Ok(batches) };
        if local.differs_from(&BatchIdentity::of(&first)) {
            let offset = local.origin.base_offset;
            return Err(diverged(name, format!("the source has another batch at offset {offset}")));
        }
        self.expected = None;
        position.offset = local.origin.last_offset.plus(1);
        position.last_epoch = local.origin.epoch.max(LeaderEpoch::NONE);
        Ok(batches.split_while(|batch| batch.last_offset() < position.offset)[1])
    }
}

fn check(
    name: &TopicPartition,
    position: Position,
    fetched: &FollowedRecords,
) -> Result<(), Setback> {
    if let Some(end) = fetched.diverges_at {
        let how = format!("the source has other records from offset {end} on");
        let how = format!("{how}, and the local log ends at {}", position.offset);
        return Err(diverged(name, how));
    }
    if !(Offset::ZERO..=FOLLOWED_OFFSET_MAX).contains(&fetched.high_watermark) {
        let how = format!("its high watermark is {}", fetched.high_watermark);
        return Err(Problem::source_failed(how).into());
    }
    Ok(())
}
