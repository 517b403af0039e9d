//! `highwater queue configs` and `alter`.

use std::io::Write;

use clap::Args;
use highwater_broker::check_dead_letter_topic;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::progress::note;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_kafka_client::{Cluster, ConfigChange, ConfigResource, ConfigSource};

use crate::config::live::{self, Changes, Selection};
use crate::group::lag::SHARE_OFFSET_RESET;

#[derive(Debug, Args)]
pub struct ConfigsArguments {
    /// Share group
    group: String,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct AlterArguments {
    /// Share group; it need not exist yet
    group: String,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn configs(
    arguments: &ConfigsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let group = ConfigResource::Group(&arguments.group);
    live::show(&mut cluster, group, &arguments.selection, out).await
}

pub(super) async fn alter(
    arguments: &AlterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let group = ConfigResource::Group(&arguments.group);
    let changes = arguments.changes.to_vec();
    for change in &changes {
        if let ConfigChange::Set(key, topic) = change
            && key == DEAD_LETTER_TOPIC
        {
            check_dead_letter_target(&mut cluster, topic).await?;
        }
    }
    live::change(&mut cluster, group, &changes, out).await?;
    highwater_cli_records::dlq::warn_if_topic_is_missing(&mut cluster, &arguments.group).await;
    if changes
        .iter()
        .any(|change| matches!(change, ConfigChange::Set(key, _) if key == SHARE_OFFSET_RESET))
    {
        note(&format!(
            "{SHARE_OFFSET_RESET} applies only where the group has not fetched yet; `highwater \
             queue reset` moves it elsewhere"
        ));
    }
    Ok(())
}

/// Refuses an existing topic to which no dead letter could be written.
async fn check_dead_letter_target(cluster: &mut Cluster, topic: &str) -> Result<(), CommandError> {
    let Ok(entries) = cluster.describe_configs(ConfigResource::Topic(topic)).await else {
        return Ok(());
    };
    let set = entries.into_iter().filter(|entry| entry.source == ConfigSource::DynamicTopic);
    let overrides = set.filter_map(|entry| Some((entry.name, entry.value?))).collect();
    check_dead_letter_topic(topic, &overrides).map_err(CommandError::Failed)
}
