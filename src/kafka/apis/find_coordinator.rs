//! FindCoordinator (10), versions 0-6. KIP-98, KIP-482, KIP-699, KIP-890, KIP-932.
//!
//! Deviation: the first request creates the coordinator's internal topic and then succeeds, whereas
//! Kafka returns COORDINATOR_NOT_AVAILABLE until the topic exists.

use highwater_coordinator::groups::GroupShard;
use highwater_coordinator::share_state::ShareStates;
use highwater_coordinator::transactions::TransactionShard;
use highwater_security::acl::{Operation, Resource};
use highwater_types::TopicId;
use kafka_protocol::messages::find_coordinator_response::Coordinator;
use kafka_protocol::messages::{BrokerId, FindCoordinatorRequest, FindCoordinatorResponse};
use kafka_protocol::protocol::StrBytes;

use super::shared::duplicates;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::coordinators;
use crate::{Disconnect, ErrorCode, Outcome, Response, codec};

const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SHARE: i8 = 2;

/// The first version with the key type [`SHARE`].
const SHARE_FROM: i16 = 6;
/// The first version with several keys.
const BATCHED_FROM: i16 = 4;
/// The first version with an error message.
const MESSAGE_FROM: i16 = 1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: FindCoordinatorRequest = request.decode()?;
    duplicates::remove(&mut body.coordinator_keys, StrBytes::clone);
    let known = matches!(body.key_type, GROUP | TRANSACTION)
        || body.key_type == SHARE && request.version >= SHARE_FROM;
    // A request without keys does not create the internal topic.
    let has_no_keys = request.version >= BATCHED_FROM && body.coordinator_keys.is_empty();
    if !known || has_no_keys {
        let code = if known { ErrorCode::None } else { ErrorCode::InvalidRequest };
        return Ok(respond(&request, &body, &[], code).into());
    }
    let denials = denials(&request, &body);
    if let Some(&Some(code)) = denials.first()
        && denials.iter().all(Option::is_some)
    {
        return Ok(respond(&request, &body, &denials, code).into());
    }
    request.session.record_bootstrap(&request.client_id);
    let step = match body.key_type {
        TRANSACTION => request.session.find_transaction_coordinator(),
        SHARE => request.session.find_share_coordinator(),
        _ => request.session.find_group_coordinator(),
    };
    Ok(Outcome::from_step(step, move |found| {
        let code = found.map_or_else(|error| coordinators::code(&error), |()| ErrorCode::None);
        respond(&request, &body, &denials, code)
    }))
}

/// For each key, the error code if it is invalid or the caller may not describe it.
fn denials(request: &RequestContext, body: &FindCoordinatorRequest) -> Vec<Option<ErrorCode>> {
    let is_batched = request.version >= BATCHED_FROM;
    let keys =
        if is_batched { &body.coordinator_keys[..] } else { std::slice::from_ref(&body.key) };
    let denial = |key: &StrBytes| {
        let resource = match body.key_type {
            TRANSACTION => Resource::transactional_id(key),
            SHARE => return share_key_error(request, key),
            _ => Resource::group(key),
        };
        request.session.authorize(Operation::Describe, resource).err().map(ErrorCode::from)
    };
    keys.iter().map(denial).collect()
}

/// Only brokers look for a share coordinator. The key is `group:topic id:partition`.
fn share_key_error(request: &RequestContext, key: &str) -> Option<ErrorCode> {
    if let Err(denied) = request.session.authorize(Operation::ClusterAction, Resource::CLUSTER) {
        return Some(denied.into());
    }
    let mut parts = key.rsplitn(3, ':');
    let is_valid = parts.next().is_some_and(|partition| partition.parse::<i32>().is_ok())
        && parts.next().is_some_and(|topic| topic.parse::<TopicId>().is_ok())
        && parts.next().is_some_and(|group| !group.trim().is_empty());
    (!is_valid).then_some(ErrorCode::InvalidRequest)
}

fn respond(
    request: &RequestContext,
    body: &FindCoordinatorRequest,
    denials: &[Option<ErrorCode>],
    code: ErrorCode,
) -> Result<Response, Disconnect> {
    let version = request.version;
    let find = |key: &str| match code {
        ErrorCode::None => CoordinatorNode::find(request, body.key_type, key),
        _ => CoordinatorNode::failed(code),
    };
    if version < BATCHED_FROM {
        return codec::encode(&find(&body.key).single_response(version), version);
    }
    let coordinators =
        body.coordinator_keys.iter().enumerate().map(|(number, key)| match denials.get(number) {
            Some(&Some(denied)) => CoordinatorNode::failed(denied).key_result(key.clone()),
            _ => find(key).key_result(key.clone()),
        });
    let response = FindCoordinatorResponse::default()
        .with_coordinators(coordinators.collect())
        .with_error_message(None);
    codec::encode(&response, version)
}

/// The coordinator's address, or the error that replaces it.
struct CoordinatorNode {
    code: ErrorCode,
    id: BrokerId,
    host: StrBytes,
    port: i32,
}

impl CoordinatorNode {
    fn failed(code: ErrorCode) -> Self {
        Self { code, id: BrokerId(-1), host: StrBytes::default(), port: -1 }
    }

    fn find(request: &RequestContext, key_type: i8, key: &str) -> Self {
        let metadata = request.session.metadata();
        let topology = request.session.topology(&metadata);
        let node = match key_type {
            TRANSACTION => topology.coordinator::<TransactionShard>(key),
            SHARE => topology.coordinator::<ShareStates>(key),
            _ => topology.coordinator::<GroupShard>(key),
        };
        let Some(node) = node else { return Self::failed(ErrorCode::CoordinatorNotAvailable) };
        Self {
            code: ErrorCode::None,
            id: codec::broker(node.id),
            host: codec::text(node.host),
            port: i32::from(node.port),
        }
    }

    /// The response of versions 0-3. On success, Kafka's error message is the name of the code.
    fn single_response(&self, version: i16) -> FindCoordinatorResponse {
        let message = if self.code.is_error() { self.code.text() } else { self.code.name() };
        FindCoordinatorResponse::default()
            .with_error_code(self.code.number())
            .with_error_message((version >= MESSAGE_FROM).then(|| codec::text(message)))
            .with_node_id(self.id)
            .with_host(self.host.clone())
            .with_port(self.port)
    }

    fn key_result(&self, key: StrBytes) -> Coordinator {
        // Kafka sets a per-key error message only for INVALID_REQUEST.
        let message = if self.code == ErrorCode::InvalidRequest { self.code.text() } else { "" };
        Coordinator::default()
            .with_key(key)
            .with_node_id(self.id)
            .with_host(self.host.clone())
            .with_port(self.port)
            .with_error_code(self.code.number())
            .with_error_message(Some(message.into()))
    }
}
