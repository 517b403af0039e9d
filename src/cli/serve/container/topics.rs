//! `KAFKA_CREATE_TOPICS`: a list of `name:partitions:replicas[:cleanup.policy]`, as defined by the
//! wurstmeister/kafka image.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_broker::Broker;
use highwater_broker::topics::{CreateTopicError, CreateTopics, Mode, TopicSpec};
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_env as env;
use highwater_metadata::ChangeError;

use super::start::warn;
use super::variables::Variables;

const VARIABLE: &str = "KAFKA_CREATE_TOPICS";

/// Removes the list from `variables` and parses it.
pub(super) fn take_from(variables: &mut Variables) -> Result<Vec<TopicSpec>, CommandError> {
    // This is a shell's IFS in the original, so each of its characters separates.
    let separators = variables.take("KAFKA_CREATE_TOPICS_SEPARATOR").unwrap_or_else(|| ",".into());
    let list = variables.take(VARIABLE).unwrap_or_default();
    let entries = list.split(|c| separators.contains(c)).map(str::trim);
    let parse_or_explain = |entry| {
        parse(entry).ok_or_else(|| {
            usage(format!(
                "{VARIABLE}: {entry:?} is not NAME[:PARTITIONS[:REPLICAS[:CLEANUP_POLICY]]] with \
                 positive numbers"
            ))
        })
    };
    let entries = entries.filter(|entry| !entry.is_empty());
    let mut topics: Vec<TopicSpec> = entries.map(parse_or_explain).collect::<Result<_, _>>()?;
    // The first entry for a name creates the topic, and the others find that it exists.
    let mut names = HashSet::new();
    topics.retain(|topic| names.insert(topic.name.clone()));
    Ok(topics)
}

fn parse(entry: &str) -> Option<TopicSpec> {
    /// Stands for the broker's default.
    const UNSET: i16 = -1;
    let mut fields = entry.split(':').map(str::trim);
    let name = fields.next()?.to_owned();
    let partitions = fields.next().map_or(Some(UNSET.into()), positive)?;
    let replication_factor = fields.next().map_or(Some(UNSET), positive)?;
    let configs = parse_configs(fields.next().unwrap_or_default())?;
    fields.next().is_none().then(|| TopicSpec {
        name,
        partitions,
        replication_factor,
        assignments: Vec::new(),
        configs,
    })
}

/// The original pastes this field into a `kafka-topics` command line, so the policy may be followed
/// by `--config KEY=VALUE` or `--config=KEY=VALUE`.
fn parse_configs(field: &str) -> Option<Vec<(String, Option<String>)>> {
    let mut parts = field.split("--config");
    let policy = parts.next().map(str::trim).filter(|policy| !policy.is_empty());
    let policy = policy.map(|policy| Some(("cleanup.policy", policy)));
    let others = parts.map(|part| part.strip_prefix(['=', ' '])?.trim().split_once('='));
    let owned = |(key, value): (&str, &str)| (key.to_owned(), Some(value.to_owned()));
    policy.into_iter().chain(others).map(|config| config.map(owned)).collect()
}

fn positive<T: TryFrom<u32>>(text: &str) -> Option<T> {
    text.parse::<u32>().ok().filter(|number| *number > 0)?.try_into().ok()
}

/// Creates the topics that do not exist yet; the others stay as they are.
pub(super) async fn create(
    broker: &Arc<Broker>,
    mut topics: Vec<TopicSpec>,
) -> Result<(), CommandError> {
    if topics.is_empty() {
        return Ok(());
    }
    let brokers = i16::try_from(broker.admin().broker_count()).unwrap_or(i16::MAX);
    for topic in topics.iter_mut().filter(|topic| topic.replication_factor > brokers) {
        let replicas = match brokers {
            1 => "one replica on a single node".to_owned(),
            _ => format!("{brokers} replicas, one for each registered broker"),
        };
        warn(&format!("{VARIABLE}: {:?} gets {replicas}", topic.name));
        topic.replication_factor = brokers;
    }
    let broker = Arc::clone(broker);
    let request = CreateTopics { topics, mode: Mode::Apply };
    let outcomes = env::spawn_blocking(move || broker.admin().create_topics(request)).await;
    for outcome in outcomes.map_err(failed)? {
        match outcome.result {
            Ok(_) | Err(ChangeError::Failed(CreateTopicError::Exists(_))) => {}
            Err(error) => {
                let text = format!("{VARIABLE}: failed to create {}: {error}", outcome.name);
                return Err(failed(printable(&text)));
            }
        }
    }
    Ok(())
}
