//! Merges the config sources into one unparsed assignment per key.
//!
//! From lowest to highest precedence: built-in defaults, `HIGHWATER_DEFAULT_*` variables, the
//! properties file, other variables, flags. A default never overrides what an operator set under a
//! related key: `log.dir` takes precedence over a default for `log.dirs`.

use std::collections::BTreeMap;
use std::path::PathBuf;

use super::environment::{VariableDefault, defaults_of_variables, setting_of_variable};
use crate::effective::listeners;
use crate::effective::unsupported::{host_of, is_loopback};
use crate::findings::{Findings, Note};
use crate::layers::Origin;
use crate::properties::{self, Entry, InvalidProperty};
use crate::text::EncodingError;

/// The size limit for a properties file and for a file read by a config provider.
pub const FILE_BYTES_MAX: u64 = 1 << 20;

const LOOPBACK_LISTENER: &str = "PLAINTEXT://127.0.0.1:9092";
const DATA_DIR: &str = "./highwater-data";

/// Kafka does not start without one of these, and Highwater needs neither.
const KEYS_OF_KAFKA_NODE: [&str; 2] = ["process.roles", "zookeeper.connect"];

/// Defaults that replace Kafka's when there is no properties file.
const DEVELOPMENT_DEFAULTS: &[(&str, &str)] = &[
    ("group.initial.rebalance.delay.ms", "0"),
    ("listeners", LOOPBACK_LISTENER),
    ("log.dirs", DATA_DIR),
    ("offsets.topic.replication.factor", "1"),
    ("share.coordinator.state.topic.min.isr", "1"),
    ("share.coordinator.state.topic.replication.factor", "1"),
    ("socket.receive.buffer.bytes", "-1"),
    ("socket.send.buffer.bytes", "-1"),
    ("transaction.state.log.min.isr", "1"),
    ("transaction.state.log.replication.factor", "1"),
];

/// A default for the first key is dropped if an operator has set the second.
const DISPLACED_DEFAULTS: &[(&str, &str)] =
    &[("log.dirs", "log.dir"), ("advertised.listeners", "listeners")];

/// The inputs of [`load`](crate::load()). Flags override environment variables, which
/// override the file.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Keys and values from the command line. The last value of a key wins.
    pub flags: Vec<(String, String)>,
    pub variables: Vec<(String, String)>,
    /// The defaults of a test broker, which clients see as Kafka's defaults.
    pub presets: Vec<(String, String)>,
    /// The properties file. Without one, development defaults replace some of Kafka's defaults.
    pub file: Option<PropertiesFile>,
    /// The host advertised for a wildcard listener that has no advertised address; `localhost` if
    /// empty.
    pub host_name: String,
}

#[derive(Clone, Debug)]
pub struct PropertiesFile {
    /// The path, used in messages.
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

/// A key and its winning, unparsed value.
#[derive(Debug)]
pub(crate) struct Assignment {
    pub(crate) key: String,
    pub(crate) text: String,
    pub(crate) origin: Origin,
    pub(crate) set_by: SetBy,
    /// The file had a backslash here that escaped nothing and was dropped from `text`.
    pub(crate) has_dropped_backslash: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SetBy {
    /// A default of Highwater or of a container image.
    Default,
    Operator,
}

/// Returns the winning assignments, in the order of their sources.
pub(crate) fn merge(sources: &Sources, findings: &mut Findings) -> Vec<Assignment> {
    let mut merge = Merge { by_key: BTreeMap::new(), count: 0, findings };
    merge.defaults(sources);
    if let Some(file) = &sources.file {
        merge.file(file);
    }
    merge.variables(&sources.variables);
    for (key, text) in &sources.flags {
        merge.assign(key, text, Origin::Flag, SetBy::Operator);
    }
    merge.defaults_with_file();
    merge.finish()
}

/// Derives `listeners` as Kafka's container images do when the environment sets only
/// `advertised.listeners`: the same names and ports on the wildcard address. Outside an image, a
/// node that advertises only loopback addresses binds those.
pub(crate) fn derived_listeners(
    assignments: &[Assignment],
    advertised: &[String],
) -> Option<(Vec<String>, Origin)> {
    let chosen =
        |key: &str| assignments.iter().find(|one| one.key == key && one.set_by == SetBy::Operator);
    let origin = &chosen("advertised.listeners")?.origin;
    if chosen("listeners").is_some() || !matches!(origin, Origin::Variable(_)) {
        return None;
    }
    let wildcards = listeners::with_wildcard_host(advertised)?;
    let has_own_default =
        assignments.iter().any(|one| one.key == "listeners" && one.origin == Origin::OwnStart);
    let is_local = has_own_default && advertised.iter().all(|entry| is_on_loopback(entry));
    Some((if is_local { advertised.to_vec() } else { wildcards }, origin.clone()))
}

/// `listener` is written as `NAME://host:port`.
fn is_on_loopback(listener: &str) -> bool {
    listener.split_once("://").is_some_and(|(_, address)| is_loopback(host_of(address)))
}

struct Merge<'a> {
    /// Each assignment with its position in reading order.
    by_key: BTreeMap<String, (usize, Assignment)>,
    count: usize,
    findings: &'a mut Findings,
}

impl Merge<'_> {
    fn defaults(&mut self, sources: &Sources) {
        if sources.file.is_none() {
            for (key, text) in DEVELOPMENT_DEFAULTS.iter() {
                self.assign(key, text, Origin::OwnStart, SetBy::Default);
            }
        }
        for (key, text) in &sources.presets {
            self.assign(key, text, Origin::Preset, SetBy::Default);
        }
        for VariableDefault { variable, key, text } in defaults_of_variables(&sources.variables) {
            self.assign(&key, &text, Origin::Variable(variable.to_owned()), SetBy::Default);
        }
    }

