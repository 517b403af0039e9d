//! Producer ids and transactions.
//!
//! For a Kafka client, an operation that returns a future has queued its command at the transaction
//! coordinator before it returns, so its requests take effect in order.

use std::convert::identity;
use std::future::ready;

use highwater_coordinator::forwarding::listings::{ListTransactions, ListedTransaction};
use highwater_coordinator::runtime::CallError;
use highwater_coordinator::transactions::{
    End, InitProducer, Partitions, TransactionCommand, TransactionDescription, TransactionError,
    TransactionShard, TransactionState, TwoPhase, requests,
};
use highwater_coordinator::{Request, TransactionalId};
use highwater_log::ActiveProducer;
use highwater_observe::error;
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_types::{
    PartitionIndex, ProducerEpoch, ProducerIdAndEpoch, TopicName, TopicPartition,
    TransactionVersion,
};

use super::{Denied, LeaderError, MetadataView, Session, TopicRef};
use crate::topics::is_internal;
use crate::{
    BoxFuture, CONSUMER_OFFSETS, CoordinatorError, DescribeProducersError, Step, WriteMarker,
    WriteMarkerError,
};

pub type TransactionRequestResult<T> = Result<T, TransactionRequestError>;

type MarkerResults = Vec<Vec<Result<(), WriteMarkerError>>>;

/// Why a request about a transaction or a producer id failed.
#[derive(Debug)]
pub enum TransactionRequestError {
    /// `__transaction_state` does not exist yet. As in Kafka, the client must find its coordinator
    /// first, which creates the topic.
    NotCoordinator,
    /// The coordinator did not respond.
    Unavailable(CoordinatorError),
    Rejected(TransactionError),
    /// `KeepPreparedTxn` without `transaction.two.phase.commit.enable`.
    KeepingUnsupported,
    Denied(Denied),
}

/// Who wants to add a partition to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnRequester {
    Client,
    /// A partition leader, on behalf of a producer (KIP-890).
    Broker,
}

/// Why a partition cannot be added to a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TxnPartitionError {
    InternalTopic,
    Denied,
    UnknownPartition,
}

/// A partition that the caller may add to a transaction. Only
/// [`MetadataView::partition_for_transaction`] creates one, so its checks cannot be skipped.
#[derive(Debug)]
pub struct TxnPartition(TopicPartition);

/// Partitions to add to, or to verify in, a producer's transaction.
#[derive(Debug)]
pub struct TxnPartitions {
    pub id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    pub partitions: Vec<TxnPartition>,
    pub requester: TxnRequester,
}

impl TxnPartitions {
    fn into_command(self) -> Partitions {
        let Self { id, producer, partitions, requester } = self;
        let version = match requester {
            TxnRequester::Client => TransactionVersion::V1,
            TxnRequester::Broker => TransactionVersion::V2,
        };
        let partitions = partitions.into_iter().map(|partition| partition.0).collect();
        Partitions { id, producer, partitions, version }
    }
}

impl MetadataView {
    /// Finds a partition in order to write to it in a transaction. Clients may not add partitions
    /// of internal topics.
    pub fn partition_for_transaction(
        &self,
        topic: &str,
        partition: PartitionIndex,
        requester: TxnRequester,
    ) -> Result<TxnPartition, TxnPartitionError> {
        if requester == TxnRequester::Client && is_internal(topic) {
            return Err(TxnPartitionError::InternalTopic);
        }
        let found = match requester {
            TxnRequester::Client => self.topic_for(Operation::Write, TopicRef::Name(topic)),
            TxnRequester::Broker => Ok(self.topic(TopicRef::Name(topic))),
        };
        found
            .map_err(|_| TxnPartitionError::Denied)?
            .filter(|topic| topic.partition(partition).is_some())
            .map(|topic| TxnPartition(TopicPartition { topic: topic.name.clone(), partition }))
            .ok_or(TxnPartitionError::UnknownPartition)
    }
}

impl Session {
    /// Makes a transaction coordinator available, creating `__transaction_state` on first use.
    pub fn find_transaction_coordinator(&self) -> Step<Result<(), CoordinatorError>> {
        self.broker().coordinators.ensure_transaction_topic()
    }

