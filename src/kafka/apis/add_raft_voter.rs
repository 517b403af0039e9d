//! AddRaftVoter (80), versions 0-1. KIP-853.
//!
//! This node is the only voter, so a valid request fails with a message that says so.

use highwater_metadata::membership::VoterChange;
use kafka_protocol::messages::AddRaftVoterRequest;

use super::shared::membership;
use crate::request::{HandlerResult, RequestContext};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: AddRaftVoterRequest = request.decode()?;
    let voter = membership::replica_key(body.voter_id, body.voter_directory_id);
    let cluster_id = body.cluster_id.as_deref();
    let result = request.session.change_voters(VoterChange::Add, cluster_id, voter);
    Ok(membership::encode(result).into())
}
