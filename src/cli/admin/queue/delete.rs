//! `highwater queue delete`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_config::share::is_share_config;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, ConfigChange, ConfigResource, ConfigSource};

#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// Group ids
    #[arg(required = true, value_name = "GROUP")]
    groups: Vec<String>,
    /// Keep the group, and delete only its state for this topic; may be repeated
    #[arg(long = "topic", value_name = "TOPIC")]
    topics: Vec<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn delete(
    arguments: &DeleteArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    for group in &arguments.groups {
        // DeleteGroups would also delete a consumer group of this name.
        cluster.describe_share_group(group).await?;
        if arguments.topics.is_empty() {
            cluster.delete_group(group).await?;
            writeln!(out, "deleted {}", printable(group))?;
            remove_configs(&mut cluster, group).await?;
        }
        for topic in &arguments.topics {
            cluster.delete_share_offsets(group, topic).await?;
            writeln!(out, "deleted the offsets of {} for {}", printable(group), printable(topic))?;
        }
    }
    Ok(())
}

/// DeleteGroups keeps them, so that a new queue of the same name would get them.
async fn remove_configs(cluster: &mut Cluster, group: &str) -> Result<(), CommandError> {
    let resource = ConfigResource::Group(group);
    let mut set = match cluster.describe_configs(resource).await {
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => return Ok(()),
        described => described?,
    };
    set.retain(|entry| entry.source == ConfigSource::DynamicGroup && is_share_config(&entry.name));
    let removals = Vec::from_iter(set.into_iter().map(|entry| ConfigChange::Delete(entry.name)));
    if removals.is_empty() {
        return Ok(());
    }
    cluster
        .alter_configs(resource, &removals)
        .await
        .map_err(|error| failed(format!("the configs of {} remain: {error}", printable(group))))
}
