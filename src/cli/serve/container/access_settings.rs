//! Remembers the settings that decide access once a script has written them, and refuses a start
//! without them. It compares the result, so it does not matter how a setting was lost.
//!
//! [`RECORD`] has [`HEADER`], and then a JSON object with the value of each key.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_config::{
    FILE_BYTES_MAX, Origin, PropertiesFile, StaticValues, Value, parse_properties,
};
use highwater_env::{FileSystem, write_atomically};

use super::paths::below;
use crate::CommandError;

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
    pub(super) fn record_edit(&self, before: &[u8], after: &[u8]) -> Result<(), CommandError> {
        let earlier = properties(before);
        let mut written = properties(after);
        written.retain(|key, value| decides_access(key, value) && earlier.get(key) != Some(value));
        let mut recorded = self.recorded()?;
        if written.iter().all(|(key, value)| recorded.get(key) == Some(value)) {
            return Ok(());
        }
        recorded.extend(written);
        let text = format!("{HEADER}{}\n", serde_json::json!(recorded));
        write_atomically(self.files, &self.path, text.as_bytes()).map_err(|error| {
            CommandError::Failed(format!("failed to write {}: {error}", self.path.display()))
        })
    }

    /// Fails if `script` has tried to edit one with `sed`, and no script has written it. Kafka's
    /// images generate the lines that `sed` looks for.
    pub(super) fn check_edits(&self, script: &Path, text: &str) -> Result<(), CommandError> {
        let recorded = self.recorded()?;
        let text = text.replace("\\\n", " ").replace('\\', "");
        let commands = text.lines().filter(|line| !line.trim_start().starts_with('#'));
        let edits = commands.filter(|line| words(line).any(|word| word == "sed"));
        let mut keys = edits.flat_map(words).filter(|word| decides_access(word, ""));
        match keys.find(|key| !recorded.contains_key(*key)) {
            None => Ok(()),
            Some(key) => Err(CommandError::Usage(format!(
                "{} edits {key} with sed, which has changed nothing, because the image writes no \
                 settings into server.properties; append the setting, or set its variable",
                script.display()
            ))),
        }
    }

    /// Fails unless each recorded setting is among those that were loaded from `file` and the
    /// variables.
    pub(super) fn check(
        &self,
        file: Option<&PropertiesFile>,
        statics: &StaticValues,
    ) -> Result<(), CommandError> {
        let in_file = file.map(|file| properties(&file.bytes)).unwrap_or_default();
        for (key, value) in self.recorded()? {
            let given = statics.get(&key);
            let cause = match (given.map(|given| &given.origin), file) {
                (Some(origin @ (Origin::Variable(_) | Origin::Flag)), _) => {
                    if given.is_some_and(|given| is_same(&given.value, &value)) {
                        continue;
                    }
                    format!("the {origin} overrides it")
                }
                _ if in_file.get(&key) == Some(&value) => continue,
                (_, Some(file)) => {
                    format!("the broker reads {}, which lacks it", file.path.display())
                }
                (_, None) => "the broker reads no configuration file".to_owned(),
            };
            return Err(CommandError::Usage(format!(
                "an init script has set {}={}, but {cause}; restore the setting, or remove it \
                 from the script and delete {RECORD}",
                key.escape_debug(),
                value.escape_debug()
            )));
        }
        Ok(())
    }

    fn recorded(&self) -> Result<Settings, CommandError> {
        let unreadable = |cause: &dyn std::fmt::Display| {
            CommandError::Failed(format!(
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

/// Kafka Connect and the schema registry have `listeners` too, which are URLs of HTTP.
fn decides_access(key: &str, value: &str) -> bool {
    let of_listener = key.strip_prefix("listener.name.").and_then(|rest| rest.split_once('.'));
    let key = of_listener.map_or(key, |(_, key)| key);
    KEYS.contains(&key) && !value.starts_with("http")
}

fn is_same(value: &Value, text: &str) -> bool {
    match value {
        Value::Boolean(flag) => text.eq_ignore_ascii_case(&flag.to_string()),
        Value::List(items) => text.split(',').map(str::trim).eq(items),
        Value::Number(_) | Value::Double(_) | Value::Text(_) => value.to_string() == text,
    }
}

/// The last value of each key. A file that is not in this format has none.
fn properties(bytes: &[u8]) -> Settings {
    let properties = parse_properties(bytes).unwrap_or_default().into_iter();
    properties.map(|property| (property.key, property.value.trim().to_owned())).collect()
}

fn words(line: &str) -> impl Iterator<Item = &str> {
    let words = line.split(|char: char| !char.is_ascii_alphanumeric() && !"._-".contains(char));
    words.map(|word| word.trim_matches('.'))
}
