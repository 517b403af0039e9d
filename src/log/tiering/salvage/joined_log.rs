//! Joins the sections of one log by their offsets, and verifies them.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;

use highwater_records::batch::set_offset_and_epoch;
use highwater_records::format::tier_manifest::TierManifest;
use highwater_records::format::{leader_epochs, producer_snapshot};
use highwater_records::scan::{StoredBatch, scan};
use highwater_storage::remote::wal::{LogId, LogState, Section};
use highwater_types::{LeaderEpoch, Offset, ProducerId};

use super::{Doubt, Emit, Loss};
use crate::error::invalid_data;
use crate::loss::{SKIPPED_OFFSETS, empty_batch};
use crate::repair::{MARKER_BYTES, MISSING_OFFSETS_MAX, SEGMENT_OFFSETS_MAX};

#[derive(Debug)]
pub(super) struct JoinedLog {
    id: LogId,
    /// A section has been emitted.
    has_started: bool,
    log_start: Offset,
    end: Offset,
    /// That of the last batch.
    epoch: LeaderEpoch,
    open_transactions: BTreeSet<ProducerId>,
    /// The count of [`Doubt`] at the last section.
    doubts_cleared: u64,
    /// The cause of damage since the last section that only some logs can have.
    pub(super) own_doubt: Option<String>,
    invalid_state: Option<String>,
    losses: Vec<Loss>,
}

/// Whether lost offsets may have had a transaction marker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Markers {
    Possible,
    None,
}

impl JoinedLog {
    pub(super) fn new(id: LogId) -> Self {
        Self {
            id,
            has_started: false,
            log_start: Offset::ZERO,
            end: Offset::ZERO,
            epoch: LeaderEpoch::new(0),
            open_transactions: BTreeSet::new(),
            doubts_cleared: 0,
            own_doubt: None,
            invalid_state: None,
            losses: Vec::new(),
        }
    }

    /// An invalid state is left out, so the offsets that it stands for show as a gap.
    pub(super) fn start(&mut self, state: &LogState<'_>, emit: Emit<'_>) -> io::Result<()> {
        if self.has_started {
            return Ok(());
        }
        match verify_state(state) {
            Ok(open_transactions) => self.open_transactions = open_transactions,
            Err(cause) => {
                self.invalid_state = Some(cause);
                return Ok(());
            }
        }
        let epochs = leader_epochs::decode(state.leader_epochs).unwrap_or_default();
        let current = epochs.iter().rfind(|entry| entry.start <= state.untiered_start);
        self.epoch = current.map_or(self.epoch, |entry| entry.epoch);
        self.has_started = true;
        self.log_start = state.log_start;
        self.end = state.untiered_start;
        emit(&Section::LogState(state.clone()))
    }

    /// For a section that begins at `start`. What the log lacks before that is lost, and nothing
    /// else that preceded the section.
    pub(super) fn skip_to(
        &mut self,
        start: Offset,
        doubt: &Doubt,
        emit: Emit<'_>,
    ) -> io::Result<()> {
        self.doubts_cleared = doubt.count;
        let own_doubt = self.own_doubt.take();
        if start <= self.end {
            return Ok(());
        }
        let cause = self.invalid_state.take().or(own_doubt).or_else(|| doubt.last_cause.clone());
        self.lose(start, cause.as_deref().unwrap_or("no object has them"), Markers::Possible, emit)
    }

    pub(super) fn raise_log_start(&mut self, log_start: Offset, emit: Emit<'_>) -> io::Result<()> {
        if log_start <= self.log_start && self.has_started {
            return Ok(());
        }
        self.log_start = self.log_start.max(log_start);
        self.emit_batches(self.end, &[], emit)
    }

    /// Appends those batches up to `end` that the log does not have yet. Invalid ones are lost for
    /// the reason `cause`.
    pub(super) fn append(
        &mut self,
        end: Offset,
        batches: &[u8],
        cause: &str,
        emit: Emit<'_>,
    ) -> io::Result<()> {
        let known = scan(batches).take_while(|(_, batch)| batch.last_offset() < self.end);
        let mut rest = &batches[known.map(|(_, batch)| batch.bytes().len()).sum()..];
        while self.end < end {
            let (valid, next) = self.accept_valid(rest, end);
            if next > self.end {
                self.emit_batches(next, &rest[..valid], emit)?;
                rest = &rest[valid..];
                continue;
            }
            let later = self.end.plus(1)..end;
            let resumed = scan(rest).skip(1).find(|(_, batch)| is_valid(batch, &later));
            let (invalid, next) = resumed
                .map_or((rest.len(), end), |(position, batch)| (position, batch.offset_field()));
            self.lose(next, cause, Markers::in_batches(&rest[..invalid]), emit)?;
            rest = &rest[invalid..];
        }
        Ok(())
    }

