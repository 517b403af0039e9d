//! A sequence of fixed-length entries: the common structure of `.index` and `.timeindex`.

use std::marker::PhantomData;

use highwater_types::Offset;

pub trait Entry<const LEN: usize> {
    /// Decodes an entry of the segment with this base offset.
    fn decode(raw: &[u8; LEN], base: Offset) -> Self;
}

#[derive(Clone, Copy, Debug)]
pub struct Entries<'a, E, const LEN: usize> {
    pub(super) base: Offset,
    pub(super) raw: &'a [[u8; LEN]],
    entry: PhantomData<E>,
}

impl<'a, E: Entry<LEN>, const LEN: usize> Entries<'a, E, LEN> {
    /// Wraps the index of the segment with this base offset. A trailing partial entry is ignored.
    pub fn new(bytes: &'a [u8], base: Offset) -> Self {
        Self { base, raw: bytes.as_chunks().0, entry: PhantomData }
    }

    /// Limits the view to the first `entries`.
    pub fn prefix(self, entries: usize) -> Self {
        Self { raw: &self.raw[..entries.min(self.len())], ..self }
    }

    pub fn len(&self) -> usize {
        self.raw.len()
    }

    pub fn is_empty(&self) -> bool {
        self.raw.is_empty()
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = E> + DoubleEndedIterator + use<'a, E, LEN> {
        let base = self.base;
        self.raw.iter().map(move |raw| E::decode(raw, base))
    }

    pub fn last(&self) -> Option<E> {
        self.iter().next_back()
    }

    /// Returns the last entry for which `predicate` is true; it must be true for a prefix of the
    /// entries.
    pub(super) fn last_where(&self, predicate: impl Fn(&E) -> bool) -> Option<E> {
        let after = self.raw.partition_point(|raw| predicate(&E::decode(raw, self.base)));
        after.checked_sub(1).map(|at| E::decode(&self.raw[at], self.base))
    }
}
