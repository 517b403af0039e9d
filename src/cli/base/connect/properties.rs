//! The client properties of a command: a profile or `--command-config` file, and single overrides.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::parser::ValueSource;
use clap::{ArgMatches, Args, Command, FromArgMatches};
use highwater_config::{FILE_BYTES_MAX, Property, merge_client_synonyms, parse_properties};
use highwater_env::Disk;
use highwater_security::Secret;

use super::HEADING;
use crate::read_input;

const BOOTSTRAP: &str = "bootstrap.servers";

/// How the keys end with which other programs, or people who misremember it, name a cluster.
const ADDRESS_SUFFIXES: [&str; 8] = [
    "servers",
    "server",
    "bootstrap",
    "broker",
    "bootstrap.controllers",
    "broker.list",
    "brokers",
    "zookeeper.connect",
];

const PASSWORD: &[&str] = &["sasl.password", "highwater.sasl.password.file"];
const LOGIN: &[&str] =
    &["sasl.jaas.config", "sasl.username", "sasl.password", "highwater.sasl.password.file"];
const TRUST: &[&str] =
    &["ssl.ca.location", "ssl.ca.pem", "ssl.truststore.location", "ssl.truststore.certificates"];
const CERTIFICATE: &[&str] = &[
    "ssl.certificate.location",
    "ssl.certificate.pem",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.location",
];
const KEY: &[&str] =
    &["ssl.key.location", "ssl.key.pem", "ssl.keystore.key", "ssl.keystore.location"];

/// `-X` with a property on the left removes those on the right from the file, because they are
/// other ways to say the same thing and could take precedence.
const REPLACED: [(&[&str], &[&str]); 5] = [
    (&["sasl.jaas.config", "sasl.username"], LOGIN),
    (PASSWORD, PASSWORD),
    (TRUST, TRUST),
    (CERTIFICATE, CERTIFICATE),
    (KEY, KEY),
];

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(super) struct PropertyFlags {
    /// Read client properties from ~/.config/highwater/profiles/NAME.properties
    #[arg(long, value_name = "NAME", env = "HIGHWATER_PROFILE", hide_env_values = true, help_heading = HEADING)]
    profile: Option<String>,
    /// Read Kafka client properties from this file
    #[arg(long, value_name = "FILE", env = "HIGHWATER_COMMAND_CONFIG", hide_env_values = true, help_heading = HEADING)]
    command_config: Option<String>,
    /// Set a client property; may be repeated
    #[arg(long, short = 'X', value_name = "KEY=VALUE", value_parser = hide, help_heading = HEADING)]
    command_property: Vec<Secret>,
}

/// Whether each option came from its default, a variable or the command line. It must be parsed
/// before them, because clap removes what it has parsed.
#[derive(Clone, Copy, Debug)]
pub(super) struct Origins {
    broker: Option<ValueSource>,
    profile: Option<ValueSource>,
    command_config: Option<ValueSource>,
}

impl PropertyFlags {
    /// Reads the properties. A flag takes precedence over a variable, so `bootstrap.servers` is
    /// omitted unless it was chosen more explicitly than `--broker`.
    pub(super) fn read(
        &self,
        origins: Origins,
        broker: &str,
        variables: &[(String, String)],
    ) -> Result<BTreeMap<String, String>, String> {
        let (mut properties, origin) = self.read_file(origins, variables)?;
        if origin <= origins.broker {
            properties.remove(BOOTSTRAP);
        }
        let mut overrides = self.overrides()?;
        let has_flag = origins.broker == Some(ValueSource::CommandLine);
        match overrides.get(BOOTSTRAP) {
            Some(address) if has_flag && address != broker => {
                return Err(format!("--broker and -X {BOOTSTRAP} disagree; remove one"));
            }
            None if !has_flag && !properties.contains_key(BOOTSTRAP) => {
                refuse_other_address(&overrides)?;
                if origin > origins.broker {
                    refuse_other_address(&properties)?;
                }
            }
            _ => {}
        }
        for (triggers, replaced) in REPLACED {
            if triggers.iter().any(|key| overrides.contains_key(*key)) {
                properties.retain(|key, _| !replaced.contains(&key.as_str()));
            }
        }
        properties.append(&mut overrides);
        Ok(properties)
    }

