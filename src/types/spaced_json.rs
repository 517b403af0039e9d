//! JSON as the console shows it in a row, so that a search finds what was copied from there.

/// Returns `json` with one space after each colon and comma, and no other white space outside
/// strings. Returns `None` unless it starts like an object or an array.
pub fn spaced_json(json: &[u8]) -> Option<Vec<u8>> {
    if !matches!(json.trim_ascii_start().first(), Some(b'{' | b'[')) {
        return None;
    }
    let mut spaced = Vec::with_capacity(json.len());
    let mut is_in_string = false;
    let mut bytes = json.iter().copied();
    while let Some(byte) = bytes.next() {
        if !is_in_string && byte.is_ascii_whitespace() {
            continue;
        }
        spaced.push(byte);
        match byte {
            b'"' => is_in_string = !is_in_string,
            b'\\' => spaced.extend(bytes.next()),
            b':' | b',' if !is_in_string => spaced.push(b' '),
            _ => {}
        }
    }
    Some(spaced)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_space_between_tokens_changes() {
        let stored = br#" {"a" :[1,  2],"b:\",":"x,y \\"}"#;
        assert_eq!(spaced_json(stored).unwrap(), br#"{"a": [1, 2], "b:\",": "x,y \\"}"#);
        assert_eq!(spaced_json(b"a,b"), None);
        assert_eq!(spaced_json(br#"["\"#).unwrap(), br#"["\"#);
    }
}
