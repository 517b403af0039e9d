//! `highwater cluster status`: the registered brokers, and how many partitions each leads.

use std::io::Write;

use clap::Args;
use highwater_kafka_client::{Client, ClusterDescription, RegisteredBroker, Route, Topics};
use highwater_metadata::cluster_version::{FEATURE, NEWEST};
use highwater_metadata::leaders::is_led_by_controller;
use serde_json::{Value, json};

use crate::CommandError;
use crate::connect::ConnectionArguments;
use crate::output::format::OutputArguments;
use crate::output::human::format_count;
use crate::output::table::{Table, optional};

#[derive(Debug, Args)]
pub(crate) struct StatusArguments {
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn run(
    arguments: &StatusArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = arguments.address.cluster().await?;
    let brokers = cluster.on(Route::Any, Client::registered_brokers).await?;
    let described = cluster.describe(Topics::All).await?;
    let read_version = async |client: &mut Client| client.feature_level(FEATURE).await;
    let version = cluster.on(Route::Any, read_version).await?;
    let rows: Vec<_> = brokers.iter().map(|broker| Row::of(broker, &described)).collect();
    let mut table = Table::new(["broker", "state", "address", "rack", "leaders", "preferred"]);
    rows.iter().for_each(|row| table.push(row.fields()));
    let partitions = described.topics.iter().flat_map(|topic| &topic.partitions);
    let leaderless = partitions.filter(|partition| partition.leader < 0).count() as u64;
    let write_text = |out: &mut dyn Write| {
        table.write(out)?;
        if leaderless > 0 {
            writeln!(out, "{} without a leader", format_count(leaderless, "partition"))?;
        }
        if let Some(version @ ..NEWEST) = version {
            writeln!(
                out,
                "The cluster has version {version}; see `highwater cluster upgrade --help`."
            )?;
        }
        Ok(())
    };
    Ok(arguments.output.write(out, || rows.iter().map(Row::json).collect(), write_text)?)
}

/// One broker. The counts leave out the controller's topics, which cannot be moved.
struct Row<'a> {
    broker: &'a RegisteredBroker,
    is_controller: bool,
    leaders: usize,
    /// The partitions whose first replica it is.
    preferred: usize,
}

impl<'a> Row<'a> {
    fn of(broker: &'a RegisteredBroker, described: &ClusterDescription) -> Self {
        let id = broker.address.id;
        let topics = described.topics.iter().filter(|topic| !is_led_by_controller(&topic.name));
        let partitions = topics.flat_map(|topic| &topic.partitions);
        Self {
            broker,
            is_controller: described.controller == id,
            leaders: partitions.clone().filter(|partition| partition.leader == id).count(),
            preferred: partitions
                .filter(|partition| partition.replicas.first() == Some(&id))
                .count(),
        }
    }

    fn fields(&self) -> [String; 6] {
        let address = &self.broker.address;
        let state = match (self.broker.is_fenced, self.is_controller) {
            (true, _) => "fenced",
            (false, true) => "controller",
            (false, false) => "live",
        };
        [
            address.id.to_string(),
            state.to_owned(),
            format!("{}:{}", address.host, address.port),
            optional(address.rack.as_ref()),
            self.leaders.to_string(),
            self.preferred.to_string(),
        ]
    }

    fn json(&self) -> Value {
        let address = &self.broker.address;
        json!({
            "node": address.id,
            "host": address.host,
            "port": address.port,
            "rack": address.rack,
            "fenced": self.broker.is_fenced,
            "controller": self.is_controller,
            "leaderCount": self.leaders,
            "preferredLeaderCount": self.preferred,
        })
    }
}
