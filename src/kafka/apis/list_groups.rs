//! ListGroups (16), versions 0-5. KIP-482, KIP-518, KIP-848.

use highwater_broker::session::Session;
use highwater_coordinator::groups::{GroupFilter, GroupShard, GroupSummary};
use highwater_coordinator::runtime::ShardView;
use highwater_security::acl::{Operation, Resource};
use kafka_protocol::messages::list_groups_response::ListedGroup;
use kafka_protocol::messages::{ListGroupsRequest, ListGroupsResponse};

use crate::request::{HandlerResult, RequestContext};
use crate::responses::listing::{self, Listing};
use crate::{ErrorCode, Outcome};

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: ListGroupsRequest = request.decode()?;
    let filter = GroupFilter::new(&body.states_filter, &body.types_filter);
    let RequestContext { session, version, .. } = request;
    let sees_all = session.allows(Operation::Describe, Resource::CLUSTER);
    let query = Query { filter, viewer: (!sees_all).then(|| session.clone()) };
    Ok(Outcome::Serial(Box::pin(listing::respond(session, version, query))))
}

struct Query {
    filter: GroupFilter,
    /// The session whose rights apply; `None` if no group is hidden.
    viewer: Option<Session>,
}

impl Query {
    fn is_visible(&self, group: &ListedGroup) -> bool {
        let resource = Resource::group(&group.group_id);
        self.viewer.as_ref().is_none_or(|viewer| viewer.allows(Operation::Describe, resource))
    }
}

impl Listing for Query {
    type Machine = GroupShard;
    type Row = ListedGroup;
    type Message = ListGroupsResponse;

    const API: &'static str = "ListGroups";
    const FLEXIBLE_FROM: i16 = 3;

    fn rows(
        &self,
        shard: &ShardView<'_, GroupShard>,
        emit: impl FnMut(ListedGroup),
    ) -> Result<(), ErrorCode> {
        let all = shard.machine.summaries(shard.hard);
        let matching = all.filter(|group| self.filter.matches(group));
        let listed = matching.map(GroupSummary::to_listed_group);
        listed.filter(|group| self.is_visible(group)).for_each(emit);
        Ok(())
    }

    fn empty(&self, error: Option<ErrorCode>) -> ListGroupsResponse {
        ListGroupsResponse::default().with_error_code(error.map_or(0, ErrorCode::number))
    }
}
