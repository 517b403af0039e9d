//! Mirror (18519), version 0: Highwater's own request for the commands `highwater mirror`.
//!
//! It is not a row of the table, and so is not advertised. Only the commands send it.

use highwater_broker::mirror::{MirrorRequest, MirrorResponse};
use highwater_broker::session::ApiRights;

use super::{Api, Confirms, SentTo, rights};
use crate::codec::declared;
use crate::guard::{Kind, always};
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, Outcome};

const NAME: &str = "Mirror";

pub(super) static API: Api = Api {
    key: MirrorRequest::API_KEY,
    name: NAME,
    versions: 0..=0,
    advertised_from: 0,
    flexible_from: 0,
    layout: &[
        always("command", Kind::Fixed(1)),
        always("patterns", Kind::List(&Kind::Text)),
        always("wait_ms", Kind::Fixed(4)),
        always("force", Kind::Fixed(1)),
    ],
    sent_to: SentTo::AnyAddress,
    confirms: Confirms::Leadership,
    handler: handle,
};

fn handle(request: RequestContext) -> HandlerResult {
    static RIGHTS: ApiRights = rights::MIRROR.of(NAME);
    let request = request.for_api(&RIGHTS);
    let command = declared::decode(&request.body, request.version)?;
    Ok(match request.session.mirror_command(command) {
        Ok(response) => {
            Outcome::Later(Box::pin(async move { Ok(declared::encode(&response.await, 0)) }))
        }
        Err(_) => {
            let error_code = ErrorCode::ClusterAuthorizationFailed.number();
            Outcome::Ready(declared::encode(
                &MirrorResponse { error_code, ..Default::default() },
                0,
            ))
        }
    })
}
