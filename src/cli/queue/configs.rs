//! `highwater queue configs` and `alter`.

use std::io::Write;

use clap::Args;

use crate::cli::CommandError;
use crate::cli::config::live::{self, Changes, Selection};
use crate::cli::connect::ConnectionArguments;
use crate::kafka::client::ConfigResource;

#[derive(Debug, Args)]
pub(in crate::cli) struct ConfigsArguments {
    /// Share group
    group: String,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Debug, Args)]
pub(in crate::cli) struct AlterArguments {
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
    let (mut cluster, group) =
        (arguments.address.cluster().await?, ConfigResource::Group(&arguments.group));
    live::show(&mut cluster, group, &arguments.selection, out).await
}

pub(super) async fn alter(
    arguments: &AlterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let (mut cluster, group) =
        (arguments.address.cluster().await?, ConfigResource::Group(&arguments.group));
    live::change(&mut cluster, group, &arguments.changes.to_vec(), out).await
}
