//! `highwater topic configs`, `alter` and `add-partitions`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::format_count;
use highwater_kafka_client::{ConfigResource, Topics};

use crate::config::live::{self, Changes, Selection};

#[derive(Debug, Args)]
pub struct ConfigsArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct AlterArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    changes: Changes,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub struct AddPartitionsArguments {
    /// Topic name
    name: String,
    #[command(flatten)]
    growth: Growth,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
#[group(required = true, multiple = false)]
struct Growth {
    /// Number of partitions to add
    #[arg(long, short, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    num: Option<i32>,
    /// Number of partitions that the topic should have; succeeds if it has exactly that many
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(i32).range(1..))]
    total: Option<i32>,
}

pub(super) async fn configs(
    arguments: &ConfigsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    live::show(&mut cluster, ConfigResource::Topic(&arguments.name), &arguments.selection, out)
        .await
}

pub(super) async fn alter(
    arguments: &AlterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let changes = arguments.changes.to_vec();
    let mut cluster = arguments.address.cluster().await?;
    live::change(&mut cluster, ConfigResource::Topic(&arguments.name), &changes, out).await
}

pub(super) async fn add_partitions(
    arguments: &AddPartitionsArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let name = &arguments.name;
    let Growth { num, total } = &arguments.growth;
    let mut cluster = arguments.address.cluster().await?;
    let described = cluster.describe(Topics::Named(&[name])).await?;
    let current = i32::try_from(described.partitions().count()).unwrap_or(i32::MAX);
    let total = total.unwrap_or(current.saturating_add(num.unwrap_or(0)));
    if total != current {
        cluster.create_partitions(name, total).await?;
    }
    Ok(writeln!(out, "{name} has {}", format_count(total.unsigned_abs().into(), "partition"))?)
}
