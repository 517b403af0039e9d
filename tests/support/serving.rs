//! Starts a complete broker, with listeners, on directories written by Apache Kafka.

use std::path::Path;

use highwater_app::{Running, StartArgs, start};
use highwater_broker::Lookup;
use highwater_config::BrokerSettings;
use highwater_env::Env;
use highwater_types::PartitionIndex;

use super::settings::parse_settings;

/// The settings that the golden brokers ran with. Without them the old data would expire.
const SETTINGS: [(&str, &str); 6] = [
    ("highwater.allow.unenforced.acls", "true"),
    ("listeners", "PLAINTEXT://127.0.0.1:0"),
    ("log.retention.ms", "-1"),
    ("producer.id.expiration.ms", "2147483647"),
    ("offsets.retention.minutes", "2147483647"),
    ("transaction.max.timeout.ms", "2147483647"),
];

pub fn settings(directory: &Path, more: &[(&str, &str)]) -> BrokerSettings {
    let directory = ("log.dirs", directory.to_str().expect("plain text"));
    parse_settings(&[&SETTINGS[..], &[directory], more].concat())
}

pub async fn serve(directory: &Path) -> Running {
    serve_with(directory, &[]).await
}

/// Like [`serve`], with additional settings.
pub async fn serve_with(directory: &Path, more: &[(&str, &str)]) -> Running {
    let settings = settings(directory, more);
    start(StartArgs { env: Env::system(), settings }).await.expect("it starts")
}

/// Opens every partition that has a directory. Returns the errors.
pub fn open_all(running: &Running) -> Vec<String> {
    let broker = running.broker();
    let mut failed = Vec::new();
    for topic in broker.metadata.image().topics.values() {
        for index in (0..topic.partitions.len()).map(|index| PartitionIndex::new(index as i32)) {
            if !broker.partitions.holds(topic, index) {
                continue;
            }
            if let Lookup::Closed(closed) = broker.partitions.find(topic, index)
                && let Err(error) = closed.ensure_open()
            {
                failed.push(format!("{}-{index}: {error}", topic.name));
            }
        }
    }
    failed
}
