//! Reading records, with or without an incremental fetch session (KIP-227).
//!
//! A fetch session is a cached list of partitions. It is unrelated to [`Session`].

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use highwater_log::Isolation;
use highwater_security::acl::{Operation, Resource};
use highwater_types::PartitionIndex;

use crate::fetch_sessions::{
    ReadConditions, SessionError, SessionFetch, SessionPartition, SessionRequest, SessionTopic,
    TopicFilter,
};
use crate::session::{Session, TopicRef};
use crate::{Fetch, FetchError, Fetched, Lookup, Reader, SessionFetched, Step};

/// The parts of a fetch request that apply to all of its partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    pub max_wait: Duration,
    pub min_bytes: usize,
    /// The broker lowers this to `fetch.max.bytes`.
    pub max_bytes: usize,
    pub reader: Reader,
    pub isolation: Isolation,
}

type FetchResult = Result<SessionFetched, SessionError>;

impl Session {
    /// Applies `request` to its fetch session, if it has one, and returns the partitions to read.
    /// `isolation` is `None` if the request has an invalid isolation level.
    pub fn begin_fetch(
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
            owner: self.subject().map(|subject| {
                BuildHasherDefault::<DefaultHasher>::default().hash_one(&subject.identity.principal)
            }),
            acl_version: self.subject().map(|subject| subject.authorizer.acls().version()),
        };
        broker.data_plane.fetch_sessions.begin(request, conditions, self.clock().monotonic())
    }

    /// Reads the partitions that [`Self::begin_fetch`] returned, waiting for data if necessary.
    /// Those that the caller may not read are reported as unknown.
    pub fn fetch(&self, mut partitions: SessionFetch, options: FetchOptions) -> Step<FetchResult> {
        let broker_max_bytes = usize::try_from(self.broker().settings.fetch_max_bytes).unwrap_or(0);
        let bytes_max = options.max_bytes.min(broker_max_bytes).min(self.fetch_bytes_max());
        let limits = Fetch {
            wait: options.max_wait,
            bytes_min: options.min_bytes.min(bytes_max),
            bytes_max,
            reader: options.reader,
            isolation: options.isolation,
            partitions: Vec::new(),
        };
        if self.subject().is_some() {
            let readable = Readable { session: self.clone(), reader: options.reader };
            partitions.filter = Some(Box::new(readable));
        }
        self.confirm_resets(self.fetch_within_quota(partitions, limits))
    }

    /// Whether the caller may fetch from `topic`. A replica needs no right on the topic.
    pub fn may_fetch(&self, reader: Reader, topic: &SessionTopic) -> bool {
        let (needs_topic, needs_cluster) = self.rights_to_fetch(reader, topic);
        (!needs_topic || self.allows_topic(Operation::Read, topic.into()))
            && (!needs_cluster || self.allows(Operation::ClusterAction, Resource::CLUSTER))
    }

    /// Whether a fetch needs Read on the topic, and whether it needs ClusterAction.
    fn rights_to_fetch(&self, reader: Reader, topic: &SessionTopic) -> (bool, bool) {
        match reader {
            Reader::Consumer => (true, false),
            Reader::Replica => (false, true),
            Reader::Mirror => {
                let lookup = self.find(topic.into(), PartitionIndex::new(0));
                let is_delayed =
                    lookup.topic().is_some_and(|topic| topic.policy().delivery.delay_ms() > 0);
                (true, is_delayed)
            }
        }
    }

    /// Whether a fetch would find `partition`.
    pub fn exists_for_read(&self, reader: Reader, partition: &SessionPartition) -> bool {
        self.may_fetch(reader, &partition.topic)
            && !matches!(self.find_for_read(partition), Lookup::Unknown)
    }

    fn find_for_read(&self, partition: &SessionPartition) -> Lookup {
        self.find((&partition.topic).into(), partition.partition)
    }

    /// Delays a result that would move a consumer until the leadership is confirmed.
    fn confirm_resets(&self, fetch: Step<FetchResult>) -> Step<FetchResult> {
        if !self.broker().persistence.can_be_deposed() {
            return fetch;
        }
        let session = self.clone();
        match fetch.map(move |fetched| session.confirm_if_reset(fetched)) {
            Step::Now(step) => step,
            pending => Step::later(async move { pending.finish().await.finish().await }),
        }
    }

    fn confirm_if_reset(&self, mut fetched: FetchResult) -> Step<FetchResult> {
        let has_reset =
            fetched.iter().flat_map(|topic| &topic.partitions).any(|(_, result)| is_reset(result));
        let Some(confirmed) = has_reset.then(|| self.confirm_leadership()).flatten() else {
            return Step::Now(fetched);
        };
        Step::later(async move {
            if confirmed.await.is_err() {
                let results = fetched.iter_mut().flat_map(|topic| &mut topic.partitions);
                results.for_each(|(_, result)| *result = Err(FetchError::NotLeader));
            }
            fetched
        })
    }
}

/// Checks the caller's rights whenever a fetch resolves its partitions, which it does again if
/// more partitions of its fetch session get data while it waits.
#[derive(Debug)]
struct Readable {
    session: Session,
    reader: Reader,
}

impl TopicFilter for Readable {
    fn allows(&self, topic: &SessionTopic) -> bool {
        let Self { session, reader } = self;
        let (needs_topic, needs_cluster) = session.rights_to_fetch(*reader, topic);
        (!needs_topic || session.authorize_topic(Operation::Read, topic.into()).is_ok())
            && (!needs_cluster
                || session.authorize(Operation::ClusterAction, Resource::CLUSTER).is_ok())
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

fn is_reset(result: &Result<Fetched, FetchError>) -> bool {
    matches!(result, Err(FetchError::OutOfRange) | Ok(Fetched { diverging: Some(_), .. }))
}
