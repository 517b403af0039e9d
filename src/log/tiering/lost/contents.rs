//! Reads whole logs of a cluster without opening them: their segments, and then the batches that
//! only the write-ahead log has.

use std::collections::HashMap;
use std::io;

use highwater_records::batch::BatchHeader;
use highwater_records::format::tier_manifest::TierManifest;
use highwater_records::scan::StoredBatch;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::{LogId, Section};
use highwater_types::Offset;

use super::producers::{InvalidSegments, replay, visit_valid};
use crate::segment::remote::RemoteFolder;

/// Turns the sections of a salvage into batches.
#[derive(Debug, Default)]
pub struct LogContents {
    /// The offset after the last visited batch of each log. Segments and sections may overlap.
    ends: HashMap<LogId, Offset>,
}

impl LogContents {
    /// Visits the valid batches that `section` adds to its log. Blocks.
    pub fn add(
        &mut self,
        store: &Store,
        section: &Section<'_>,
        visit: &mut dyn FnMut(&BatchHeader, &StoredBatch<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(log) = section.log() else { return Ok(()) };
        let end = self.ends.entry(log).or_insert(Offset::ZERO);
        let mut visited = Ok(());
        let visit = &mut |header: &BatchHeader, batch: &StoredBatch<'_>| {
            if visited.is_ok() && header.base_offset >= *end {
                *end = header.last_offset().plus(1);
                visited = visit(header, batch);
            }
        };
        match section {
            Section::LogState(state) if !state.tier_manifest.is_empty() => {
                let manifest =
                    TierManifest::decode(state.tier_manifest).map_err(io::Error::other)?;
                let folder = RemoteFolder::of(&manifest, None);
                for segment in &manifest.segments {
                    replay(store, &folder, segment, &mut InvalidSegments::new(), visit)?;
                }
            }
            Section::Batches { bytes, .. } => _ = visit_valid(bytes, visit),
            _ => {}
        }
        visited
    }
}
