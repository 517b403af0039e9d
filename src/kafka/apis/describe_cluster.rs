//! DescribeCluster (60), versions 0-2. KIP-700, KIP-919, KIP-1073.
//!
//! Unlike Kafka's, it has the tagged field [`store_requests`].

use highwater_broker::cluster::OPERATIONS_NOT_REQUESTED;
use highwater_broker::session::Node;
use highwater_security::acl::Resource;
use kafka_protocol::messages::describe_cluster_response::DescribeClusterBroker;
use kafka_protocol::messages::{BrokerId, DescribeClusterRequest, DescribeClusterResponse};

use crate::codec::store_requests;
use crate::request::{HandlerResult, RequestContext};
use crate::{ErrorCode, codec};

const BROKERS: i8 = 1;
const CONTROLLERS: i8 = 2;

pub(crate) fn handle(request: RequestContext) -> HandlerResult {
    let body: DescribeClusterRequest = request.decode()?;
    let response = match body.endpoint_type {
        BROKERS => build_response(&request, &body),
        CONTROLLERS => error_response(
            ErrorCode::MismatchedEndpointType,
            "The request was sent to an endpoint of type BROKER, but we wanted an endpoint of type CONTROLLER",
        ),
        other => error_response(
            ErrorCode::UnsupportedEndpointType,
            &format!("Unsupported endpoint type {other}"),
        ),
    };
    Ok(codec::respond(&response, request.version))
}

fn build_response(
    request: &RequestContext,
    body: &DescribeClusterRequest,
) -> DescribeClusterResponse {
    let session = &request.session;
    let metadata = session.metadata();
    let topology = session.topology(&metadata);
    let mut brokers: Vec<_> = topology.nodes().into_iter().map(broker).collect();
    if body.include_fenced_brokers {
        brokers.extend(
            topology.fenced_nodes().into_iter().map(|node| broker(node).with_is_fenced(true)),
        );
    }
    let operations = if body.include_cluster_authorized_operations {
        session.authorized_operations(Resource::CLUSTER)
    } else {
        OPERATIONS_NOT_REQUESTED
    };
    let is_requested = body.unknown_tagged_fields.contains_key(&store_requests::TAG);
    let requests = is_requested.then(|| session.store_requests_per_hour()).flatten();
    let field = requests.map(|per_hour| (store_requests::TAG, store_requests::encode(per_hour)));
    DescribeClusterResponse::default()
        .with_unknown_tagged_fields(field.into_iter().collect())
        .with_error_message(None)
        .with_cluster_id(codec::text(metadata.cluster_id()))
        .with_controller_id(codec::broker(topology.controller()))
        .with_brokers(brokers)
        .with_cluster_authorized_operations(operations)
}

fn broker(Node { id, host, port, rack }: Node<'_>) -> DescribeClusterBroker {
    DescribeClusterBroker::default()
        .with_broker_id(codec::broker(id))
        .with_host(codec::text(host))
        .with_port(i32::from(port))
        .with_rack(codec::optional_text(rack))
}

fn error_response(code: ErrorCode, message: &str) -> DescribeClusterResponse {
    DescribeClusterResponse::default()
        .with_error_code(code.number())
        .with_error_message(Some(codec::text(message)))
        .with_controller_id(BrokerId(-1))
}
