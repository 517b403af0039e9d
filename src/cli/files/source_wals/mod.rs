//! Reads all logs of a cluster, each from the write-ahead log that holds it. A first pass finds the
//! damage, and a second one copies what is left.

pub mod schedules;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_cli_base::output::joined;
use highwater_config::BrokerSettings;
use highwater_env::Mistake;
use highwater_log::tiering::{
    DamagedSegment, Findings, Inspection, Loss, RebuiltManifest, ReplacementSegment, Salvaged,
    SegmentCheck, damaged_segments, give_up, rebuild_manifest, salvage_from,
};
use highwater_metadata::Image;
use highwater_metadata::etcd::{Cuts, View};
use highwater_metadata::transitions::wal_of;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Cut, Extent, LogId, LogState, Section, SourceWal, WalId};
use highwater_types::{Offset, PartitionIndex};

type Visit<'a> = &'a mut dyn FnMut(&Section<'_>) -> io::Result<()>;

/// One write-ahead log after the first pass.
#[derive(Debug)]
pub struct ReadWal {
    pub source: SourceWal,
    extent: Extent,
    pub(super) logs: HashSet<LogId>,
    pub salvaged: Salvaged,
    states: HashMap<LogId, FoundState>,
    /// For the damaged logs whose state is lost.
    rebuilt: BTreeMap<LogId, RebuiltManifest>,
    /// An earlier summary, and the damaged logs of which it keeps more.
    earlier: Option<(SourceWal, HashSet<LogId>)>,
    pub(super) outcomes: HashMap<LogId, Outcomes>,
}

/// The lost outcomes of a schedule partition's firings.
#[derive(Debug)]
pub(super) struct Outcomes {
    /// The number of records that they name.
    pub records: usize,
    pub(super) batches: Vec<Vec<u8>>,
}

#[derive(Debug)]
struct FoundState {
    log_start: Offset,
    damaged: Vec<DamagedSegment>,
}

/// What one read has found out about some logs.
type Reading = (Salvaged, HashMap<LogId, FoundState>);

/// Reads a log that is among `cuts` as of its cut, and any other to its end. Blocks.
pub fn read_all(
    store: &Arc<Store>,
    image: &Image,
    view: &View,
    cuts: &Cuts,
    settings: &BrokerSettings,
    check: SegmentCheck,
) -> io::Result<Vec<ReadWal>> {
    let memory_bytes = settings.memory_bytes;
    let inspection = Inspection { check, transaction_ms_max: settings.transaction_ms_max() };
    let mut logs: BTreeMap<WalId, HashSet<LogId>> = BTreeMap::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            if let Some(wal) = wal_of(image, state) {
                logs.entry(wal).or_default().insert((topic.id, index));
            }
        }
    }
    let read = |(wal, logs): (WalId, HashSet<LogId>)| {
        let key = view.wal(wal);
        if let Some(cut) = cuts.get(&wal) {
            let Cut { summary, confirmed_end, end } = cut.clone().map_err(io::Error::other)?;
            let source = match Mistake::ExportFromNewestSummary.is_planted() {
                true => SourceWal::find(store, wal, key.summary)?,
                false => SourceWal(summary),
            };
            let extent = Extent::Below { confirmed_end, end, memory_bytes };
            return ReadWal::read(store, source, extent, logs, inspection);
        }
        let source = SourceWal::find(store, wal, key.summary)?;
        let extent = Extent::WholeLog { confirmed_end: key.confirmed_end, memory_bytes };
        ReadWal::read(store, source, extent, logs, inspection)
    };
    logs.into_iter().map(read).collect()
}

