//! The handlers, one file for each service of `proto/highwater/v1`. They only translate between
//! messages and `gateway::service`.

mod admin;
mod consumer;
mod convert;
mod dead_letters;
mod flow;
mod groups;
mod membership;
mod producer;
mod queues;
mod receiving;
mod schedules;
mod transactions;

pub(super) use self::admin::AdminService;
pub(super) use self::consumer::ConsumerService;
pub(super) use self::dead_letters::DeadLettersService;
pub(super) use self::groups::GroupsService;
pub(super) use self::producer::ProducerService;
pub(super) use self::queues::QueuesService;
pub(super) use self::schedules::SchedulesService;
pub(super) use self::transactions::TransactionsService;
