//! The parameters in paths. Every route also exists below `/contexts/{context}`, where its names
//! are in that context unless they have their own.

use highwater_gateway_service::error::ApiError;
use serde::Deserialize;
use utoipa::IntoParams;

use super::Access;
use crate::errors;
use crate::store::names::{self, DEFAULT_CONTEXT};

#[derive(Debug, Deserialize)]
pub(super) struct ContextPath {
    context: Option<String>,
}

#[derive(Debug, Deserialize)]
pub(super) struct IdPath {
    context: Option<String>,
    pub(super) id: i32,
}

#[derive(Debug, Deserialize)]
pub(super) struct GuidPath {
    context: Option<String>,
    pub(super) guid: String,
}

/// The parameters that a route lacks are `None`.
#[derive(Debug, Deserialize)]
pub(super) struct SubjectPath {
    context: Option<String>,
    subject: Option<String>,
    version: Option<String>,
}

#[derive(IntoParams)]
#[into_params(parameter_in = Path)]
#[expect(dead_code, reason = "it only describes the parameters that `SubjectPath` reads")]
pub(super) struct VersionPath {
    subject: String,
    /// A number, or `latest` or -1
    version: String,
}

impl ContextPath {
    /// Returns `None` outside of `/contexts`.
    pub(super) fn context(&self) -> Result<Option<String>, ApiError> {
        self.context.as_deref().map(parse_context).transpose()
    }
}

impl GuidPath {
    pub(super) fn context(&self) -> Result<String, ApiError> {
        scope(self.context.as_deref(), None)
    }
}

impl IdPath {
    pub(super) fn scope(&self, name: Option<&str>) -> Result<String, ApiError> {
        scope(self.context.as_deref(), name)
    }
}

impl SubjectPath {
    /// Returns `None` outside of `/contexts`.
    pub(super) fn context(&self) -> Result<Option<String>, ApiError> {
        self.context.as_deref().map(parse_context).transpose()
    }

    /// The owner of a config or a mode: the subject, or without one the context.
    pub(super) fn scope(&self) -> Result<String, ApiError> {
        scope(self.context.as_deref(), self.subject.as_deref())
    }

    /// Follows an alias.
    pub(super) async fn subject(&self, access: &Access) -> Result<String, ApiError> {
        access.registry.subject(&access.session, &self.scope()?).await
    }

    /// Returns `None` for the latest version.
    pub(super) fn version(&self) -> Result<Option<i32>, ApiError> {
        let text = self.version.as_deref().unwrap_or_default();
        match text.parse() {
            _ if text.eq_ignore_ascii_case("latest") => Ok(None),
            Ok(-1) => Ok(None),
            Ok(version @ 1..) => Ok(Some(version)),
            _ => Err(errors::invalid_version(text)),
        }
    }
}

fn scope(context: Option<&str>, name: Option<&str>) -> Result<String, ApiError> {
    let context = context.map(parse_context).transpose()?;
    Ok(names::qualify(context.as_deref().unwrap_or(DEFAULT_CONTEXT), name.unwrap_or_default()))
}

fn parse_context(name: &str) -> Result<String, ApiError> {
    let invalid =
        || ApiError::new(400, format_args!("Context name '{name}' cannot contain a colon"));
    names::parse_context(name).ok_or_else(invalid)
}
