//! Reads logs out of a write-ahead log that may be damaged, and confines the damage.
//!
//! The result is a stream of verified sections in which each log is contiguous, and a list of
//! losses. Lost offsets are covered by empty batches, as by `repair`. A log without a loss is
//! proven whole; only an operator's command may use the others.
//!
//! - Damage inside the batches of a section belongs to that section's log.
//! - Any other damage may have held records of any log, or in an object with adopted logs, of any
//!   of those. A log is whole only if a later section continues it without a gap.
//!
//! What recovery would reject or truncate is a loss too. A broker opens a log only after it has
//! become the leader, and must leave the cluster if that fails, so one such log would otherwise
//! stop every broker in turn.

mod joined_log;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Range;
use std::{fmt, io};

use highwater_records::scan::{StoredBatch, scan};
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{
    AdoptedId, Adoption, Damage, Extent, LogId, LogState, Section, SourceWal, WalId, read_adopted,
};
use highwater_types::{Offset, ProducerId};

use self::joined_log::JoinedLog;
use super::RebuiltManifest;
use crate::loss::SKIPPED_OFFSETS;

type Emit<'a> = &'a mut dyn FnMut(&Section<'_>) -> io::Result<()>;

#[derive(Debug, PartialEq, Eq)]
pub struct Salvaged {
    /// Has only the logs that are not proven whole.
    pub losses: BTreeMap<LogId, Vec<Loss>>,
    /// The position for a summary that replaces the whole write-ahead log.
    pub next_object: u64,
    pub has_damaged_summary: bool,
}

/// What an operator's command has found outside the write-ahead log.
#[derive(Debug, Default)]
pub struct Findings<'a> {
    /// The logs whose state is lost begin with these.
    pub rebuilt: Vec<&'a RebuiltManifest>,
    /// These logs are read from an earlier summary first.
    pub earlier: Option<(SourceWal, &'a HashSet<LogId>)>,
    /// These logs end with these batches, which have one record each and get their offsets here.
    pub appended: HashMap<LogId, &'a [Vec<u8>]>,
}

/// Records that a log lacks, or may lack.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    start: Offset,
    /// `None` at the end of a log, where the number of records is unknown and may be zero.
    end: Option<Offset>,
    cause: String,
    /// The producers whose transaction was open before it, if it may have had a marker.
    pub undecided: Vec<ProducerId>,
}

impl Loss {
    /// The first offset that may be lost.
    pub fn start(&self) -> Offset {
        self.start
    }

    /// The offsets that empty batches cover in its place.
    pub fn offsets(&self) -> Range<Offset> {
        self.start..self.end.unwrap_or(self.start.plus(SKIPPED_OFFSETS))
    }

    /// True if no record is known to follow it.
    pub fn is_at_end(&self) -> bool {
        self.end.is_none()
    }
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { start, end, cause, undecided } = self;
        match end {
            Some(end) => write!(f, "offsets {start} to {} are lost", end.plus(-1)),
            None => write!(
                f,
                "any records from offset {start} on are lost, and the log continues at {}",
                self.offsets().end
            ),
        }?;
        if !undecided.is_empty() {
            let producers: Vec<_> = undecided.iter().map(ToString::to_string).collect();
            write!(f, ", perhaps with a transaction marker of producer {}", producers.join(", "))?;
        }
        write!(f, " ({cause})")
    }
}

/// Calls `emit` for the sections of the `wanted` logs. Blocks.
pub fn salvage(
    store: &Store,
    source: SourceWal,
    extent: Extent,
    wanted: &HashSet<LogId>,
    emit: Emit<'_>,
) -> io::Result<Salvaged> {
    salvage_from(store, source, extent, wanted, &Findings::default(), emit)
}

/// As [`salvage`], for one object with adopted logs.
pub fn salvage_adopted(
    store: &Store,
    id: AdoptedId,
    wanted: &HashSet<LogId>,
    emit: Emit<'_>,
) -> io::Result<BTreeMap<LogId, Vec<Loss>>> {
    let mut salvage = Salvage::new(store, id.wal, wanted);
    salvage.add_adopted(id, wanted, emit)?;
    salvage.finish(&HashMap::new(), emit)
}

/// As [`salvage`], with earlier `findings`.
pub fn salvage_from(
    store: &Store,
    source: SourceWal,
    extent: Extent,
    wanted: &HashSet<LogId>,
    findings: &Findings<'_>,
    emit: Emit<'_>,
) -> io::Result<Salvaged> {
    let mut salvage = Salvage::new(store, source.0.wal, wanted);
    for RebuiltManifest { manifest, producers, .. } in &findings.rebuilt {
        let state = LogState {
            untiered_start: manifest.tiered_end(),
            log_start: manifest.segments.first().map_or(Offset::ZERO, |first| first.base_offset),
            tier_manifest: &manifest.encode(),
            producers,
            ..LogState::empty((manifest.topic_id, manifest.partition))
        };
        salvage.add(&Section::LogState(state), emit)?;
    }
    if let Some((earlier, logs)) = findings.earlier {
        // Damage shows as a gap here, or in the second read.
        earlier.read(store, extent, &mut |found| match found {
            Ok(section) if section.log().is_some_and(|log| logs.contains(&log)) => {
                salvage.add(&section, emit)
            }
            Ok(Section::Adoption(mut adoption)) => {
                adoption.logs.retain(|log| logs.contains(log));
                salvage.add(&Section::Adoption(adoption), emit)
            }
            Ok(_) | Err(_) => Ok(()),
        })?;
    }
    let next_object = source.read(store, extent, &mut |found| match found {
        Ok(section) => salvage.add(&section, emit),
        Err(damage) => salvage.add_damage(&damage, None, emit),
    })?;
    let has_damaged_summary = salvage.doubt.is_in_summary;
    let losses = salvage.finish(&findings.appended, emit)?;
    Ok(Salvaged { losses, next_object, has_damaged_summary })
}

