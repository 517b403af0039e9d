use std::io::Read;

use proptest::prelude::*;

use super::*;

/// Feeds the input in chunks and returns all lines, and the error that followed them.
fn read(mode: Mode, input: &[u8], chunk: usize) -> (Vec<Vec<u8>>, Option<TextError>) {
    let mut reader = LineReader::new(mode);
    let mut lines = Vec::new();
    for chunk in input.chunks(chunk).chain([&[][..]]) {
        let feed_result = reader.feed(chunk);
        for (number, line) in reader.lines() {
            lines.push(line.to_vec());
            assert_eq!(number, lines.len() as u64);
        }
        if feed_result.is_err() {
            return (lines, feed_result.err());
        }
    }
    (lines, None)
}

fn read_text(input: &[u8], chunk: usize) -> (Vec<Vec<u8>>, Option<TextError>) {
    let (mut decoded, mode) = decode(input).unwrap();
    let mut bytes = Vec::new();
    decoded.read_to_end(&mut bytes).unwrap();
    read(mode, &bytes, chunk)
}

fn encodings(text: &str) -> [Vec<u8>; 4] {
    let marked = format!("\u{feff}{text}");
    [
        text.as_bytes().to_vec(),
        marked.as_bytes().to_vec(),
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.encode_utf16().flat_map(u16::to_be_bytes).collect(),
    ]
}

#[test]
fn every_line_end_and_encoding_gives_the_same_lines() {
    let lines = ["a:1", "", "ключ:鍵 😀", "b:NULL"];
    let expected = (lines.map(|line| line.as_bytes().to_vec()).to_vec(), None);
    for end in ["\n", "\r\n", "\r", "\r\r\n"] {
        for last in [end, ""] {
            for input in encodings(&format!("{}{last}", lines.join(end))) {
                for chunk in [1, 2, 3, 7, 1000] {
                    assert_eq!(read_text(&input, chunk), expected, "{input:?} by {chunk}");
                }
            }
        }
    }
}

#[test]
fn typed_line_is_returned_immediately() {
    let mut reader = LineReader::new(Mode::Text);
    reader.feed(b"a\n").unwrap();
    assert_eq!(reader.lines().collect::<Vec<_>>(), [(1, &b"a"[..])]);
}

#[test]
fn other_bytes_pass_unchanged() {
    for line in [&b"caf\xe9"[..], b"a\0b", b"\0\0\0\x01\x02", b"\xff\x01"] {
        assert_eq!(read_text(&[line, b"\n"].concat(), 100), (vec![line.to_vec()], None));
    }
}

#[test]
fn invalid_utf_16_ends_the_input_after_the_valid_lines() {
    for end in [&b"b"[..], b"\x00\xd8", b"\x00\xdcb\0", b"\x00\xd8b\0", b"b\0\0\0"] {
        let error = TextError::Encoding { line: 2 };
        let input = [b"\xff\xfea\0\n\0", end].concat();
        assert_eq!(read_text(&input, 3), (vec![b"a".to_vec()], Some(error)));
    }
}

#[test]
fn overlong_line_is_rejected() {
    let mut reader = LineReader::new(Mode::Raw);
    reader.bytes = vec![0; LINE_BYTES_MAX];
    assert_eq!(reader.feed(b"x"), Err(TextError::TooLong { line: 1 }));
}

fn tricky_bytes() -> impl Strategy<Value = Vec<u8>> {
    let byte = prop::sample::select(&b"\0\0\n\ra\xff\xfe\xef\xbb\xbf\xd8\xdc"[..]);
    prop::collection::vec(byte, 0..40)
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 2000,
        rng_seed: prop::test_runner::RngSeed::Fixed(19),
        ..ProptestConfig::default()
    })]

    #[test]
    fn raw_lines_are_the_input(input in tricky_bytes(), chunk in 1..9_usize) {
        let (lines, error) = read(Mode::Raw, &input, chunk);
        prop_assert_eq!(error, None);
        prop_assert_eq!(lines.join(&b'\n'), input.strip_suffix(b"\n").unwrap_or(&input));
    }

    #[test]
    fn text_lines_hold_no_line_end(input in tricky_bytes(), chunk in 1..9_usize) {
        let (lines, _) = read_text(&input, chunk);
        prop_assert!(lines.len() <= input.len());
        prop_assert!(!lines.concat().iter().any(|byte| matches!(byte, b'\n' | b'\r')));
    }
}
