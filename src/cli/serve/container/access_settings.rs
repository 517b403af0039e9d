//! Refuses a start without a setting that decides access, if a script has written it or means to.
//! It compares the result, so it does not matter how a setting was lost.
//!
//! [`RECORD`] has [`HEADER`], and then a JSON object with the value of each key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use highwater_cli_base::{CommandError, failed, usage};
use highwater_config::{
    BrokerSettings, FILE_BYTES_MAX, Origin, PropertiesFile, SecurityProtocol, parse_properties,
    setting_of_variable,
};
use highwater_env::{FileSystem, write_atomically};

use super::marker::MARKER;
use super::paths::below;

const RECORD: &str = "/bitnami/kafka/.highwater-access-settings";
const HEADER: &str = "highwater 1\n";

/// Each may also have the prefix of a listener. None of them is a secret.
const KEYS: [&str; 12] = [
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "highwater.gateway.security.listener",
    "highwater.oauthbearer.allow.unsigned",
    "listener.security.protocol.map",
    "listeners",
    "principal.builder.class",
    "sasl.enabled.mechanisms",
    "sasl.kerberos.principal.to.local.rules",
    "ssl.client.auth",
    "ssl.principal.mapping.rules",
    "super.users",
];

/// Kafka Connect, the REST proxy and the schema registry have these keys too.
const SHARED_KEYS: [&str; 2] = ["listeners", "ssl.client.auth"];

/// Values by key.
type Settings = BTreeMap<String, String>;

pub(super) struct AccessSettings<'a> {
    files: &'a dyn FileSystem,
    path: PathBuf,
}

impl<'a> AccessSettings<'a> {
    pub(super) fn new(files: &'a dyn FileSystem, root: &Path) -> Self {
        Self { files, path: below(root, RECORD) }
    }

    /// Records those that a script has added to a properties file, or changed in it.
    pub(super) fn record_edit(
        &self,
        before: &[u8],
        after: &[u8],
        is_for_broker: bool,
    ) -> Result<(), CommandError> {
        let earlier = properties(before);
        let mut written = properties(after);
        written.retain(|key, value| {
            decides_access(key, value, is_for_broker) && earlier.get(key) != Some(value)
        });
        let mut recorded = self.recorded()?;
        if written.iter().all(|(key, value)| recorded.get(key) == Some(value)) {
            return Ok(());
        }
        recorded.extend(written);
        let text = format!("{HEADER}{}\n", serde_json::json!(recorded));
        write_atomically(self.files, &self.path, text.as_bytes())
            .map_err(|error| failed(format!("failed to write {}: {error}", self.path.display())))
    }

    /// Fails unless `settings`, which were loaded from `file` and the variables, have what is
    /// recorded and what the text of each of `scripts` asks for.
    pub(super) fn check(
        &self,
        scripts: &[(PathBuf, String)],
        file: Option<&PropertiesFile>,
        settings: &BrokerSettings,
    ) -> Result<(), CommandError> {
        let effective =
            Effective { settings, file: file.map(|file| (&*file.path, properties(&file.bytes))) };
        let recorded = self.recorded()?;
        for (key, value) in &recorded {
            effective.check_written(key, value)?;
        }
        for (script, text) in scripts {
            let Some(missing) = effective.missing(&Intentions::of(text), &recorded) else {
                continue;
            };
            return Err(usage(format!(
                "{} names {missing}, but no init script has set it; give the container that \
                 setting as a variable, or remove it from that file. To run the scripts again, \
                 remove {MARKER}",
                script.display()
            )));
        }
        Ok(())
    }

    fn recorded(&self) -> Result<Settings, CommandError> {
        let unreadable = |cause: &dyn std::fmt::Display| {
            failed(format!(
                "failed to read the settings of init scripts in {}: {cause}; check that the \
                 broker still has them, and delete the file",
                self.path.display()
            ))
        };
        let read = self.files.read_stream(&self.path, FILE_BYTES_MAX);
        let Some(bytes) = read.map_err(|error| unreadable(&error))? else {
            return Ok(Settings::new());
        };
        let json = bytes.strip_prefix(HEADER.as_bytes());
        let json = json.ok_or_else(|| unreadable(&"unknown format"))?;
        serde_json::from_slice(json).map_err(|error| unreadable(&error))
    }
}

