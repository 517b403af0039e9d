//! A fetch within a session. It reads the partitions that have changed, and leaves a watch on those
//! that have nothing to read.

use std::sync::Arc;
use std::time::Duration;

use highwater_broker_partitions::partition::{Watch, Watcher};
use highwater_broker_partitions::registry::Lookup;
use highwater_env::Step;
use highwater_log::Isolation;
use highwater_types::{Offset, TopicId};
use smallvec::SmallVec;

use super::sessions::{
    Included, MustSend, PartitionReads, ReadSummary, SessionError, SessionFetch, SessionPartition,
    SessionTopic,
};
use super::{Fetch, FetchError, FetchPartition, Fetched, FetchedPartitions, purgatory_of, read};
use crate::data::DataPlane;

#[derive(Debug)]
pub struct SessionFetched {
    /// 0 if there is no session.
    pub session_id: i32,
    pub partitions: Vec<(SessionPartition, Result<Fetched, FetchError>)>,
}

impl DataPlane {
    /// Fetches the partitions of `session` with the limits of `request`, whose own partitions are
    /// ignored.
    pub fn fetch_in_session(
        self: &Arc<Self>,
        mut session: SessionFetch,
        request: Fetch,
    ) -> Step<Result<SessionFetched, SessionError>> {
        let request = self.build_session_fetch(&session, &request);
        let attempt = self.first_attempt(&request);
        if attempt.is_final(&request) {
            let fetched = self.record_metrics(&request, attempt);
            return Step::Now(self.finish_session(session, &request, fetched));
        }
        let this = Arc::clone(self);
        Step::later(async move {
            let (request, attempt) = this.fetch_delayed(request, attempt, Some(&mut session)).await;
            this.finish_session(session, &request, this.record_metrics(&request, attempt))
        })
    }

    /// Builds a fetch with the given `limits` for the partitions that `session` must read now.
    pub(super) fn build_session_fetch(&self, session: &SessionFetch, limits: &Fetch) -> Fetch {
        let image = self.metadata.image();
        let mut partitions = Vec::with_capacity(session.partitions.len());
        for run in session.partitions.chunk_by(|(a, _), (b, _)| a.topic == b.topic) {
            let topic = match &run[0].0.topic {
                topic if session.filter.as_ref().is_some_and(|filter| !filter.allows(topic)) => {
                    None
                }
                SessionTopic::Name(name) => image.topic(name),
                SessionTopic::Id(id) => image.topic_by_id(*id),
            };
            partitions.extend(run.iter().map(|(session_partition, params)| FetchPartition {
                partition: match topic {
                    Some(topic) => self.partitions.find(topic, session_partition.partition),
                    None => Lookup::Unknown,
                },
                offset: params.offset,
                current_leader_epoch: params.current_leader_epoch,
                last_fetched_epoch: params.last_fetched_epoch,
                bytes_max: usize::try_from(params.bytes_max).unwrap_or(0),
            }));
        }
        let wait = if session.may_wait() { limits.wait } else { Duration::ZERO };
        Fetch { wait, partitions, ..*limits }
    }

    fn finish_session(
        &self,
        session: SessionFetch,
        request: &Fetch,
        fetched: FetchedPartitions,
    ) -> Result<SessionFetched, SessionError> {
        let summaries: SmallVec<[ReadSummary; 8]> = fetched.iter().map(to_read_summary).collect();
        let readings = SessionReads { request, fetched: &fetched };
        let now = self.env.clock.monotonic();
        let random = self.env.random.as_ref();
        let response = session.finish(&self.fetch_sessions, &summaries, &readings, now, random)?;
        let all = session.partitions.into_iter().zip(fetched).enumerate();
        let sent = all.filter(|(position, _)| match &response.included {
            Included::All => true,
            Included::Marked(marks) => marks[*position],
        });
        let partitions =
            sent.map(|(_, ((session_partition, _), result))| (session_partition, result)).collect();
        Ok(SessionFetched { session_id: response.session_id, partitions })
    }
}

/// The partitions of a fetch, and their results.
struct SessionReads<'a> {
    request: &'a Fetch,
    fetched: &'a FetchedPartitions,
}

impl PartitionReads for SessionReads<'_> {
    fn topic_id(&self, index: usize) -> Option<TopicId> {
        self.request.partitions[index].partition.topic().map(|topic| topic.id)
    }

    fn watch_if_idle(&self, index: usize, watcher: &dyn Fn() -> Watcher) -> Option<Watch> {
        let requested = &self.request.partitions[index];
        let fetched = self.fetched[index].as_ref().ok()?;
        let upper_bound = match self.request.isolation {
            Isolation::ReadUncommitted => fetched.high_watermark,
            Isolation::ReadCommitted => fetched.last_stable_offset,
        };
        // A partition whose records were withheld by a byte limit is not idle.
        if requested.offset < upper_bound || fetched.diverging.is_some() {
            return None;
        }
        let watch = purgatory_of(&requested.partition)?.watch(watcher());
        // Register, then check again: a change since the read was not reported to any watcher.
        (!read::has_changed(requested, fetched)).then_some(watch)
    }
}

fn to_read_summary(result: &Result<Fetched, FetchError>) -> ReadSummary {
    match result {
        Ok(fetched) => ReadSummary {
            bytes: fetched.records.len,
            high_watermark: fetched.high_watermark,
            log_start: fetched.log_start,
            must_send: match fetched.diverging {
                Some(_) => MustSend::Diverging,
                None => MustSend::IfNew,
            },
        },
        Err(_) => ReadSummary {
            bytes: 0,
            high_watermark: Offset::NONE,
            log_start: Offset::NONE,
            must_send: MustSend::Error,
        },
    }
}
