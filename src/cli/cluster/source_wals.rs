//! Reads all logs of a cluster, each from the write-ahead log that holds it. A first pass finds the
//! damage, and a second one copies what is left.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io;
use std::ops::Range;

use highwater_log::tiering::{
    Findings, MissingSegment, RebuiltManifest, Salvaged, give_up, missing_segments,
    rebuild_manifest, salvage_from,
};
use highwater_metadata::Image;
use highwater_metadata::etcd::View;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{Extent, LogId, LogState, Section, SourceWal, WalId};
use highwater_types::{Offset, PartitionIndex};

type Visit<'a> = &'a mut dyn FnMut(&Section<'_>) -> io::Result<()>;

/// One write-ahead log after the first pass.
#[derive(Debug)]
pub(super) struct ReadWal {
    pub(super) source: SourceWal,
    extent: Extent,
    logs: HashSet<LogId>,
    pub(super) salvaged: Salvaged,
    /// For each log whose state was found.
    missing: BTreeMap<LogId, Vec<MissingSegment>>,
    log_starts: HashMap<LogId, Offset>,
    /// For the damaged logs whose state is lost.
    rebuilt: BTreeMap<LogId, RebuiltManifest>,
}

/// Blocks.
pub(super) fn read_all(
    store: &Store,
    image: &Image,
    view: &View,
    memory_bytes: usize,
) -> io::Result<Vec<ReadWal>> {
    let mut logs: BTreeMap<WalId, HashSet<LogId>> = BTreeMap::new();
    for topic in image.topics.values() {
        for (index, state) in (0..).map(PartitionIndex::new).zip(&topic.partitions) {
            let wal = state.source_wal().or_else(|| Some(image.broker(state.leader)?.wal()));
            wal.into_iter()
                .for_each(|wal| _ = logs.entry(wal).or_default().insert((topic.id, index)));
        }
    }
    let read = |(wal, logs): (WalId, HashSet<LogId>)| {
        let key = view.wal(wal);
        let source = SourceWal::find(store, wal, key.summary)?;
        let extent = Extent::WholeLog { confirmed_end: key.confirmed_end, memory_bytes };
        ReadWal::read(store, source, extent, logs)
    };
    logs.into_iter().map(read).collect()
}

impl ReadWal {
    fn read(
        store: &Store,
        source: SourceWal,
        extent: Extent,
        logs: HashSet<LogId>,
    ) -> io::Result<Self> {
        let mut missing = BTreeMap::new();
        let mut log_starts = HashMap::new();
        let salvaged =
            salvage_from(store, source, extent, &logs, &Findings::default(), &mut |section| {
                match section {
                    Section::LogState(state) if state.tier_manifest.is_empty() => {
                        missing.insert(state.log, Vec::new());
                    }
                    Section::LogState(state) => {
                        missing.insert(state.log, missing_segments(store, state.tier_manifest)?);
                        log_starts.insert(state.log, state.log_start);
                    }
                    Section::Batches { log, log_start, .. } => {
                        _ = log_starts.insert(*log, *log_start)
                    }
                    _ => {}
                }
                Ok(())
            })?;
        let mut rebuilt = BTreeMap::new();
        for log in salvaged.losses.keys().filter(|log| !missing.contains_key(*log)) {
            rebuilt.extend(rebuild_manifest(store, *log)?.map(|manifest| (*log, manifest)));
        }
        let mut wal = Self { source, extent, logs, salvaged, missing, log_starts, rebuilt };
        if !wal.rebuilt.is_empty() {
            wal.salvaged = wal.copy(store, &mut |_| Ok(()))?;
        }
        Ok(wal)
    }

    /// Visits the sections of the logs, without what is lost. Blocks.
    pub(super) fn copy(&self, store: &Store, visit: Visit<'_>) -> io::Result<Salvaged> {
        let with_gaps = self.rebuilt.iter().filter(|(_, rebuilt)| !rebuilt.gaps.is_empty());
        let incomplete = self.logs_with_lost_segments().chain(with_gaps.map(|(log, _)| log));
        let findings = Findings {
            rebuilt: self.rebuilt.values().collect(),
            with_lost_segments: incomplete.copied().collect(),
        };
        salvage_from(store, self.source, self.extent, &self.logs, &findings, &mut |section| {
            let Section::LogState(state) = section else { return visit(section) };
            let missing = self.missing.get(&state.log).filter(|missing| !missing.is_empty());
            let Some(missing) = missing else { return visit(section) };
            let tier_manifest = &give_up(state.tier_manifest, missing)?;
            visit(&Section::LogState(LogState { tier_manifest, ..state.clone() }))
        })
    }

    /// The missing segments, except those whose records have been deleted.
    fn lost_segments(&self, log: LogId) -> impl Iterator<Item = &MissingSegment> {
        let missing = self.missing.get(&log).into_iter().flatten();
        missing.filter(move |segment| segment.offsets.end > self.log_starts[&log])
    }

    fn logs_with_lost_segments(&self) -> impl Iterator<Item = &LogId> {
        self.missing.keys().filter(|log| self.lost_segments(**log).next().is_some())
    }

    pub(super) fn id(&self) -> WalId {
        self.source.0.wal
    }

    pub(super) fn is_damaged(&self) -> bool {
        !self.damaged_logs().is_empty()
    }

    pub(super) fn damaged_logs(&self) -> HashSet<LogId> {
        let with_losses = self.salvaged.losses.keys();
        with_losses
            .chain(self.logs_with_lost_segments())
            .chain(self.rebuilt.keys())
            .copied()
            .collect()
    }

    /// True if any running broker would adopt a log although it has lost a segment.
    pub(super) fn has_adoptable_damage(&self) -> bool {
        self.logs_with_lost_segments().any(|log| !self.salvaged.losses.contains_key(log))
    }

    pub(super) fn may_lose_markers(&self) -> bool {
        !self.rebuilt.is_empty()
            || self
                .missing
                .keys()
                .flat_map(|log| self.lost_segments(*log))
                .any(|segment| segment.has_aborts || !segment.undecided.is_empty())
            || self.salvaged.losses.values().flatten().any(|loss| !loss.undecided.is_empty())
    }

    /// One line for each loss, sorted by partition.
    pub(super) fn losses(&self, image: &Image) -> Vec<String> {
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
        if let Some(RebuiltManifest { manifest, gaps, .. }) = self.rebuilt.get(&log) {
            lines.push(format!(
                "its list of segments is lost; the store has segments for offsets {} to {}, which \
                 may include deleted records",
                manifest.segments[0].base_offset,
                manifest.tiered_end().plus(-1)
            ));
            lines.extend(gaps.iter().map(|Range { start, end }| {
                format!("offsets {start} to {} are missing (no object has them)", end.plus(-1))
            }));
        }
        for MissingSegment { offsets, object, has_aborts, undecided } in self.lost_segments(log) {
            let first = offsets.start;
            let last = offsets.end.plus(-1);
            let producers = Vec::from_iter(undecided.iter().map(ToString::to_string)).join(", ");
            let markers = match (has_aborts, producers.as_str()) {
                (true, _) => ", with markers of aborted transactions".to_owned(),
                (false, "") => String::new(),
                (false, _) => {
                    format!(", perhaps with a transaction marker of producer {producers}")
                }
            };
            lines.push(format!(
                "offsets {first} to {last} are missing{markers} (the object {object} does not exist, or has the wrong size)"
            ));
        }
        lines.extend(self.salvaged.losses.get(&log).into_iter().flatten().map(ToString::to_string));
        lines
    }
}
