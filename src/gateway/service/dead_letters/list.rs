//! Lists dead letters by partition and offset, a page at a time.

use std::ops::Range;
use std::sync::Arc;

use highwater_broker::redrive::{Filter, Letter, LetterState, Positions};
use highwater_broker::session::Session;
use highwater_env::{BytePermit, Pool, Shutdown};
use highwater_types::{Offset, PartitionIndex};

use super::remaining::Remaining;
use super::scan::{Scan, examine};
use super::{DeadLetterTopic, check_filter, progress};
use crate::error::ApiError;

/// A larger limit is lowered to this.
const LIMIT_MAX: usize = 1000;

/// A page ends after this many bytes, or this fraction (1/n) of its memory pool.
const PAGE_BYTES: usize = 4 << 20;
const POOL_SHARE: usize = 16;

#[derive(Clone, Debug)]
pub struct ListOptions {
    pub filter: Filter,
    pub state: Option<LetterState>,
    pub limit: usize,
    /// From the previous page.
    pub cursor: Option<String>,
}

#[derive(Debug)]
pub struct Page {
    pub dead_letters: Vec<DeadLetter>,
    /// The batches that cannot be read.
    pub skipped: Vec<ApiError>,
    /// `None` on the last page. An earlier one can be short, or even empty.
    pub cursor: Option<String>,
    /// Memory reserved for the records; drop it after them.
    pub memory: BytePermit,
}

#[derive(Debug)]
pub struct DeadLetter {
    /// Of the dead-letter topic.
    pub partition: PartitionIndex,
    /// A pointer has the content of its record, if that is available.
    pub letter: Letter,
    pub state: LetterState,
}

struct Listing<'a> {
    scan: Scan<'a>,
    rules: Arc<(Filter, Positions)>,
    state: Option<LetterState>,
    limit: usize,
    bytes_max: usize,
    page: Page,
}

pub async fn list(
    session: &Session,
    of: &DeadLetterTopic,
    ListOptions { filter, state, limit, cursor }: ListOptions,
    stopping: &Shutdown,
) -> Result<Page, ApiError> {
    check_filter(&filter)?;
    let rules = Arc::new((filter, progress::load(session, of).await?));
    let scan = Scan::new(session, of, stopping);
    let pool = session.memory_pool(Pool::DecodedRequests);
    let mut remaining = scan.offsets().await?;
    // A cursor is part of a URL, so it names only the partition at which to continue.
    if let Some(cursor) = cursor.as_deref().map(Remaining::parse).transpose()? {
        remaining.0.retain(|partition, _| Some(partition) >= cursor.0.keys().next());
        remaining.start_with(&cursor);
    }
    let page = Page {
        dead_letters: Vec::new(),
        skipped: Vec::new(),
        cursor: None,
        memory: pool.empty_permit(),
    };
    let mut listing = Listing {
        scan,
        rules,
        state,
        limit: limit.clamp(1, LIMIT_MAX),
        bytes_max: PAGE_BYTES.min(pool.limit_bytes() / POOL_SHARE),
        page,
    };
    let start = remaining.first();
    while let Some((partition, mut range)) = remaining.first() {
        let read = listing.read(partition, &mut range).await;
        remaining.advance(partition, range.start);
        match read {
            Err(error) if remaining.first() == start => return Err(error),
            Ok(()) if !listing.is_done() => {}
            // The next request reports a failure.
            Ok(()) | Err(_) => break,
        }
    }
    let cursor = remaining.first().and_then(|first| Remaining([first].into()).to_cursor());
    Ok(Page { cursor, ..listing.page })
}

impl Listing<'_> {
    fn is_done(&self) -> bool {
        let Page { dead_letters, skipped, memory, .. } = &self.page;
        dead_letters.len() + skipped.len() >= self.limit
            || memory.bytes() >= self.bytes_max
            || self.scan.is_out_of_time()
    }

    /// Lists a prefix of `range`, and removes it from that.
    async fn read(
        &mut self,
        partition: PartitionIndex,
        range: &mut Range<Offset>,
    ) -> Result<(), ApiError> {
        let read = match self.scan.records(partition, range.clone()).await {
            Ok(read) => read,
            Err(error) => {
                let Some(next_offset) = error.next_offset else { return Err(error) };
                range.start = Offset::new(next_offset);
                self.page.skipped.push(error);
                return Ok(());
            }
        };
        for record in read.records {
            let next_offset = record.offset.plus(1);
            if let Some(letter) = self.scan.letter(record) {
                self.add(partition, letter).await?;
            }
            range.start = next_offset;
            if self.is_done() {
                return Ok(());
            }
        }
        range.start = read.next_offset;
        Ok(())
    }

    async fn add(&mut self, partition: PartitionIndex, mut letter: Letter) -> Result<(), ApiError> {
        if !self.rules.0.may_match(partition, &letter) {
            return Ok(());
        }
        let content = self.scan.resolve(&mut letter).await?;
        let (state, letter) = examine(&self.rules, letter, move |(filter, positions), letter| {
            filter.matches(partition, letter).then(|| positions.state(partition, letter, content))
        })
        .await;
        let Some(state) = state.filter(|state| self.state.is_none_or(|wanted| wanted == *state))
        else {
            return Ok(());
        };
        let bytes = size_of::<DeadLetter>() + letter.group.len() + letter.memory_bytes();
        let memory = &mut self.page.memory;
        if !memory.try_grow(memory.bytes() + bytes + letter.source.topic.len()) {
            return Err(ApiError::no_memory());
        }
        self.page.dead_letters.push(DeadLetter { partition, letter, state });
        Ok(())
    }
}
