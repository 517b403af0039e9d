//! Responses that consist of one list, with an entry for each group or transaction in the request.
//!
//! Memory is reserved before any command is sent to a coordinator. A window of commands is kept in
//! flight, and each result is encoded and dropped as it arrives, so only the encoded response is
//! held. The first entry that would make the response too large, and all later ones, get
//! [`oversized::CODE`].

use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};
use highwater_broker::session::Session;
use highwater_broker::{BoxFuture, ResponsePermit};
use highwater_types::wire::Writer;

use super::{coordinators, oversized};
use crate::codec::Element;
use crate::handler::{Disconnect, Outcome, Response, ResponsePart};

/// The size of one row (a partition) of an entry: in the coordinator's result, and encoded.
pub(crate) const ROW_BYTES: usize = 128;
const ENCODED_ROW_BYTES: usize = 24;

/// The size of an encoded entry, excluding its rows and coordinator state.
const ENCODED_ENTRY_BYTES: usize = 64;

/// The maximum number of commands in flight.
const WINDOW_ENTRIES_MAX: usize = 64;

/// Results in flight may use 1/N of the response pool. A single result may exceed this.
const WINDOW_SHARE: usize = 4;

/// The response is built in chunks of about this size, so that no buffer is copied as it grows.
const CHUNK_BYTES: usize = 64 * 1024;

/// An upper bound on the size of the coordinator's result for one entry.
#[derive(Clone, Copy, Debug)]
pub struct EntrySize {
    /// The coordinator state that the result can include.
    pub(crate) state_bytes: usize,
    /// The rows that the result has regardless of that state.
    pub(crate) rows: usize,
}

impl EntrySize {
    pub(crate) fn result_bytes(self) -> usize {
        self.state_bytes + self.rows * ROW_BYTES
    }
}

/// How one API turns an entry of the request into an entry of the response.
pub trait Entries: Send + 'static {
    /// The API name, for log messages.
    const API: &'static str;
    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: i16;
    type Key: Send + 'static;
    type Entry: Element + Send + 'static;

    fn size(&self, session: &Session, key: &Self::Key) -> EntrySize;
    /// Must queue the command at its coordinator before returning.
    fn send(&self, session: &Session, key: &Self::Key) -> BoxFuture<Self::Entry>;
    /// Builds an entry with the error [`oversized::CODE`].
    fn oversized_entry(&self, key: Self::Key) -> Self::Entry;
}

/// Responds with an entry for each of `keys`, which must be free of duplicates.
pub fn respond<E: Entries>(
    session: &Session,
    version: i16,
    entries: E,
    keys: Vec<E::Key>,
) -> Outcome {
    let unsent: VecDeque<_> =
        keys.into_iter().map(|keys| (entries.size(session, &keys), keys)).collect();
    let window_bytes_max = session.response_memory().limit_bytes() / WINDOW_SHARE;
    let bytes = memory_bytes(session, unsent.iter().map(|(size, _)| *size), window_bytes_max);
    let mut list = ListBuilder {
        session: session.clone(),
        version,
        entries,
        unsent,
        window: VecDeque::new(),
        window_bytes_max,
    };
    coordinators::with_memory(session, bytes, move |memory| {
        list.fill_window();
        // Later requests on the connection must not overtake commands that have not been sent yet.
        if list.unsent.is_empty() {
            Outcome::Later(Box::pin(list.encode(memory)))
        } else {
            Outcome::serial(list.encode(memory))
        }
    })
}

/// The memory for the encoded response plus the results that are in flight at one time.
fn memory_bytes(
    session: &Session,
    sizes: impl Iterator<Item = EntrySize>,
    window_bytes_max: usize,
) -> usize {
    let mut state = 0;
    let mut encoded = 0;
    let mut results = 0;
    let mut largest = 0;
    for size in sizes {
        state += size.state_bytes;
        encoded += ENCODED_ENTRY_BYTES + size.rows * ENCODED_ROW_BYTES;
        results += size.result_bytes();
        largest = size.result_bytes().max(largest);
    }
    encoded
        + state.min(session.coordinator_state_bytes())
        + results.min(window_bytes_max.max(largest))
}

struct ListBuilder<E: Entries> {
    session: Session,
    version: i16,
    entries: E,
    unsent: VecDeque<(EntrySize, E::Key)>,
    window: VecDeque<(EntrySize, E::Key, BoxFuture<E::Entry>)>,
    window_bytes_max: usize,
}

impl<E: Entries> ListBuilder<E> {
    fn fill_window(&mut self) {
        let mut bytes: usize = self.window.iter().map(|(size, ..)| size.result_bytes()).sum();
        while self.window.len() < WINDOW_ENTRIES_MAX
            && let Some((size, key)) = self.unsent.pop_front()
        {
            bytes += size.result_bytes();
            if bytes > self.window_bytes_max && !self.window.is_empty() {
                return self.unsent.push_front((size, key));
            }
            let result = self.entries.send(&self.session, &key);
            self.window.push_back((size, key, result));
        }
    }

    async fn encode(mut self, mut memory: ResponsePermit) -> Result<Response, Disconnect> {
        let version = self.version;
        let flexible = self.version >= E::FLEXIBLE_FROM;
        let mut chunks = Chunks::begin(version, flexible, self.window.len() + self.unsent.len());
        while let Some((_, key, result)) = self.window.pop_front() {
            let entry = result.await;
            // If the size cannot be computed, encoding fails below and reports the cause.
            let len = entry.encoded_len(version);
            if oversized::too_large(&self.session, E::API, chunks.len + len) {
                chunks.put(&self.entries.oversized_entry(key), 0)?;
                break;
            }
            memory.resize(memory.bytes().max(chunks.len + len));
            chunks.put(&entry, len)?;
            drop(entry);
            self.fill_window();
        }
        let outstanding = self.window.into_iter().map(|(_, key, _)| key);
        for key in outstanding.chain(self.unsent.into_iter().map(|(_, key)| key)) {
            chunks.put(&self.entries.oversized_entry(key), 0)?;
        }
        Ok(chunks.finish(flexible).with_permit(memory))
    }
}

struct Chunks {
    version: i16,
    response: Response,
    last: BytesMut,
    len: usize,
}

impl Chunks {
    /// Starts with the throttle time, which only DescribeGroups v0 lacks, and the number of
    /// entries.
    fn begin(version: i16, flexible: bool, entries: usize) -> Self {
        let mut head = Writer::new(ENCODED_ENTRY_BYTES, flexible);
        if flexible || version > 0 {
            head.int32(0);
        }
        head.len(Some(entries));
        Self { version, response: Response::default(), last: head.into_inner(), len: 0 }
    }

    /// Appends an entry of about `len` bytes.
    fn put(&mut self, entry: &impl Element, len: usize) -> Result<(), Disconnect> {
        if self.last.len() + len > CHUNK_BYTES {
            // One extra byte for the trailing tagged fields.
            let full = std::mem::replace(&mut self.last, BytesMut::with_capacity(len + 1));
            self.response.parts.push(ResponsePart::Inline(full));
        }
        self.len += len;
        entry.put(&mut self.last, self.version)
    }

    fn finish(mut self, flexible: bool) -> Response {
        if flexible {
            self.last.put_u8(0);
        }
        self.response.parts.push(ResponsePart::Inline(self.last));
        self.response
    }
}
