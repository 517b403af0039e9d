//! The limits that all formats share. docs/gateway/schema-formats.md lists them.

use std::io;

/// The text of one schema.
pub const SCHEMA_BYTES_MAX: usize = 1 << 20;
/// A schema and all that it references.
pub const TOTAL_BYTES_MAX: usize = 4 << 20;
/// Direct and indirect references of one schema.
pub const REFERENCES_MAX: usize = 256;
/// Nesting of JSON and of records, and so of every recursion over them.
pub(super) const DEPTH_MAX: usize = 100;
/// A qualified name or URI. Each is copied into the names of everything that it encloses.
pub(super) const NAME_BYTES_MAX: usize = 512;

const VALUES_MAX: usize = 1_000_000;
/// In a tree, an object takes about twenty times the memory of a number.
const OBJECTS_MAX: usize = 100_000;
const OBJECT_BYTES: usize = 640;
const VALUE_BYTES: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Exceeded {
    #[error("nesting exceeds the limit of {DEPTH_MAX} levels")]
    Depth,
    #[error("a name exceeds the limit of {NAME_BYTES_MAX} bytes")]
    Name,
    #[error("the number of values exceeds the limit of {VALUES_MAX}")]
    Values,
    #[error("the number of objects exceeds the limit of {OBJECTS_MAX}")]
    Objects,
    #[error(
        "the decoded record would take more than {0} bytes of memory; raise highwater.memory.bytes"
    )]
    Memory(usize),
    #[error("the record's JSON exceeds the limit of {0} bytes")]
    Output(usize),
}

/// The depth of a value inside one at `depth`.
pub(super) fn descend(depth: usize) -> Result<usize, Exceeded> {
    if depth < DEPTH_MAX { Ok(depth + 1) } else { Err(Exceeded::Depth) }
}

pub(super) fn check_name(name: &str) -> Result<(), Exceeded> {
    if name.len() <= NAME_BYTES_MAX { Ok(()) } else { Err(Exceeded::Name) }
}

/// Counts the elements of an input before a tree is built from it.
pub(super) struct TreeSize {
    values: usize,
    objects: usize,
    bytes_max: usize,
}

impl Default for TreeSize {
    fn default() -> Self {
        Self::within(usize::MAX)
    }
}

impl TreeSize {
    pub(super) fn within(bytes_max: usize) -> Self {
        Self { values: 0, objects: 0, bytes_max }
    }

    pub(super) fn exceeds_memory(&self) -> bool {
        self.objects * OBJECT_BYTES + self.values.min(VALUES_MAX) * VALUE_BYTES > self.bytes_max
    }

    /// Runs `work`, whose tree is dropped when it ends and so no longer counts.
    pub(super) fn transient<T, E>(
        &mut self,
        work: impl FnOnce(&mut Self) -> Result<T, E>,
    ) -> Result<T, E> {
        let values = self.values;
        let objects = self.objects;
        // After a failure the counts tell whether memory was the cause.
        let result = work(self)?;
        self.values = values;
        self.objects = objects;
        Ok(result)
    }

    fn check_memory(&self) -> Result<(), Exceeded> {
        if self.exceeds_memory() { Err(Exceeded::Memory(self.bytes_max)) } else { Ok(()) }
    }

    pub(super) fn add_values(&mut self, count: usize) -> Result<(), Exceeded> {
        self.values += count;
        if self.values <= VALUES_MAX { self.check_memory() } else { Err(Exceeded::Values) }
    }

    pub(super) fn add_object(&mut self) -> Result<(), Exceeded> {
        self.objects += 1;
        if self.objects <= OBJECTS_MAX { self.check_memory() } else { Err(Exceeded::Objects) }
    }
}

/// The JSON of a decoded record. Values that take no bytes in the payload, such as Avro's nulls and
/// Protobuf's defaults, take some here, so its limit also bounds the time to decode.
pub(super) struct Output {
    json: Vec<u8>,
    bytes_max: usize,
}

impl Output {
    pub(super) fn for_payload(payload: &[u8]) -> Output {
        let bytes_max = payload.len().saturating_mul(64).saturating_add(1 << 20).min(64 << 20);
        Output { json: Vec::new(), bytes_max }
    }

    pub(super) fn push(&mut self, json: impl AsRef<[u8]>) -> Result<(), Exceeded> {
        if self.json.len() + json.as_ref().len() > self.bytes_max {
            return Err(Exceeded::Output(self.bytes_max));
        }
        self.json.extend_from_slice(json.as_ref());
        Ok(())
    }

    /// Returns the JSON that was pushed since the length was `start`.
    pub(super) fn since(&self, start: usize) -> &str {
        str::from_utf8(&self.json[start..]).expect("only JSON text was written")
    }

    pub(super) fn len(&self) -> usize {
        self.json.len()
    }

    pub(super) fn truncate(&mut self, len: usize) {
        self.json.truncate(len);
    }

    pub(super) fn finish(self) -> String {
        String::from_utf8(self.json).expect("only JSON text was written")
    }
}

impl io::Write for Output {
    fn write(&mut self, json: &[u8]) -> io::Result<usize> {
        self.push(json).map(|()| json.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
