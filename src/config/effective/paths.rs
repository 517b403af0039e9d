//! Validates data directory paths. A missing directory is created, so a mistyped path would
//! silently start an empty cluster.

use crate::findings::{Conflict, Findings};
use crate::layers::Layers;
use crate::setting::value::Value;

/// The settings that name data directories.
pub(crate) const KEYS: [&str; 3] = ["log.dirs", "log.dir", "metadata.log.dir"];

pub(crate) const WINDOWS_PATH: &str = "this looks like a Windows path (a drive letter or \
    backslashes, which a properties file reads as escapes); use a path of this system, such as \
    /var/lib/kafka";

/// Rejects paths that cannot be meant literally.
pub(crate) fn check(layers: Layers<'_>) -> Result<(), Conflict> {
    let has_log_dirs = layers.statics.get("log.dirs").is_some();
    for key in KEYS.into_iter().filter(|key| *key != "log.dir" || !has_log_dirs) {
        if let Some(reason) = paths(layers, key).iter().find_map(|path| rejection_reason(path)) {
            return Err(Conflict::new(key, reason));
        }
    }
    Ok(())
}

/// Warns if the data may be stored somewhere other than the operator expects.
pub(crate) fn warn(layers: Layers<'_>, findings: &mut Findings) {
    let given = |key| layers.statics.get(key);
    match (given("log.dirs"), given("log.dir")) {
        (Some(plural), Some(singular)) if plural.value != singular.value => {
            let text = format!("has no effect because log.dirs is set ({})", plural.origin);
            findings.warn(&singular.origin, "log.dir", &text);
        }
        (None, None) => findings.warnings.push(format!(
            "log.dirs is not set: the data is stored in {}",
            layers.list("log.dir").join(",")
        )),
        _ => {}
    }
    for key in KEYS {
        let suspicious_syntax = paths(layers, key).iter().find_map(|path| suspicious_syntax(path));
        if let (Some(given), Some(suspicious_syntax)) = (given(key), suspicious_syntax) {
            let text = format!("{suspicious_syntax}, which becomes part of the directory name");
            findings.warn(&given.origin, key, &text);
        }
    }
}

fn paths(layers: Layers<'_>, key: &str) -> Vec<String> {
    match layers.statics.get(key).map(|given| &given.value) {
        Some(Value::List(paths)) => paths.clone(),
        Some(Value::Text(path)) => vec![path.clone()],
        _ => Vec::new(),
    }
}

fn rejection_reason(path: &str) -> Option<&'static str> {
    let has_drive = matches!(path.as_bytes(), [letter, b':', ..] if letter.is_ascii_alphabetic());
    if has_drive || (path.contains('\\') && !path.starts_with('/')) {
        Some(WINDOWS_PATH)
    } else if path.contains(char::is_control) {
        Some(
            "the path contains a control character; a properties file reads \\t, \\n, \\r and \\f as escapes",
        )
    } else if path.contains(char::REPLACEMENT_CHARACTER) {
        Some("the path is not valid UTF-8")
    } else if path.contains("${") {
        Some(
            "the path contains an unexpanded variable; a config provider's placeholder is written ${provider:key}",
        )
    } else {
        None
    }
}

/// Detects shell or YAML syntax, which is taken literally, as in Kafka.
fn suspicious_syntax(path: &str) -> Option<&'static str> {
    if path.starts_with(['"', '\'', '\u{201c}', '\u{2018}']) {
        Some("starts with a quotation mark")
    } else if path.starts_with('[') {
        Some("starts with a bracket")
    } else if path.contains('=') {
        Some("contains an equals sign, as after a backslash at the end of a line")
    } else if path.starts_with('~') {
        Some("starts with an unexpanded ~")
    } else if path.starts_with(['$', '%']) || path.contains("/$") {
        Some("contains an unexpanded variable")
    } else if path.contains(" #") {
        Some("is followed by a comment on the same line")
    } else if path.contains(';') || path.contains(" /") || path.contains(":/") {
        Some("contains a URL scheme or a separator other than a comma")
    } else if path.contains(|c: char| c.is_whitespace() && c != ' ') {
        Some("contains a no-break space or other unusual white space")
    } else {
        None
    }
}
