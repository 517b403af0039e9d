//! The error codes and messages of Confluent's registry (its class `Errors`).

use std::fmt::Display;

use highwater_gateway_service::error::ApiError;

pub(super) fn subject_not_found(subject: &str) -> ApiError {
    ApiError::new(40401, format_args!("Subject '{subject}' not found."))
}

pub(super) fn version_not_found(version: i32) -> ApiError {
    ApiError::new(40402, format_args!("Version {version} not found."))
}

pub(super) fn schema_not_found() -> ApiError {
    ApiError::new(40403, "Schema not found")
}

pub(super) fn id_not_found(id: impl Display) -> ApiError {
    ApiError::new(40403, format_args!("Schema {id} not found"))
}

pub(super) fn id_hidden(id: i32, subject: &str) -> ApiError {
    not_permitted(format_args!(
        "Consumers would look for the id {id} of subject '{subject}' in another context, and miss \
         it or take it for another schema; register a version whose id no other context has, under \
         a subject of the topic that they read"
    ))
}

/// Whether an error with the code for something unknown means that it may exist.
pub fn states_doubt(message: &str) -> bool {
    message.contains(" is in doubt")
}

const CONTEXT_IN_DOUBT: &str = "records of _schemas are lost, so its context is in doubt; name the \
                                context, make the subject an alias of the one in its context, or \
                                register or import the schema under the subject";

/// Confluent's code for an unknown id, with the cause.
pub(super) fn id_in_doubt(id: i32, subject: &str) -> ApiError {
    let what = format_args!("Schema {id} not found in subject '{subject}'");
    ApiError::new(40403, format_args!("{what}: {CONTEXT_IN_DOUBT}"))
}

/// Confluent's code for an unknown subject, with the cause.
pub(super) fn context_in_doubt(subject: &str) -> ApiError {
    let what = format_args!("Schema not found in subject '{subject}'");
    ApiError::new(40401, format_args!("{what}: {CONTEXT_IN_DOUBT}"))
}

/// Confluent's code for an unknown id, with the cause.
pub(super) fn alias_in_doubt(id: i32, subject: &str) -> ApiError {
    let message = format_args!(
        "Schema {id} of subject '{subject}' is in doubt: several contexts have that id, and lost \
         records of _schemas may have changed the subject's alias; set the alias again"
    );
    ApiError::new(40403, message)
}

/// Confluent's code for an unknown id, with the cause.
pub(super) fn association_in_doubt(id: i32, subject: &str) -> ApiError {
    let message = format_args!(
        "Schema {id} of subject '{subject}' is in doubt: its topic has an association, which is not \
         supported; make this subject an alias of the associated one"
    );
    ApiError::new(40403, message)
}

pub(super) fn id_ambiguous(id: i32, subject: &str) -> ApiError {
    let message = format_args!(
        "Schema {id} not found in subject '{subject}', and several contexts have that id; name the \
         context, or make this subject an alias of the one that the data was written for"
    );
    ApiError::new(40403, message)
}

pub(super) fn alias_not_repeated(subject: &str) -> ApiError {
    not_permitted(format_args!(
        "Lost records of _schemas may have changed the alias of '{subject}'; set the alias again, \
         in this request or before it"
    ))
}

pub(super) fn target_not_imported(subject: &str, version: i32) -> ApiError {
    not_permitted(format_args!(
        "Records of _schemas are lost, so version {version} of subject '{subject}' may not be the \
         schema that this one refers to; import that schema first, with its id and version"
    ))
}

/// Without a version, it is about the whole subject.
pub(super) fn soft_deleted(subject: &str, version: Option<i32>) -> ApiError {
    let code = if version.is_some() { 40406 } else { 40404 };
    let what = name(subject, version);
    let remedy = "Set permanent=true to delete permanently";
    ApiError::new(code, format_args!("{what} was soft deleted.{remedy}"))
}

/// Without a version, it is about the whole subject.
pub(super) fn not_soft_deleted(subject: &str, version: Option<i32>) -> ApiError {
    let code = if version.is_some() { 40407 } else { 40405 };
    let what = name(subject, version);
    let message = format_args!("{what} was not deleted first before being permanently deleted");
    ApiError::new(code, message)
}

pub(super) fn no_config(subject: &str) -> ApiError {
    let what = "does not have subject-level compatibility configured";
    ApiError::new(40408, format_args!("Subject '{subject}' {what}"))
}

pub(super) fn no_mode(subject: &str) -> ApiError {
    let what = "does not have subject-level mode configured";
    ApiError::new(40409, format_args!("Subject '{subject}' {what}"))
}

pub(super) fn incompatible(subject: &str, messages: &[String]) -> ApiError {
    let what = "Schema being registered is incompatible with an earlier schema for subject";
    ApiError::new(409, format_args!("{what} \"{subject}\", details: [{}]", messages.join(", ")))
}

pub(super) const INVALID_SCHEMA: u32 = 42201;

pub(super) fn invalid_schema(cause: impl Display) -> ApiError {
    ApiError::new(INVALID_SCHEMA, format_args!("Invalid schema: {cause}"))
}

pub(super) fn invalid_version(version: &str) -> ApiError {
    let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
    let what = "is not a valid version id";
    ApiError::new(42202, format_args!("The specified version '{version}' {what}. {allowed}"))
}

pub(super) fn invalid_level() -> ApiError {
    let message = "Invalid compatibility level. Valid values are none, backward, forward, full, \
                   backward_transitive, forward_transitive, and full_transitive";
    ApiError::new(42203, message)
}

pub(super) fn invalid_mode() -> ApiError {
    let message =
        "Invalid mode. Valid values are READWRITE, READONLY, READONLY_OVERRIDE, and IMPORT.";
    ApiError::new(42204, message)
}

pub(super) fn not_permitted(cause: impl Display) -> ApiError {
    ApiError::new(42205, cause)
}

pub(super) fn read_only(subject: &str) -> ApiError {
    match subject {
        "" => not_permitted("The registry is in read-only mode"),
        _ => not_permitted(format_args!("Subject {subject} is in read-only mode")),
    }
}

pub(super) fn referenced(subject: &str, version: i32, remedy: &str) -> ApiError {
    let key = format!("{{magic=1,keytype=SCHEMA,subject={subject},version={version}}}");
    ApiError::new(42206, format_args!("One or more references exist to the schema {key}. {remedy}"))
}

pub(super) fn invalid_subject(subject: &str, cause: &str) -> ApiError {
    ApiError::new(42208, format_args!("The specified subject {subject:?} is not valid: {cause}."))
}

pub(super) fn too_large(what: &str, bytes_max: usize) -> ApiError {
    ApiError::new(42209, format_args!("The {what} is larger than {bytes_max} bytes"))
}

pub(super) fn invalid_rule_set(cause: impl Display) -> ApiError {
    ApiError::new(42210, format_args!("Invalid rule set: {cause}"))
}

pub(super) fn context_not_empty(context: &str) -> ApiError {
    ApiError::new(42211, format_args!("The specified context '{context}' is not empty."))
}

/// For a feature of Confluent's that is not implemented.
pub(super) fn unsupported(feature: &str) -> ApiError {
    not_permitted(format_args!("This schema registry does not support {feature}"))
}

fn name(subject: &str, version: Option<i32>) -> String {
    match version {
        Some(version) => format!("Subject '{subject}' Version {version}"),
        None => format!("Subject '{subject}'"),
    }
}
