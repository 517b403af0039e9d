//! ACLs, with their enumerations as Kafka's Java client names them, such as `DESCRIBE_CONFIGS`.

use std::fmt::Display;

use highwater_broker::session::{AclError, Session};
use highwater_security::acl::{
    ANY, Acl, AclFields, AclFilter, MATCH, Operation, PatternType, Permission, ResourceType,
};
use highwater_security::usable::check_acl;
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{INVALID, blocking, check_length};
use crate::error::ApiError;

/// Allows or denies an operation on some resources to a principal.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize, ToSchema)]
pub struct AclBinding {
    /// TOPIC, GROUP, CLUSTER, TRANSACTIONAL_ID, DELEGATION_TOKEN or USER.
    #[schema(example = "TOPIC")]
    pub resource_type: String,
    pub resource_name: String,
    /// LITERAL or PREFIXED.
    #[schema(example = "LITERAL")]
    pub pattern_type: String,
    #[schema(example = "User:alice")]
    pub principal: String,
    #[schema(example = "*")]
    pub host: String,
    /// ALL, READ, WRITE, CREATE, DELETE, ALTER, DESCRIBE, DESCRIBE_CONFIGS and so on.
    #[schema(example = "READ")]
    pub operation: String,
    /// ALLOW or DENY.
    #[schema(example = "ALLOW")]
    pub permission: String,
}

/// Selects ACLs. A field that is absent, or an enumeration that is `ANY`, matches every ACL.
// A misspelled field must not widen a deletion.
#[derive(Clone, Debug, Default, Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub struct AclSelector {
    pub resource_type: Option<String>,
    pub resource_name: Option<String>,
    /// `MATCH` selects every ACL that applies to the named resource.
    pub pattern_type: Option<String>,
    pub principal: Option<String>,
    pub host: Option<String>,
    pub operation: Option<String>,
    pub permission: Option<String>,
}

/// The selected ACLs, sorted.
pub async fn list(session: &Session, selector: AclSelector) -> Result<Vec<AclBinding>, ApiError> {
    blocking(session, move |session| {
        let acls = session.read_acls()?.0;
        Ok(sorted(acls.select(selector.filter()?).map(|stored| &stored.acl)))
    })
    .await
}

/// Creates all of `bindings`, or none if one is malformed. An ACL that exists is no error.
pub async fn create(session: &Session, bindings: Vec<AclBinding>) -> Result<(), ApiError> {
    blocking(session, move |session| {
        let editor = session.edit_acls()?;
        let acls = bindings.iter().map(|binding| binding.validated().map(Ok));
        let results = editor.create(acls.collect::<Result<_, _>>()?);
        Ok(results.into_iter().collect::<Result<(), _>>()?)
    })
    .await
}

/// Deletes the selected ACLs, and returns them.
pub async fn delete(session: &Session, selector: AclSelector) -> Result<Vec<AclBinding>, ApiError> {
    blocking(session, move |session| {
        let deleted = session.edit_acls()?.delete(vec![Ok(selector.filter()?)]).remove(0)?;
        Ok(sorted(deleted.iter().map(|stored| &stored.acl)))
    })
    .await
}

/// The operations in the bit set of [`Session::authorized_operations`].
pub fn operation_names(bits: i32) -> Vec<String> {
    Operation::ALL
        .iter()
        .filter(|operation| bits & (1 << operation.code()) != 0)
        .map(constant_name)
        .collect()
}

fn sorted<'a>(acls: impl Iterator<Item = &'a Acl>) -> Vec<AclBinding> {
    let mut bindings: Vec<_> = acls.map(AclBinding::of).collect();
    bindings.sort_unstable();
    bindings
}

impl AclBinding {
    fn of(acl: &Acl) -> Self {
        Self {
            resource_type: constant_name(acl.pattern.resource_type),
            resource_name: acl.pattern.name.to_string(),
            pattern_type: constant_name(acl.pattern.pattern_type),
            principal: acl.principal.to_string(),
            host: acl.fields().host.to_owned(),
            operation: constant_name(acl.operation),
            permission: constant_name(acl.permission),
        }
    }

    fn validated(&self) -> Result<Acl, ApiError> {
        check_length("resource_name", &self.resource_name)?;
        check_length("principal", &self.principal)?;
        check_length("host", &self.host)?;
        let fields = AclFields {
            resource_type: parse("resource_type", &self.resource_type, ResourceType::ALL)?.code(),
            name: self.resource_name.as_str(),
            pattern_type: parse("pattern_type", &self.pattern_type, PatternType::ALL)?.code(),
            principal: &self.principal,
            host: &self.host,
            operation: parse("operation", &self.operation, Operation::ALL)?.code(),
            permission: parse("permission", &self.permission, Permission::ALL)?.code(),
        };
        let acl = Acl::validated(fields).map_err(|error| ApiError::new(INVALID, error))?;
        check_acl(&acl).map_err(|error| ApiError::new(INVALID, error))?;
        Ok(acl)
    }
}

impl AclSelector {
    fn filter(&self) -> Result<AclFilter<'_>, ApiError> {
        let resource_type = parse_or_any("resource_type", &self.resource_type, ResourceType::ALL)?;
        let operation = parse_or_any("operation", &self.operation, Operation::ALL)?;
        let permission = parse_or_any("permission", &self.permission, Permission::ALL)?;
        let pattern_type = match &self.pattern_type {
            Some(text) if text.eq_ignore_ascii_case("MATCH") => MATCH,
            text => {
                parse_or_any("pattern_type", text, PatternType::ALL)?.map_or(ANY, PatternType::code)
            }
        };
        let fields = AclFields {
            resource_type: resource_type.map_or(ANY, ResourceType::code),
            name: self.resource_name.as_deref(),
            pattern_type,
            principal: self.principal.as_deref(),
            host: self.host.as_deref(),
            operation: operation.map_or(ANY, Operation::code),
            permission: permission.map_or(ANY, Permission::code),
        };
        AclFilter::from_fields(fields).map_err(|error| ApiError::new(INVALID, error))
    }
}

fn parse_or_any<T: Copy + Display>(
    field: &str,
    text: &Option<String>,
    values: &[T],
) -> Result<Option<T>, ApiError> {
    let text = text.as_deref().filter(|text| !text.eq_ignore_ascii_case("ANY"));
    text.map(|text| parse(field, text, values)).transpose()
}

fn parse<T: Copy + Display>(field: &str, text: &str, values: &[T]) -> Result<T, ApiError> {
    let found = values.iter().find(|value| constant_name(value).eq_ignore_ascii_case(text));
    found.copied().ok_or_else(|| {
        let names: Vec<_> = values.iter().map(constant_name).collect();
        ApiError::new(400, format_args!("{field} must be one of {}", names.join(", ")))
    })
}

/// Turns `DescribeConfigs` into `DESCRIBE_CONFIGS`.
pub fn constant_name(value: impl Display) -> String {
    let mut name = String::new();
    for letter in value.to_string().chars() {
        if letter.is_ascii_uppercase() && !name.is_empty() {
            name.push('_');
        }
        name.push(letter.to_ascii_uppercase());
    }
    name
}

impl From<AclError> for ApiError {
    fn from(error: AclError) -> Self {
        use AclError::*;
        match error {
            Denied(denied) => denied.into(),
            NoAuthorizer | Invalid(_) | RangesUnsupported | TooMany | OverLimit(_) => {
                Self::new(INVALID, error)
            }
            Mirrored => Self::new(403, error),
            Storage(_) => Self::new(503, error),
        }
    }
}
