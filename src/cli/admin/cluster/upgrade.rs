//! `highwater cluster upgrade`: raises the cluster version, which keeps earlier releases out.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::Route;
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
    match cluster.on(Route::Controller, async |client| client.feature_level(FEATURE).await).await? {
        None => Err(failed(
            "the controller is a single node, or runs a release without cluster versions; restart \
             every broker with this release first",
        )),
        Some(version @ NEWEST..) => {
            Ok(writeln!(out, "The cluster has version {version} already.")?)
        }
        Some(version) => {
            cluster
                .on(Route::Controller, async |client| client.raise_feature(FEATURE, NEWEST).await)
                .await?;
            Ok(writeln!(out, "Raised the cluster version from {version} to {NEWEST}.")?)
        }
    }
}