    /// Checks the right to get a producer id, with or without a transactional id.
    pub fn authorize_producer(&self, transactional_id: Option<&str>) -> Result<(), Denied> {
        let may_write_somewhere = || {
            self.subject().is_none_or(|subject| {
                let policy = &subject.authorizer.policy;
                let acls = subject.authorizer.acls();
                policy.allows_some(&acls, &subject.identity, Operation::Write, ResourceType::Topic)
            })
        };
        match transactional_id {
            Some(id) => self.authorize(Operation::Write, Resource::transactional_id(id)),
            None if may_write_somewhere() => Ok(()),
            None => self.authorize(Operation::IdempotentWrite, Resource::CLUSTER),
        }
    }

    /// Checks the right to add partitions to the transaction of `id`.
    pub fn authorize_txn(&self, id: &str, requester: TxnRequester) -> Result<(), Denied> {
        match requester {
            TxnRequester::Client => self.authorize_producer(Some(id)),
            TxnRequester::Broker => self.authorize(Operation::ClusterAction, Resource::CLUSTER),
        }
    }

    /// Allocates a producer id, with epoch 0, for a producer without a transactional id.
    pub fn init_idempotent_producer(&self) -> Step<TransactionRequestResult<ProducerIdAndEpoch>> {
        if let Err(denied) = self.authorize_producer(None) {
            return Step::Now(Err(denied.into()));
        }
        self.broker().coordinators.next_producer_id().map(|id| {
            let id = id.map_err(|error| {
    error!(%error, "failed to allocate a block of producer ids; the producer must retry");
    TransactionError::NotAvailable
})?;
            Ok(ProducerIdAndEpoch { id, epoch: ProducerEpoch::new(0) })
        })
    }

    /// Allocates or bumps the producer id and epoch of a transactional id.
    pub fn init_transactional_producer(
        &self,
        init: InitProducer,
    ) -> Step<TransactionRequestResult<ProducerIdAndEpoch>> {
        if let Err(error) = self.check_two_phase(init.id.as_str(), init.two_phase) {
            return Step::Now(Err(error));
        }
        if let Err(denied) = self.authorize_producer(Some(init.id.as_str())) {
            return Step::Now(Err(denied.into()));
        }
        let has_producer_id = self.broker().coordinators.has_producer_id();
        let id = init.id.clone();
        let result = self.send(&id, requests::InitProducer(init), identity);
        if has_producer_id {
            return Step::Later(result);
        }
        // The request may take effect only after a block of producer ids has been reserved.
        Step::serial(async move { Step::Now(result.await) })
    }

    pub fn add_partitions_to_txn(
        &self,
        partitions: TxnPartitions,
    ) -> BoxFuture<TransactionRequestResult<()>> {
        let id = partitions.id.clone();
        self.send(&id, requests::AddPartitions(partitions.into_command()), identity)
    }

    /// Checks for each partition that it is part of the transaction (KIP-890).
    pub fn verify_txn_partitions(
        &self,
        partitions: TxnPartitions,
    ) -> BoxFuture<TransactionRequestResult<Vec<Result<(), TransactionError>>>> {
        let id = partitions.id.clone();
        self.send(&id, requests::VerifyPartitions(partitions.into_command()), Ok)
    }

    /// Adds the partition of `__consumer_offsets` that stores `group` to a transaction. If the
    /// topic does not exist it is created first, because the partition depends on its partition
    /// count.
    pub fn add_offsets_to_txn(
        &self,
        id: TransactionalId,
        producer: ProducerIdAndEpoch,
        group: &str,
    ) -> Step<TransactionRequestResult<()>> {
        let on_group = |()| self.authorize(Operation::Read, Resource::group(group));
        if let Err(denied) = self.authorize_producer(Some(id.as_str())).and_then(on_group) {
            return Step::Now(Err(denied.into()));
        }
        if self.broker().coordinators.group_shard(group).is_some() {
            return self.add_offsets_partition(id, producer, group);
        }
        let session = self.clone();
        let group = group.to_owned();
        Step::serial(async move {
            match session.find_group_coordinator().finish().await {
                Ok(()) => session.add_offsets_partition(id, producer, &group),
                Err(error) => Step::Now(Err(TransactionRequestError::Unavailable(error))),
            }
        })
    }

    /// Commits or aborts a transaction, and returns the producer id and epoch for the next one.
    pub fn end_txn(&self, end: End) -> BoxFuture<TransactionRequestResult<ProducerIdAndEpoch>> {
        let id = end.id.clone();
        self.send(&id, requests::End(end), identity)
    }

