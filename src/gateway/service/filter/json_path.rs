//! A subset of JSONPath (RFC 9535): names, indexes and wildcards. A document is matched while it is
//! parsed, so it takes no memory, and recursion is no deeper than the path and its labels.

use std::fmt;

use highwater_gateway_schema::LABEL_MARK;
use serde::de::{Deserialize, DeserializeSeed, Deserializer, IgnoredAny, MapAccess, SeqAccess};
use serde_json::value::RawValue;

use super::conditions::{Comparison, Operator};
use crate::error::ApiError;

const STEPS_MAX: usize = 32;

/// A path selects something, which satisfies the comparison if there is one.
#[derive(Clone, Debug)]
pub struct JsonCondition {
    steps: Vec<Step>,
    pub(super) comparison: Option<Comparison>,
    /// As in `where`: text that is no JSON counts as a string, and the path may leave out labels.
    is_lenient: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    Name(String),
    Index(usize),
    Wildcard,
}

impl JsonCondition {
    /// `equals` stands for the string with that content, and for the JSON value that it spells.
    pub fn new(path: &str, equals: Option<&str>) -> Result<Self, ApiError> {
        let steps =
            parse(path).map_err(|error| ApiError::new(400, format!("invalid path: {error}")))?;
        let comparison = equals.map(|text| Comparison::new(Operator::Identical, text));
        Ok(Self { steps, comparison, is_lenient: false })
    }

    /// Returns the path at the start of `text`, and what follows it.
    pub(super) fn read_path(text: &str) -> Result<(Self, &str), String> {
        read_steps(text)
            .map(|(steps, rest)| (Self { steps, comparison: None, is_lenient: true }, rest))
    }

    /// False if `document` is not JSON.
    pub(super) fn holds(&self, document: &[u8]) -> bool {
        let mut parser = serde_json::Deserializer::from_slice(document);
        let found = Seek { condition: self, depth: 0 }.deserialize(&mut parser);
        matches!(found, Ok(true)) && parser.end().is_ok()
    }

    /// Like [`Self::holds`], for bytes that were not decoded. As when they are shown, only an
    /// object or an array is taken for JSON.
    pub(super) fn holds_for_plain(&self, bytes: &[u8]) -> bool {
        let is_tree = || {
            matches!(bytes.trim_ascii_start().first(), Some(b'{' | b'['))
                && serde_json::from_slice::<IgnoredAny>(bytes).is_ok()
        };
        if self.is_lenient && self.steps.is_empty() && !is_tree() {
            return self.comparison.as_ref().is_none_or(|wanted| wanted.accepts_plain(bytes));
        }
        self.holds(bytes)
    }

    fn accepts(&self, selected: &str) -> bool {
        self.comparison.as_ref().is_none_or(|comparison| comparison.accepts(selected))
    }
}

fn parse(path: &str) -> Result<Vec<Step>, String> {
    match read_steps(path)? {
        (steps, "") => Ok(steps),
        (_, rest) => Err(expected_step(rest)),
    }
}

fn read_steps(text: &str) -> Result<(Vec<Step>, &str), String> {
    let mut rest = text.strip_prefix('$').ok_or("it must start with $")?;
    let mut steps = Vec::new();
    while rest.starts_with(['.', '[']) {
        if steps.len() == STEPS_MAX {
            return Err(format!("it has more than {STEPS_MAX} steps"));
        }
        let (step, after) = parse_step(rest).ok_or_else(|| expected_step(rest))?;
        steps.push(step);
        rest = after;
    }
    Ok((steps, rest))
}

fn expected_step(rest: &str) -> String {
    format!("expected .name, ['name'], [0] or [*] at `{rest}`")
}

