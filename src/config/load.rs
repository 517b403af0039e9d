//! From the sources to the settings in force: merge (`sources`), replace placeholders
//! (`providers`), parse each value, check the values together, collect warnings.

use std::fmt;
use std::path::PathBuf;

use super::broker_settings::{BrokerSettings, Conflict};
use super::layers::{Layers, Origin, StaticValues};
use super::providers::{Providers, Unresolved, is_provider_key};
use super::setting::{Kind, Setting, Status};
use super::sources::{self, Assignment, Author};
use super::value::Value;
use super::{paths, table, unsupported};

/// What people wrote.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// Keys and values from the command line, the last one of a key wins.
    pub flags: Vec<(String, String)>,
    /// The environment.
    pub variables: Vec<(String, String)>,
    /// The properties file. Without one Highwater's own start values take the place of some of Kafka's defaults.
    pub file: Option<PropertiesFile>,
    /// What clients are told where a listener is on all addresses and not advertised; `localhost` if empty.
    pub host_name: String,
}

/// A properties file as read.
#[derive(Clone, Debug)]
pub struct PropertiesFile {
    /// Its name, for messages.
    pub path: PathBuf,
    /// Its content.
    pub bytes: Vec<u8>,
}

/// Settings in force, and what there is to say about them.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The settings.
    pub settings: BrokerSettings,
    /// To be logged once.
    pub notes: Vec<Note>,
}

impl Loaded {
    /// Warnings about single settings, to be logged once in addition to [`Loaded::notes`].
    #[doc(hidden)]
    pub fn warnings(&self) -> &[String] {
        &self.settings.statics.warnings
    }

    /// The notes that are warnings, then [`Loaded::warnings`].
    pub(crate) fn all_warnings(&self) -> Vec<String> {
        let notes = self.notes.iter().filter(|note| note.is_warning()).map(ToString::to_string);
        notes.chain(self.warnings().iter().cloned()).collect()
    }
}

/// Something that was given and does not do what its author may expect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Note {
    /// No such setting.
    Unknown {
        /// The key.
        key: String,
        /// Who gave it.
        origin: Origin,
        /// A setting that may be meant.
        similar: Option<&'static str>,
    },
    /// Given twice in the file; the last one counts.
    Twice {
        /// The key.
        key: String,
        /// The line that counts.
        origin: Origin,
    },
    /// What these control is not built yet.
    Later(Vec<String>),
    /// What these control does not exist here.
    NotHere(Vec<String>),
}

impl Note {
    /// True if somebody probably made a mistake.
    pub fn is_warning(&self) -> bool {
        match self {
            Self::Unknown { .. } | Self::Twice { .. } => true,
            Self::Later(_) | Self::NotHere(_) => false,
        }
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unknown { key, origin, similar: Some(similar) } => {
                let key = key.escape_debug();
                write!(f, "{origin}: there is no setting {key}; did you mean {similar}?")
            }
            Self::Unknown { key, origin, similar: None } => {
                write!(f, "{origin}: there is no setting {}", key.escape_debug())
            }
            Self::Twice { key, origin } => {
                write!(f, "{origin}: {} is given again; this value counts", key.escape_debug())
            }
            Self::Later(keys) => {
                write!(f, "known, but what they control is not built yet: {}", keys.join(", "))
            }
            Self::NotHere(keys) => {
                write!(f, "accepted, but without meaning in Highwater: {}", keys.join(", "))
            }
        }
    }
}

/// Why the broker does not start: all that is wrong, at once.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .problems.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct LoadError {
    /// In the order of the sources.
    pub problems: Vec<Problem>,
}

/// One thing that is wrong.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    /// Where; `None` for a default.
    pub origin: Option<Origin>,
    /// The setting.
    pub key: String,
    /// What is wrong.
    pub reason: String,
    /// Values that are accepted; empty if `reason` says it.
    pub accepted: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(origin) = &self.origin {
            write!(f, "{origin}: ")?;
        }
        write!(f, "{}: {}", self.key.escape_debug(), self.reason)?;
        if self.accepted.is_empty() {
            return Ok(());
        }
        write!(f, " (accepted: {})", self.accepted)
    }
}

/// Takes the sources together. Blocks if a value refers to a config provider's file or a host.
pub fn load(sources: Sources) -> Result<Loaded, LoadError> {
    let name = if sources.host_name.is_empty() { "localhost" } else { &sources.host_name };
    load_with_host_name(&sources, &|| name.to_owned())
}

