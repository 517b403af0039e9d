//! What the operations of an API have in common in the OpenAPI description. Their attributes leave
//! it out.

use utoipa::ToSchema as _;
use utoipa::openapi::path::{Operation, Parameter, ParameterBuilder, ParameterIn, PathItem};
use utoipa::openapi::{
    Content, KnownFormat, ObjectBuilder, Ref, RefOr, Required, ResponseBuilder, SchemaFormat, Type,
};

use super::{Routes, reply};
use crate::error::ApiError;

/// The status of the response that describes all errors.
const ANY_ERROR: &str = "default";

/// The path parameters that are numbers.
const NUMBERS: [(&str, KnownFormat); 3] = [
    ("partition", KnownFormat::Int32),
    ("broker_id", KnownFormat::Int32),
    ("offset", KnownFormat::Int64),
];

/// Like [`describe`], and derives the path parameters from the paths.
pub fn complete_description(mut routes: Routes, tag: &str) -> Routes {
    for (path, item) in &mut routes.get_openapi_mut().paths.paths {
        let names =
            path.split('/').filter_map(|segment| segment.strip_prefix('{')?.strip_suffix('}'));
        let in_path: Vec<_> = names.map(|name| path_parameter(name).build().into()).collect();
        for operation in operations(item) {
            let parameters = operation.parameters.get_or_insert_default();
            // utoipa has inferred them for some handlers.
            parameters.retain(|parameter| !is_in_path(parameter));
            parameters.splice(..0, in_path.clone());
        }
    }
    describe(routes, tag)
}

/// Adds `tag` to every operation, and an error response to those that do not describe their own.
pub fn describe(mut routes: Routes, tag: &str) -> Routes {
    let content = Content::new(Some(Ref::from_schema_name(ApiError::name())));
    let error =
        ResponseBuilder::new().description("An error").content(reply::JSON, content).build();
    for operation in routes.get_openapi_mut().paths.paths.values_mut().flat_map(operations) {
        operation.tags = Some(vec![tag.to_owned()]);
        let responses = &mut operation.responses.responses;
        responses.entry(ANY_ERROR.to_owned()).or_insert_with(|| error.clone().into());
    }
    routes
}

/// Sets the media type of each body that has only one: `error_type` for errors, else `media_type`.
pub fn with_media_types(mut routes: Routes, media_type: &str, error_type: &str) -> Routes {
    for operation in routes.get_openapi_mut().paths.paths.values_mut().flat_map(operations) {
        if let Some(RefOr::T(body)) = &mut operation.request_body
            && body.content.len() == 1
            && let Some((_, content)) = body.content.pop_last()
        {
            body.content.insert(media_type.to_owned(), content);
        }
        for (status, response) in &mut operation.responses.responses {
            if let RefOr::T(response) = response
                && response.content.len() == 1
                && let Some((_, content)) = response.content.pop()
            {
                let name = if status == ANY_ERROR { error_type } else { media_type };
                response.content.insert(name.to_owned(), content);
            }
        }
    }
    routes
}

pub fn operations(item: &mut PathItem) -> impl Iterator<Item = &mut Operation> {
    let PathItem { get, put, post, patch, delete, .. } = item;
    [get, put, post, patch, delete].into_iter().flatten()
}

fn is_in_path(parameter: &RefOr<Parameter>) -> bool {
    matches!(parameter, RefOr::T(parameter) if parameter.parameter_in == ParameterIn::Path)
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
