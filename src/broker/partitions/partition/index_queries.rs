//! Work that needs the index of a schedule partition, which only its scheduler may use.
//!
//! The scheduler runs the queries one at a time, each once the index has everything that was
//! appended before it, also by an earlier query. A query can thus check and append atomically.

use std::collections::VecDeque;
use std::fmt;

use highwater_log::schedule::ScheduleIndex;
use highwater_types::Offset;
use tokio::sync::oneshot;

use super::Partition;

/// Holds one query for each waiting request.
#[derive(Default)]
pub(super) struct IndexQueries {
    waiting: VecDeque<Box<dyn Query>>,
    /// The index must have replayed this much before the first one runs.
    needed_end: Option<Offset>,
}

trait Query: Send + Sync {
    fn is_abandoned(&self) -> bool;
    fn run(self: Box<Self>, index: &ScheduleIndex);
}

struct Call<F, T> {
    query: F,
    reply: oneshot::Sender<T>,
}

impl Partition {
    /// Runs `query` on the blocking pool. The future never completes while the scheduler fails, and
    /// dropping it withdraws a query that has not begun.
    pub fn query_schedule_index<T: Send + 'static>(
        &self,
        query: impl FnOnce(&ScheduleIndex) -> T + Send + Sync + 'static,
    ) -> oneshot::Receiver<T> {
        let (reply, response) = oneshot::channel();
        self.change_queries(|queries| {
            queries.waiting.retain(|query| !query.is_abandoned());
            queries.waiting.push_back(Box::new(Call { query, reply }));
            if queries.waiting.len() == 1 {
                queries.needed_end = None;
            }
        });
        self.purgatory().wake_all();
        response
    }

    /// Runs the first query if the index is ready for it, and returns true if so. Blocks.
    pub fn run_index_query(&self, index: &ScheduleIndex) -> bool {
        if !self.has_index_queries() {
            return false;
        }
        let log_end = self.view().log_end;
        let ready = self.change_queries(|queries| {
            if !index.has_replayed(*queries.needed_end.get_or_insert(log_end)) {
                return None;
            }
            queries.needed_end = None;
            queries.waiting.pop_front()
        });
        let Some(query) = ready else { return false };
        if !query.is_abandoned() {
            query.run(index);
            self.files_were_read();
        }
        true
    }

    /// Fails the waiting queries, because the partition has no scheduler any more.
    pub fn drop_index_queries(&self) {
        drop(self.change_queries(std::mem::take));
    }
}

impl IndexQueries {
    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}

impl<F: FnOnce(&ScheduleIndex) -> T + Send + Sync, T: Send> Query for Call<F, T> {
    fn is_abandoned(&self) -> bool {
        self.reply.is_closed()
    }

    fn run(self: Box<Self>, index: &ScheduleIndex) {
        // The caller may have timed out meanwhile.
        let _ = self.reply.send((self.query)(index));
    }
}

impl fmt::Debug for IndexQueries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} index queries", self.waiting.len())
    }
}
