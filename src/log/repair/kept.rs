//! Reads the batches that a repair keeps, without executing it.

use std::io;
use std::sync::Arc;

use highwater_env::{FileSystem, OpenMode};
use highwater_records::batch::{BatchHeader, HEADER_LEN};
use highwater_records::scan::StoredBatch;

use super::{Kind, Survey};
use crate::loss::encode;
use crate::segment::FileKind;
use crate::segment::batch_reader::BatchReader;

impl Survey {
    /// Visits them in order, except for messages with magic 0 or 1. Blocks.
    pub(super) fn for_each_kept_batch(
        &self,
        files: &dyn FileSystem,
        mut visit: impl FnMut(&BatchHeader, &StoredBatch<'_>) -> io::Result<()>,
    ) -> io::Result<()> {
        // A torn tail is no finding.
        let mut visit = |batch: &StoredBatch<'_>| match batch.header() {
            Some(header) if header.base_offset < self.end && batch.verify().is_ok() => {
                visit(&header, batch)
            }
            _ => Ok(()),
        };
        for (base, len) in self.segments.iter().filter(|(base, _)| !self.discarded.contains(base)) {
            let file = files.open(&self.path(*base, FileKind::Log), OpenMode::ReadOnly)?;
            let mut position = 0;
            for finding in self.findings_in(*base).map(Some).chain([None]) {
                let end = finding.map_or(*len, |finding| finding.bytes.start);
                let mut reader = BatchReader::new(Arc::clone(&file), position, end);
                while let Some((_, batch)) = reader.next()? {
                    visit(&batch)?;
                }
                let Some(finding) = finding else { break };
                position = finding.bytes.end;
                if let Kind::Header(header) = finding.kind {
                    let mut bytes = vec![0; (position - end) as usize];
                    file.read_at(&mut bytes, end)?;
                    bytes[..HEADER_LEN].copy_from_slice(&encode(&header));
                    StoredBatch::first(&bytes).iter().try_for_each(&mut visit)?;
                }
            }
        }
        Ok(())
    }
}