impl ReadWal {
    fn read(
        store: &Arc<Store>,
        source: SourceWal,
        extent: Extent,
        logs: HashSet<LogId>,
        inspection: Inspection,
    ) -> io::Result<Self> {
        let read = |logs: &HashSet<LogId>, findings: &Findings<'_>| {
            read_states(store, inspection, |visit| {
                salvage_from(store, source, extent, logs, findings, visit)
            })
        };
        let (salvaged, states) = read(&logs, &Findings::default())?;
        let damaged: HashSet<LogId> = salvaged.losses.keys().copied().collect();
        let mut rebuilt = BTreeMap::new();
        for log in damaged.iter().filter(|log| !states.contains_key(*log)) {
            rebuilt.extend(rebuild_manifest(store, *log)?.map(|manifest| (*log, manifest)));
        }
        let outcomes = HashMap::new();
        let mut wal =
            Self { source, extent, logs, salvaged, states, rebuilt, earlier: None, outcomes };
        if !wal.rebuilt.is_empty() {
            let logs = wal.rebuilt.keys().copied().collect();
            wal.replace(&logs, read(&logs, &wal.findings())?);
        }
        if !damaged.is_empty()
            && let Some(earlier) = source.earlier(store)?
        {
            let findings = Findings { earlier: Some((earlier, &damaged)), ..Findings::default() };
            let other = read(&damaged, &findings)?;
            let better = damaged.into_iter().filter(|log| wal.is_improved_by(*log, &other));
            let better: HashSet<_> = better.collect();
            wal.rebuilt.retain(|log, _| !better.contains(log));
            wal.replace(&better, other);
            wal.earlier = (!better.is_empty()).then_some((earlier, better));
        }
        Ok(wal)
    }

    fn findings(&self) -> Findings<'_> {
        let earlier = self.earlier.as_ref().map(|(source, logs)| (*source, logs));
        let appended = self.outcomes.iter().map(|(log, found)| (*log, &found.batches[..]));
        Findings { rebuilt: self.rebuilt.values().collect(), earlier, appended: appended.collect() }
    }

    fn replace(&mut self, logs: &HashSet<LogId>, (mut salvaged, mut states): Reading) {
        for log in logs {
            self.salvaged.losses.remove(log);
            self.salvaged.losses.extend(salvaged.losses.remove_entry(log));
            self.states.remove(log);
            self.states.extend(states.remove_entry(log));
        }
    }

    /// True if the `other` reading of a log has no hole, reaches as far, and lacks less. It may be
    /// shorter if the log has been with another broker between the two summaries.
    fn is_improved_by(&self, log: LogId, (other, states): &Reading) -> bool {
        let own = self.salvaged.losses.get(&log).map_or(&[][..], Vec::as_slice);
        let others = other.losses.get(&log).map_or(&[][..], Vec::as_slice);
        let is_whole = others.iter().all(Loss::is_at_end)
            && states.get(&log).is_none_or(|state| state.lost_segments().next().is_none());
        let lacks_more = self.rebuilt.contains_key(&log)
            || own.iter().any(|loss| loss.start() < certain_end(others));
        is_whole && certain_end(others) >= certain_end(own) && lacks_more
    }

    /// Visits the sections of the logs, without what is lost. They name the `replacements`. Blocks.
    pub fn copy(&self, store: &Store, visit: Visit<'_>) -> io::Result<Salvaged> {
        let findings = self.findings();
        salvage_from(store, self.source, self.extent, &self.logs, &findings, &mut |section| {
            let Section::LogState(state) = section else { return visit(section) };
            let found = self.states.get(&state.log).filter(|found| !found.damaged.is_empty());
            let Some(found) = found else { return visit(section) };
            let tier_manifest = &give_up(state.tier_manifest, &found.damaged)?;
            visit(&Section::LogState(LogState { tier_manifest, ..state.clone() }))
        })
    }

    /// As [`Self::copy`], but fails unless the losses are those of the first pass.
    pub fn copy_with_same_losses(&self, store: &Store, visit: Visit<'_>) -> io::Result<()> {
        if self.copy(store, visit)?.losses != self.salvaged.losses {
            return Err(io::Error::other(format!("{} has changed since it was listed", self.id())));
        }
        Ok(())
    }

    /// The offsets of `log` that a copy leaves out, in ascending order.
    pub(super) fn lost_offsets(&self, log: LogId) -> Vec<Range<Offset>> {
        let in_segments = self.lost_segments(log).flat_map(|segment| segment.lost.clone());
        let later = self.salvaged.losses.get(&log).into_iter().flatten().map(Loss::offsets);
        let mut lost: Vec<_> = in_segments.chain(later).collect();
        lost.sort_by_key(|offsets| offsets.start);
        lost
    }

    pub fn replacements(&self) -> impl Iterator<Item = &ReplacementSegment> {
        let damaged = self.states.values().flat_map(|state| &state.damaged);
        damaged.flat_map(|segment| &segment.replacements)
    }

    fn lost_segments(&self, log: LogId) -> impl Iterator<Item = &DamagedSegment> {
        self.states.get(&log).into_iter().flat_map(FoundState::lost_segments)
    }

    fn logs_with_lost_segments(&self) -> impl Iterator<Item = &LogId> {
        self.states.keys().filter(|log| self.lost_segments(**log).next().is_some())
    }

    /// The logs that no broker adopts.
    pub fn unadoptable_logs(&self) -> HashSet<LogId> {
        let from_earlier = self.earlier.iter().flat_map(|(_, logs)| logs);
        let with_losses = self.salvaged.losses.keys();
        with_losses.chain(self.rebuilt.keys()).chain(from_earlier).copied().collect()
    }

    pub fn id(&self) -> WalId {
        self.source.0.wal
    }

    pub fn is_damaged(&self) -> bool {
        !self.damaged_logs().is_empty()
    }

    pub fn damaged_logs(&self) -> HashSet<LogId> {
        self.unadoptable_logs().into_iter().chain(self.logs_with_lost_segments().copied()).collect()
    }

    /// True if a running broker that has deleted objects may explain some of the damage.
    pub fn may_be_outdated(&self) -> bool {
        let mut lost = self.states.values().flat_map(FoundState::lost_segments);
        !self.unadoptable_logs().is_empty() || lost.any(|segment| !segment.exists)
    }

    /// True if any running broker would adopt a log although it has lost a segment.
    pub fn has_adoptable_damage(&self) -> bool {
        self.damaged_logs().len() > self.unadoptable_logs().len()
    }

    pub fn may_lose_markers(&self) -> bool {
        !self.rebuilt.is_empty()
            || (self.states.values().flat_map(FoundState::lost_segments))
                .any(|segment| segment.has_lost_aborts || !segment.undecided.is_empty())
            || self.salvaged.losses.values().flatten().any(|loss| !loss.undecided.is_empty())
    }

    /// One line for each loss, sorted by partition.
    pub fn losses(&self, image: &Image) -> Vec<String> {
        let mut logs = Vec::from_iter(self.damaged_logs());
        logs.sort_by_key(|(topic, index)| (&image.topics_by_id[topic].name, *index));
        let lines = logs.into_iter().flat_map(|log @ (topic, index)| {
            let name = &image.topics_by_id[&topic].name;
            self.losses_of(log).into_iter().map(move |loss| format!("{name}-{index}: {loss}"))
        });
        lines.collect()
    }

    fn losses_of(&self, log: LogId) -> Vec<String> {
        let mut lines = Vec::new();
        if let Some(RebuiltManifest { manifest, .. }) = self.rebuilt.get(&log) {
            lines.push(format!(
                "its list of segments is lost; the store has segments for offsets {} to {}, which \
                 may include deleted records",
                manifest.segments[0].base_offset,
                manifest.tiered_end().plus(-1)
            ));
        }
        if self.earlier.as_ref().is_some_and(|(_, logs)| logs.contains(&log)) {
            let text = "it is read from before the newest summary, and may include deleted records";
            lines.push(text.to_owned());
        }
        lines.extend(self.lost_segments(log).flat_map(describe));
        lines.extend(self.salvaged.losses.get(&log).into_iter().flatten().map(ToString::to_string));
        if self.salvaged.has_damaged_summary && !self.states.contains_key(&log) {
            let text = "its list of segments is lost, and the store lists none. If it had some, \
                        correct the store's listing first, because a repair deletes them";
            lines.push(text.to_owned());
        }
        lines.extend(self.outcomes.get(&log).map(|Outcomes { records, .. }| {
            format!("records that are in their targets, and will not fire again: {records}")
        }));
        lines
    }
}

