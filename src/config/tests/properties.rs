//! Properties files as `java.util.Properties.load` reads them.

use std::collections::BTreeMap;

use proptest::prelude::*;

use crate::{EncodingError, InvalidProperty, Property, parse_properties};

type Read = (&'static str, &'static [(&'static str, &'static str)]);

/// Input and the result of OpenJDK's `Properties.load`, recorded from Java itself.
const JAVA: &[Read] = &[
    ("a=1", &[("a", "1")]),
    ("a = 1", &[("a", "1")]),
    ("a:1", &[("a", "1")]),
    ("a 1", &[("a", "1")]),
    ("a\t=\t1", &[("a", "1")]),
    ("  a=1", &[("a", "1")]),
    ("a", &[("a", "")]),
    ("a=", &[("a", "")]),
    ("=b", &[("", "b")]),
    (":b", &[("", "b")]),
    ("a=b=c", &[("a", "b=c")]),
    ("a\\=b=c", &[("a=b", "c")]),
    ("a\\:b:c", &[("a:b", "c")]),
    ("a\\ b c", &[("a b", "c")]),
    ("#c\na=1", &[("a", "1")]),
    ("!c\na=1", &[("a", "1")]),
    ("  # c\na=1", &[("a", "1")]),
    ("a=1\\\n  2", &[("a", "12")]),
    ("a=1\\\\\nb=2", &[("a", "1\\"), ("b", "2")]),
    ("a=\\\n\n b=2", &[("a", ""), ("b", "2")]),
    ("a=x\\ty\\nz\\rq\\f\\\\", &[("a", "x\ty\nz\rq\u{c}\\")]),
    ("a=\\u0041\\u00e9", &[("a", "A\u{e9}")]),
    ("a=\\ud83d\\ude00", &[("a", "\u{1f600}")]),
    ("a=\\q", &[("a", "q")]),
    ("a=1  ", &[("a", "1  ")]),
    ("a=1\r\nb=2\rc=3", &[("a", "1"), ("b", "2"), ("c", "3")]),
    ("a==b", &[("a", "=b")]),
    ("a = : b", &[("a", ": b")]),
    ("a=1\\", &[("a", "1")]),
    ("\\#a=1", &[("#a", "1")]),
    ("a=1\\\n#not comment", &[("a", "1#not comment")]),
    ("a=1\\\r\n 2", &[("a", "12")]),
    ("\u{c}a\u{c}=\u{c}1", &[("a", "1")]),
    ("a=1\\\\\\\n2", &[("a", "1\\2")]),
    ("a:=1", &[("a", "=1")]),
    ("a =  :1", &[("a", ":1")]),
    ("\\\na=1", &[("a", "1")]),
];

#[test]
fn parsing_matches_java() {
    for (text, expected) in JAVA {
        let entries = parse_properties(text.as_bytes()).unwrap();
        let read: BTreeMap<&str, &str> =
            entries.iter().map(|entry| (entry.key.as_str(), entry.value.as_str())).collect();
        assert_eq!(read.into_iter().collect::<Vec<_>>(), *expected, "{text:?}");
    }
}

#[test]
fn entries_record_their_first_line() {
    let text = "# one\n\na=1\\\n  2\n\\\n b=3\r\nc=4";
    let lines: Vec<(String, usize)> = parse_properties(text.as_bytes())
        .unwrap()
        .into_iter()
        .map(|entry| (entry.key, entry.line))
        .collect();
    let expected = [("a", 3), ("b", 5), ("c", 7)];
    assert_eq!(lines, expected.map(|(key, line)| (key.to_owned(), line)));
}

#[test]
fn malformed_escapes_are_refused_with_their_line() {
    for text in ["x=1\na=\\u12", "x=1\na=\\uxyzw", "x=1\n\\u00=1"] {
        assert_eq!(
            parse_properties(text.as_bytes()),
            Err(InvalidProperty::MalformedEscape { line: 2 }),
            "{text:?}"
        );
    }
}

#[test]
fn bytes_that_are_not_utf_8_are_refused_outside_comments() {
    let entries = parse_properties(b"# caf\xe9\nrack=caf\xc3\xa9").unwrap();
    assert_eq!(
        entries,
        [Property {
            key: "rack".to_owned(),
            value: "caf\u{e9}".to_owned(),
            literal: None,
            line: 2
        }]
    );
    for file in [&b"a=1\nrack=caf\xe9"[..], b"a=1\ncaf\xe9=1", b"a=1\nb\0=\x001\0"] {
        let error = InvalidProperty::Encoding(EncodingError { line: 2 });
        assert_eq!(parse_properties(file), Err(error), "{file:?}");
    }
}

#[test]
fn a_login_of_librdkafka_keeps_backslashes_that_are_no_escapes() {
    for (line, value) in [
        (r"sasl.password=x7\Kq", r"x7\Kq"),
        (r"sasl.password=a\$b\\c", r"a\$b\\c"),
        (r"sasl.username=CORP\tom", r"CORP\tom"),
        (r"sasl.username=CORP\ursula", r"CORP\ursula"),
        (r"sasl.password=x7\\Kq\=\u00e9", "x7\\Kq=\u{e9}"),
    ] {
        assert_eq!(parse_properties(line.as_bytes()).unwrap()[0].value, value);
    }
}

/// Escapes every special character, as `Properties.store` does.
fn escaped(text: &str) -> String {
    let mut units = [0; 2];
    text.chars()
        .flat_map(|c| {
            c.encode_utf16(&mut units)
                .iter()
                .map(|unit| format!("\\u{unit:04x}"))
                .collect::<Vec<_>>()
        })
        .collect()
}

#[test]
fn every_kind_of_comment_may_hold_any_bytes() {
    let properties =
        parse_properties(b"# caf\xe9\n! caf\xe9\n; caf\xe9\n ;a=1\nb=2,\\\n;3").unwrap();
    let entries: Vec<_> = properties.iter().map(|entry| (&*entry.key, &*entry.value)).collect();
    assert_eq!(entries, [("b", "2,;3")]);
}

proptest! {
    #[test]
    fn escaped_entries_round_trip(key in ".+", value in ".*") {
        let text = format!("{}={}", escaped(&key), escaped(&value));
        let entries = parse_properties(text.as_bytes()).unwrap();
        let read = entries.into_iter().map(|entry| (entry.key, entry.value, entry.line));
        prop_assert_eq!(Vec::from_iter(read), [(key, value, 1)]);
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..400)) {
        if let Ok(entries) = parse_properties(&bytes) {
            prop_assert!(entries.len() <= bytes.len());
        }
    }

    #[test]
    fn special_characters_never_panic(text in "[\\\\u0a =:#!\\n\\r\\t\\f-]{0,60}") {
        let _ = parse_properties(text.as_bytes());
    }
}