/// As [`load`]; `host_name` is called only if a listener needs it, since it may query DNS.
pub(crate) fn load_with_host_name(
    sources: &Sources,
    host_name: &dyn Fn() -> String,
) -> Result<Loaded, LoadError> {
    let mut findings = Findings::default();
    let assignments = sources::merge(sources, &mut findings);
    let mut loader = Loader {
        providers: Providers::new(&assignments, &sources.variables),
        values: StaticValues::default(),
        provided: Vec::new(),
        later: Vec::new(),
        not_here: Vec::new(),
        findings,
    };
    assignments.iter().for_each(|assignment| loader.assign(assignment));
    loader.derive_listeners(&assignments);
    loader.finish(host_name)
}

/// What there is to report about a configuration.
#[derive(Default)]
pub(super) struct Findings {
    problems: Vec<Problem>,
    pub(super) notes: Vec<Note>,
    pub(super) warnings: Vec<String>,
}

impl Findings {
    pub(super) fn refuse(&mut self, origin: Origin, key: &str, reason: String) {
        let (origin, key) = (Some(origin), key.to_owned());
        self.problems.push(Problem { origin, key, reason, accepted: String::new() });
    }

    /// `text` continues a sentence that begins with the key.
    pub(super) fn warn(&mut self, origin: &Origin, key: &str, text: &str) {
        self.warnings.push(format!("{origin}: {} {text}", key.escape_debug()));
    }
}

/// Prefixes of Kafka's settings for single listeners and plug-ins, which have no rows.
const PLUG_IN_PREFIXES: [&str; 3] = ["listener.name.", "rsm.config.", "rlmm.config."];

/// Shorter parts of a provided value are not hidden in messages: they would match ordinary words.
const SECRET_BYTES_MIN: usize = 4;

/// Turns assignments into checked values.
struct Loader<'a> {
    providers: Providers<'a>,
    values: StaticValues,
    /// The values that came from config providers. They may be secrets.
    provided: Vec<String>,
    later: Vec<String>,
    not_here: Vec<String>,
    findings: Findings,
}

impl Loader<'_> {
    fn assign(&mut self, assignment: &Assignment) {
        let Assignment { key, text, origin, author, has_dropped_backslash } = assignment;
        let Some(setting) = table::broker(key) else {
            return self.without_row(key, origin);
        };
        if *has_dropped_backslash && paths::KEYS.contains(&setting.name) {
            return self.findings.refuse(origin.clone(), key, paths::WINDOWS_PATH.to_owned());
        }
        match (author, setting.status) {
            (Author::Default, _) | (_, Status::Acts) => {}
            (_, Status::Later) => self.later.push(key.clone()),
            (_, Status::NotHere) => self.not_here.push(key.clone()),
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
                return self.findings.refuse(origin.clone(), key, reason);
            }
        };
        match parsed {
            Ok(value) => self.values.insert(setting.name, value, origin.clone()),
            Err(reason) => self.findings.problems.push(Problem {
                origin: Some(origin.clone()),
                key: key.clone(),
                reason,
                accepted: accepted(setting),
            }),
        }
    }

    fn without_row(&mut self, key: &str, origin: &Origin) {
        if is_provider_key(key) {
            if !self.providers.uses(key) {
                let text = "has no effect: it belongs to no supported provider in config.providers";
                self.findings.warn(origin, key, text);
            }
        } else if *origin == Origin::Flag {
            let hint = similar(key).map(|name| format!("; did you mean {name}?"));
            let reason = format!("there is no such setting{}", hint.unwrap_or_default());
            self.findings.refuse(Origin::Flag, key, reason);
        } else if PLUG_IN_PREFIXES.iter().any(|prefix| key.starts_with(prefix)) {
            self.not_here.push(key.escape_debug().to_string());
            let text = "has no effect: settings of single listeners and plug-ins are not supported";
            self.findings.warn(origin, key, text);
        } else {
            if key == "zookeeper.connect" {
                let text = "has no effect: this node runs standalone and joins no other brokers";
                self.findings.warn(origin, key, text);
            }
            let (similar, origin) = (similar(key), origin.clone());
            self.findings.notes.push(Note::Unknown { key: key.to_owned(), origin, similar });
        }
    }

    fn derive_listeners(&mut self, assignments: &[Assignment]) {
        let advertised = Layers::of_statics(&self.values).list("advertised.listeners");
        if let Some((listeners, origin)) = sources::derived_listeners(assignments, &advertised) {
            self.values.insert("listeners", Value::List(listeners), origin);
        }
    }

    fn finish(mut self, host_name: &dyn Fn() -> String) -> Result<Loaded, LoadError> {
        let resolved = BrokerSettings::resolve(Layers::of_statics(&self.values), host_name);
        let mut settings = match resolved.map_err(|conflict| self.conflict(conflict)) {
            Ok(settings) if self.findings.problems.is_empty() => settings,
            Ok(_) | Err(()) => return Err(LoadError { problems: self.findings.problems }),
        };
        for (mut keys, note) in
            [(self.later, Note::Later as fn(_) -> _), (self.not_here, Note::NotHere)]
        {
            keys.sort();
            self.findings.notes.extend((!keys.is_empty()).then(|| note(keys)));
        }
        paths::warn(Layers::of_statics(&self.values), &mut self.findings);
        unsupported::warn(&settings, &mut self.findings);
        self.values.warnings = self.findings.warnings;
        settings.statics = self.values.into();
        Ok(Loaded { settings, notes: self.findings.notes })
    }

    /// A conflict that follows from a value already refused is not worth a line of its own.
    fn conflict(&mut self, Conflict { key, mut reason }: Conflict) {
        if self.findings.problems.iter().any(|problem| problem.key == key) {
            return;
        }
        let parts = self.provided.iter().flat_map(|value| value.split(',')).map(str::trim);
        for part in parts.filter(|part| part.len() >= SECRET_BYTES_MIN) {
            reason = reason.replace(part, "[hidden]");
        }
        let origin = self.values.get(key).map(|given| given.origin.clone());
        let (key, accepted) = (key.to_owned(), String::new());
        self.findings.problems.push(Problem { origin, key, reason, accepted });
    }
}

