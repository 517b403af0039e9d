//! Avro's Java parser allows `//` and `/* */` comments in the JSON of a schema.

use std::borrow::Cow;

use super::super::document::quoted_len;

/// Replaces comments by spaces, so that an error keeps its line and column. An unterminated one
/// stays, for the JSON parser to refuse.
pub(super) fn blank_comments(text: &str) -> Cow<'_, str> {
    let mut blanked = Cow::Borrowed(text);
    let mut position = 0;
    while let Some(distance) = text[position..].find(['"', '/']) {
        let start = position + distance;
        let rest = &text[start..];
        let comment_len = match rest.as_bytes() {
            [b'"', ..] => {
                position = start + quoted_len(rest);
                continue;
            }
            [b'/', b'/', ..] => rest.find(['\n', '\r']).or(Some(rest.len())),
            [b'/', b'*', ..] => rest[2..].find("*/").map(|len| len + 4),
            _ => None,
        };
        let Some(len) = comment_len else { break };
        position = start + len;
        let spaces: String =
            rest[..len].bytes().map(|byte| if byte == b'\n' { '\n' } else { ' ' }).collect();
        blanked.to_mut().replace_range(start..position, &spaces);
    }
    blanked
}
