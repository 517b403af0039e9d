//! The buffer that a codec decompresses into.

/// Decompressed bytes, followed by space that is already initialized.
///
/// The block codecs write into a slice, and lz4 needs one of its maximum block size. Keeping the
/// space initialized saves zeroing it for each batch.
#[derive(Default)]
pub(crate) struct Window {
    buffer: Vec<u8>,
    len: usize,
}

impl Window {
    pub(crate) const EMPTY: Self = Self { buffer: Vec::new(), len: 0 };

    #[inline]
    pub(crate) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.len]
    }

    #[inline]
    pub(crate) fn len(&self) -> usize {
        self.len
    }

    pub(crate) fn capacity(&self) -> usize {
        self.buffer.capacity()
    }

    /// Removes the first `count` bytes.
    pub(crate) fn consume(&mut self, count: usize) {
        self.buffer.copy_within(count..self.len, 0);
        self.len -= count;
    }

    pub(crate) fn clear(&mut self) {
        self.len = 0;
    }

    /// Passes `len_max` bytes of space to `write`, and appends as many as it returns.
    pub(super) fn append_block<E>(
        &mut self,
        len_max: usize,
        write: impl FnOnce(&mut [u8]) -> Result<usize, E>,
    ) -> Result<(), E> {
        let end = self.len + len_max;
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        self.len += write(&mut self.buffer[self.len..end])?;
        Ok(())
    }

    /// Passes the bytes to `write`, which appends to them.
    pub(super) fn append<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.buffer.truncate(self.len);
        let result = write(&mut self.buffer);
        self.len = self.buffer.len();
        result
    }
}

impl From<Vec<u8>> for Window {
    fn from(buffer: Vec<u8>) -> Self {
        Self { len: buffer.len(), buffer }
    }
}

impl From<Window> for Vec<u8> {
    fn from(mut window: Window) -> Self {
        window.buffer.truncate(window.len);
        window.buffer
    }
}
