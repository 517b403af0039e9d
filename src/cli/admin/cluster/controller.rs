//! The commands that change what the controller records: `highwater cluster upgrade` raises the
//! cluster version, which keeps earlier releases out, and `unregister` removes a stopped broker.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::Route;
use highwater_metadata::cluster_version::{FEATURE, NEWEST};
use highwater_types::BrokerId;

#[derive(Debug, Args)]
pub struct UpgradeArguments {
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn upgrade(
    arguments: &UpgradeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    match cluster.feature_level(Route::Controller, FEATURE).await? {
        None => Err(failed(
            "the controller is a single node, or runs a release without cluster versions; restart \
             every broker with this release first",
        )),
        Some(version @ NEWEST..) => {
            Ok(writeln!(out, "The cluster has version {version} already.")?)
        }
        Some(version) => {
            cluster.raise_feature(FEATURE, NEWEST).await?;
            Ok(writeln!(out, "Raised the cluster version from {version} to {NEWEST}.")?)
        }
    }
}

#[derive(Debug, Args)]
pub struct UnregisterArguments {
    /// The node id of the broker
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn unregister(
    arguments: &UnregisterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let id = BrokerId::new(arguments.id);
    cluster.unregister_broker(id).await?;
    Ok(writeln!(out, "unregistered broker {id}")?)
}
