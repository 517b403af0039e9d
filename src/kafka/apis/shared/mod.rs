//! Code that several handlers share: error code mappings, deduplication and coordinator calls.

pub(super) mod changes;
pub(super) mod denials;
pub(super) mod duplicates;
pub(super) mod groups;
pub(super) mod leader_hints;
pub(super) mod membership;
pub(crate) mod partition_errors;
pub(super) mod requested_topics;
pub(super) mod share_responses;
pub(super) mod telemetry;
pub(super) mod tokens;
pub(super) mod transactions;
