//! Lists of regular expressions that match whole names.

use std::collections::BTreeSet;

use regex::{RegexSet, RegexSetBuilder};

use crate::problem::Problem;

/// Limits the memory of one compiled list.
const COMPILED_BYTES_MAX: usize = 8 << 20;
const PREFIX: &str = "^(?:";
const SUFFIX: &str = ")$";
pub(crate) const ALL: &str = ".*";
/// The topics in which Kafka's tiered storage, Amazon MSK and Redpanda keep their own state.
pub(crate) const INTERNAL: &str = "__remote_log_metadata,__amazon_msk_.*,__redpanda[.].*";

#[derive(Clone, Debug, Default)]
pub struct Patterns(RegexSet);

/// The names that match `include` and not `exclude`.
#[derive(Clone, Debug)]
pub(crate) struct Selection {
    pub(crate) include: Patterns,
    pub(crate) exclude: Patterns,
}

impl Patterns {
    /// Each item may be a list itself.
    pub fn parse<'a>(lists: impl IntoIterator<Item = &'a str>) -> Result<Self, String> {
        let mut anchored = Vec::new();
        for pattern in lists.into_iter().flat_map(split) {
            // Alone, so that a parenthesis cannot close the group that anchors it.
            RegexSetBuilder::new([pattern]).size_limit(COMPILED_BYTES_MAX).build().map_err(
                |error| {
                    let reason = error.to_string();
                    let reason = reason.lines().last().unwrap_or_default();
                    format!("invalid pattern {pattern:?}: {}", reason.trim_start_matches("error: "))
                },
            )?;
            anchored.push(format!("{PREFIX}{pattern}{SUFFIX}"));
        }
        let set = RegexSetBuilder::new(anchored).size_limit(COMPILED_BYTES_MAX).build();
        set.map(Self).map_err(|error| error.to_string())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn matches(&self, name: &str) -> bool {
        self.0.is_match(name)
    }

    /// True if one of the patterns is `.*`.
    pub(crate) fn matches_all(&self) -> bool {
        self.written().any(|pattern| pattern == ALL)
    }

    /// The patterns that are plain names. A dot in one counts as itself.
    pub(crate) fn names(&self) -> Vec<String> {
        let unescaped = self.written().map(|pattern| pattern.replace("\\.", "."));
        unescaped.filter(|pattern| pattern.chars().all(is_plain)).collect()
    }

    /// True if every pattern is a plain name, so that a listing is not needed to find its matches.
    pub(crate) fn has_only_names(&self) -> bool {
        self.names().len() == self.0.len()
    }

    fn written(&self) -> impl Iterator<Item = &str> {
        let anchored = self.0.patterns().iter();
        anchored.map(|pattern| &pattern[PREFIX.len()..pattern.len() - SUFFIX.len()])
    }

    /// The patterns that match none of `names`.
    pub(crate) fn unmatched<'a>(&self, names: impl Iterator<Item = &'a str>) -> Vec<&str> {
        let matched: BTreeSet<_> = names.flat_map(|name| self.0.matches(name)).collect();
        let unmatched = self.written().enumerate().filter(|(index, _)| !matched.contains(index));
        unmatched.map(|(_, pattern)| pattern).collect()
    }
}

impl Selection {
    pub(crate) fn contains(&self, name: &str) -> bool {
        self.include.matches(name) && !self.exclude.matches(name)
    }

    /// Names the patterns that are probably misspelled. `names` are those of the source.
    pub(crate) fn note_unmatched<'a>(
        &self,
        kind: &str,
        names: impl Iterator<Item = &'a str> + Clone,
    ) -> Option<String> {
        let lists = [("include", &self.include), ("exclude", &self.exclude)];
        let unmatched = lists.into_iter().flat_map(|(key, patterns)| {
            let unmatched = patterns.unmatched(names.clone()).into_iter();
            let written = unmatched.filter(|pattern| !is_default(pattern));
            written.map(move |pattern| format!("{pattern} in {kind}s.{key}"))
        });
        let list = unmatched.collect::<Vec<_>>().join(", ");
        let note = Problem::other(format!("no {kind} of the source matches {list}"));
        (!list.is_empty()).then(|| note.to_string())
    }
}

fn is_default(pattern: &str) -> bool {
    pattern == ALL || split(INTERNAL).any(|default| default == pattern)
}

fn is_plain(letter: char) -> bool {
    letter.is_alphanumeric() || "._-:/@ ".contains(letter)
}

/// Splits at the commas that are not inside braces, as in `a{1,3}`.
fn split(list: &str) -> impl Iterator<Item = &str> {
    let mut is_in_braces = false;
    let is_separator = move |letter| {
        is_in_braces = letter == '{' || (is_in_braces && letter != '}');
        letter == ',' && !is_in_braces
    };
    list.split(is_separator).map(str::trim).filter(|pattern| !pattern.is_empty())
}
