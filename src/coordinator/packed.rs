//! A map from strings to short byte strings, with about six bytes of overhead per entry.
//! Coordinators store idle state in it: empty groups, the offsets of small groups, idle
//! share-partitions and idle transactional ids.
//!
//! Entries are stored back to back in pages of about [`PAGE_BYTES`], each of which covers a range
//! of hash values. A write copies one page, so there is no rehashing pause and no spare capacity.
//! The format exists only in memory.

use std::collections::BTreeMap;
use std::hash::{BuildHasher, RandomState};
use std::ops::{Bound, Range};

/// A larger page is split, unless it has only one entry.
const PAGE_BYTES: usize = 1024;

/// The tree and the allocator add one byte of overhead per this many bytes of entries.
const BYTES_PER_OVERHEAD_BYTE: usize = 12;

#[derive(Debug, Default)]
pub(crate) struct PackedMap {
    /// Keyed by the lowest hash that each page covers. The first page, if any, has key 0.
    pages: BTreeMap<u64, Box<[u8]>>,
    hasher: RandomState,
    entry_bytes: usize,
}

/// The position of a scan. An entry that is in the map during the whole scan is visited at least
/// once, whatever else is inserted or removed. The default is a finished scan.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ScanCursor(Option<u64>);

impl ScanCursor {
    pub(super) const START: Self = Self(Some(0));

    pub(super) fn is_finished(self) -> bool {
        self.0.is_none()
    }
}

impl PackedMap {
    pub(super) fn get(&self, name: &str) -> Option<&[u8]> {
        let (_, page) = self.page_of(name)?;
        find(page, name).map(|entry| entry.value)
    }

    pub(super) fn contains(&self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Adds an entry or replaces its value.
    pub(super) fn insert(&mut self, name: &str, value: &[u8]) {
        let (start, old) = self.page_of(name).unwrap_or((0, &[]));
        let replaced = find(old, name).map_or(0..0, |entry| entry.span);
        let mut entry = Packer::default();
        entry.bytes(name.as_bytes());
        entry.bytes(value);
        let page = [&old[..replaced.start], &old[replaced.end..], entry.as_bytes()].concat();
        self.entry_bytes = self.entry_bytes - replaced.len() + entry.as_bytes().len();
        self.store(start, page);
    }

    pub(super) fn remove(&mut self, name: &str) -> Option<Vec<u8>> {
        let (start, old) = self.page_of(name)?;
        let Entry { value, span, .. } = find(old, name)?;
        let value = value.to_vec();
        let page = [&old[..span.start], &old[span.end..]].concat();
        self.entry_bytes -= span.len();
        self.pages.insert(start, page.into());
        self.merge_with_previous(start);
        if let Some(next) = self.page_after(start) {
            self.merge_with_previous(next);
        }
        Some(value)
    }

    /// All entries, in an order that is unrelated to their names and their age.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &[u8])> {
        self.pages.values().flat_map(|page| entries(page).map(Entry::pair))
    }

    /// The next entries of a scan: whole pages, at least one, and otherwise at most `entries_max`.
    pub(super) fn scan(&self, cursor: &mut ScanCursor, entries_max: usize) -> Vec<(&str, &[u8])> {
        let mut found = Vec::new();
        while let Some(hash) = cursor.0 {
            let page = self.pages.range(..=hash).next_back().map_or(&[][..], |(_, page)| page);
            if !found.is_empty() && found.len() + entries(page).count() > entries_max {
                break;
            }
            found.extend(entries(page).map(Entry::pair));
            cursor.0 = self.page_after(hash);
        }
        found
    }

    /// The estimated memory used by the map. It depends only on the entries.
    pub(super) fn footprint_bytes(&self) -> usize {
        self.entry_bytes + self.entry_bytes / BYTES_PER_OVERHEAD_BYTE
    }

    fn page_of(&self, name: &str) -> Option<(u64, &[u8])> {
        if self.entry_bytes == 0 {
            return None;
        }
        let hash = self.hasher.hash_one(name.as_bytes());
        self.pages.range(..=hash).next_back().map(|(start, page)| (*start, &**page))
    }

    fn page_after(&self, hash: u64) -> Option<u64> {
        let mut later = self.pages.range((Bound::Excluded(hash), Bound::Unbounded));
        later.next().map(|(start, _)| *start)
    }

    /// Stores a page, split at its median hash if it has grown too large.
    fn store(&mut self, start: u64, page: Vec<u8>) {
        let Some(median) = self.split_point(&page) else {
            self.pages.insert(start, page.into());
            return;
        };
        let mut low = Vec::new();
        let mut high = Vec::new();
        for entry in entries(&page) {
            let half = if self.hasher.hash_one(entry.name) < median { &mut low } else { &mut high };
            half.extend_from_slice(&page[entry.span]);
        }
        self.store(start, low);
        self.store(median, high);
    }

    fn split_point(&self, page: &[u8]) -> Option<u64> {
        if page.len() <= PAGE_BYTES {
            return None;
        }
        let mut hashes: Vec<_> =
            entries(page).map(|entry| self.hasher.hash_one(entry.name)).collect();
        hashes.sort_unstable();
        hashes.dedup();
        (hashes.len() > 1).then(|| hashes[hashes.len() / 2])
    }

