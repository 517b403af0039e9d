//! `highwater queue reset`. It selects partitions and targets like `highwater group reset-offsets`.

use std::io::Write;

use highwater_cli_base::CommandError;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::Cluster;

use crate::group::reset::{self, ResetArguments};

pub(super) async fn reset(
    arguments: &ResetArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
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
