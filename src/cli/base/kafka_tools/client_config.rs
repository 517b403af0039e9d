//! Client properties, from a file and the command line, and the connection that they describe.

use std::collections::BTreeMap;
use std::path::Path;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use highwater_config::resolve_client_placeholders;
use highwater_env::{self as env, Clock, SystemClock};
use highwater_kafka_client::{Backoff, ClientError, Cluster, ClusterOptions, REQUEST_TIMEOUT};
use highwater_security::{ClientProperties, ClientSecurity};

use super::failure::{Exception, Failure, warn};
use super::flags::{Flag, Flags, flag};
use crate::connect::{read_properties, unused_keys};
use crate::output::table::printable;

pub const BOOTSTRAP_SERVER: Flag =
    flag("bootstrap-server", "<host:port,...>", "The brokers to connect to.");
pub const COMMAND_CONFIG: Flag = flag("command-config", "<file>", "Client properties.");

/// Kafka's default for `default.api.timeout.ms` and `max.block.ms`.
const WAIT_DEFAULT: Duration = Duration::from_secs(60);

/// Properties that would change which records are written or read, and cannot be applied.
const REFUSED: [&str; 3] = ["transactional.id", "partitioner.class", "interceptor.classes"];

/// Properties that the tool has not applied yet. Each is removed when it is read.
#[derive(Default)]
pub struct Properties(pub BTreeMap<String, String>);

impl Properties {
    /// Reads the file of the option `file`, overridden by the pairs of the option `pairs`.
    pub fn load(flags: &Flags, file: &str, pairs: &str) -> Result<Self, Failure> {
        let mut properties = flags.value(file)?.map(Self::read).transpose()?.unwrap_or_default();
        for pair in flags.values(pairs) {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            properties.0.insert(key.to_owned(), value.to_owned());
        }
        Ok(properties)
    }

    pub fn read(path: &str) -> Result<Self, Failure> {
        read_properties(Path::new(path)).map(Self).map_err(Failure::Message)
    }

    /// Lets the value of an option, if it was given, replace a property.
    pub fn set(&mut self, key: &str, value: Option<&str>) {
        self.0.extend(value.map(|value| (key.to_owned(), value.to_owned())));
    }

    pub fn take(&mut self, key: &str) -> Option<String> {
        self.0.remove(key)
    }

    /// Leaves any other value to [`Self::finish`].
    pub fn take_if_equal(&mut self, key: &str, expected: &str) -> bool {
        self.0.get(key).is_some_and(|value| value.trim() == expected) && self.take(key).is_some()
    }

    pub fn take_parsed<T: FromStr>(&mut self, key: &str) -> Result<Option<T>, Failure> {
        self.take(key).map(|text| text.trim().parse().map_err(|_| invalid(key, &text))).transpose()
    }

    pub fn take_millis(&mut self, key: &str) -> Result<Option<Duration>, Failure> {
        Ok(self.take_parsed::<u32>(key)?.map(|millis| Duration::from_millis(millis.into())))
    }

    /// As in Java, anything but `true` is false.
    pub fn take_bool(&mut self, key: &str) -> Option<bool> {
        self.take(key).map(|text| text.trim().eq_ignore_ascii_case("true"))
    }