    /// Omits the topics that the caller may not describe.
    pub fn describe_transaction(
        &self,
        id: &str,
    ) -> BoxFuture<TransactionRequestResult<TransactionDescription>> {
        let id = TransactionalId::new(id);
        let described = self.send(&id, requests::Describe(id.clone()), identity);
        let session = self.clone();
        Box::pin(async move {
            let mut described = described.await?;
            described.partitions.retain(|partition| {
                session.allows(Operation::Describe, Resource::topic(partition.topic.as_str()))
            });
            Ok(described)
        })
    }

    /// Folds `visit` over the transactional ids of all brokers that the caller may describe, on the
    /// blocking pool.
    pub async fn fold_transactions<A: Send + 'static>(
        &self,
        listing: ListTransactions,
        initial: A,
        visit: impl Fn(&mut A, ListedTransaction) + Send + Sync + 'static,
    ) -> Result<A, CallError> {
        let session = self.clone();
        let visit = move |folded: &mut A, listed: ListedTransaction| {
            if session.allows(Operation::Describe, Resource::transactional_id(&listed.id)) {
                visit(folded, listed);
            }
        };
        self.broker().coordinators.fold_rows(listing, initial, visit).await
    }

    /// An estimated upper bound on the memory of a transaction, for sizing a response.
    pub fn transaction_state_bytes(&self, id: &str) -> usize {
        self.broker().coordinators.state_bytes_of::<TransactionShard>(id)
    }

    /// Writes transaction markers without involving the coordinator. Returns one result for each
    /// partition of each marker.
    pub fn write_txn_markers(
        &self,
        markers: Vec<WriteMarker>,
    ) -> Result<BoxFuture<MarkerResults>, Denied> {
        if !self.allows(Operation::Alter, Resource::CLUSTER) {
            self.authorize(Operation::ClusterAction, Resource::CLUSTER)?;
        }
        let entries = markers.iter().flat_map(|WriteMarker { marker, partitions }| {
            partitions.iter().map(move |partition| {
                format!("{:?} of {} in {partition}", marker.outcome, marker.producer)
            })
        });
        let details = super::audit::list_partitions(entries);
        let count = format!("{} markers", markers.len());
        self.audit_with("asked to write transaction markers", count, details);
        Ok(self.broker().coordinators.write_transaction_markers(markers))
    }

    /// The producer state of a partition. Blocks if the log must be opened.
    pub fn describe_producers(
        &self,
        topic: &str,
        partition: PartitionIndex,
    ) -> Result<Vec<ActiveProducer>, LeaderError<DescribeProducersError>> {
        self.authorize(Operation::Read, Resource::topic(topic)).map_err(LeaderError::Denied)?;
        let lookup = self.find(TopicRef::Name(topic), partition);
        if lookup.lacks_leader() {
            return Err(LeaderError::NotLeader);
        }
        self.broker().coordinators.describe_producers(lookup).map_err(|error| {
            let has_moved = self.find(TopicRef::Name(topic), partition).lacks_leader();
            if has_moved { LeaderError::NotLeader } else { LeaderError::Failed(error) }
        })
    }

    fn add_offsets_partition(
        &self,
        id: TransactionalId,
        producer: ProducerIdAndEpoch,
        group: &str,
    ) -> Step<TransactionRequestResult<()>> {
        let Some(partition) = self.broker().coordinators.group_shard(group) else {
            return Step::Now(Err(TransactionError::NotAvailable.into()));
        };
        let topic = TopicName::new(CONSUMER_OFFSETS).expect("the name is a valid topic name");
        Step::Later(self.add_partitions_to_txn(TxnPartitions {
            id,
            producer,
            partitions: vec![TxnPartition(TopicPartition { topic, partition })],
            requester: TxnRequester::Client,
        }))
    }

    fn authorize_txn_command(&self, id: &str, command: &TransactionCommand) -> Result<(), Denied> {
        let requester = match command {
            TransactionCommand::Describe(_) => {
                return self.authorize(Operation::Describe, Resource::transactional_id(id));
            }
            TransactionCommand::InitProducer(_) | TransactionCommand::End(_) => {
                TxnRequester::Client
            }
            TransactionCommand::AddPartitions(request)
                if request.version == TransactionVersion::V1 =>
            {
                TxnRequester::Client
            }
            _ => TxnRequester::Broker,
        };
        self.authorize_txn(id, requester)
    }

    /// Routes `request` to the coordinator of `id`. `to_result` finds the error in its response.
    fn send<R: Request<TransactionCommand>, T: Send + 'static>(
        &self,
        id: &TransactionalId,
        request: R,
        to_result: fn(R::Response) -> Result<T, TransactionError>,
    ) -> BoxFuture<TransactionRequestResult<T>> {
        let command = request.into();
        if let Err(denied) = self.authorize_txn_command(id.as_str(), &command) {
            return Box::pin(ready(Err(denied.into())));
        }
        if id.as_str().is_empty() {
            return Box::pin(ready(Err(TransactionError::InvalidRequest.into())));
        }
        if self.broker().coordinators.transaction_shard(id.as_str()).is_none() {
            return Box::pin(ready(Err(TransactionRequestError::NotCoordinator)));
        }
        let coordinators = &self.broker().coordinators;
        let reply = coordinators.call_with::<TransactionShard>(self.reach(), id.as_str(), command);
        Box::pin(async move {
            let reply = reply.await.map_err(TransactionRequestError::Unavailable)?;
            Ok(to_result(R::response(reply))?)
        })
    }
}

