//! Lists, describes and aborts the transactions of all producers, for operators.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_broker::GATEWAY_TRANSACTIONS;
use highwater_broker::session::Session;
use highwater_coordinator::forwarding::listings::{ListTransactions, ListedTransaction};
use highwater_coordinator::transactions::{TransactionDescription, TransactionState};
use highwater_security::acl::{Operation, Resource};
use highwater_types::{TopicPartition, TransactionResult};
use serde::Deserialize;
use utoipa::IntoParams;

use super::begin::init_request;
use super::outcome::{describe, end_and_wait};
use super::{State, Transactions, not_found};
use crate::compute;
use crate::error::ApiError;

const LISTED_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub struct ListQuery {
    /// Empty matches all states.
    pub states: Vec<TransactionState>,
    pub prefix: String,
    pub limit: usize,
}

#[derive(Debug)]
pub struct Listing {
    /// Unfinished ones first, then by id.
    pub transactions: Vec<Described>,
    /// The number of matches, including those beyond the limit.
    pub total: usize,
}

#[derive(Debug)]
pub struct Described {
    pub id: String,
    /// Without the topics that the caller may not describe.
    pub description: TransactionDescription,
    /// The principal, if this is an open transaction of the gateway.
    pub owner: Option<String>,
}

/// Names one transaction of a transactional id. A field that is absent matches any.
#[derive(Clone, Copy, Debug, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct ChosenTransaction {
    /// Refuses with 409 unless the open transaction has this producer id.
    producer_id: Option<i64>,
    /// Likewise, this producer epoch.
    producer_epoch: Option<i16>,
    /// Likewise, this start. Some producers keep their epoch from one transaction to the next.
    start_timestamp: Option<i64>,
}

#[derive(Default)]
struct Matches {
    /// By whether they are finished, and by id.
    first: BTreeMap<(bool, String), TransactionDescription>,
    total: usize,
}

impl Transactions {
    /// Lists the transactional ids that the caller may describe.
    pub async fn list(
        self: &Arc<Self>,
        session: &Session,
        query: ListQuery,
    ) -> Result<Listing, ApiError> {
        self.load().await?;
        let states = query.states.iter().map(|state| state.name().to_owned()).collect();
        let listing = ListTransactions { states, prefix: query.prefix };
        let limit = query.limit.min(LISTED_MAX);
        let add = move |matches: &mut Matches, listed| matches.add(listed, limit);
        let matches = session.fold_transactions(listing, Matches::default(), add).await;
        let Matches { first, total } = matches.map_err(|error| ApiError::new(503, error))?;
        let partitions: usize =
            first.values().map(|transaction| 1 + transaction.partitions.len()).sum();
        let this = Arc::clone(self);
        let session = session.clone();
        let described = first
            .into_iter()
            .map(move |((_, id), description)| this.described(&session, id, description));
        let bytes = partitions * size_of::<TopicPartition>();
        Ok(Listing { transactions: compute(bytes, || described.collect()).await, total })
    }

    pub async fn describe(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
    ) -> Result<Described, ApiError> {
        let description = describe(session, id).await?.ok_or_else(|| not_found(id))?;
        self.load().await?;
        Ok(self.described(session, id.to_owned(), description))
    }

    /// Aborts the open transaction of `id`, and fences its producer. Like Kafka's forced
    /// termination it takes the right to write with the id. For a transaction that another
    /// principal began through the gateway, it also takes the right to alter the cluster.
    pub async fn abort(
        self: &Arc<Self>,
        session: &Session,
        id: &str,
        chosen: ChosenTransaction,
    ) -> Result<Described, ApiError> {
        session.authorize_producer(Some(id))?;
        let none_open = || ApiError::new(409, format!("{id} has no open transaction"));
        if let Some(entry) = self.find(id).await? {
            if entry.owner != session.caller().principal {
                session.authorize(Operation::Alter, Resource::CLUSTER)?;
            }
            let mut locked = entry.lock().await.ok_or_else(none_open)?;
            chosen.check(id, &describe(session, id).await?.ok_or_else(none_open)?)?;
            let status = self.end(session, &mut locked, TransactionResult::Abort).await?;
            status.require(State::RolledBack)?;
        } else {
            let description = describe(session, id).await?.ok_or_else(|| not_found(id))?;
            chosen.check(id, &description)?;
            if description.state != TransactionState::Ongoing {
                return Err(none_open());
            }
            abort_as_operator(session, id, &description).await?;
        }
        session.audit_with("aborted a transaction", id, "");
        self.describe(session, id).await
    }

    fn described(
        &self,
        session: &Session,
        id: String,
        mut description: TransactionDescription,
    ) -> Described {
        description.partitions.retain(|partition| {
            let topic = partition.topic.as_str();
            topic != GATEWAY_TRANSACTIONS
                && session.allows(Operation::Describe, Resource::topic(topic))
        });
        let owner = self.entries.lock().get(&id).map(|entry| entry.owner.to_string());
        Described { id, description, owner }
    }
}

impl ChosenTransaction {
    fn check(self, id: &str, latest: &TransactionDescription) -> Result<(), ApiError> {
        if self.producer_id.is_none_or(|chosen| chosen == latest.producer.id.get())
            && self.producer_epoch.is_none_or(|chosen| chosen == latest.producer.epoch.get())
            && self.start_timestamp.is_none_or(|chosen| chosen == latest.start.get())
        {
            return Ok(());
        }
        Err(ApiError::new(409, format!("that transaction of {id} has ended; nothing was aborted")))
    }
}

async fn abort_as_operator(
    session: &Session,
    id: &str,
    open: &TransactionDescription,
) -> Result<(), ApiError> {
    let writer = open.producer;
    let Err(error) = end_and_wait(session, id, writer, TransactionResult::Abort).await else {
        return Ok(());
    };
    let found = describe(session, id).await?;
    if !found.is_some_and(|transaction| {
        transaction.state == TransactionState::Ongoing
            && transaction.producer == writer
            && transaction.start == open.start
    }) {
        return Err(error.into());
    }
    // A successor has kept it for a two-phase commit, so only a new producer can abort it. Its
    // timeout is never used, and this one is valid under any limit.

    session.init_transactional_producer(init_request(id, 1)).finish().await?;
    Ok(())
}

impl Matches {
    fn add(&mut self, ListedTransaction { id, description }: ListedTransaction, limit: usize) {
        let is_open =
            description.state == TransactionState::Ongoing || description.state.is_ending();
        self.first.insert((!is_open, id), description);
        if self.first.len() > limit {
            self.first.pop_last();
        }
        self.total += 1;
    }
}
