//! Transaction verification (KIP-890), also by a partition leader that is not the coordinator.
//!
//! A response may be outdated when it arrives. As on a single node, the verification guard covers
//! that: the leader takes it before it sends the request, and any marker invalidates it. A deposed
//! coordinator does not respond, because a request is served only after a confirmation.

use std::sync::Arc;

use highwater_broker_peers::peer_requests;
use highwater_coordinator::forwarding::NamedPartition;
use highwater_coordinator::transactions::{
    Partitions, TransactionCommand, TransactionError, TransactionShard, requests,
};
use highwater_coordinator::{Request, TransactionalId};
use highwater_env::{BoxFuture, Step};
use highwater_types::error_code::ErrorCode;
use highwater_types::wire::wire_structs;
use highwater_types::{ProducerEpoch, ProducerId, ProducerIdAndEpoch, TransactionVersion};

use crate::coordinators::Coordinators;

wire_structs! {
    /// Verifies the partitions in transaction version 1, and adds them in version 2.
    struct VerifyPartitions {
        transactional_id: String,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        is_version_2: bool,
        partitions: Vec<NamedPartition>,
    }
}

peer_requests! {
    /// One for each partition, in order. Empty if the request is invalid.
    1 VerifyPartitions -> Vec<ErrorCode>;
}

type Verdicts = BoxFuture<Vec<Result<(), TransactionError>>>;

impl Coordinators {
    /// Adds partitions to a producer's open transaction (transaction version 2), or verifies that
    /// they were added (version 1). This must precede the transaction's first write to them.
    /// Returns one result per partition; in version 1 they are independent.
    pub(crate) fn verify_partitions(self: &Arc<Self>, request: Partitions) -> Verdicts {
        let coordinator = match self.locate::<TransactionShard>(request.id.as_str()) {
            Some((broker, _)) if broker != self.settings.node_id => broker,
            _ => return self.verify_locally(request),
        };
        let count = request.partitions.len();
        let response = self.router.call(coordinator, VerifyPartitions::new(&request));
        Box::pin(async move {
            match response.await {
                Ok(codes) if codes.len() == count => {
                    codes.into_iter().map(TransactionError::check_error_code).collect()
                }
                // The producer retries this.
                _ => vec![Err(TransactionError::NotAvailable); count],
            }
        })
    }

    fn verify_locally(self: &Arc<Self>, request: Partitions) -> Verdicts {
        let id = request.id.clone();
        let count = request.partitions.len();
        let version = request.version;
        let command = match version {
            TransactionVersion::V1 => TransactionCommand::VerifyPartitions(request),
            TransactionVersion::V2 => TransactionCommand::AddPartitions(request),
        };
        let reply = self.transaction_call(id.as_str(), command);
        Box::pin(async move {
            let Ok(reply) = reply.await else {
                return vec![Err(TransactionError::NotAvailable); count];
            };
            match version {
                TransactionVersion::V1 => requests::VerifyPartitions::response(reply),
                TransactionVersion::V2 => vec![requests::AddPartitions::response(reply); count],
            }
        })
    }

    pub(crate) fn serve_verification(
        self: &Arc<Self>,
        request: VerifyPartitions,
    ) -> Step<Vec<ErrorCode>> {
        let Some(request) = request.parse() else { return Step::Now(Vec::new()) };
        let results = self.verify_locally(request);
        let code_of = |result: Result<(), TransactionError>| {
            result.map_or_else(TransactionError::to_error_code, |()| ErrorCode::None)
        };
        Step::later(async move { results.await.into_iter().map(code_of).collect() })
    }
}

impl VerifyPartitions {
    fn new(request: &Partitions) -> Self {
        Self {
            transactional_id: request.id.as_str().to_owned(),
            producer_id: request.producer.id,
            producer_epoch: request.producer.epoch,
            is_version_2: request.version == TransactionVersion::V2,
            partitions: request.partitions.iter().map(NamedPartition::from).collect(),
        }
    }

    fn parse(&self) -> Option<Partitions> {
        Some(Partitions {
            id: TransactionalId::new(&self.transactional_id),
            producer: ProducerIdAndEpoch { id: self.producer_id, epoch: self.producer_epoch },
            partitions: self.partitions.iter().map(NamedPartition::parse).collect::<Option<_>>()?,
            version: if self.is_version_2 {
                TransactionVersion::V2
            } else {
                TransactionVersion::V1
            },
        })
    }
}
