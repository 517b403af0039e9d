//! `highwater queue`: administers share groups, and receives records as a member of one. `reset`
//! selects partitions and targets like `highwater group reset-offsets`.

mod describe;

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_broker::check_dead_letter_topic;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_records::receive;
use highwater_config::share::DEAD_LETTER_TOPIC;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Cluster, ConfigChange, ConfigResource, ConfigSource};

use super::config::live::{self, Changes, Selection};
use super::each::for_each_name;
use super::group::delete::delete_share_group;
use super::group::lag::SHARE_OFFSET_RESET;
use super::group::reset::{self, ResetArguments};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum QueueCommand {
    /// List share groups with their member count and total lag
    #[command(after_help = "Example:\n  highwater queue list")]
    List(connect::RequestArguments),
    /// Show the start offsets, lag or members of a share group
    #[command(after_help = "\
Examples:
  # start offset and lag of each partition
  highwater queue describe workers
  # members and their assignments
  highwater queue describe workers --members")]
    Describe(describe::DescribeArguments),
    /// Print records as a member of a share group, and acknowledge them
    #[command(after_help = "\
Without --follow, the command ends when no record is available.

Examples:
  highwater queue receive workers --topic jobs --follow
  # look at one record and hand it back
  highwater queue receive workers --topic jobs --max 1 --ack release")]
    Receive(receive::ReceiveArguments),
    /// Show the settings of a group with their sources
    #[command(after_help = "Example:\n  highwater queue configs workers --set-only")]
    Configs(ConfigsArguments),
    /// Change the settings of a group; either all changes are applied or none
    #[command(
        after_help = "Example:\n  highwater queue alter workers --set share.delivery.count.limit=3"
    )]
    Alter(AlterArguments),
    /// Set the start offsets of a share group without members; a dry run unless --execute is given
    #[command(after_help = "\
Records from the new start offset on are delivered again, with a delivery count
of 1, even if they were acknowledged.

Examples:
  highwater queue reset workers --topic jobs --to-earliest --execute
  highwater queue reset workers --all-topics --by-duration 15m")]
    Reset(ResetArguments),
    /// Delete share groups without members, or their state for some topics
    #[command(after_help = "\
Examples:
  highwater queue delete workers
  highwater queue delete workers --topic jobs")]
    Delete(DeleteArguments),
}

pub fn run(command: &QueueCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    match command {
        QueueCommand::List(arguments) => connect::run(describe::list(arguments, out)),
        QueueCommand::Describe(arguments) => connect::run(describe::describe(arguments, out)),
        QueueCommand::Receive(arguments) => receive::run(arguments, out),
        QueueCommand::Configs(arguments) => connect::run(configs(arguments, out)),
        QueueCommand::Alter(arguments) => connect::run(alter(arguments, out)),
        QueueCommand::Reset(arguments) => connect::run(reset(arguments, out)),
        QueueCommand::Delete(arguments) => connect::run(delete(arguments, out)),
    }
}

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

async fn configs(arguments: &ConfigsArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let group = ConfigResource::Group(&arguments.group);
    live::show(&mut cluster, group, &arguments.selection, out).await
}

async fn alter(arguments: &AlterArguments, out: &mut dyn Write) -> Result<(), CommandError> {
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

async fn reset(arguments: &ResetArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let group = arguments.group.as_str();
    let entries = arguments.file_entries()?;
    let mut cluster = arguments.address.cluster().await?;
    check_inactive(&mut cluster, group).await?;
    let offsets = cluster.share_offsets(group).await?;
    let current =
        offsets.into_iter().map(|position| (position.partition, position.start_offset)).collect();
    let topics = arguments.topics();
    let goal = &arguments.goal;
    let planned = reset::plan_from(&mut cluster, group, topics, goal, entries, &current).await?;
    if arguments.execute {
        let offsets = planned.iter();
        let offsets = offsets.map(|planned| {
            ((planned.current.topic.clone(), planned.current.partition), planned.offset)
        });
        cluster.alter_share_offsets(group, &offsets.collect::<Vec<_>>()).await?;
    }
    reset::show(arguments, "start", &planned, out)
}

/// Lets a dry run fail where `--execute` would.
async fn check_inactive(cluster: &mut Cluster, group: &str) -> Result<(), CommandError> {
    let not_found = match cluster.describe_share_group(group).await {
        Ok(described) => {
            return reset::check_empty(group, &described.state, described.members.len());
        }
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
        Err(error) => return Err(error.into()),
    };
    // The group will be created, unless a group of another type has its id.
    if cluster.describe_group(group).await.is_ok() { Err(not_found.into()) } else { Ok(()) }
}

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

async fn delete(arguments: &DeleteArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    for_each_name(&arguments.groups, async |group| {
        // DeleteGroups would also delete a consumer group of this name.
        cluster.describe_share_group(group).await?;
        if arguments.topics.is_empty() {
            return delete_share_group(&mut cluster, group, out).await;
        }
        for topic in &arguments.topics {
            cluster.delete_share_offsets(group, topic).await?;
            writeln!(out, "deleted the offsets of {} for {}", printable(group), printable(topic))?;
        }
        Ok(())
    })
    .await
}
