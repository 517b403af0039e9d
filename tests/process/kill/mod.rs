//! Kill loops: the broker gets SIGKILL under real clients and must keep all that it acknowledged.

mod consumer_groups;
mod group_deletion;
mod idempotent_producer;
mod last_batch;
mod lost_end;
mod refilled_log;
mod schedules;
mod share_delivery;
mod share_state;
mod transactions;