    /// Ends the log with the `appended` batches, and returns the losses of records that have not
    /// been deleted since.
    pub(super) fn finish(
        mut self,
        doubt: &Doubt,
        appended: &[Vec<u8>],
        emit: Emit<'_>,
    ) -> io::Result<Vec<Loss>> {
        let is_followed_by_damage = self.doubts_cleared < doubt.count;
        let common_doubt = if is_followed_by_damage { doubt.last_cause.clone() } else { None };
        if let Some(cause) = self.own_doubt.take().or(common_doubt) {
            self.add_loss(None, &cause, Markers::Possible);
            self.leave_out(SKIPPED_OFFSETS, emit)?;
        }
        for mut batch in appended.iter().cloned() {
            set_offset_and_epoch(&mut batch, self.end, self.epoch);
            self.emit_batches(self.end.plus(1), &batch, emit)?;
        }
        self.losses.retain(|loss| loss.end.is_none_or(|end| end > self.log_start));
        Ok(self.losses)
    }

    /// Covers the next offsets with empty batches.
    fn leave_out(&mut self, offsets: i64, emit: Emit<'_>) -> io::Result<()> {
        let end = self.end.plus(offsets);
        while self.end < end {
            let next = end.min(self.end.plus(SEGMENT_OFFSETS_MAX));
            self.emit_batches(next, &empty_batch(self.end..next, self.epoch)?, emit)?;
        }
        Ok(())
    }

    /// Tracks the valid batches at the start of `bytes`, and returns their size and end offset.
    fn accept_valid(&mut self, bytes: &[u8], end: Offset) -> (usize, Offset) {
        let mut len = 0;
        let mut next = self.end;
        for (_, batch) in scan(bytes) {
            if !is_valid(&batch, &(next..end)) {
                break;
            }
            self.epoch = self.epoch.max(batch.leader_epoch());
            match batch.header().filter(|header| header.is_transactional()) {
                Some(header) if header.is_control() => {
                    self.open_transactions.remove(&header.producer_id);
                }
                Some(header) => _ = self.open_transactions.insert(header.producer_id),
                None => {}
            }
            len += batch.bytes().len();
            next = batch.last_offset().plus(1);
        }
        (len, next)
    }

    /// Gives up the offsets below `end`.
    fn lose(
        &mut self,
        end: Offset,
        cause: &str,
        markers: Markers,
        emit: Emit<'_>,
    ) -> io::Result<()> {
        if end.get().saturating_sub(self.end.get()) > MISSING_OFFSETS_MAX {
            let (topic, partition) = self.id;
            return Err(invalid_data(format!(
                "partition {partition} of topic {topic} continues at offset {end}: {cause}"
            )));
        }
        self.add_loss(Some(end), cause, markers);
        self.leave_out(end.get() - self.end.get(), emit)
    }

    fn add_loss(&mut self, end: Option<Offset>, cause: &str, markers: Markers) {
        let undecided = match markers {
            Markers::Possible => self.open_transactions.iter().copied().collect(),
            Markers::None => Vec::new(),
        };
        self.losses.push(Loss { start: self.end, end, cause: cause.to_owned(), undecided });
    }

    fn emit_batches(&mut self, end: Offset, bytes: &[u8], emit: Emit<'_>) -> io::Result<()> {
        let offsets = std::mem::replace(&mut self.end, end)..end;
        self.has_started = true;
        emit(&Section::Batches { log: self.id, offsets, log_start: self.log_start, bytes })
    }
}

impl Markers {
    /// The damage may have changed any field, so only the size of a single batch rules one out.
    fn in_batches(damaged: &[u8]) -> Self {
        let is_one_batch =
            StoredBatch::first(damaged).is_some_and(|batch| batch.bytes().len() == damaged.len());
        if is_one_batch && damaged.len() as u64 != MARKER_BYTES {
            Self::None
        } else {
            Self::Possible
        }
    }
}

fn is_valid(batch: &StoredBatch<'_>, offsets: &Range<Offset>) -> bool {
    let first = batch.offset_field();
    offsets.contains(&first)
        && batch.verify().is_ok()
        && (first..offsets.end).contains(&batch.last_offset())
}

/// Returns the producers whose transaction is open.
fn verify_state(state: &LogState<'_>) -> Result<BTreeSet<ProducerId>, String> {
    if !state.tier_manifest.is_empty() {
        let manifest =
            TierManifest::decode(state.tier_manifest).map_err(|error| error.to_string())?;
        if manifest.topic_id != state.log.0 || manifest.local_start > state.untiered_start {
            return Err("the tier manifest does not match the log".to_owned());
        }
    }
    if state.producers.is_empty() {
        return Ok(BTreeSet::new());
    }
    let producers = producer_snapshot::decode(state.producers)
        .map_err(|damage| format!("the producer snapshot: {damage}"))?;
    let open = producers.iter().filter(|producer| producer.transaction_first_offset.is_some());
    Ok(open.map(|producer| producer.producer_id).collect())
}