impl From<Denied> for TransactionRequestError {
    fn from(denied: Denied) -> Self {
        Self::Denied(denied)
    }
}

impl From<TransactionError> for TransactionRequestError {
    fn from(error: TransactionError) -> Self {
        Self::Rejected(error)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct InitializedProducer {
    pub producer: ProducerIdAndEpoch,
    /// The id and epoch under which the kept transaction was written, if there is one.
    pub ongoing: Option<ProducerIdAndEpoch>,
}

impl From<ProducerIdAndEpoch> for InitializedProducer {
    fn from(producer: ProducerIdAndEpoch) -> Self {
        Self { producer, ongoing: None }
    }
}

/// InitProducerId with the options of two-phase commit (KIP-939).
impl Session {
    /// Whether the API versions that Kafka has not declared stable are served.
    pub fn serves_unstable_versions(&self) -> bool {
        self.broker().settings.serves_unstable_versions()
    }

    /// Like [`Self::init_transactional_producer`], and also returns the transaction that is kept.
    pub fn init_two_phase_producer(
        &self,
        init: InitProducer,
    ) -> Step<TransactionRequestResult<InitializedProducer>> {
        let id = init.id.clone();
        let keeps_prepared = init.two_phase.keeps_prepared;
        let step = self.init_transactional_producer(init);
        if !keeps_prepared {
            return step.map(|result| result.map(Into::into));
        }
        let session = self.clone();
        Step::serial(async move {
            Step::Now(match step.finish().await {
                Ok(producer) => session.with_ongoing(id, producer).await,
                Err(error) => Err(error),
            })
        })
    }

    /// The order of the checks and their errors are Kafka's.
    fn check_two_phase(&self, id: &str, options: TwoPhase) -> TransactionRequestResult<()> {
        if options == TwoPhase::default() {
            return Ok(());
        }
        self.authorize_producer(Some(id))?;
        if options.is_enabled {
            self.authorize(Operation::TwoPhaseCommit, Resource::transactional_id(id))?;
        }
        // An empty id is rejected later, as an invalid request.
        if id.is_empty() || self.broker().settings.allows_two_phase_commit() {
            return Ok(());
        }
        Err(match options.is_enabled {
            true => Denied(ResourceType::TransactionalId).into(),
            false => TransactionRequestError::KeepingUnsupported,
        })
    }

    /// Looks up the transaction that `producer` has just kept. Nobody else knows that identity yet,
    /// so whatever changes the transaction in between also fences `producer`.
    async fn with_ongoing(
        &self,
        id: TransactionalId,
        producer: ProducerIdAndEpoch,
    ) -> TransactionRequestResult<InitializedProducer> {
        let describe = TransactionCommand::Describe(id.clone());
        let coordinators = &self.broker().coordinators;
        let reply =
            coordinators.call_with::<TransactionShard>(self.reach(), id.as_str(), describe).await;
        let reply = reply.map_err(TransactionRequestError::Unavailable)?;
        let described = requests::Describe::response(reply).ok();
        let ongoing = described.filter(|found| found.state == TransactionState::Ongoing);
        Ok(InitializedProducer { producer, ongoing: ongoing.map(|found| found.producer) })
    }
}
