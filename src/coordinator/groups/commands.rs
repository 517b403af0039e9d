//! What the commands, replies and effects of every kind of group are made of.

use std::sync::Arc;

use bytes::Bytes;
use highwater_observe::warn;
use highwater_types::error_code::ErrorCode;
use highwater_types::{ProducerIdAndEpoch, TopicId, TransactionVersion, Uuid};
use kafka_protocol::protocol::StrBytes;

use crate::machine::{Machine, Turn};
use crate::{GroupId, TransactionalId};

/// How much a request of a known member may add while the memory pool is full, because
/// subscriptions vary slightly between requests.
pub(crate) const GROWTH_BYTES_MAX: usize = 4 * 1024;

#[derive(Clone, Debug)]
pub struct Call<R> {
    /// The API version of the request, on which some rules depend.
    pub version: i16,
    pub client: Client,
    /// The request body. Its strings and bytes are slices of the request frame, so copy whatever is
    /// retained.
    pub request: R,
    /// For `TopicVisibility`; empty unless ACLs apply and the command needs it.
    pub caller: Bytes,
}

impl<R> Call<R> {
    pub fn new(version: i16, client: Client, request: R) -> Self {
        Self { version, client, request, caller: Bytes::new() }
    }
}

#[derive(Clone, Debug)]
pub struct Client {
    /// `client.id`.
    pub id: Arc<str>,
    /// The client's address in Kafka's format, such as `/127.0.0.1`.
    pub host: Arc<str>,
}

/// A request to verify that this shard's partition is part of a producer's open transaction.
#[derive(Clone, Debug)]
pub struct VerifyTransaction {
    /// The id of this effect. It is random, so it stays unique when the shard is reloaded.
    pub effect_id: Uuid,
    pub transactional_id: TransactionalId,
    pub producer: ProducerIdAndEpoch,
    /// Under transaction version 2, verification also adds the partition to the transaction.
    pub version: TransactionVersion,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MarkerError {
    /// INVALID_PRODUCER_EPOCH.
    #[error("the marker's producer epoch is stale")]
    ProducerEpoch,
    /// TRANSACTION_COORDINATOR_FENCED.
    #[error("the marker's coordinator epoch is stale")]
    CoordinatorFenced,
}

/// A snapshot of a group for metrics.
#[derive(Clone, Debug)]
pub struct GroupOverview {
    pub group: GroupId,
    /// The type name used by ListGroups.
    pub group_type: &'static str,
    /// The state name used by ListGroups.
    pub state: &'static str,
    pub members: usize,
    pub offsets: Vec<(highwater_types::TopicPartition, highwater_types::Offset)>,
}

/// Fails with `POLICY_VIOLATION`, which clients do not retry, if a response of `bytes` about
/// `group` exceeds the limit.
pub(crate) fn check_response_size<M: Machine>(
    turn: &Turn<'_, M>,
    group: &str,
    bytes: usize,
) -> Result<(), ErrorCode> {
    let Some(limit) = turn.exceeded_limit(bytes, |limits| limits.response_bytes_max) else {
        return Ok(());
    };
    warn!(
        ?group,
        bytes,
        limit,
        "group response exceeds the memory budget; rejecting the request with POLICY_VIOLATION; raise highwater.memory.bytes"
    );
    Err(ErrorCode::PolicyViolation)
}

pub(crate) fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

pub(crate) fn wire_id(id: TopicId) -> uuid::Uuid {
    uuid::Uuid::from_bytes(id.to_bytes())
}

pub(crate) fn code_of(outcome: Result<(), ErrorCode>) -> i16 {
    outcome.err().map_or(0, ErrorCode::number)
}

/// As in Kafka, an id of only whitespace counts as empty.
pub(crate) fn is_set(id: &str) -> bool {
    !id.trim().is_empty()
}
