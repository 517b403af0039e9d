//! StreamsGroupDescribe (89), versions 0-1. KIP-1071.
//!
//! Groups are returned in request order; Kafka orders them by coordinator partition. A group that
//! is listed twice is returned once. Topology descriptions are never stored, as in a Kafka without
//! a plugin for them.

use highwater_broker::BoxFuture;
use highwater_broker::session::Session;
use highwater_coordinator::streams::messages::{DescribeRequest, DescribedGroup};
use highwater_security::acl::Resource;

use super::shared::{duplicates, groups};
use crate::codec::declared::{self, Declared};
use crate::request::{HandlerResult, RequestContext};
use crate::responses::describe_list::{self, Entries, EntrySize};
use crate::responses::oversized;

/// The status of a topology description that was requested.
const NOT_STORED: i8 = 1;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let mut body: DescribeRequest = declared::decode(&request.body, request.version)?;
    duplicates::remove(&mut body.group_ids, String::clone);
    let entries = Groups {
        wants_operations: body.include_authorized_operations,
        wants_description: body.include_topology_description,
    };
    Ok(describe_list::respond(&request.session, request.version, entries, body.group_ids))
}

#[derive(Clone, Copy)]
struct Groups {
    wants_operations: bool,
    wants_description: bool,
}

impl Entries for Groups {
    const API: &'static str = "StreamsGroupDescribe";
    const FLEXIBLE_FROM: i16 = 0;
    type Key = String;
    type Entry = Declared<DescribedGroup>;

    fn size(&self, session: &Session, group: &String) -> EntrySize {
        EntrySize { state_bytes: session.group_state_bytes(group), rows: 0 }
    }

    fn send(&self, session: &Session, group: &String) -> BoxFuture<Self::Entry> {
        let pending = session.describe_streams_group(group);
        let session = session.clone();
        let group_id = group.clone();
        let options = *self;
        Box::pin(async move {
            let mut group = async { pending?.await }.await.unwrap_or_else(|error| {
                let (code, message) = groups::streams_failure(&error);
                DescribedGroup::failed(code, message)
            });
            if options.wants_operations && group.error_code == 0 {
                let resource = Resource::group(&group_id);
                group.authorized_operations = session.authorized_operations(resource);
            }
            if options.wants_description && group.error_code == 0 {
                group.topology_description_status = NOT_STORED;
            }
            Declared(DescribedGroup { group_id, ..group })
        })
    }

    fn oversized_entry(&self, group_id: String) -> Self::Entry {
        let entry = DescribedGroup::failed(oversized::CODE, Some(oversized::MESSAGE.to_owned()));
        Declared(DescribedGroup { group_id, ..entry })
    }
}
