//! `highwater cluster check`: reads the metadata and every write-ahead log as an adoption would,
//! and looks for each remote segment. It changes nothing, so brokers may be running.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::io::{self, Write};
use std::ops::Range;

use highwater_app::cluster::{Network, Services};
use highwater_config::BrokerSettings;
use highwater_log::tiering::missing_segments;
use highwater_metadata::Image;
use highwater_metadata::etcd::View;
use highwater_records::format::tier_manifest::LOG_FOLDER;
use highwater_storage::remote::wal::{LogId, Section};
use highwater_types::Offset;

use super::source_wals::{self, ReadWal, name_of};
use super::{READ_ATTEMPTS_MAX, changes_too_fast, failed};
use crate::CommandError;

/// The damage in a cluster's store.
pub(super) struct Survey {
    pub(super) view: View,
    pub(super) image: Image,
    pub(super) wals: Vec<ReadWal>,
    /// The offsets and the names of the missing segments.
    missing: BTreeMap<LogId, Vec<(Range<Offset>, String)>>,
    /// The folders with segments of the damaged logs whose state, and so whose manifest, is gone.
    pub(super) unlisted: BTreeMap<LogId, String>,
}

pub(super) fn run(
    settings: &BrokerSettings,
    network: &Network,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let services = Services::connect(settings, network).map_err(failed)?;
    let survey = Survey::take(&services, settings.memory_bytes)?;
    for wal in survey.wals.iter().filter(|wal| wal.is_damaged()) {
        survey.write_losses(wal, out)?;
    }
    survey.write_missing_segments(out)?;
    out.flush()?;
    match survey.damaged_partitions() {
        0 => {
            let partitions: usize = survey.wals.iter().map(|wal| wal.logs.len()).sum();
            Ok(writeln!(out, "No damage was found. Partitions checked: {partitions}.")?)
        }
        count => Err(failed(format_args!(
            "damaged partitions: {count}. Restore the objects, or see `highwater cluster repair`"
        ))),
    }
}

impl Survey {
    /// Blocks.
    pub(super) fn take(services: &Services, memory_bytes: usize) -> Result<Self, CommandError> {
        for attempts_left in (0..READ_ATTEMPTS_MAX).rev() {
            let view = services.inspect().map_err(failed)?;
            let Some(state) = &view.state else {
                return Err(failed(services.refusal("it holds no cluster".to_owned())));
            };
            let image = services.read_image(&state.value, memory_bytes);
            let survey =
                image.and_then(|image| Self::read(services, view.clone(), image, memory_bytes));
            let later = services.read_view().map_err(failed)?;
            match survey {
                Ok(survey) if survey.is_confirmed_by(&later) => return Ok(survey),
                Err(error) if attempts_left == 0 || !may_have_replaced_objects(&view, &later) => {
                    return Err(failed(services.restore_error(error)));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Err(changes_too_fast())
    }

    fn read(
        services: &Services,
        view: View,
        image: Image,
        memory_bytes: usize,
    ) -> io::Result<Self> {
        let store = &services.store;
        let mut missing = BTreeMap::new();
        let mut log_starts = HashMap::new();
        let mut with_state = HashSet::new();
        let wals = source_wals::read_all(store, &image, &view, memory_bytes, |section| {
            if let Section::LogState(state) = section {
                with_state.insert(state.log);
            }
            match section {
                Section::LogState(state) if !state.tier_manifest.is_empty() => {
                    missing.insert(state.log, missing_segments(store, state.tier_manifest)?);
                }
                Section::Batches { log, log_start, .. } => _ = log_starts.insert(*log, *log_start),
                _ => {}
            }
            Ok(())
        })?;
        for (log, segments) in &mut missing {
            segments.retain(|(offsets, _)| Some(&offsets.end) > log_starts.get(log));
        }
        missing.retain(|_, segments| !segments.is_empty());
        let mut unlisted = BTreeMap::new();
        let damaged = wals.iter().flat_map(|wal| wal.salvaged.losses.keys());
        for log @ (topic, partition) in damaged.filter(|log| !with_state.contains(*log)) {
            let folder = format!("{LOG_FOLDER}/{topic}/{partition}");
            if !store.list(&folder)?.objects.is_empty() {
                unlisted.insert(*log, folder);
            }
        }
        Ok(Self { view, image, wals, missing, unlisted })
    }

    /// A broker deletes objects only after it has committed a later summary, or after their
    /// write-ahead log has been closed.
    fn is_confirmed_by(&self, later: &View) -> bool {
        let lacks_segments = |wal: &ReadWal| self.missing.keys().any(|log| wal.logs.contains(log));
        let mut suspects = self.wals.iter().filter(|wal| wal.is_damaged() || lacks_segments(wal));
        suspects.all(|wal| later.wal(wal.id()).is_read_like(self.view.wal(wal.id())))
    }

    pub(super) fn damaged_partitions(&self) -> usize {
        let mut logs = Vec::from_iter(self.missing.keys());
        logs.extend(self.wals.iter().flat_map(|wal| wal.salvaged.losses.keys()));
        logs.sort_unstable();
        logs.dedup();
        logs.len()
    }

    pub(super) fn lacks_segments(&self) -> bool {
        !self.missing.is_empty()
    }

    pub(super) fn write_losses(&self, wal: &ReadWal, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}:", wal.id())?;
        wal.losses(&self.image).iter().try_for_each(|loss| writeln!(out, "  {loss}"))
    }

    pub(super) fn write_missing_segments(&self, out: &mut dyn Write) -> io::Result<()> {
        for (log, segments) in &self.missing {
            for (Range { start, end }, object) in segments {
                let name = name_of(&self.image, *log);
                let last = end.plus(-1);
                writeln!(out, "{object}:\n  {name}: offsets {start} to {last} are missing")?;
                writeln!(out, "  restore this object, or delete the records below offset {end}")?;
            }
        }
        Ok(())
    }
}

fn may_have_replaced_objects(earlier: &View, later: &View) -> bool {
    let head = |view: &View| view.state.as_ref().and_then(|state| state.value.head());
    head(earlier) != head(later) || !earlier.has_same_wals_as(later)
}
