//! CreateAcls (30), versions 1-3. KIP-140, KIP-290, KIP-373, KIP-482.

use highwater_broker::session::AclError;
use highwater_security::acl::{Acl, AclFields, InvalidAcl};
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::{CreateAclsRequest, CreateAclsResponse};

use super::shared::denials;
use crate::codec;
use crate::request::{HandlerResult, RequestContext};
use crate::responses::blocking;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: CreateAclsRequest = request.decode()?;
    let version = request.version;
    let editor = match request.session.edit_acls() {
        Ok(editor) => editor,
        Err(error) => {
            return Ok(codec::respond(&response(vec![Err(error); body.creations.len()]), version));
        }
    };
    Ok(blocking::change(request, move |_| {
        response(editor.create(body.creations.iter().map(acl).collect()))
    }))
}

fn acl(creation: &AclCreation) -> Result<Acl, InvalidAcl> {
    Acl::validated(AclFields {
        resource_type: creation.resource_type,
        name: &creation.resource_name,
        pattern_type: creation.resource_pattern_type,
        principal: &creation.principal,
        host: &creation.host,
        operation: creation.operation,
        permission: creation.permission_type,
    })
}

fn response(results: Vec<Result<(), AclError>>) -> CreateAclsResponse {
    let result = |result: Result<(), AclError>| {
        let Err(error) = result else { return AclCreationResult::default() };
        let (code, message) = denials::acl_failure(&error);
        AclCreationResult::default().with_error_code(code).with_error_message(message)
    };
    CreateAclsResponse::default().with_results(results.into_iter().map(result).collect())
}