fn certain_end(losses: &[Loss]) -> Offset {
    let doubt = losses.last().filter(|loss| loss.is_at_end());
    doubt.map_or(Offset::new(i64::MAX), Loss::start)
}

impl FoundState {
    /// The damaged segments, except those whose records have been deleted.
    fn lost_segments(&self) -> impl Iterator<Item = &DamagedSegment> {
        self.damaged.iter().filter(|segment| segment.offsets.end > self.log_start)
    }
}

/// One line for each range that a segment has lost, or else one for the segment.
fn describe(segment: &DamagedSegment) -> Vec<String> {
    let DamagedSegment { offsets, lost, cause, undecided, .. } = segment;
    let producers = joined(undecided, ", ");
    let markers = match (segment.has_lost_aborts, producers.as_str()) {
        (true, "") => ", perhaps with markers of aborted transactions".to_owned(),
        (true, _) => {
            format!(", perhaps with markers of aborted transactions, or of producer {producers}")
        }
        (false, "") => String::new(),
        (false, _) => format!(", perhaps with a transaction marker of producer {producers}"),
    };
    let line = |offsets: &Range<Offset>, state: &str| {
        format!("offsets {} to {} are {state} ({cause})", offsets.start, offsets.end.plus(-1))
    };
    match lost.is_empty() {
        true if segment.has_lost_aborts => {
            vec![line(offsets, "in valid batches, but their index of aborted transactions is lost")]
        }
        true => vec![line(offsets, "in valid batches, and need a new object")],
        false => lost.iter().map(|lost| line(lost, &format!("missing{markers}"))).collect(),
    }
}

/// Checks the segments of each log whose state `salvage` visits.
fn read_states(
    store: &Arc<Store>,
    inspection: Inspection,
    salvage: impl FnOnce(Visit<'_>) -> io::Result<Salvaged>,
) -> io::Result<Reading> {
    let mut states = HashMap::new();
    let salvaged = salvage(&mut |section| {
        match section {
            Section::LogState(state) => {
                let damaged = damaged_segments(store, state, inspection)?;
                states.insert(state.log, FoundState { log_start: state.log_start, damaged });
            }
            Section::Batches { log, log_start, .. } => {
                states.entry(*log).and_modify(|state| state.log_start = *log_start);
            }
            _ => {}
        }
        Ok(())
    })?;
    Ok((salvaged, states))
}
