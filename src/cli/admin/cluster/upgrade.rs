//! `highwater cluster upgrade`: raises the cluster version, which keeps earlier releases out.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::{Client, Route};
use highwater_metadata::cluster_version::{FEATURE, NEWEST};

#[derive(Debug, Args)]
pub struct UpgradeArguments {
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn run(
    arguments: &UpgradeArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let read = async |client: &mut Client| client.feature_level(FEATURE).await;
    match cluster.on(Route::Controller, read).await? {
        None => Err(failed(
            "the controller is a single node, or runs a release without cluster versions; restart \
             every broker with this release first",
        )),
        Some(version @ NEWEST..) => {
            Ok(writeln!(out, "The cluster has version {version} already.")?)
        }
        Some(version) => {
            let raise = async |client: &mut Client| client.raise_feature(FEATURE, NEWEST).await;
            cluster.on(Route::Controller, raise).await?;
            Ok(writeln!(out, "Raised the cluster version from {version} to {NEWEST}.")?)
        }
    }
}
