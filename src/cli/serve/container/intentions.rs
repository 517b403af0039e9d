//! Reads from the text of a script which access settings it means to change. A script can fail to
//! change one and still succeed: it may be skipped, write to a read-only file, export a variable,
//! or edit a line that only Kafka's images generate.

use std::collections::BTreeMap;

use highwater_config::{SecurityProtocol, setting_of_variable};

use super::access_settings::{decides_access, names_brokers_file};

#[derive(Debug, Default)]
pub(super) struct Intentions {
    /// For each key, the rest of the line after its last mention.
    pub(super) settings: BTreeMap<String, String>,
    /// The secure protocols in the `sed` commands for the broker's file.
    pub(super) protocols: Vec<SecurityProtocol>,
}

impl Intentions {
    pub(super) fn of(script: &str) -> Self {
        let script = script.replace("\\\n", " ").replace('\\', "");
        let lines = commands(&script);
        let is_for_broker = lines.clone().any(names_brokers_file);
        let mut intentions = Self::default();
        // The word that ends a here-document, and whether its lines are for the broker.
        let mut here_document: Option<(&str, bool)> = None;
        for line in lines {
            let is_for_broker = match here_document.filter(|(end, _)| line.trim() != *end) {
                Some((_, is_for_broker)) => is_for_broker,
                None => {
                    let is_for_broker =
                        names_brokers_file(line) || is_for_broker && !line.contains(".properties");
                    here_document = end_of_here_document(line).map(|end| (end, is_for_broker));
                    is_for_broker
                }
            };
            let mut last_mentions = BTreeMap::new();
            for (word, rest) in words(line) {
                last_mentions.extend(key_of(word, rest, is_for_broker).map(|key| (key, rest)));
            }
            let owned = last_mentions.into_iter().map(|(key, rest)| (key, rest.to_owned()));
            intentions.settings.extend(owned);
            if is_for_broker && words(line).any(|(word, _)| word == "sed") {
                let named = words(line).filter_map(|(word, _)| SecurityProtocol::named(word));
                let secure = named.filter(|protocol| *protocol != SecurityProtocol::Plaintext);
                intentions.protocols.extend(secure);
            }
        }
        intentions
    }

    pub(super) fn is_empty(&self) -> bool {
        self.settings.is_empty() && self.protocols.is_empty()
    }
}

/// The lines that are not comments.
pub(super) fn commands(script: &str) -> impl Iterator<Item = &str> + Clone {
    script.lines().filter(|line| !line.trim_start().starts_with('#'))
}

/// Whether a setting with this `value` is what a line asks for, of which `rest` follows the key.
/// Where the script computes the value, only a variable can stand in for it.
pub(super) fn is_met_by(rest: &str, value: &str, is_from_variable: bool) -> bool {
    if asked_value(rest).starts_with('$') {
        return is_from_variable;
    }
    let has_whole = |item: &str| {
        let mut found = rest.match_indices(item).map(|(at, _)| at);
        found.any(|at| {
            !rest[..at].ends_with(is_in_word) && !rest[at + item.len()..].starts_with(is_in_word)
        })
    };
    !value.is_empty() && value.split([',', ';']).map(str::trim).all(has_whole)
}

fn end_of_here_document(line: &str) -> Option<&str> {
    let (_, rest) = line.split_once("<<").filter(|(_, rest)| !rest.starts_with('<'))?;
    words(rest.trim_start_matches('-')).next().map(|(word, _)| word)
}

fn asked_value(rest: &str) -> &str {
    rest.trim_start_matches(['=', ' ', '"', '\''])
}

/// The access setting that `word` stands for, as a key or as a variable that is assigned.
fn key_of(word: &str, rest: &str, is_for_broker: bool) -> Option<String> {
    let is_assigned = rest.starts_with('=');
    let value = asked_value(rest);
    if let Some(key) = setting_of_variable(word) {
        return (is_assigned && decides_access(&key, value, true)).then_some(key);
    }
    // `listeners` is also a word of messages.
    let is_key = word.contains('.') || is_assigned || words(value).next()?.1.starts_with("://");
    (is_key && decides_access(word, value, is_for_broker)).then(|| word.to_owned())
}

/// Each with the rest of the line.
fn words(line: &str) -> impl Iterator<Item = (&str, &str)> {
    let mut rest = line;
    std::iter::from_fn(move || {
        rest = &rest[rest.find(is_in_word)?..];
        let word;
        (word, rest) = rest.split_at(rest.find(|char| !is_in_word(char)).unwrap_or(rest.len()));
        Some((word.trim_matches('.'), rest))
    })
}

fn is_in_word(char: char) -> bool {
    char.is_ascii_alphanumeric() || "._-".contains(char)
}
