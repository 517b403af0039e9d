//! The Kafka protocol at the byte and socket level, compared with recordings of Apache Kafka and
//! its clients.

#![allow(
    missing_docs,
    clippy::unwrap_used,
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "tests panic, print, and use real files, threads and clocks"
)]

mod acls;
mod admin;
mod allocations;
mod bad_input;
mod broker;
mod calls;
mod captures;
mod client;
mod client_formats;
mod codecs;
mod configs;
mod connections;
mod consumer;
mod consumer_groups;
mod damaged_logs;
mod deduplication;
mod edge_cases;
mod empty_partition_lists;
mod fetch;
mod fetch_sessions;
mod fuzz;
mod group_admin;
mod group_cli;
mod group_offsets;
mod group_positions;
mod group_replay;
mod groups;
mod guard;
mod id_mapping;
mod init_producer_id;
mod invalid_group_requests;
mod isolation;
mod log_dirs;
mod log_hints;
mod manual_clock;
mod member;
mod messages;
mod metadata_limits;
mod mirror;
mod new_versions;
mod offsets;
mod operator;
mod peer;
mod pipelining;
mod produce;
mod produce_error_precedence;
mod quorum;
mod quotas;
mod recording;
mod records;
mod refused_batches;
mod removed_versions;
mod replay;
mod request_memory;
mod resident_memory;
mod response_memory;
mod sasl;
mod scheduling;
mod share_delivery;
mod share_groups;
mod streams_groups;
mod synthetic;
mod telemetry;
mod testing;
mod tls;
mod topics;
mod transaction_cli;
mod transaction_order;
mod transactional;
mod transactions;
mod two_phase;
mod txn_markers;
mod unwritten_partitions;
mod versions;

use highwater_test_support as support;