    /// A properties file alone neither exposes the broker nor moves its data to `/tmp`.
    /// Kafka's defaults remain for the file of a Kafka node, and its wildcard listener for a file
    /// that advertises another host than loopback.
    fn defaults_with_file(&mut self) {
        if KEYS_OF_KAFKA_NODE.iter().any(|key| self.text(key).is_some()) {
            return;
        }
        let advertised = self.text("advertised.listeners").unwrap_or_default().split(',');
        let is_local = advertised.filter(|entry| !entry.trim().is_empty()).all(is_on_loopback);
        if is_local && self.text("listeners").is_none() {
            self.assign("listeners", LOOPBACK_LISTENER, Origin::OwnStart, SetBy::Default);
        }
        if self.text("log.dirs").is_none() && self.text("log.dir").is_none() {
            self.assign("log.dirs", DATA_DIR, Origin::OwnStart, SetBy::Default);
        }
    }

    fn text(&self, key: &str) -> Option<&str> {
        self.by_key.get(key).map(|(_, assignment)| assignment.text.as_str())
    }

    fn file(&mut self, file: &PropertiesFile) {
        let origin = |line| Origin::File { path: file.path.clone(), line };
        for entry in properties::entries(&file.bytes) {
            let entry = match entry {
                Ok(entry) => entry,
                Err((error, key)) => {
                    let key = key.unwrap_or_else(|| "properties".to_owned());
                    let (line, reason) = match error {
                        InvalidProperty::MalformedEscape { line } => (
                            line,
                            "malformed \\uXXXX escape; a backslash in a value is written \\\\",
                        ),
                        InvalidProperty::Encoding(EncodingError { line }) => {
                            (line, "the line is not UTF-8; save the file as UTF-8")
                        }
                    };
                    return self.findings.reject(origin(line), &key, reason.to_owned());
                }
            };
            let origin = origin(entry.property.line);
            if let Some((subject, reason)) = detect_mistake(&entry) {
                return self.findings.reject(origin, subject, reason);
            }
            let key = entry.property.key;
            let text = entry.property.value;
            let replaced = self.assign(&key, &text, origin.clone(), SetBy::Operator);
            if let Some((_, assigned)) = self.by_key.get_mut(&key) {
                assigned.has_dropped_backslash = entry.has_dropped_backslash;
            }
            if replaced.is_some_and(|replaced| replaced.set_by == SetBy::Operator) {
                self.findings.notes.push(Note::Twice { key, origin });
            }
        }
    }

    fn variables(&mut self, variables: &[(String, String)]) {
        // The environment is unordered, so sort to give `KAFKA_CFG_X` precedence over `KAFKA_X`.
        let mut variables: Vec<_> = variables.iter().collect();
        variables.sort_by_key(|(name, _)| name.starts_with("KAFKA_CFG_"));
        for (name, text) in variables {
            let Some(key) = setting_of_variable(name) else { continue };
            let origin = Origin::Variable(name.clone());
            // Compose files pass on unset variables as empty ones.
            if name.starts_with("KAFKA_CFG_") && properties::trim(text).is_empty() {
                self.findings.warn(&origin, &key, "is empty and is ignored");
                continue;
            }
            if let Some(replaced) = self.assign(&key, text, origin.clone(), SetBy::Operator)
                && replaced.set_by == SetBy::Operator
                && replaced.text != properties::trim(text)
            {
                let other = replaced.origin;
                self.findings.warn(&origin, &key, &format!("overrides the value from {other}"));
            }
        }
    }

    /// Returns the assignment that this one replaces.
    fn assign(
        &mut self,
        key: &str,
        text: &str,
        origin: Origin,
        set_by: SetBy,
    ) -> Option<Assignment> {
        let text = properties::trim(text).to_owned();
        let assignment =
            Assignment { key: key.to_owned(), text, origin, set_by, has_dropped_backslash: false };
        self.count += 1;
        let replaced = self.by_key.insert(key.to_owned(), (self.count, assignment));
        replaced.map(|(_, replaced)| replaced)
    }

    fn finish(mut self) -> Vec<Assignment> {
        for (default, chosen) in DISPLACED_DEFAULTS {
            let author = |key: &str| self.by_key.get(key).map(|(_, one)| one.set_by);
            if author(default) == Some(SetBy::Default) && author(chosen) == Some(SetBy::Operator) {
                self.by_key.remove(*default);
            }
        }
        let mut all: Vec<_> = self.by_key.into_values().collect();
        all.sort_unstable_by_key(|(position, _)| *position);
        all.into_iter().map(|(_, assignment)| assignment).collect()
    }
}

/// Detects an entry that is syntactically valid but cannot be what was intended.
fn detect_mistake(entry: &Entry) -> Option<(&str, String)> {
    let key = entry.property.key.as_str();
    if !key.is_ascii() {
        let reason = "the key is not ASCII; if the file mixes encodings, save it all as UTF-8";
        return Some(("properties", reason.to_owned()));
    }
    if entry.has_broken_continuation {
        let reason = "white space follows the last backslash, so the value does not continue on \
                      the next line; remove the white space";
        return Some((key, reason.to_owned()));
    }
    None
}