/// Type and bounds of a setting, for people.
pub fn accepted(setting: &Setting) -> String {
    let bounds = setting.valid.to_string();
    let kind = match setting.kind {
        Kind::Boolean => "true or false",
        Kind::Short | Kind::Int | Kind::Long => "an integer",
        Kind::Double => "a number",
        Kind::List => "a comma-separated list",
        Kind::String | Kind::Class | Kind::Password => "a text",
        Kind::Bytes => "bytes, with or without a unit such as KiB, MiB, GiB",
        Kind::Millis => "a time with a unit such as ms, s, m, h, d; without one in milliseconds",
    };
    match (setting.kind, bounds.is_empty()) {
        (_, true) => kind.to_owned(),
        (Kind::String, false) => bounds,
        (_, false) => format!("{kind}, {bounds}"),
    }
}

/// Edits between a misspelt key and the one that is meant.
const EDITS_MAX: usize = 2;

/// The setting that a misspelt key is closest to, if one is close: at most two edits away, or the broker's name of a topic
/// setting.
pub fn similar(key: &str) -> Option<&'static str> {
    if let Some(synonym) = table::topic(key).and_then(|row| row.synonyms().first()) {
        return Some(synonym);
    }
    // A distance is at least the difference in length, which is cheap to see.
    let near = |row: &&Setting| row.name.len().abs_diff(key.len()) <= EDITS_MAX;
    let distances =
        table::broker_settings().filter(near).map(|row| (edits(key, row.name), row.name));
    distances.filter(|(distance, _)| *distance <= EDITS_MAX).min().map(|(_, name)| name)
}

/// Levenshtein distance.
fn edits(a: &str, b: &str) -> usize {
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, ca) in a.chars().enumerate() {
        let mut diagonal = std::mem::replace(&mut row[0], i + 1);
        for (j, &cb) in b.iter().enumerate() {
            let substituted = diagonal + usize::from(ca != cb);
            diagonal = row[j + 1];
            row[j + 1] = substituted.min(diagonal + 1).min(row[j] + 1);
        }
    }
    row[b.len()]
}

/// The text of a value that is not secret.
pub(super) fn shown(setting: &Setting, value: &Value) -> Option<String> {
    if setting.is_sensitive() { None } else { Some(value.to_string()) }
}
