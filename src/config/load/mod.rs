//! Loads the static configuration: merges the sources, resolves config provider placeholders,
//! parses each value, validates the values together and collects warnings.

pub(crate) mod client_properties;
pub(crate) mod environment;
mod providers;
pub(crate) mod sources;

use self::providers::{Providers, Unresolved, is_provider_key};
use self::sources::{Assignment, SetBy, Sources};
use super::effective::broker::BrokerSettings;
use super::effective::paths;
use super::effective::unsupported::{self, SEVERAL_BROKERS};
use super::findings::{Conflict, Findings, Note, Problem};
use super::layers::{Layers, Origin, StaticValues};
use super::listener_keys::ListenerKey;
use super::setting::value::Value;
use super::setting::{Kind, Setting, Status};
use super::table;

#[derive(Clone, Debug)]
pub struct Loaded {
    pub settings: BrokerSettings,
    /// Notes for the caller to log once.
    pub notes: Vec<Note>,
}

impl Loaded {
    /// Warnings about single settings, to be logged once in addition to [`Loaded::notes`].
    pub fn warnings(&self) -> &[String] {
        &self.settings.statics.warnings
    }

    /// Returns the notes that are warnings, followed by [`Loaded::warnings`].
    pub fn all_warnings(&self) -> Vec<String> {
        let notes = self.notes.iter().filter(|note| note.is_warning()).map(ToString::to_string);
        notes.chain(self.warnings().iter().cloned()).collect()
    }
}

/// An invalid configuration, with all of its problems.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct LoadError {
    /// The problems, in the order of their sources.
    pub problems: Vec<Problem>,
}

/// Merges and validates `sources`.
///
/// Blocks if a value refers to a config provider's file or to a host name.
///
/// # Errors
///
/// Returns every problem found, if any value is invalid or settings conflict.
pub fn load(sources: Sources) -> Result<Loaded, LoadError> {
    let name = if sources.host_name.is_empty() { "localhost" } else { &sources.host_name };
    load_with_host_name(&sources, &|| name.to_owned())
}

impl Default for BrokerSettings {
    /// Returns the settings used without a properties file, environment variables or flags.
    fn default() -> Self {
        load(Sources::default()).expect("the defaults are valid").settings
    }
}

/// Like [`load`], but calls `host_name` only if a listener needs it, since it may query DNS.
pub fn load_with_host_name(
    sources: &Sources,
    host_name: &dyn Fn() -> String,
) -> Result<Loaded, LoadError> {
    let mut findings = Findings::default();
    let assignments = sources::merge(sources, &mut findings);
    let mut loader = Loader {
        providers: Providers::new(&assignments, &sources.variables),
        values: StaticValues::default(),
        provided: Vec::new(),
        not_yet_supported: Vec::new(),
        ignored: Vec::new(),
        findings,
    };
    assignments.iter().for_each(|assignment| loader.assign(assignment));
    loader.derive_listeners(&assignments);
    loader.finish(host_name)
}

const ZOOKEEPER_CONNECT: &str = "zookeeper.connect";

/// Prefixes of Kafka's per-listener and plug-in settings, which are not in the table.
const PLUG_IN_PREFIXES: [&str; 3] = ["listener.name.", "rsm.config.", "rlmm.config."];

/// Shorter parts of a provider's value are not redacted in messages, because they would match
/// ordinary words.
const SECRET_BYTES_MIN: usize = 4;

/// Turns assignments into validated values.
struct Loader<'a> {
    providers: Providers<'a>,
    values: StaticValues,
    /// The values that came from config providers. They may be secrets.
    provided: Vec<String>,
    not_yet_supported: Vec<String>,
    ignored: Vec<String>,
    findings: Findings,
}