    /// The first of `choices` is the default.
    pub fn take_choice<T: Copy>(&mut self, key: &str, choices: &[(&str, T)]) -> Result<T, Failure> {
        let Some(text) = self.take(key) else { return Ok(choices[0].1) };
        let chosen = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(text.trim()));
        chosen.map(|(_, value)| *value).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            Failure::unsupported(&format!("{key}={text} (instead of {})", names.join(" or ")))
        })
    }

    /// Resolves placeholders, and reads the stores and credentials of `security.protocol`.
    fn take_security(&mut self) -> Result<ClientSecurity, Failure> {
        let invalid = |text: String| Failure::Message(printable(&text).into_owned());
        let variables = env::variables();
        resolve_client_placeholders(&mut self.0, &variables).map_err(invalid)?;
        let security = ClientProperties::take(&mut self.0, &variables);
        self.0.extend(security.ineffective().map(|key| (key, String::new())));
        ClientSecurity::load(security).map_err(|error| invalid(error.to_string()))
    }

    /// Fails for, or warns about, each property that nothing has read.
    pub fn finish(self) -> Result<(), Failure> {
        if let Some(key) = REFUSED.iter().find(|key| self.0.contains_key(**key)) {
            return Err(Failure::unsupported(key));
        }
        if !self.0.is_empty() {
            warn(&format!("These properties have no effect: {}", unused_keys(self.0.into_keys())));
        }
        Ok(())
    }
}

pub fn invalid(key: &str, value: &str) -> Failure {
    Failure::Message(format!("Invalid value {} for configuration {key}", value.escape_debug()))
}

/// How a tool reaches the cluster.
#[derive(Debug)]
pub struct ClientConfig {
    pub options: ClusterOptions,
    /// How long to wait for a broker to come up.
    pub wait: Duration,
}

impl ClientConfig {
    pub fn take(
        flags: &Flags,
        properties: &mut Properties,
        client_id: &str,
    ) -> Result<Self, Failure> {
        Self::take_for(flags.required("bootstrap-server")?, properties, client_id)
    }

    pub fn take_for(
        bootstrap: &str,
        properties: &mut Properties,
        client_id: &str,
    ) -> Result<Self, Failure> {
        let security = Arc::new(properties.take_security()?);
        properties.take("bootstrap.servers");
        check_addresses(bootstrap)?;
        let options = ClusterOptions {
            memory: None,
            bootstrap: bootstrap.to_owned(),
            client_id: properties.take("client.id").unwrap_or_else(|| client_id.to_owned()),
            timeout: properties.take_millis("request.timeout.ms")?.unwrap_or(REQUEST_TIMEOUT),
            security,
        };
        let wait = properties.take_millis("default.api.timeout.ms")?.unwrap_or(WAIT_DEFAULT);
        Ok(Self { options, wait })
    }

    /// Connects to a bootstrap server, waiting for one to come up. A name that does not resolve is
    /// retried too, because a container has no DNS record until it starts.
    pub async fn connect(&self) -> Result<Cluster, Failure> {
        let mut cause = None;
        let attempts = async {
            let mut backoff = Backoff::default();
            loop {
                match Cluster::connect(self.options.clone()).await {
                    Err(error) if error.is_transient() => {
                        let error = match error {
                            ClientError::Closed { .. } => {
                                format!("{error} (check security.protocol)")
                            }
                            _ => error.to_string(),
                        };
                        if cause.replace(error.clone()).is_none() {
                            warn(&format!("{error}; retrying for {} ms", self.wait.as_millis()));
                        }
                    }
                    // A Kafka broker that is starting lists no brokers.
                    Ok(cluster) if cluster.broker_ids().is_empty() => {}
                    result => return result,
                }
                backoff.wait().await;
            }
        };
        match <dyn Clock>::timeout(&SystemClock::default(), self.wait, attempts).await {
            Ok(result) => Ok(result?),
            Err(_) => {
                let cause =
                    cause.unwrap_or_else(|| format!("no response from {}", self.options.bootstrap));
                let message = format!("Timed out waiting for a node assignment. Cause: {cause}");
                Err(Failure::Thrown(Exception::kafka("Timeout", &message)))
            }
        }
    }
}

/// An address without a port would otherwise be retried until the timeout.
fn check_addresses(list: &str) -> Result<(), Failure> {
    match list.trim_end_matches(',').split(',').map(str::trim).find(|entry| !has_port(entry)) {
        Some(entry) => Err(Failure::Message(format!("Invalid url in bootstrap.servers: {entry}"))),
        None => Ok(()),
    }
}

fn has_port(entry: &str) -> bool {
    entry.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
}
