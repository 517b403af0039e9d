//! `highwater cluster unregister`: removes a stopped broker for good.

use std::io::Write;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_kafka_client::Route;
use highwater_types::BrokerId;

#[derive(Debug, Args)]
pub struct UnregisterArguments {
    /// The node id of the broker
    #[arg(value_name = "ID", value_parser = clap::value_parser!(i32).range(0..))]
    id: i32,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn run(
    arguments: &UnregisterArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let id = BrokerId::new(arguments.id);
    cluster.on(Route::Controller, async |client| client.unregister_broker(id).await).await?;
    Ok(writeln!(out, "unregistered broker {id}")?)
}
