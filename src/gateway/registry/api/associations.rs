//! Associations are not supported. Serializers take 404 to mean that a topic has none, and then use
//! another subject.

use highwater_gateway_service::error::ApiError;
use highwater_gateway_service::http::extract::Path;
use highwater_log::RecordPart;
use serde::Deserialize;

use super::Access;
use crate::{errors, rights};

#[derive(Debug, Deserialize)]
pub(super) struct ResourcePath {
    name: String,
}

pub(super) async fn refuse_associations(
    access: Access,
    Path(ResourcePath { name }): Path<ResourcePath>,
) -> ApiError {
    let is_stored = access.query(|view| Ok(view.state.has_association(&name)));
    match is_stored.await {
        Ok(true) if rights::may_read(&access.session, &RecordPart::Value.subject_of(&name)) => {
            errors::unsupported(&format!("associations, and _schemas has one for '{name}'"))
        }
        Ok(_) => ApiError::new(404, format_args!("'{name}' has no association")),
        Err(error) => error,
    }
}
