//! Compares a command's output with the documented output.

const WILDCARD: &str = "...";

/// Whether `output` matches `pattern`. Runs of whitespace compare equal, because column widths
/// depend on the values that wildcards stand for.
pub(super) fn matches(pattern: &str, output: &str) -> bool {
    lines_match(&normalize(pattern), &normalize(output))
}

fn normalize(text: &str) -> Vec<String> {
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ")).collect()
}

fn lines_match(pattern: &[String], output: &[String]) -> bool {
    match (pattern, output) {
        ([first, rest @ ..], _) if first == WILDCARD => {
            (0..=output.len()).any(|skipped| lines_match(rest, &output[skipped..]))
        }
        ([first, rest @ ..], [line, output @ ..]) => {
            line_matches(first, line) && lines_match(rest, output)
        }
        _ => pattern.is_empty() && output.is_empty(),
    }
}

fn line_matches(pattern: &str, line: &str) -> bool {
    let Some((prefix, rest)) = pattern.split_once(WILDCARD) else { return pattern == line };
    line.strip_prefix(prefix).is_some_and(|line| {
        (0..=line.len())
            .filter_map(|skipped| line.get(skipped..))
            .any(|end| line_matches(rest, end))
    })
}

#[test]
fn wildcard_matches_part_of_a_line_or_whole_lines() {
    assert!(matches("ready in ... ms\n", "ready  in 12 ms\n"));
    assert!(matches("a\n...\nd\n", "a\nb\nc\nd\n"));
    assert!(matches("a\n...\n", "a\n"));
}

#[test]
fn different_missing_or_extra_output_does_not_match() {
    assert!(!matches("ready in ... ms\n", "ready in 12 s\n"));
    assert!(!matches("a ...\n", "a b\nc\n"));
    assert!(!matches("a\nb\n", "a\n"));
    assert!(!matches("", "a\n"));
}