fn parse_step(text: &str) -> Option<(Step, &str)> {
    if let Some(rest) = text.strip_prefix(".*").or_else(|| text.strip_prefix("[*]")) {
        return Some((Step::Wildcard, rest));
    }
    if let Some(text) = text.strip_prefix('.') {
        let is_in_name = |character: char| {
            character.is_alphanumeric() || matches!(character, '_' | '-' | '@' | '$')
        };
        let (name, rest) =
            text.split_at(text.find(|character| !is_in_name(character)).unwrap_or(text.len()));
        return (!name.is_empty()).then(|| (Step::Name(name.into()), rest));
    }
    for (open, close) in [("['", "']"), ("[\"", "\"]")] {
        if let Some((name, rest)) = text.strip_prefix(open).and_then(|rest| rest.split_once(close))
        {
            return (!name.contains('\\')).then(|| (Step::Name(name.into()), rest));
        }
    }
    let (index, rest) = text.strip_prefix('[')?.split_once(']')?;
    Some((Step::Index(index.parse().ok()?), rest))
}

/// What the name of a member means for a step.
#[derive(Clone, Copy)]
enum Member {
    Selected,
    /// That of a union, which the step does not name.
    Label,
    Other,
}

/// Whether the condition holds for the value that the first `depth` steps have selected.
#[derive(Clone, Copy)]
struct Seek<'a> {
    condition: &'a JsonCondition,
    depth: usize,
}

impl<'a> Seek<'a> {
    fn step(self) -> (&'a Step, Self) {
        (&self.condition.steps[self.depth], Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for Seek<'_> {
    type Value = bool;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<bool, D::Error> {
        if self.depth < self.condition.steps.len() {
            return parser.deserialize_any(self);
        }
        Ok(self.condition.accepts(<&RawValue>::deserialize(parser)?.get()))
    }
}

/// A step selects nothing in a scalar.
macro_rules! scalars {
    ($($visit:ident($($value:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $value)?) -> Result<bool, E> {
            Ok(false)
        })*
    };
}

impl<'de> serde::de::Visitor<'de> for Seek<'_> {
    type Value = bool;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<bool, A::Error> {
        let (step, inner) = self.step();
        let mut is_found = false;
        while let Some(member) = members.next_key_seed(step)? {
            match member {
                Member::Selected if !is_found => is_found = members.next_value_seed(inner)?,
                Member::Label if self.condition.is_lenient => {
                    is_found |= members.next_value_seed(self)?;
                }
                Member::Label if *step == Step::Wildcard => {
                    is_found |= members.next_value_seed(inner)?;
                }
                _ => _ = members.next_value::<IgnoredAny>()?,
            }
        }
        Ok(is_found)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<bool, A::Error> {
        let (step, inner) = self.step();
        let mut is_found = false;
        for index in 0.. {
            let element = if *step == Step::Wildcard || *step == Step::Index(index) {
                elements.next_element_seed(inner)?
            } else {
                elements.next_element::<IgnoredAny>()?.map(|_| false)
            };
            let Some(holds) = element else { break };
            is_found |= holds;
        }
        Ok(is_found)
    }

    scalars!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64));
    scalars!(visit_f64(f64), visit_str(&str));
}

/// Reads the name of a member.
impl<'de> DeserializeSeed<'de> for &Step {
    type Value = Member;

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<Member, D::Error> {
        parser.deserialize_str(self)
    }
}

