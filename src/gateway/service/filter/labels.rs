//! The labels of Avro's unions. A filter gets them marked, so that it can tell them from fields.

use std::borrow::Cow;

/// An object whose only member has a name with `LABEL_MARK`. No string can contain this text.
const START: &str = r#"{"\u0000"#;

/// The JSON as it is shown.
pub(super) fn without_marks(json: &str) -> Cow<'_, str> {
    if json.contains(START) { json.replace(START, "{\"").into() } else { json.into() }
}

/// The value of a union, or else `json` itself.
pub(super) fn without_label(json: &str) -> &str {
    let inner = || Some(json.strip_prefix(START)?.strip_suffix('}')?.split_once("\":")?.1);
    inner().unwrap_or(json)
}