struct Salvage<'a> {
    store: &'a Store,
    wal: WalId,
    logs: HashMap<LogId, JoinedLog>,
    doubt: Doubt,
}

/// The damage so far that may concern any log.
#[derive(Debug, Default)]
struct Doubt {
    count: u64,
    last_cause: Option<String>,
    is_in_summary: bool,
}

impl<'a> Salvage<'a> {
    fn new(store: &'a Store, wal: WalId, wanted: &HashSet<LogId>) -> Self {
        let logs = wanted.iter().map(|log| (*log, JoinedLog::new(*log))).collect();
        Self { store, wal, logs, doubt: Doubt::default() }
    }

    fn add(&mut self, section: &Section<'_>, emit: Emit<'_>) -> io::Result<()> {
        let log = section.log().and_then(|id| self.logs.get_mut(&id));
        match (section, log) {
            (Section::LogState(state), Some(log)) => log.start(state, emit),
            (Section::Batches { offsets, log_start, bytes, .. }, Some(log)) => {
                log.skip_to(offsets.start, &self.doubt, emit)?;
                log.raise_log_start(*log_start, emit)?;
                log.append(offsets.end, bytes, "a batch was invalid when it was stored", emit)
            }
            (Section::Adoption(Adoption { sequence, logs }), _) => {
                let wanted = logs.iter().copied().filter(|log| self.logs.contains_key(log));
                let id = AdoptedId { wal: self.wal, sequence: *sequence };
                self.add_adopted(id, &wanted.collect(), emit)
            }
            _ => Ok(()),
        }
    }

    /// The object may have further logs, which were not whole.
    fn add_adopted(
        &mut self,
        id: AdoptedId,
        logs: &HashSet<LogId>,
        emit: Emit<'_>,
    ) -> io::Result<()> {
        if logs.is_empty() {
            return Ok(());
        }
        read_adopted(self.store, id, &mut |found| match found {
            Ok(section) if section.log().is_some_and(|log| logs.contains(&log)) => {
                self.add(&section, emit)
            }
            Ok(_) => Ok(()),
            Err(damage) => self.add_damage(&damage, Some(logs), emit),
        })
    }

    /// `adopted` are the logs that the damaged object stands for, unless it may have had any.
    fn add_damage(
        &mut self,
        damage: &Damage<'_>,
        adopted: Option<&HashSet<LogId>>,
        emit: Emit<'_>,
    ) -> io::Result<()> {
        let concerns = |log: &LogId| adopted.is_none_or(|adopted| adopted.contains(log));
        match &damage.unverified {
            Some(Section::Batches { log, offsets, bytes, .. }) if is_in_batches(offsets, bytes) => {
                if !concerns(log) {
                    return Ok(());
                }
                let Some(log) = self.logs.get_mut(log) else { return Ok(()) };
                log.skip_to(offsets.start, &self.doubt, emit)?;
                return log.append(offsets.end, bytes, &damage.to_string(), emit);
            }
            _ if adopted.is_some() => {
                let concerned = self.logs.iter_mut().filter(|(id, _)| concerns(id));
                concerned.for_each(|(_, log)| log.own_doubt = Some(damage.to_string()));
            }
            _ => {
                self.doubt.count += 1;
                self.doubt.is_in_summary |= damage.is_in_summary();
                self.doubt.last_cause = Some(damage.to_string());
            }
        }
        Ok(())
    }

    /// Returns the losses of the logs that have any.
    fn finish(
        self,
        appended: &HashMap<LogId, &[Vec<u8>]>,
        emit: Emit<'_>,
    ) -> io::Result<BTreeMap<LogId, Vec<Loss>>> {
        let mut losses = BTreeMap::new();
        for (id, log) in self.logs {
            let appended = appended.get(&id).copied().unwrap_or_default();
            losses.insert(id, log.finish(&self.doubt, appended, emit)?);
        }
        losses.retain(|_, losses| !losses.is_empty());
        Ok(losses)
    }
}

/// True if a batch explains the wrong checksum of its section, and the fields before the batches
/// are intact. The offsets lie between the log's id and the batches, so damage that reaches both
/// changes them too.
fn is_in_batches(offsets: &Range<Offset>, bytes: &[u8]) -> bool {
    let starts_right =
        StoredBatch::first(bytes).is_some_and(|first| first.offset_field() == offsets.start);
    let valid = scan(bytes).take_while(|(_, batch)| batch.verify().is_ok());
    let valid_bytes: usize = valid.map(|(_, batch)| batch.bytes().len()).sum();
    let is_plausible = offsets.start < offsets.end
        && offsets.end.get().saturating_sub(offsets.start.get()) <= i64::from(i32::MAX);
    starts_right && is_plausible && valid_bytes < bytes.len()
}
