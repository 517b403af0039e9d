//! Reading records, with or without an incremental fetch session (KIP-227).
//!
//! A fetch session is a cached list of partitions. It is unrelated to [`Session`].

use std::time::Duration;

use super::{Session, TopicRef};
use crate::broker::fetch_sessions::{
    ReadConditions, SessionError, SessionFetch, SessionPartition, SessionRequest, SessionTopic,
};
use crate::broker::{Fetch, Lookup, Reader, SessionFetched, Step};
use crate::log::Isolation;

/// The parts of a fetch request that apply to all of its partitions.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FetchOptions {
    pub(crate) max_wait: Duration,
    pub(crate) min_bytes: usize,
    /// The broker lowers this to `fetch.max.bytes`.
    pub(crate) max_bytes: usize,
    pub(crate) reader: Reader,
    pub(crate) isolation: Isolation,
}

impl Session {
    /// Applies `request` to its fetch session, if it has one, and returns the partitions to read.
    /// `isolation` is `None` if the request has an invalid isolation level.
    pub(crate) fn begin_fetch(
        &self,
        request: SessionRequest,
        reader: Reader,
        isolation: Option<Isolation>,
    ) -> Result<SessionFetch, SessionError> {
        let broker = self.broker();
        let directories = broker.partitions.directories().iter();
        let conditions = ReadConditions {
            isolation,
            reader: Some(reader),
            offline_directories: directories.filter(|directory| directory.is_offline()).count(),
        };
        broker.fetch_sessions.begin_with_conditions(request, conditions, self.clock().monotonic())
    }

    /// Reads the partitions that [`Self::begin_fetch`] returned, waiting for data if necessary.
    pub(crate) fn fetch(
        &self,
        partitions: SessionFetch,
        options: FetchOptions,
    ) -> Step<Result<SessionFetched, SessionError>> {
        let broker_max_bytes = usize::try_from(self.broker().settings.fetch_max_bytes).unwrap_or(0);
        let bytes_max = options.max_bytes.min(broker_max_bytes);
        let limits = Fetch {
            wait: options.max_wait,
            bytes_min: options.min_bytes.min(bytes_max),
            bytes_max,
            reader: options.reader,
            isolation: options.isolation,
            partitions: Vec::new(),
        };
        self.broker().fetch_in_session(partitions, limits)
    }

    /// Whether a fetch would find `partition`.
    pub(crate) fn exists_for_read(&self, partition: &SessionPartition) -> bool {
        !matches!(self.find_for_read(partition), Lookup::Unknown)
    }

    /// Whether a storage error on `partition` was caused by corrupt data rather than by I/O.
    pub(crate) fn read_failed_on_corruption(&self, partition: &SessionPartition) -> bool {
        match self.find_for_read(partition) {
            Lookup::Open(open) => open.read_failed_on_corruption(),
            Lookup::Closed(_) | Lookup::Unknown => false,
        }
    }

    fn find_for_read(&self, partition: &SessionPartition) -> Lookup {
        self.find((&partition.topic).into(), partition.partition)
    }
}

impl<'a> From<&'a SessionTopic> for TopicRef<'a> {
    fn from(topic: &'a SessionTopic) -> Self {
        match topic {
            SessionTopic::Name(name) => Self::Name(name),
            SessionTopic::Id(id) => Self::Id(*id),
        }
    }
}
