//! The gRPC API: the package `highwater.v1`, reflection and health. `docs/gateway/grpc.md`
//! describes it.
//!
//! - `proto`: the messages. `tests/gateway/grpc/generate.rs` writes them, and the list of methods,
//!   to `generated/`.
//! - `transport`: the limits on messages and streams, decoding and encoding.
//! - `services`: the handlers.

#![deny(unsafe_code)]

mod health;
pub mod proto;
mod services;
mod transport;

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::extract::Request;
use axum::middleware::{from_fn, from_fn_with_state};
use axum::response::IntoResponse;
use highwater_gateway_service::consumer::Consumers;
use highwater_gateway_service::http::{Context, Routes};
use highwater_gateway_service::transactions::Transactions;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic_reflection::server::Builder;

use self::services::{Services, api};
pub use self::transport::{
    CallKind, EXPANSION_MAX, EncodedRecords, FirstMessage, Framing, Outline, read_group,
};

/// A request for reflection has only a name.
const REFLECTION_BYTES_MAX: usize = 4096;

/// The services that need a login.
pub fn routes(
    context: &Arc<Context>,
    consumers: &Arc<Consumers>,
    transactions: &Arc<Transactions>,
) -> Routes {
    let services =
        Services { consumers: Arc::clone(consumers), transactions: Arc::clone(transactions) };
    let routers = api::SERVICES.iter().map(|service| service.router(services.clone()));
    let router = routers.fold(reflection(), Router::merge);
    router.route_layer(from_fn_with_state(Arc::clone(context), transport::enter)).into()
}

/// The health service, which needs a session but no login.
pub fn health_routes(context: &Context) -> Router {
    mount(health::server(context, api::NAMES))
}

fn reflection() -> Router {
    let builder = || {
        Builder::configure()
            .include_reflection_service(false)
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(tonic_reflection::pb::v1::FILE_DESCRIPTOR_SET)
            .register_encoded_file_descriptor_set(
                tonic_reflection::pb::v1alpha::FILE_DESCRIPTOR_SET,
            )
    };
    let v1 = builder().build_v1().expect("the descriptors are valid");
    let v1alpha = builder().build_v1alpha().expect("the descriptors are valid");
    mount(v1.max_decoding_message_size(REFLECTION_BYTES_MAX))
        .merge(mount(v1alpha.max_decoding_message_size(REFLECTION_BYTES_MAX)))
        .route_layer(from_fn(transport::count_stream))
}

fn mount<S>(server: S) -> Router
where
    S: Service<Request, Error = Infallible, Response: IntoResponse, Future: Send>,
    S: NamedService + Clone + Send + Sync + 'static,
{
    Router::new().route_service(&format!("/{}/{{method}}", S::NAME), server)
}
