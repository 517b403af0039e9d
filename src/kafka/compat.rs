//! Released paths that have moved, and the adapter from the released [`Request`] to a session.

use super::handler::Request;
use super::request::RequestContext;
use crate::broker::session::Session;

impl From<Request> for RequestContext {
    fn from(request: Request) -> Self {
        let Request { version, client_id, body, peer, broker } = request;
        Self { version, client_id, body, session: Session::new(broker, (&*peer).into()) }
    }
}

#[doc(hidden)]
pub mod api_page {
    pub use crate::kafka::api_table::page::markdown;
}

#[doc(hidden)]
pub mod errors {
    pub use crate::types::error_code::ErrorCode;
}

#[doc(hidden)]
pub mod wire {
    pub use crate::types::wire::{Malformed, Reader, Writer};
}

#[doc(hidden)]
pub mod handlers {
    macro_rules! forward {
        ($($api:ident)*) => {$(
            pub mod $api {
                use crate::kafka::request::RequestContext;
                use crate::kafka::{Outcome, Request, apis};

                pub fn handle(request: Request) -> Outcome {
                    RequestContext::from(request).handle_with(apis::$api::handle)
                }
            }
        )*};
    }

    forward! {
        add_offsets_to_txn add_partitions_to_txn alter_configs alter_partition_reassignments
        alter_replica_log_dirs consumer_group_describe consumer_group_heartbeat create_partitions
        create_topics delete_groups delete_records delete_topics describe_cluster describe_configs
        describe_groups describe_log_dirs describe_producers describe_topic_partitions
        describe_transactions elect_leaders end_txn fetch find_coordinator heartbeat
        incremental_alter_configs init_producer_id join_group leave_group list_config_resources
        list_groups list_offsets list_partition_reassignments list_transactions metadata
        offset_commit offset_delete offset_fetch offset_for_leader_epoch produce sync_group
        txn_offset_commit write_txn_markers
    }

    pub mod api_versions {
        use crate::kafka::api_table::{self, API_VERSIONS, Api};
        use crate::kafka::{Outcome, Request};

        pub fn handle(request: Request) -> Outcome {
            (Api::find(API_VERSIONS).expect("the table has a row for ApiVersions").handle)(request)
        }

        pub fn unsupported_version() -> Outcome {
            api_table::unsupported_api_versions()
        }
    }
}
