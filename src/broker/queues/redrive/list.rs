//! Lists dead letters by partition and offset, a page at a time.

use std::ops::Range;
use std::sync::Arc;

use highwater_types::{Offset, PartitionIndex};

use super::positions::{Positions, Remaining};
use super::scan::{Scan, examine};
use super::{Access, DeadLetterTopic, Filter, Letter, LetterState};

#[derive(Clone, Debug)]
pub struct ListOptions {
    pub filter: Filter,
    pub state: Option<LetterState>,
    pub limit: usize,
    /// From the previous page.
    pub cursor: Option<String>,
}

#[derive(Debug)]
pub struct Page<E> {
    pub dead_letters: Vec<DeadLetter>,
    /// The batches that cannot be read.
    pub skipped: Vec<E>,
    /// `None` on the last page. An earlier one can be short, or even empty.
    pub cursor: Option<String>,
    /// What has ended the page early. The next one fails with it.
    pub error: Option<E>,
}

#[derive(Debug)]
pub struct DeadLetter {
    /// Of the dead-letter topic.
    pub partition: PartitionIndex,
    /// A pointer has the content of its record, if that is available.
    pub letter: Letter,
    pub state: LetterState,
}

struct Listing<'a, A: Access> {
    scan: Scan<'a, A>,
    rules: Arc<(Filter, Positions)>,
    state: Option<LetterState>,
    limit: usize,
    bytes_left: usize,
    page: Page<A::Error>,
}

/// The page also ends with the dead letter that reaches `bytes_max` of memory.
pub async fn list<A: Access>(
    access: &mut A,
    of: &DeadLetterTopic,
    ListOptions { filter, state, limit, cursor }: ListOptions,
    bytes_max: usize,
) -> Result<Page<A::Error>, A::Error> {
    let mut scan = Scan::new(access, of);
    let rules = Arc::new((filter, scan.positions().await?));
    let mut remaining = scan.offsets().await?;
    // A cursor is part of a URL, so it names only the partition at which to continue.
    if let Some(cursor) = cursor.as_deref().map(Remaining::parse).transpose()? {
        remaining.0.retain(|partition, _| Some(partition) >= cursor.0.keys().next());
        remaining.start_with(&cursor);
    }
    let page = Page { dead_letters: Vec::new(), skipped: Vec::new(), cursor: None, error: None };
    let mut listing = Listing { scan, rules, state, limit, bytes_left: bytes_max, page };
    let start = remaining.first();
    while let Some((partition, mut range)) = remaining.first() {
        let read = listing.read(partition, &mut range).await;
        remaining.advance(partition, range.start);
        match read {
            Err(error) if remaining.first() == start => return Err(error),
            read => listing.page.error = read.err(),
        }
        if listing.is_done() {
            break;
        }
    }
    let cursor = remaining.first().and_then(|first| Remaining([first].into()).to_cursor());
    Ok(Page { cursor, ..listing.page })
}

impl DeadLetter {
    pub fn memory_bytes(&self) -> usize {
        let Letter { group, source, .. } = &self.letter;
        size_of::<Self>() + group.len() + source.topic.len() + self.letter.memory_bytes()
    }
}

impl<A: Access> Listing<'_, A> {
    fn is_done(&self) -> bool {
        let Page { dead_letters, skipped, error, .. } = &self.page;
        dead_letters.len() + skipped.len() >= self.limit
            || self.bytes_left == 0
            || error.is_some()
            || self.scan.access.is_out_of_time()
    }

    /// Lists a prefix of `range`, and removes it from that.
    async fn read(
        &mut self,
        partition: PartitionIndex,
        range: &mut Range<Offset>,
    ) -> Result<(), A::Error> {
        let read = match self.scan.records(partition, range.clone()).await {
            Ok(read) => read,
            Err(error) => {
                let Some(next_offset) = A::offset_after(&error) else { return Err(error) };
                range.start = next_offset;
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

    async fn add(&mut self, partition: PartitionIndex, mut letter: Letter) -> Result<(), A::Error> {
        if !self.rules.0.may_match(partition, &letter) {
            return Ok(());
        }
        let content = self.scan.resolve(&mut letter).await?;
        let (state, letter) = examine(&self.rules, letter, move |(filter, positions), letter| {
            filter.matches(partition, letter).then(|| positions.state(partition, letter, content))
        })
        .await;
        if let Some(state) = state
            && self.state.is_none_or(|wanted| wanted == state)
        {
            let listed = DeadLetter { partition, letter, state };
            self.bytes_left = self.bytes_left.saturating_sub(listed.memory_bytes());
            self.page.dead_letters.push(listed);
        }
        Ok(())
    }
}
