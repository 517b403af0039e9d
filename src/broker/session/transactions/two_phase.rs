//! InitProducerId with the options of two-phase commit (KIP-939).

use highwater_coordinator::transactions::{
    InitProducer, TransactionCommand, TransactionShard, TransactionState, TwoPhase, requests,
};
use highwater_coordinator::{Request, TransactionalId};
use highwater_security::acl::{Operation, Resource, ResourceType};
use highwater_types::ProducerIdAndEpoch;

use crate::Step;
use crate::session::{Denied, Session, TransactionRequestError, TransactionRequestResult};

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
    pub(super) fn check_two_phase(
        &self,
        id: &str,
        options: TwoPhase,
    ) -> TransactionRequestResult<()> {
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
