//! `highwater queue list`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::OutputArguments;
use highwater_cli_base::output::table::Table;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::ShareGroupDescription;
use highwater_types::lag::TotalLag;
use serde_json::{Value, json};

use crate::group::lag::share_offsets;

#[derive(Debug, Args)]
pub struct ListArguments {
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

struct Row {
    group: ShareGroupDescription,
    topics: Vec<String>,
    lag: TotalLag,
}

pub(super) async fn list(
    arguments: &ListArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let mut rows = Vec::new();
    for listed in cluster.list_groups(&[], &["share".to_owned()]).await? {
        let group = match cluster.describe_share_group(&listed.group).await {
            // It was deleted after it was listed.
            Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => continue,
            described => described?,
        };
        let offsets = share_offsets(&mut cluster, &listed.group).await?;
        let lag = TotalLag::of(offsets.iter().map(|position| position.lag));
        let mut topics: Vec<_> = offsets.into_iter().map(|offset| offset.partition.0).collect();
        topics.dedup();
        rows.push(Row { group, topics, lag });
    }
    let mut table = Table::new(["group", "state", "members", "lag", "topics"]);
    for Row { group, topics, lag } in &rows {
        table.push([&group.group, &group.state, &group.members.len(), lag, &topics.join(",")]);
    }
    Ok(arguments.output.write_list(out, &rows, row_json, &table)?)
}

fn row_json(Row { group, topics, lag }: &Row) -> Value {
    json!({
        "group": group.group,
        "state": group.state,
        "memberCount": group.members.len(),
        "lag": lag.records,
        "lagPartial": lag.is_partial,
        "topics": topics,
    })
}