impl Loader<'_> {
    fn assign(&mut self, assignment: &Assignment) {
        let Assignment { key, text, origin, set_by: author, has_dropped_backslash } = assignment;
        let of_listener =
            || ListenerKey::parse(key).map(|key| key.row).filter(|row| row.is_per_listener());
        let Some(setting) = table::broker(key).or_else(of_listener) else {
            return self.assign_unknown_key(key, origin);
        };
        if *has_dropped_backslash && paths::KEYS.contains(&setting.name) {
            return self.findings.reject(origin.clone(), key, paths::WINDOWS_PATH.to_owned());
        }
        match (author, setting.status) {
            (SetBy::Default, _) | (_, Status::Acts) => {}
            (_, Status::Later) => self.not_yet_supported.push(key.escape_debug().to_string()),
            (_, Status::NotHere) => self.ignored.push(key.escape_debug().to_string()),
        }
        let parsed = match self.providers.resolve(text) {
            Ok(None) => setting.parse(text).map_err(|error| error.to_string()),
            Ok(Some(provided)) => {
                let parsed = setting.parse(&provided);
                self.provided.push(provided);
                parsed.map_err(|_| "the value from the config provider is invalid".to_owned())
            }
            Err(Unresolved { placeholder, reason }) => {
                // What looks like a placeholder may be part of a password.
                let shown = if setting.is_sensitive() { "a placeholder" } else { placeholder };
                let reason = format!("{} cannot be resolved: {reason}", shown.escape_debug());
                return self.findings.reject(origin.clone(), key, reason);
            }
        };
        match parsed {
            Ok(value) => self.values.insert(key.clone(), value, origin.clone()),
            Err(reason) => self.findings.problems.push(Problem {
                origin: Some(origin.clone()),
                key: key.clone(),
                reason,
                accepted: accepted(setting),
            }),
        }
    }

    fn assign_unknown_key(&mut self, key: &str, origin: &Origin) {
        if is_provider_key(key) {
            if !self.providers.uses(key) {
                let text =
                    "has no effect: it does not belong to a supported provider in config.providers";
                self.findings.warn(origin, key, text);
            }
        } else if *origin == Origin::Flag {
            let hint = similar(key).map(|name| format!("; did you mean {name}?"));
            let reason = format!("unknown setting{}", hint.unwrap_or_default());
            self.findings.reject(Origin::Flag, key, reason);
        } else if PLUG_IN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            self.ignored.push(key.escape_debug().to_string());
            let text = "has no effect: plug-in settings are not supported, and only security settings can be set per listener";
            self.findings.warn(origin, key, text);
        } else {
            if key == ZOOKEEPER_CONNECT {
                let text = "has no effect: this node runs standalone and joins no other brokers";
                self.findings.warn(origin, key, text);
            }
            let similar = similar(key);
            self.findings.notes.push(Note::Unknown {
                key: key.to_owned(),
                origin: origin.clone(),
                similar,
            });
        }
    }

    fn derive_listeners(&mut self, assignments: &[Assignment]) {
        let advertised = Layers::from_statics(&self.values).list("advertised.listeners");
        if let Some((listeners, origin)) = sources::derived_listeners(assignments, &advertised) {
            self.values.insert("listeners", Value::List(listeners), origin);
        }
    }

    fn finish(mut self, host_name: &dyn Fn() -> String) -> Result<Loaded, LoadError> {
        let resolved = BrokerSettings::resolve(Layers::from_statics(&self.values), host_name);
        let mut settings = match resolved.map_err(|conflict| self.conflict(conflict)) {
            Ok(settings) if self.findings.problems.is_empty() => settings,
            Ok(_) | Err(()) => return Err(LoadError { problems: self.findings.problems }),
        };
        self.refuse_further_zookeeper_broker(&settings)?;
        for (mut keys, note) in
            [(self.not_yet_supported, Note::Later as fn(_) -> _), (self.ignored, Note::NotHere)]
        {
            keys.sort();
            self.findings.notes.extend((!keys.is_empty()).then(|| note(keys)));
        }
        paths::warn(Layers::from_statics(&self.values), &mut self.findings);
        unsupported::warn(&settings.statics, &settings.listeners, &mut self.findings);
        self.values.warnings = self.findings.warnings;
        settings.statics = self.values.into();
        Ok(Loaded { settings, notes: self.findings.notes })
    }

    /// Brokers that share only a ZooKeeper cannot tell that there are others, except by their ids.
    fn refuse_further_zookeeper_broker(&self, settings: &BrokerSettings) -> Result<(), LoadError> {
        let id = settings.node_id;
        if id.get() <= 1 || settings.etcd().is_some() {
            return Ok(());
        }
        let Some(origin) = self.findings.notes.iter().find_map(|note| match note {
            Note::Unknown { key, origin, .. } if key == ZOOKEEPER_CONNECT => Some(origin.clone()),
            _ => None,
        }) else {
            return Ok(());
        };
        let reason = format!(
            "broker {id} looks like one of several, but ZooKeeper is not contacted: each node would \
             accept records as a separate cluster. If this is the only node, remove the setting. \
             {SEVERAL_BROKERS}"
        );
        Err(LoadError { problems: vec![Problem::new(Some(origin), ZOOKEEPER_CONNECT, reason)] })
    }

    /// Reports a conflict, unless its key already has an invalid value.
    fn conflict(&mut self, Conflict { key, mut reason }: Conflict) {
        if self.findings.problems.iter().any(|problem| problem.key == key) {
            return;
        }
        let parts = self.provided.iter().flat_map(|value| value.split(',')).map(str::trim);
        for part in parts.filter(|part| part.len() >= SECRET_BYTES_MIN) {
            reason = reason.replace(part, "[hidden]");
        }
        let origin = self.values.get(key).map(|given| given.origin.clone());
        self.findings.problems.push(Problem::new(origin, key, reason));
    }
}

/// Describes the type and range of a setting for error messages and docs.
pub fn accepted(setting: &Setting) -> String {
    let bounds = setting.valid.to_string();
    let kind = match setting.kind {
        Kind::Boolean => "true or false",
        Kind::Short | Kind::Int | Kind::Long => "an integer",
        Kind::Double => "a number",
        Kind::List => "a comma-separated list",
        Kind::String | Kind::Class | Kind::Password => "a string",
        Kind::Bytes => "bytes, with or without a unit such as KiB, MiB, GiB",
        Kind::Millis => "a duration in milliseconds, or with a unit such as ms, s, m, h, d",
    };
    match (setting.kind, bounds.is_empty()) {
        (_, true) => kind.to_owned(),
        (Kind::String, false) => bounds,
        (_, false) => format!("{kind}, {bounds}"),
    }
}

const EDIT_DISTANCE_MAX: usize = 2;

/// Suggests a broker setting for an unknown key: the broker synonym of a topic setting, or the
/// closest name within two edits.
pub fn similar(key: &str) -> Option<&'static str> {
    if let Some(synonym) = table::topic(key).and_then(|row| row.synonyms().first()) {
        return Some(synonym);
    }
    // The difference in length is a cheap lower bound of the distance.
    let distances = table::broker_settings()
        .filter(|row| row.name.len().abs_diff(key.len()) <= EDIT_DISTANCE_MAX)
        .map(|row| (strsim::levenshtein(key, row.name), row.name));
    distances.filter(|(distance, _)| *distance <= EDIT_DISTANCE_MAX).min().map(|(_, name)| name)
}

/// Formats a value, or returns `None` if the setting is sensitive.
pub(super) fn shown(setting: &Setting, value: &Value) -> Option<String> {
    if setting.is_sensitive() { None } else { Some(value.to_string()) }
}
