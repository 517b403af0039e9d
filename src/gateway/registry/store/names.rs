//! The names of subjects and contexts.
//!
//! A context is a separate space of ids. It is written as the prefix of its subjects: `:.lab:` in
//! `:.lab:orders-value`, and nothing for the default context. A *scope*, which can have a config
//! and a mode, is a subject or such a prefix.

/// The default context. Its settings are those of `/config` and `/mode`.
pub const DEFAULT_CONTEXT: &str = "";

/// The scope whose settings every context inherits. It has no subjects.
pub const ALL_CONTEXTS: &str = ":.__GLOBAL:";

const CONTEXT_START: &str = ":.";
const EXPLICIT_DEFAULT: &str = ":.:";

/// Returns the one spelling of a scope: without `:.:`, and with the colon after a context.
pub(crate) fn normalize(scope: &str) -> String {
    match scope.trim_start_matches(EXPLICIT_DEFAULT) {
        CONTEXT_START => DEFAULT_CONTEXT.to_owned(),
        scope if scope.starts_with(CONTEXT_START) && split(scope).0.is_empty() => {
            format!("{scope}:")
        }
        scope => scope.to_owned(),
    }
}

/// Returns the context and the rest of a normalized scope.
pub(crate) fn split(scope: &str) -> (&str, &str) {
    let colon = scope.strip_prefix(CONTEXT_START).and_then(|rest| rest.find(':'));
    scope.split_at(colon.map_or(0, |colon| CONTEXT_START.len() + colon + 1))
}

pub(crate) fn context_of(scope: &str) -> &str {
    split(scope).0
}

/// Splits `TOPIC-key` or `TOPIC-value`, unless it names a context.
pub(crate) fn topic_and_part(subject: &str) -> Option<(&str, &str)> {
    let is_unqualified = context_of(subject) == DEFAULT_CONTEXT;
    subject.rsplit_once('-').filter(|(_, part)| is_unqualified && ["key", "value"].contains(part))
}

/// True for `TOPIC-RECORD` in any context. The name of a record is taken to have no hyphen.
pub(crate) fn is_of_record_in(topic: &str, subject: &str) -> bool {
    let parts = split(subject).1.rsplit_once('-');
    parts.is_some_and(|(first, record)| first == topic && !["key", "value"].contains(&record))
}

pub(crate) fn is_context(scope: &str) -> bool {
    split(scope).1.is_empty()
}

/// True if the scope `inner` is `scope` or belongs to it.
pub(crate) fn contains(scope: &str, inner: &str) -> bool {
    scope == inner || scope == context_of(inner) || scope == ALL_CONTEXTS
}

/// Returns the scope that `name` means in `context`.
pub(crate) fn qualify(context: &str, name: &str) -> String {
    if name.starts_with(CONTEXT_START) { normalize(name) } else { format!("{context}{name}") }
}

/// Like [`qualify`], but also names the default context, so the result means the same anywhere.
pub(crate) fn qualify_explicitly(context: &str, name: &str) -> String {
    let scope = qualify(context, name);
    if context_of(&scope) == DEFAULT_CONTEXT { format!("{EXPLICIT_DEFAULT}{scope}") } else { scope }
}

/// Accepts `lab`, `.lab` and `:.lab:`. Returns `None` if the name has another colon.
pub(crate) fn parse_context(name: &str) -> Option<String> {
    let name = name.strip_prefix(':').unwrap_or(name);
    let name = name.strip_suffix(':').unwrap_or(name);
    let name = name.strip_prefix('.').unwrap_or(name);
    (!name.contains(':')).then(|| normalize(&format!("{CONTEXT_START}{name}:")))
}

/// The name of a context in lists and records: `.lab`, or `.` for the default one.
pub(crate) fn context_name(context: &str) -> &str {
    if context == DEFAULT_CONTEXT { "." } else { context.trim_matches(':') }
}