    fn overrides(&self) -> Result<BTreeMap<String, String>, String> {
        let mut overrides = BTreeMap::new();
        for pair in &self.command_property {
            let pair = String::from_utf8_lossy(pair.expose());
            // The argument is not quoted, since it may be a password.
            let (key, value) = pair.split_once('=').ok_or("-X: expected KEY=VALUE")?;
            overrides.insert(key.trim().to_owned(), value.to_owned());
        }
        merge_client_synonyms(&mut overrides)?;
        Ok(overrides)
    }

    fn read_file(
        &self,
        origins: Origins,
        variables: &[(String, String)],
    ) -> Result<(BTreeMap<String, String>, Option<ValueSource>), String> {
        let profile = self.profile.as_deref().filter(|name| !name.is_empty());
        let file = self.command_config.as_deref().filter(|path| !path.is_empty());
        if file.is_none() && origins.command_config == Some(ValueSource::CommandLine) {
            return Err("--command-config is empty".to_owned());
        }
        if profile.is_none() && origins.profile == Some(ValueSource::CommandLine) {
            return Err("--profile is empty".to_owned());
        }
        let (path, origin) = match (profile, file) {
            (None, None) => return Ok((BTreeMap::new(), None)),
            (Some(_), Some(_)) if origins.profile == origins.command_config => {
                return Err("a profile and a --command-config file cannot be combined".to_owned());
            }
            (Some(name), file) if file.is_none() || origins.profile > origins.command_config => {
                (profile_path(name, variables)?, origins.profile)
            }
            (_, file) => (file.unwrap_or_default().into(), origins.command_config),
        };
        Ok((read_properties(&path)?, origin))
    }
}

/// The command would act on another cluster than the one that such a key names.
fn refuse_other_address(properties: &BTreeMap<String, String>) -> Result<(), String> {
    for (key, value) in properties {
        if names_address(key) {
            return Err(format!("{key} is no client property; give {BOOTSTRAP} or --broker"));
        }
        // As in `export KAFKA_BROKERS=…`, or after a line that ends with a backslash.
        if value.split_once('=').is_some_and(|(inner_key, _)| names_address(inner_key)) {
            return Err(format!(
                "the value of {key} contains an address; put {BOOTSTRAP} on a line of its own, \
                 and write a backslash at the end of a line as \\\\"
            ));
        }
    }
    Ok(())
}

fn names_address(key: &str) -> bool {
    let dotted = key.trim_end_matches(['"', ' ']).to_ascii_lowercase().replace(['_', '-'], ".");
    ADDRESS_SUFFIXES.iter().any(|suffix| dotted.ends_with(suffix))
}

/// Reads a properties file, which may be a pipe.
pub fn read_properties(path: &Path) -> Result<BTreeMap<String, String>, String> {
    let unreadable = |reason: String| format!("cannot read {}: {reason}", path.display());
    let bytes = read_input(&Disk, path, FILE_BYTES_MAX);
    let bytes = bytes.map_err(|error| unreadable(error.to_string()))?;
    let entries = parse_properties(&bytes).map_err(|error| unreadable(error.to_string()))?;
    let mut properties = BTreeMap::new();
    for Property { key, value, line, .. } in entries {
        if names_address(&key) && properties.get(&key).is_some_and(|earlier| *earlier != value) {
            return Err(unreadable(format!("line {line}: {key} is set a second time; remove one")));
        }
        properties.insert(key, value);
    }
    merge_client_synonyms(&mut properties).map_err(unreadable)?;
    Ok(properties)
}

fn profile_path(name: &str, variables: &[(String, String)]) -> Result<PathBuf, String> {
    if name.contains('/') {
        return Err("a profile is a name; use --command-config for a path".to_owned());
    }
    let directory = |wanted: &str| {
        let found = variables.iter().find(|(name, value)| name == wanted && !value.is_empty());
        found.map(|(_, value)| PathBuf::from(value))
    };
    let base = directory("XDG_CONFIG_HOME").or_else(|| Some(directory("HOME")?.join(".config")));
    let base = base.ok_or("profiles need the variable HOME or XDG_CONFIG_HOME")?;
    Ok(base.join(format!("highwater/profiles/{name}.properties")))
}

fn hide(text: &str) -> Result<Secret, std::convert::Infallible> {
    Ok(text.to_owned().into())
}

impl Origins {
    pub(super) fn has_flag(self) -> bool {
        [self.broker, self.profile, self.command_config].contains(&Some(ValueSource::CommandLine))
    }
}

impl FromArgMatches for Origins {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        Ok(Self {
            broker: matches.value_source("broker"),
            profile: matches.value_source("profile"),
            command_config: matches.value_source("command_config"),
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// It has no arguments of its own.
impl Args for Origins {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}
