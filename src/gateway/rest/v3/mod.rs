//! Producing with Confluent's REST API v3, and what its administrative routes share with that: the
//! parts of a request, and the error codes.

mod produce;
pub mod resource;

use std::sync::Arc;

use axum::extract::{FromRequest, Request};
use axum::response::{IntoResponse, Response};
use highwater_gateway_registry::Registry;
use highwater_gateway_service::admin::{INVALID, topics};
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::description::complete_description;
use highwater_gateway_service::http::extract::Json;
use highwater_gateway_service::http::{Context, Routes};
use serde::Deserialize;
use serde::de::DeserializeOwned;

pub fn routes(context: &Arc<Context>, registry: &Arc<Registry>) -> Routes {
    let of_cluster = produce::routes(context, registry);
    complete_description(Routes::new().nest("/v3/clusters/{cluster_id}", of_cluster), "v3")
}

pub type Reply = Result<Response, Failure>;

/// An error with the code that this API has for it.
#[derive(Clone, Debug)]
pub struct Failure(pub ApiError);

/// Like [`Json`], but a body of the wrong shape is a bad request.
#[derive(Debug)]
pub struct Body<T>(pub T);

#[derive(Debug, Deserialize)]
pub struct BrokerPath {
    pub broker_id: i32,
}

#[derive(Debug, Deserialize)]
pub struct TopicPath {
    pub topic: String,
}

#[derive(Debug, Deserialize)]
pub struct PartitionPath {
    pub topic: String,
    pub partition: i32,
}

#[derive(Debug, Deserialize)]
pub struct GroupPath {
    pub group: String,
}

pub fn not_found(what: impl std::fmt::Display) -> Failure {
    Failure(ApiError::new(404, format_args!("{what} cannot be found.")))
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        const UNKNOWN_TOPIC_OR_PARTITION: u32 = 40403;
        let error_code = match error.error_code {
            40401 => UNKNOWN_TOPIC_OR_PARTITION,
            topics::ALREADY_EXISTS => INVALID,
            422 => 400,
            code => code,
        };
        Self(ApiError { error_code, ..error })
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        self.0.into_response()
    }
}

impl<T: DeserializeOwned + Send + 'static, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Failure;

    async fn from_request(request: Request, state: &S) -> Result<Self, Failure> {
        Ok(Self(Json::from_request(request, state).await?.0))
    }
}