    /// Merges a page into the previous one if either is empty or both are small.
    fn merge_with_previous(&mut self, start: u64) {
        let Some((&previous, low)) = self.pages.range(..start).next_back() else { return };
        let high = &self.pages[&start];
        if low.is_empty() || high.is_empty() || low.len() + high.len() <= PAGE_BYTES * 3 / 4 {
            let merged = [&**low, &**high].concat();
            self.pages.remove(&start);
            self.pages.insert(previous, merged.into());
        }
    }
}

struct Entry<'a> {
    name: &'a [u8],
    value: &'a [u8],
    /// The byte range of the entry in its page.
    span: Range<usize>,
}

impl<'a> Entry<'a> {
    fn pair(self) -> (&'a str, &'a [u8]) {
        (str::from_utf8(self.name).expect("names are inserted as text"), self.value)
    }
}

fn entries(page: &[u8]) -> impl Iterator<Item = Entry<'_>> {
    let mut rest = Unpacker::new(page);
    std::iter::from_fn(move || {
        let start = page.len() - rest.0.len();
        (!rest.is_empty()).then(|| Entry {
            name: rest.bytes(),
            value: rest.bytes(),
            span: start..page.len() - rest.0.len(),
        })
    })
}

fn find<'a>(page: &'a [u8], name: &str) -> Option<Entry<'a>> {
    entries(page).find(|entry| entry.name == name.as_bytes())
}

/// Writes a packed value: zigzag varints and length-prefixed bytes.
#[derive(Debug, Default)]
pub(crate) struct Packer(Vec<u8>);

impl Packer {
    pub(super) fn int(&mut self, value: impl Into<i64>) {
        let value: i64 = value.into();
        self.varint(((value << 1) ^ (value >> 63)).cast_unsigned());
    }

    pub(super) fn count(&mut self, count: usize) {
        self.varint(count as u64);
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.count(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    pub(super) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.0.push(value as u8);
    }
}

/// Reads what a [`Packer`] of this process wrote, so a mismatch is a bug and panics.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Unpacker<'a>(&'a [u8]);

impl<'a> Unpacker<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn int<T: TryFrom<i64>>(&mut self) -> T {
        let zigzag = self.varint();
        let value = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
        T::try_from(value).ok().expect("an integer is unpacked as the type that was packed")
    }

    pub(super) fn count(&mut self) -> usize {
        self.varint() as usize
    }

    pub(super) fn bytes(&mut self) -> &'a [u8] {
        let len = self.count();
        let (bytes, rest) = self.0.split_at(len);
        self.0 = rest;
        bytes
    }

    pub(super) fn text(&mut self) -> &'a str {
        str::from_utf8(self.bytes()).expect("text was packed")
    }

    fn varint(&mut self) -> u64 {
        let mut value = 0;
        let mut shift = 0;
        loop {
            let byte = self.0[0];
            self.0 = &self.0[1..];
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return value;
            }
            shift += 7;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(32))]

        #[test]
        fn packed_map_behaves_like_a_btree_map(
            steps in prop::collection::vec((0..150_u8, prop::option::of(0..40_usize)), 0..600),
        ) {
            let mut map = PackedMap::default();
            let mut model = BTreeMap::new();
            for (key, size) in steps {
                let name = "é".repeat(usize::from(key));
                if let Some(size) = size {
                    map.insert(&name, &vec![key; size * size]);
                    model.insert(name.clone(), vec![key; size * size]);
                } else {
                    prop_assert_eq!(map.remove(&name), model.remove(&name));
                }
                prop_assert_eq!(map.get(&name), model.get(&name).map(Vec::as_slice));
            }
            let mut all: Vec<_> = map.iter().map(|(k, v)| (k.to_owned(), v.to_vec())).collect();
            all.sort();
            prop_assert_eq!(all, model.into_iter().collect::<Vec<_>>());
        }

        #[test]
        fn integers_survive_packing(value: i64) {
            for value in [value, i64::MIN, i64::MAX, -1] {
                let mut packer = Packer::default();
                packer.int(value);
                prop_assert_eq!(Unpacker::new(packer.as_bytes()).int::<i64>(), value);
            }
        }
    }

    #[test]
    fn a_scan_visits_every_entry_while_pages_split_and_merge() {
        let mut map = PackedMap::default();
        let mut unvisited: BTreeSet<_> = (0..2_000).map(|n| format!("old-{n}")).collect();
        unvisited.iter().for_each(|name| map.insert(name, &[0; 30]));
        let mut cursor = ScanCursor::START;
        let mut added = 0;
        while !cursor.is_finished() {
            let names: Vec<_> =
                map.scan(&mut cursor, 50).iter().map(|entry| entry.0.to_owned()).collect();
            assert!(names.len() <= 50);
            for name in names.iter().filter(|name| unvisited.remove(*name)) {
                map.remove(name);
                added += 1;
                map.insert(&format!("new-{}", added % 500), &[0; 30]);
            }
        }
        assert_eq!(unvisited, BTreeSet::new());
        (0..500).for_each(|n| drop(map.remove(&format!("new-{n}"))));
        assert_eq!((map.footprint_bytes(), map.pages.len()), (0, 1));
    }
}
