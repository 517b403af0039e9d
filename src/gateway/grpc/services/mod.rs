//! The handlers, one file for each service of `proto/highwater/v1`. They only translate between
//! messages and `gateway::service`.

mod admin;
pub(super) mod api;
mod consumer;
mod convert;
mod dead_letters;
mod flow;
mod groups;
mod producer;
mod queues;
mod schedules;
mod transactions;

use std::sync::Arc;

use highwater_gateway_service::consumer::Consumers;
use highwater_gateway_service::transactions::Transactions;

/// Implements every service.
#[derive(Clone)]
pub(super) struct Services {
    pub(super) consumers: Arc<Consumers>,
    pub(super) transactions: Arc<Transactions>,
}
