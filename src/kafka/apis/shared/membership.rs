//! The common part of UnregisterBroker, UnregisterController, AddRaftVoter and RemoveRaftVoter,
//! whose responses have the same layout.

use highwater_broker::session::MembershipChangeError;
use highwater_metadata::membership::{MembershipError, NodeRole, ReplicaKey};
use highwater_types::BrokerId;
use kafka_protocol::messages::{UnregisterBrokerRequest, UnregisterBrokerResponse};

use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;
use crate::{Disconnect, ErrorCode, Response, codec};

/// Enough for a response to an unregistration, including its message.
const RESPONSE_BYTES: usize = 256;

/// UnregisterController has the layout of UnregisterBroker.
pub(in crate::apis) fn unregister(request: RequestContext, role: NodeRole) -> HandlerResult {
    let id = BrokerId::new(request.decode::<UnregisterBrokerRequest>()?.broker_id.0);
    Ok(blocking::serial(request.session, RESPONSE_BYTES, move |session| {
        encode(session.unregister(role, id))
    }))
}

pub(in crate::apis) fn replica_key(id: i32, directory: uuid::Uuid) -> ReplicaKey {
    ReplicaKey { id: BrokerId::new(id), directory: codec::id_from_wire(directory) }
}

pub(in crate::apis) fn encode(
    result: Result<(), MembershipChangeError>,
) -> Result<Response, Disconnect> {
    let error = result.err();
    let response = UnregisterBrokerResponse::default()
        .with_error_code(error.as_ref().map_or(ErrorCode::None, code).number())
        .with_error_message(error.as_ref().map(codec::error_message));
    codec::encode(&response, 0)
}

fn code(error: &MembershipChangeError) -> ErrorCode {
    let error = match error {
        MembershipChangeError::Rejected(error) => error,
        MembershipChangeError::Denied(denied) => return ErrorCode::from(*denied),
    };
    match error {
        MembershipError::AnotherCluster { .. } => ErrorCode::InconsistentClusterId,
        MembershipError::InvalidVoter(_)
        | MembershipError::SingleNode
        | MembershipError::NoQuorum
        | MembershipError::LiveBroker(_)
        | MembershipError::OnlyNode(_) => ErrorCode::InvalidRequest,
        MembershipError::StaticQuorum | MembershipError::MetadataVersionTooOld => {
            ErrorCode::UnsupportedVersion
        }
        MembershipError::DuplicateVoter { .. } => ErrorCode::DuplicateVoter,
        MembershipError::VoterNotFound { .. } => ErrorCode::VoterNotFound,
        MembershipError::UnknownBroker(_) => ErrorCode::BrokerIdNotRegistered,
        MembershipError::UnknownController(_) => ErrorCode::ControllerIdNotRegistered,
        MembershipError::Storage(_) => ErrorCode::KafkaStorageError,
    }
}
