//! What the administrative APIs add to each of their routes.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::Method;
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::{Routes, reply};
use tokio::sync::Semaphore;
use utoipa::ToSchema as _;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::{Content, KnownFormat, ObjectBuilder, Ref, Required, ResponseBuilder};
use utoipa::openapi::{RefOr, SchemaFormat, Type};

/// A read copies part of the broker's state before its response is charged to the memory budget.
const READS_MAX: usize = 4;

/// The path parameters that are numbers.
const NUMBERS: [(&str, KnownFormat); 3] = [
    ("partition", KnownFormat::Int32),
    ("broker_id", KnownFormat::Int32),
    ("offset", KnownFormat::Int64),
];

/// Makes GET requests for `routes` wait while `READS_MAX` of them are in progress.
pub fn limit_reads(routes: Routes) -> Routes {
    routes.route_layer(from_fn_with_state(Arc::new(Semaphore::new(READS_MAX)), take_turn))
}

async fn take_turn(State(turns): State<Arc<Semaphore>>, request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
    let _turn = if is_read { turns.acquire().await.ok() } else { None };
    next.run(request).await
}

/// Adds `tag`, the path parameters and the error response to the description of every operation.
pub fn complete_description(mut routes: Routes, tag: &str) -> Routes {
    let content = Content::new(Some(Ref::from_schema_name(ApiError::name())));
    let error =
        ResponseBuilder::new().description("An error").content(reply::JSON, content).build();
    for (path, item) in &mut routes.get_openapi_mut().paths.paths {
        let names =
            path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let in_path: Vec<_> = names.map(|name| path_parameter(name).build().into()).collect();
        for operation in operations(item) {
            operation.tags = Some(vec![tag.to_owned()]);
            let parameters = operation.parameters.get_or_insert_default();
            // utoipa has inferred them for some handlers.
            parameters
                .retain(|parameter| !matches!(parameter, RefOr::T(parameter) if parameter.parameter_in == ParameterIn::Path));
            parameters.splice(..0, in_path.clone());
            operation.responses.responses.insert("default".to_owned(), error.clone().into());
        }
    }
    routes
}

pub fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    let PathItem { get, put, post, patch, delete, .. } = item;
    [get, put, post, patch, delete].into_iter().flatten()
}

fn path_parameter(name: &str) -> ParameterBuilder {
    let schema = if let Some((_, format)) = NUMBERS.iter().find(|(known, _)| *known == name) {
        let format = SchemaFormat::KnownFormat(format.clone());
        ObjectBuilder::new().schema_type(Type::Integer).format(Some(format))
    } else {
        ObjectBuilder::new().schema_type(Type::String)
    };
    let parameter = ParameterBuilder::new().name(name).parameter_in(ParameterIn::Path);
    parameter.required(Required::True).schema(Some(schema))
}
