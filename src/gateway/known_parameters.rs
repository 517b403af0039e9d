//! Refuses a query parameter that a route does not read. A misspelled filter would otherwise select
//! everything, and a misplaced `dry_run` would apply a change.

use std::collections::HashMap;
use std::sync::Arc;

use axum::extract::{FromRequestParts, MatchedPath, Request, State};
use axum::http::Method;
use axum::middleware::Next;
use axum::response::Response;
use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Query;
use utoipa::openapi::path::{Operation, ParameterIn};
use utoipa::openapi::{OpenApi, RefOr};

/// The names of the query parameters of each checked route.
#[derive(Debug)]
pub(crate) struct KnownParameters(HashMap<(Method, String), Vec<String>>);

impl KnownParameters {
    pub(crate) fn of(description: &OpenApi) -> Self {
        let mut routes = HashMap::new();
        for (path, item) in &description.paths.paths {
            for (method, operation) in [
                (Method::GET, &item.get),
                (Method::PUT, &item.put),
                (Method::POST, &item.post),
                (Method::PATCH, &item.patch),
                (Method::DELETE, &item.delete),
            ] {
                if let Some(operation) = operation
                    && is_checked(&method, path)
                {
                    routes.insert((method, path.clone()), query_names(operation));
                }
            }
        }
        Self(routes)
    }
}

pub(crate) async fn refuse_unknown(
    State(known): State<Arc<KnownParameters>>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    if request.uri().query().is_none() {
        return Ok(next.run(request).await);
    }
    let (mut head, body) = request.into_parts();
    if let Some(path) = head.extensions.get::<MatchedPath>()
        && let Some(names) = known.0.get(&(head.method.clone(), path.as_str().to_owned()))
    {
        let Query(given) =
            Query::<Vec<(String, String)>>::from_request_parts(&mut head, &()).await?;
        if let Some((name, _)) = given.iter().find(|(name, _)| !names.contains(name)) {
            let text = format!("unknown query parameter {name:?}; this route takes {names:?}");
            return Err(ApiError::new(400, text));
        }
    }
    Ok(next.run(Request::from_parts(head, body)).await)
}

/// The clients of Confluent's APIs send parameters of later versions. Those are tolerated, except
/// in an administrative change.
fn is_checked(method: &Method, path: &str) -> bool {
    path.starts_with("/api/v1/") || (path.starts_with("/v3/") && method != Method::GET)
}

fn query_names(operation: &Operation) -> Vec<String> {
    let parameters = operation.parameters.iter().flatten();
    let names = parameters.filter_map(|parameter| match parameter {
        RefOr::T(parameter) if parameter.parameter_in == ParameterIn::Query => {
            Some(parameter.name.clone())
        }
        RefOr::T(_) | RefOr::Ref(_) => None,
    });
    names.collect()
}
