//! `highwater group`: lists, describes and deletes consumer groups, and resets their offsets.

mod csv;
pub(crate) mod delete;
pub(super) mod describe;
pub mod lag;
mod list;
pub mod reset;
mod streams;

use std::io::Write;
use std::str::FromStr;

use clap::Subcommand;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, connect, parse_digits};
use highwater_coordinator::streams::messages::DescribedGroup;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, GroupDescription, GroupType};
use highwater_types::{PartitionIndex, TopicName};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum GroupCommand {
    /// List consumer groups with their member count and total lag
    #[command(after_help = "\
Examples:
  highwater group list
  highwater group list --topic orders
  # groups without members
  highwater group list --state empty,dead
  # groups that use the consumer protocol (KIP-848)
  highwater group list --type consumer")]
    List(list::ListArguments),
    /// Show the offsets, lag, members or state of a consumer group
    #[command(after_help = "\
Examples:
  # offsets and lag of each partition
  highwater group describe shipping
  # members and their assignments
  highwater group describe shipping --members
  # state, assignor, coordinator
  highwater group describe shipping --state")]
    Describe(describe::DescribeArguments),
    /// Reset the committed offsets of an inactive group; a dry run unless --execute is given
    #[command(after_help = "\
Examples:
  highwater group reset-offsets shipping --all-topics --to-earliest
  highwater group reset-offsets shipping --topic orders \\
    --to-datetime 2026-05-01T08:00:00Z --execute
  highwater group reset-offsets shipping --topic orders:0,2 \\
    --topic returns --shift-by -100
  highwater group reset-offsets shipping --all-topics --by-duration PT15M \\
    --execute
  highwater group reset-offsets shipping --all-topics --to-current \\
    --export > offsets.csv
  highwater group reset-offsets shipping --from-file offsets.csv --execute
  highwater group reset-offsets shipping-v2 --from-group shipping --execute")]
    ResetOffsets(reset::ResetArguments),
    /// Remove members from a consumer group without waiting for their sessions to time out
    #[command(after_help = "\
Use it for members that are gone, as after a restore. A member that still runs joins again.

Examples:
  highwater group remove-members shipping
  highwater group remove-members shipping --member worker-3")]
    RemoveMembers(delete::RemoveMembersArguments),
    /// Delete groups and their committed offsets; fails for a group that has members
    #[command(after_help = "Example:\n  highwater group delete shipping billing")]
    Delete(delete::DeleteArguments),
    /// Delete the committed offsets of a group for some topics; fails while a member subscribes to
    /// them
    #[command(after_help = "\
Examples:
  highwater group delete-offsets shipping --topic orders
  highwater group delete-offsets shipping --topic orders:0,2 --topic returns")]
    DeleteOffsets(delete::DeleteOffsetsArguments),
}

pub fn run(command: GroupCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            GroupCommand::List(arguments) => list::list(&arguments, out).await,
            GroupCommand::Describe(arguments) => describe::describe(&arguments, out).await,
            GroupCommand::ResetOffsets(arguments) => reset::reset(&arguments, out).await,
            GroupCommand::RemoveMembers(arguments) => delete::remove_members(&arguments, out).await,
            GroupCommand::Delete(arguments) => delete::delete(&arguments, out).await,
            GroupCommand::DeleteOffsets(arguments) => delete::delete_offsets(&arguments, out).await,
        }
    })
}

/// A group that commits offsets.
struct Described {
    group: GroupDescription,
    /// For a streams group, which [`GroupDescription`] cannot fully express.
    streams: Option<DescribedGroup>,
}

impl Described {
    fn type_name(&self) -> &'static str {
        match self.group.group_type {
            _ if self.streams.is_some() => "streams",
            GroupType::Classic => "classic",
            GroupType::Consumer => "consumer",
        }
    }
}

/// Describes a classic, consumer or streams group. The outer error can mean that it is a share
/// group, and then names the subcommand of `highwater queue` to use `instead`.
async fn describe_unless_shared(
    cluster: &mut Cluster,
    group: &str,
    instead: &str,
) -> Result<Result<Described, ClientError>, CommandError> {
    let not_found = match cluster.describe_group(group).await {
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => error,
        described => return Ok(described.map(|group| Described { group, streams: None })),
    };
    match cluster.describe_streams_group(group).await {
        Ok(streams) => {
            let group = streams::as_consumer_group(cluster, &streams).await?;
            return Ok(Ok(Described { group, streams: Some(streams) }));
        }
        Err(ClientError::Unsupported { .. }) => {}
        Err(error) => match error.code() {
            Some(
                ErrorCode::GroupIdNotFound
                | ErrorCode::InvalidGroupId
                | ErrorCode::UnsupportedVersion,
            ) => {}
            _ => return Ok(Err(error)),
        },
    }
    if cluster.describe_share_group(group).await.is_ok() {
        let group = printable(group);
        let text = format!("{group} is a share group; use `highwater queue {instead}`");
        return Err(CommandError::Failed(text));
    }
    Ok(Err(not_found))
}

/// A topic, optionally restricted to some of its partitions: `--topic NAME[:N,N]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicScope {
    pub topic: String,
    /// `None` selects all partitions.
    pub partitions: Option<Vec<PartitionIndex>>,
}

impl FromStr for TopicScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A topic name cannot contain a colon.
        let (topic, partitions) = match text.split_once(':') {
            Some((topic, partitions)) => (topic, Some(partitions)),
            None => (text, None),
        };
        let topic = TopicName::new(topic).map_err(|error| error.to_string())?;
        let partitions = partitions.map(indexes).transpose()?;
        Ok(Self { topic: topic.as_str().to_owned(), partitions })
    }
}

fn indexes(text: &str) -> Result<Vec<PartitionIndex>, String> {
    let indexes: Option<Vec<PartitionIndex>> =
        text.split(',').map(|index| parse_digits(index).map(PartitionIndex::new)).collect();
    let mut indexes =
        indexes.ok_or_else(|| "expected NAME or NAME:PARTITION,PARTITION".to_owned())?;
    indexes.sort();
    indexes.dedup();
    Ok(indexes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partitions(text: &str) -> Option<Vec<i32>> {
        let scope: TopicScope = text.parse().unwrap();
        scope.partitions.map(|indexes| indexes.into_iter().map(PartitionIndex::get).collect())
    }

    #[test]
    fn partitions_are_listed_after_a_colon() {
        assert_eq!(partitions("a.b-c_d"), None);
        assert_eq!(partitions("t:0"), Some(vec![0]));
        assert_eq!(partitions("t:7,0,7"), Some(vec![0, 7]));
    }

    #[test]
    fn malformed_selection_is_rejected() {
        for text in ["", ":0", "t:", "t:a", "t:0,", "t:-1", "t:+1", "t:0:1", "t t", "t:99999999999"]
        {
            assert!(text.parse::<TopicScope>().is_err(), "{text}");
        }
    }
}
