//! The file of `highwater.mirror.config`: how to reach the source, and what to copy from it.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::topics::is_internal;
use highwater_config::{
    FILE_BYTES_MAX, Property, merge_client_synonyms, parse_properties, resolve_client_placeholders,
};
use highwater_env::{self as env, FileSystem};
use highwater_kafka_client::ClusterOptions;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_observe::warn;
use highwater_security::{ClientProperties, ClientSecurity};

use crate::patterns::{ALL, INTERNAL, Patterns, Selection};

/// For connecting, for a silent source, and for retries while a leader moves.
const TIMEOUT: Duration = Duration::from_secs(30);

/// The properties of clients whose names resemble a selection.
const HARMLESS_KEYS: [&str; 4] = [
    "allow.auto.create.topics",
    "auto.include.jmx.reporter",
    "exclude.internal.topics",
    "topic.metadata.",
];

#[derive(Clone, Debug)]
pub struct MirrorConfig {
    pub(crate) source: ClusterOptions,
    pub(crate) topics: Selection,
    pub(crate) groups: Selection,
    pub(crate) excluded_configs: Patterns,
    pub(crate) copies_acls: bool,
    /// The keys of the file that have no effect, as far as they may be shown.
    pub unused_keys: Vec<String>,
}

type Properties = BTreeMap<String, String>;

impl MirrorConfig {
    /// Reads the file, which may be a pipe, and the key stores that it names. Blocks.
    pub fn read(files: &dyn FileSystem, path: &Path) -> Result<Self, String> {
        let bytes = files.read_stream(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
        Self::parse(read_properties(&bytes.ok_or("no such file")?)?)
    }

    pub fn parse(mut properties: Properties) -> Result<Self, String> {
        let variables = env::variables();
        merge_client_synonyms(&mut properties)?;
        resolve_client_placeholders(&mut properties, &variables)?;
        let security = ClientProperties::take(&mut properties, &variables);
        let ineffective: Vec<_> = security.ineffective().collect();
        let bootstrap =
            properties.remove("bootstrap.servers").filter(|list| !list.trim().is_empty());
        Ok(Self {
            source: ClusterOptions {
                bootstrap: bootstrap.ok_or("bootstrap.servers is missing")?,
                client_id: properties.remove("client.id").unwrap_or("highwater-mirror".to_owned()),
                timeout: TIMEOUT,
                security: Arc::new(
                    ClientSecurity::load(security).map_err(|error| error.to_string())?,
                ),
                memory: None,
            },
            topics: selection(&mut properties, "topics", INTERNAL)?,
            groups: selection(&mut properties, "groups", "")?,
            excluded_configs: patterns(&mut properties, "topic.properties.exclude", "")?,
            copies_acls: match properties.remove("acls.include").as_deref().map(str::trim) {
                None | Some(".*") => true,
                Some("") => false,
                Some(_) => return Err("acls.include must be .* or empty".to_owned()),
            },
            unused_keys: check_unused(properties.into_keys().chain(ineffective))?,
        })
    }

    /// The schemas come with any topic, since a registry without them would issue their ids again.
    pub fn selects_topic(&self, name: &str) -> bool {
        if name == SCHEMAS_TOPIC && !self.topics.include.is_empty() {
            return !self.topics.exclude.matches(name);
        }
        !is_internal(name) && self.topics.contains(name)
    }
}

pub fn read_properties(bytes: &[u8]) -> Result<Properties, String> {
    let mut properties = Properties::new();
    for entry in parse_properties(bytes).map_err(|error| error.to_string())? {
        let Property { key, mut value, literal, line } = entry;
        // Java would drop these backslashes, and the pattern would match other names.
        if is_selection(&key)
            && let Some(literal) = literal
        {
            if literal.contains(r"\\") {
                return Err(format!(
                    "line {line}: {key} has single and double backslashes; double all of them"
                ));
            }
            value = literal;
        }
        let is_changed = properties.get(&key).is_some_and(|earlier| *earlier != value);
        let is_address = ["bootstrap.servers", "metadata.broker.list"].contains(&key.as_str());
        if is_changed && (is_selection(&key) || is_address) {
            return Err(format!(
                "line {line}: {key} is set a second time; put all its values on one line"
            ));
        }
        properties.insert(key, value);
    }
    Ok(properties)
}

fn selection(properties: &mut Properties, kind: &str, excluded: &str) -> Result<Selection, String> {
    Ok(Selection {
        include: patterns(properties, &format!("{kind}.include"), ALL)?,
        exclude: patterns(properties, &format!("{kind}.exclude"), excluded)?,
    })
}

fn patterns(properties: &mut Properties, key: &str, default: &str) -> Result<Patterns, String> {
    let list = properties.remove(key).unwrap_or(default.to_owned());
    if list.contains(['"', '\'']) || list.contains(" #") || list.contains("\t#") {
        return Err(format!("{key}: quotes or a comment would be a part of the pattern: {list}"));
    }
    if list.replace("[;]", "").contains(';') {
        return Err(format!(
            "{key}: separate patterns with commas, and write a semicolon as [;]: {list}"
        ));
    }
    if key.starts_with("topic") && list.split(',').any(|pattern| pattern.trim().contains(' ')) {
        return Err(format!("{key}: separate patterns with commas: {list}"));
    }
    if list.trim_end().ends_with(',') {
        return Err(format!("{key} ends with a comma; put all its patterns on one line"));
    }
    Patterns::parse([list.as_str()]).map_err(|reason| format!("{key}: {reason}"))
}

/// Other properties of clients are tolerated, but a misspelled selection would copy too much.
fn check_unused(keys: impl Iterator<Item = String>) -> Result<Vec<String>, String> {
    let mut unused = Vec::new();
    let is_plain = |letter: char| letter.is_ascii_lowercase() || ".-_".contains(letter);
    for key in keys {
        if is_selection(&key) {
            return Err(format!(
                "unknown key {key}; the selections are topics.include, topics.exclude, \
                 groups.include, groups.exclude, topic.properties.exclude and acls.include"
            ));
        }
        // What does not look like a key may be a part of a password or of a private key.
        let key = if key.chars().all(is_plain) { &key } else { "[hidden]" };
        warn!(key, "a property in the mirror's file has no effect");
        unused.push(key.to_owned());
    }
    Ok(unused)
}

/// True for the mirror's selections, and for those of MirrorMaker and similar tools.
fn is_selection(key: &str) -> bool {
    const PREFIXES: [&str; 3] = ["topic", "groups", "acl"];
    const SUFFIXES: [&str; 2] = ["topics", "groups"];
    const WORDS: [&str; 9] = [
        "->",
        "include",
        "exclude",
        "whitelist",
        "blacklist",
        "allowlist",
        "denylist",
        "blocklist",
        "filter",
    ];
    let key = key.to_lowercase();
    if HARMLESS_KEYS.iter().any(|harmless| key.contains(harmless)) {
        return false;
    }
    PREFIXES.iter().any(|prefix| key.starts_with(prefix))
        || SUFFIXES.iter().any(|suffix| key.ends_with(suffix))
        || WORDS.iter().any(|word| key.contains(word))
}
