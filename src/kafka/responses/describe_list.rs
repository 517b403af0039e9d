//! Responses that consist of one list, with an entry for each group or transaction in the request.
//!
//! Memory is reserved before any command is sent to a coordinator. A window of commands is kept in
//! flight, and each result is encoded and dropped as it arrives, so only the encoded response is
//! held. The first entry that would make the response too large, and all later ones, get
//! [`oversized::CODE`].

use std::collections::VecDeque;

use bytes::{BufMut, BytesMut};
use kafka_protocol::protocol::Encodable;

use super::{coordinators, oversized};
use crate::broker::session::Session;
use crate::broker::{AnswerPermit, BoxFuture};
use crate::kafka::codec::newer_versions::Element;
use crate::kafka::handler::{Disconnect, Outcome, Response, ResponsePart};
use crate::types::wire::Writer;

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
const PIECE_BYTES: usize = 64 * 1024;

/// An upper bound on the size of the coordinator's result for one entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EntrySize {
    /// The coordinator state that the result can include.
    pub(crate) state_bytes: usize,
    /// The rows that the result has regardless of that state.
    pub(crate) rows: usize,
}

impl EntrySize {
    pub(crate) fn reply_bytes(self) -> usize {
        self.state_bytes + self.rows * ROW_BYTES
    }
}

/// How one API turns an entry of the request into an entry of the response.
pub(crate) trait Entries: Send + 'static {
    /// The API name, for log messages.
    const API: &'static str;
    /// The first version with compact lengths and tagged fields.
    const FLEXIBLE_FROM: i16;
    type Asked: Send + 'static;
    type Entry: Encodable + Send + 'static;

    fn size(&self, session: &Session, asked: &Self::Asked) -> EntrySize;
    /// Must queue the command at its coordinator before returning.
    fn ask(&self, session: &Session, asked: &Self::Asked) -> BoxFuture<Self::Entry>;
    /// Builds an entry with the error [`oversized::CODE`].
    fn refuse(&self, asked: Self::Asked) -> Self::Entry;
}

/// Responds with an entry for each of `keys`, which must be free of duplicates.
pub(crate) fn respond<E: Entries>(
    session: &Session,
    version: i16,
    entries: E,
    asked: Vec<E::Asked>,
) -> Outcome {
    let sized = |asked| (entries.size(session, &asked), asked);
    let unasked: VecDeque<_> = asked.into_iter().map(sized).collect();
    let window_bytes_max = session.response_memory().limit_bytes() / WINDOW_SHARE;
    let bytes = memory_bytes(session, unasked.iter().map(|(size, _)| *size), window_bytes_max);
    let mut list = List {
        session: session.clone(),
        version,
        entries,
        unasked,
        window: VecDeque::new(),
        window_bytes_max,
    };
    coordinators::with_memory(session, bytes, move |memory| {
        list.fill_window();
        // Later requests on the connection must not overtake commands that have not been sent yet.
        if list.unasked.is_empty() {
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
    let (mut state, mut encoded, mut replies, mut largest) = (0, 0, 0, 0);
    for size in sizes {
        state += size.state_bytes;
        encoded += ENCODED_ENTRY_BYTES + size.rows * ENCODED_ROW_BYTES;
        replies += size.reply_bytes();
        largest = size.reply_bytes().max(largest);
    }
    encoded
        + state.min(session.coordinator_state_bytes())
        + replies.min(window_bytes_max.max(largest))
}

struct List<E: Entries> {
    session: Session,
    version: i16,
    entries: E,
    unasked: VecDeque<(EntrySize, E::Asked)>,
    window: VecDeque<(EntrySize, E::Asked, BoxFuture<E::Entry>)>,
    window_bytes_max: usize,
}

impl<E: Entries> List<E> {
    fn fill_window(&mut self) {
        let mut bytes: usize = self.window.iter().map(|(size, ..)| size.reply_bytes()).sum();
        while self.window.len() < WINDOW_ENTRIES_MAX
            && let Some((size, asked)) = self.unasked.pop_front()
        {
            bytes += size.reply_bytes();
            if bytes > self.window_bytes_max && !self.window.is_empty() {
                return self.unasked.push_front((size, asked));
            }
            let reply = self.entries.ask(&self.session, &asked);
            self.window.push_back((size, asked, reply));
        }
    }

    async fn encode(mut self, mut memory: AnswerPermit) -> Result<Response, Disconnect> {
        let (version, flexible) = (self.version, self.version >= E::FLEXIBLE_FROM);
        let mut pieces = Pieces::begin(version, flexible, self.window.len() + self.unasked.len());
        while let Some((_, asked, reply)) = self.window.pop_front() {
            let entry = reply.await;
            // If the size cannot be computed, encoding fails below and reports the cause.
            let len = entry.compute_size(version).unwrap_or(0);
            if oversized::refuses(&self.session, E::API, pieces.len + len) {
                pieces.put(&self.entries.refuse(asked), 0)?;
                break;
            }
            memory.resize(memory.bytes().max(pieces.len + len));
            pieces.put(&entry, len)?;
            drop(entry);
            self.fill_window();
        }
        let outstanding = self.window.into_iter().map(|(_, asked, _)| asked);
        for asked in outstanding.chain(self.unasked.into_iter().map(|(_, asked)| asked)) {
            pieces.put(&self.entries.refuse(asked), 0)?;
        }
        Ok(pieces.finish(flexible).covered_by(memory))
    }
}

/// A partly encoded response.
struct Pieces {
    version: i16,
    response: Response,
    last: BytesMut,
    len: usize,
}

impl Pieces {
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
        if self.last.len() + len > PIECE_BYTES {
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
