//! The settings and topics that a broker builder collects.

use highwater_broker::Broker;
use highwater_broker::topics::{CreateTopicError, CreateTopics, Mode, TopicSpec};
use highwater_config::{self as config, BrokerSettings, Loaded, Sources};
use highwater_env as env;
use highwater_metadata::ChangeError;
use highwater_observe::{info, warn};

use super::BrokerError;

/// A topic that a builder creates at startup, unless it exists.
#[derive(Clone, Debug)]
pub struct Topic(TopicSpec);

impl Topic {
    /// Describes a topic. With -1 partitions it gets `num.partitions`.
    pub fn new(name: &str, partitions: i32) -> Self {
        Self(TopicSpec { partitions, ..TopicSpec::with_defaults(name) })
    }

    /// Sets the replication factor, in place of `default.replication.factor`.
    #[must_use]
    pub fn replication_factor(mut self, factor: i16) -> Self {
        self.0.replication_factor = factor;
        self
    }

    /// Sets a topic config by its Kafka name, such as `retention.ms`.
    #[must_use]
    pub fn set(mut self, key: &str, value: impl ToString) -> Self {
        self.0.configs.push((key.to_owned(), Some(value.to_string())));
        self
    }
}

/// Unvalidated settings and topics.
#[derive(Clone, Debug, Default)]
pub struct Blueprint {
    /// The last value of a key wins.
    pub settings: Vec<(String, String)>,
    pub topics: Vec<Topic>,
}

impl Blueprint {
    pub fn set(&mut self, key: &str, value: impl ToString) {
        self.settings.push((key.to_owned(), value.to_string()));
    }

    /// Validates the settings on top of `defaults`. Environment variables are not read.
    pub fn load(&self, defaults: &[(&str, &str)]) -> Result<Loaded, BrokerError> {
        let defaults = defaults.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        let sources = Sources {
            presets: defaults.collect(),
            flags: self.settings.clone(),
            host_name: env::host_name(),
            ..Sources::default()
        };
        config::load(sources).map_err(|mut error| {
            // There is only one source, and it is not the command line.
            error.problems.iter_mut().for_each(|problem| problem.origin = None);
            BrokerError::Settings(error)
        })
    }

    /// Like [`Self::load`], and logs the remarks about the settings.
    pub fn resolve(&self, defaults: &[(&str, &str)]) -> Result<BrokerSettings, BrokerError> {
        let loaded = self.load(defaults)?;
        log_notes(&loaded);
        Ok(loaded.settings)
    }
}

pub fn log_notes(loaded: &Loaded) {
    for note in &loaded.notes {
        if note.is_warning() {
            warn!("{note}");
        } else {
            info!("{note}");
        }
    }
    for warning in loaded.warnings() {
        warn!("{warning}");
    }
}

/// Creates those of `topics` that do not exist. Blocks.
pub fn create_topics(broker: &Broker, topics: Vec<Topic>) -> Result<(), BrokerError> {
    if topics.is_empty() {
        return Ok(());
    }
    let topics = topics.into_iter().map(|topic| topic.0).collect();
    for outcome in broker.admin().create_topics(CreateTopics { topics, mode: Mode::Apply }) {
        match outcome.result {
            Ok(_) | Err(ChangeError::Failed(CreateTopicError::Exists(_))) => {}
            Err(error) => {
                let reason = match error {
                    ChangeError::Failed(error) => error.message(broker.admin().broker_count()),
                    other => other.to_string(),
                };
                return Err(BrokerError::Topic { name: outcome.name, reason });
            }
        }
    }
    Ok(())
}