impl serde::de::Visitor<'_> for &Step {
    type Value = Member;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E>(self, name: &str) -> Result<Member, E> {
        let label = name.strip_prefix(LABEL_MARK);
        Ok(match self {
            Step::Name(wanted) if wanted == label.unwrap_or(name) => Member::Selected,
            _ if label.is_some() => Member::Label,
            Step::Wildcard => Member::Selected,
            _ => Member::Other,
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_env::{Random, SeededRandom};
    use serde_json::Value;

    use super::*;

    const DOCUMENT: &str =
        r#"{"a": {"b": [1, {"c": "x"}, null]}, "n": 9007199254740993, "s": "42", "d.e": true}"#;

    fn holds(path: &str, equals: Option<&str>, document: &str) -> bool {
        JsonCondition::new(path, equals).unwrap().holds(document.as_bytes())
    }

    #[test]
    fn paths_select_members_and_elements() {
        for path in ["$", "$.a.b[2]", "$['a'][\"b\"]", "$.a.b[*].c", "$.*.b", "$['d.e']"] {
            assert!(holds(path, None, DOCUMENT), "{path}");
        }
        for path in ["$.b", "$.a.b[3]", "$.a[0]", "$.a.b.c", "$.s.x", "$.d.e"] {
            assert!(!holds(path, None, DOCUMENT), "{path}");
        }
        assert!(holds("$.é", None, r#"{"\u00e9": 0}"#));
    }

    #[test]
    fn values_are_compared_as_json_or_as_text() {
        for (path, equals, expected) in [
            ("$.a.b[0]", "1.0", true),
            ("$.a.b[0]", "\"1\"", false),
            ("$.a.b[*].c", "x", true),
            ("$.a.b[*]", "null", true),
            ("$.a.b[1]", r#"{ "c":"x" }"#, true),
            ("$.s", "42", true),
            ("$.n", "9007199254740993", true),
            ("$.n", "9007199254740992", false),
        ] {
            assert_eq!(holds(path, Some(equals), DOCUMENT), expected, "{path} = {equals}");
        }
    }

    #[test]
    fn numbers_of_any_size_are_compared_exactly() {
        for (equals, stored, expected) in [
            ("100000000000000000000", "100000000000000000001", false),
            ("-100000000000000000001", "-100000000000000000000", false),
            ("1e20", "100000000000000000001", false),
            ("100000000000000000001", "100000000000000000001", true),
            ("100000000000000000000", "1e20", true),
            ("0.1", "0.10000000000000001", false),
            ("1234567890123456.78", "1234567890123456.79", false),
            ("19.9", "1.990e1", true),
            ("[100000000000000000000]", "[100000000000000000001]", false),
            (r#"{"a":0.1}"#, r#"{"a":0.10000000000000000001}"#, false),
            (r#"{"a":1,"b":[0.5]}"#, r#"{"b": [5e-1], "a": 1.0}"#, true),
        ] {
            assert_eq!(holds("$", Some(equals), stored), expected, "{equals} and {stored}");
        }
    }

    #[test]
    fn only_a_whole_document_matches_however_deep() {
        assert!(!holds("$.a", None, r#"{"a": 1} x"#) && !holds("$.a", None, r#"{"a": 1,"#));
        let deep = format!(r#"{{"x": {}{}, "a": 1}}"#, "[".repeat(100_000), "]".repeat(100_000));
        assert!(holds("$.a", Some("1"), &deep) && holds("$.x[0]", None, &deep));
    }

    #[test]
    fn unsupported_syntax_is_refused() {
        let long = format!("${}", ".a".repeat(33));
        for path in ["", "a", "$.", "$..a", "$[-1]", "$[0:2]", "$[?(@.a)]", "$.a == 1", &long] {
            assert!(parse(path).is_err(), "{path}");
        }
    }

    #[test]
    fn random_paths_agree_with_a_walk_of_the_tree() {
        fn exists(value: &Value, steps: &[Step]) -> bool {
            let Some((step, rest)) = steps.split_first() else { return true };
            match (step, value) {
                (Step::Name(name), _) => value.get(name).is_some_and(|child| exists(child, rest)),
                (Step::Index(index), _) => {
                    value.get(index).is_some_and(|child| exists(child, rest))
                }
                (Step::Wildcard, Value::Array(all)) => all.iter().any(|child| exists(child, rest)),
                (Step::Wildcard, Value::Object(all)) => {
                    all.values().any(|child| exists(child, rest))
                }
                (Step::Wildcard, _) => false,
            }
        }
        let parts = [".a", ".b", ".c", ".*", "[*]", "[1]", "[", "]", "'", "['a']", ".", "é"];
        let random = SeededRandom::new(1);
        let pick = |count: usize| random.next_u64() as usize % count;
        for _ in 0..20_000 {
            let path: String = (0..pick(5)).map(|_| parts[pick(parts.len())]).collect();
            let Ok(condition) = JsonCondition::new(&format!("${path}"), None) else { continue };
            let mut document = DOCUMENT.as_bytes().to_vec();
            document[pick(DOCUMENT.len())] = b" x1[{\""[pick(6)];
            let tree = serde_json::from_slice(&document);
            let expected = tree.is_ok_and(|tree| exists(&tree, &condition.steps));
            assert_eq!(condition.holds(&document), expected, "${path} in {document:?}");
        }
    }
}
