//! Reads an immutable object through the block cache.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use highwater_env::File;
use parking_lot::Mutex;

use super::cache::{BLOCK_BYTES, Block, BlockCache, is_cache_miss, may_wait};
use super::objects::StoreError;

#[derive(Debug)]
pub struct RemoteObject {
    pub cache: Arc<BlockCache>,
    /// Unique among the objects of the cache.
    pub id: u64,
    pub name: String,
    pub len: u64,
}

/// A range of the file of a cached block.
pub type CachedRange = (Arc<dyn File>, Range<u64>);

impl RemoteObject {
    /// Returns a range of the object as a read-only file.
    pub fn into_file(self, range: Range<u64>) -> Arc<dyn File> {
        Arc::new(ObjectFile { object: self, range, current: Mutex::default() })
    }

    /// Opens the blocks that hold a range. All missing ones are downloaded together. Blocks.
    pub fn open_range(&self, range: Range<u64>) -> io::Result<Vec<CachedRange>> {
        if range.end - range.start > self.cache.read_bytes_max() {
            let text =
                "the read exceeds half of the block cache; raise highwater.store.cache.bytes";
            return Err(io::Error::other(text));
        }
        let mut opened = Vec::new();
        let mut miss = None;
        for block in block_numbers(&range).map(|number| self.block(number)) {
            let Range { start, end } = block.range;
            match self.cache.open(&block) {
                Ok(file) => {
                    opened.push((file, range.start.max(start) - start..range.end.min(end) - start))
                }
                Err(error) if is_cache_miss(&error) => miss = Some(error),
                Err(error) => return Err(error),
            }
        }
        miss.map_or(Ok(opened), Err)
    }

    /// Returns the end of a verified range that contains the start of `range`, or else that start.
    /// A block that was downloaded again has none.
    pub fn verified_end(&self, range: &Range<u64>) -> u64 {
        let known = block_numbers(range).map(|number| self.cache.verified((self.id, number)));
        let ends =
            known.map(|known| if known.contains(&range.start) { known.end } else { range.start });
        ends.min().unwrap_or(range.start)
    }

    /// Records that the cached bytes of `range` are intact.
    pub fn mark_verified(&self, range: &Range<u64>) {
        block_numbers(range).for_each(|number| self.cache.mark_verified((self.id, number), range));
    }

    /// Reports that a batch is corrupt, and makes the next read download it again. Blocks.
    pub fn discard_corrupt(&self) {
        self.cache.discard(self.id, &self.name);
    }

    /// How many blocks to download ahead of a read at `position`. A reader that continues from the
    /// previous block gets two rounds of downloads, so that they go on while it waits for one.
    pub fn read_ahead_blocks(&self, position: u64) -> usize {
        let rounds = match (position / BLOCK_BYTES).checked_sub(1) {
            None => 1,
            Some(previous) if self.cache.contains((self.id, previous)) => 2,
            Some(_) => 0,
        };
        rounds * self.cache.read_ahead_blocks()
    }

    /// Starts downloading up to `blocks` blocks from `position` on. Returns how many of them lie
    /// beyond the object. Does not block.
    pub fn read_ahead(&self, position: u64, blocks: usize) -> usize {
        let numbers = (position / BLOCK_BYTES..self.len.div_ceil(BLOCK_BYTES)).take(blocks);
        numbers.fold(blocks, |left, number| {
            self.cache.prefetch(&self.block(number));
            left - 1
        })
    }

    fn block(&self, number: u64) -> Block<'_> {
        let start = number * BLOCK_BYTES;
        let range = start..self.len.min(start + BLOCK_BYTES);
        Block { key: (self.id, number), object: &self.name, range }
    }
}

fn block_numbers(range: &Range<u64>) -> Range<u64> {
    range.start / BLOCK_BYTES..range.end.div_ceil(BLOCK_BYTES)
}

#[derive(Debug)]
struct ObjectFile {
    object: RemoteObject,
    range: Range<u64>,
    /// The block that was read last, with its number.
    current: Mutex<Option<(u64, Arc<dyn File>)>>,
}

impl ObjectFile {
    fn open_block(&self, number: u64) -> io::Result<Arc<dyn File>> {
        let mut current = self.current.lock();
        let follows = match &*current {
            Some((known, file)) if *known == number => return Ok(Arc::clone(file)),
            known => known.as_ref().is_some_and(|(known, _)| known + 1 == number),
        };
        // Readers that do not wait decide for themselves, because they know the next object.
        if follows && may_wait() {
            let position = number * BLOCK_BYTES;
            self.object.read_ahead(position, self.object.read_ahead_blocks(position));
        }
        let file = self.object.cache.open(&self.object.block(number))?;
        *current = Some((number, Arc::clone(&file)));
        Ok(file)
    }
}

impl File for ObjectFile {
    fn read_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let start = self.range.start.saturating_add(position).min(self.range.end);
        let len = (self.range.end - start).min(buffer.len() as u64) as usize;
        let mut done = 0;
        while done < len {
            let at = start + done as u64;
            let wanted = (len - done).min((BLOCK_BYTES - at % BLOCK_BYTES) as usize);
            let block = self.open_block(at / BLOCK_BYTES)?;
            if block.read_at(&mut buffer[done..done + wanted], at % BLOCK_BYTES)? < wanted {
                let text = "a file in the block cache was truncated".to_owned();
                return Err(StoreError::Unavailable(text).into());
            }
            done += wanted;
        }
        Ok(len)
    }

    fn read_resident_at(&self, _: &mut [u8], _: u64) -> io::Result<Option<usize>> {
        Ok(None)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.range.end - self.range.start)
    }
}