/// What the broker would start with.
struct Effective<'a> {
    settings: &'a BrokerSettings,
    file: Option<(&'a Path, Settings)>,
}

impl Effective<'_> {
    /// The value, and the variable or flag that sets it, unless the file does.
    fn get(&self, key: &str) -> Option<(String, Option<&Origin>)> {
        match self.settings.statics.get(key) {
            Some(given) if matches!(given.origin, Origin::Variable(_) | Origin::Flag) => {
                Some((given.value.to_string(), Some(&given.origin)))
            }
            _ => Some((self.file.as_ref()?.1.get(key)?.clone(), None)),
        }
    }

    fn check_written(&self, key: &str, written: &str) -> Result<(), CommandError> {
        let cause = match (self.get(key), &self.file) {
            (Some((value, _)), _) if is_same(key, &value, written) => return Ok(()),
            (Some((_, Some(origin))), _) => format!("the {origin} overrides it"),
            (_, Some((path, _))) => format!("the broker reads {}, which lacks it", path.display()),
            (_, None) => "the broker reads no configuration file".to_owned(),
        };
        Err(usage(format!(
            "an init script has set {}={}, but {cause}; give the container that value as a \
             variable, or remove it from the script and delete {RECORD}",
            key.escape_debug(),
            written.escape_debug()
        )))
    }

    /// Describes the first of `intentions` that has had no effect.
    fn missing(&self, intentions: &Intentions, recorded: &Settings) -> Option<String> {
        let is_set = |key: &str, rest: &str| {
            recorded.contains_key(key)
                || self.get(key).is_some_and(|(value, by)| is_met_by(rest, &value, by.is_some()))
        };
        if let Some((key, _)) = intentions.settings.iter().find(|(key, rest)| !is_set(key, rest)) {
            return Some(key.clone());
        }
        let listeners = self.settings.listeners.iter();
        let used = Vec::from_iter(listeners.map(|one| self.settings.security_protocol(one)));
        let unused = intentions.protocols.iter().find(|protocol| !used.contains(protocol))?;
        Some(format!("a listener with {unused}"))
    }
}

/// A broker has no listeners for HTTP.
fn decides_access(key: &str, value: &str, is_for_broker: bool) -> bool {
    let is_http = value.get(..4).is_some_and(|start| start.eq_ignore_ascii_case("http"));
    if SHARED_KEYS.contains(&key) {
        return is_for_broker && !is_http;
    }
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    KEYS.contains(&of_listener.map_or(key, |(_, key)| key))
}

/// Whether a path or a command has one of the usual names of the broker's configuration file.
pub(super) fn names_brokers_file(text: &str) -> bool {
    ["server.properties", "kafka.properties", "KAFKA_CONF_FILE"]
        .iter()
        .any(|name| text.contains(name))
}

/// The order of a list matters only for rules.
fn is_same(key: &str, effective: &str, written: &str) -> bool {
    let separator = if key == "super.users" { ';' } else { ',' };
    let [one, other] = [effective, written].map(|list| list.split(separator).map(str::trim));
    if effective.parse::<bool>().is_ok() {
        effective.eq_ignore_ascii_case(written)
    } else if key.ends_with(".rules") {
        one.eq(other)
    } else {
        BTreeSet::from_iter(one) == BTreeSet::from_iter(other)
    }
}

/// The last value of each key. A file that is not in this format has none.
fn properties(bytes: &[u8]) -> Settings {
    let properties = parse_properties(bytes).unwrap_or_default().into_iter();
    properties.map(|property| (property.key, property.value.trim().to_owned())).collect()
}

/// The access settings that a script means to change, from its text. A script can fail to change
/// one and still succeed: it may be skipped, write to a read-only file, export a variable, or edit
/// a line that only Kafka's images generate.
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
fn is_met_by(rest: &str, value: &str, is_from_variable: bool) -> bool {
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
