//! The commands for the brokers of a running cluster.
//!
//! `highwater cluster status` shows the registered brokers, how many partitions each leads, and
//! their requests to the store. `upgrade` raises the cluster version, which keeps earlier releases
//! out, and `unregister` removes a stopped broker.

use std::io::{self, Write};
use std::time::Duration;

use clap::Args;
use highwater_cli_base::connect::{ConnectionArguments, RequestArguments};
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::table::{Table, optional};
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Clock, SystemClock};
use highwater_kafka_client::{
    Client, Cluster, ClusterDescription, RegisteredBroker, Route, Topics,
};
use highwater_metadata::cluster_version::{FEATURE, NEWEST};
use highwater_metadata::leaders::{is_coordinator_topic, is_user_topic};
use highwater_types::BrokerId;
use serde_json::{Value, json};

/// A broker that hangs must not keep the operator from seeing the others.
const STORE_REQUESTS_TIMEOUT: Duration = Duration::from_secs(2);

pub(super) async fn status(
    request: &RequestArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let mut cluster = request.address.cluster().await?;
    let brokers = cluster.registered_brokers().await?;
    let described = cluster.describe(Topics::All).await?;
    let version = cluster.feature_level(Route::Any, FEATURE).await?;
    let mut rows: Vec<_> = brokers.iter().map(|broker| Row::of(broker, &described)).collect();
    for row in rows.iter_mut().filter(|row| !row.broker.is_fenced) {
        row.store_requests = store_requests(&mut cluster, row.broker.address.id).await;
    }
    let mut table =
        Table::new(["broker", "state", "address", "rack", "leaders", "preferred", "shards"]);
    rows.iter().for_each(|row| row.add_to(&mut table));
    let leaderless = described.partitions().filter(|partition| partition.leader < 0).count() as u64;
    let write_text = |out: &mut dyn Write| {
        table.write(out)?;
        write_store_requests(&rows, out)?;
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
    Ok(request.output.write(out, || rows.iter().map(Row::json).collect(), write_text)?)
}

async fn store_requests(cluster: &mut Cluster, broker: i32) -> Option<[u64; 4]> {
    let mut call = Client::store_requests_per_hour;
    let response = cluster.once(Route::Broker(broker), &mut call);
    let clock: &dyn Clock = &SystemClock::default();
    clock.timeout(STORE_REQUESTS_TIMEOUT, response).await.ok()?.ok()?
}

fn write_store_requests(rows: &[Row<'_>], out: &mut dyn Write) -> io::Result<()> {
    let known = Vec::from_iter(rows.iter().filter_map(|row| row.store_requests));
    if known.is_empty() {
        return Ok(());
    }
    let total = |kind: usize| known.iter().map(|counts| counts[kind]).fold(0, u64::saturating_add);
    let [put, get, list, delete] = std::array::from_fn(total);
    write!(out, "Store requests per hour: {put} PUT, {get} GET, {list} LIST, {delete} DELETE")?;
    match rows.iter().filter(|row| !row.broker.is_fenced).count() - known.len() {
        0 => writeln!(out),
        missing => writeln!(out, ", without {}", format_count(missing as u64, "broker")),
    }
}

/// One broker. `leaders` and `preferred` leave out the topics of the coordinators and the gateway.
struct Row<'a> {
    broker: &'a RegisteredBroker,
    is_controller: bool,
    leaders: usize,
    /// The partitions whose first replica it is.
    preferred: usize,
    /// The partitions of the coordinators that it leads.
    shards: usize,
    /// PUT, GET, LIST and DELETE requests per hour.
    store_requests: Option<[u64; 4]>,
}

impl<'a> Row<'a> {
    fn of(broker: &'a RegisteredBroker, described: &ClusterDescription) -> Self {
        let id = broker.address.id;
        let topics = described.topics.iter().filter(|topic| is_user_topic(&topic.name));
        let partitions = topics.flat_map(|topic| &topic.partitions);
        let internal = described.topics.iter().filter(|topic| is_coordinator_topic(&topic.name));
        let shards = internal.flat_map(|topic| &topic.partitions);
        Self {
            broker,
            is_controller: described.controller == id,
            leaders: partitions.clone().filter(|partition| partition.leader == id).count(),
            preferred: partitions
                .filter(|partition| partition.replicas.first() == Some(&id))
                .count(),
            shards: shards.filter(|partition| partition.leader == id).count(),
            store_requests: None,
        }
    }

    fn add_to(&self, table: &mut Table<7>) {
        let address = &self.broker.address;
        let state = match (self.broker.is_fenced, self.is_controller) {
            (true, _) => "fenced",
            (false, true) => "controller",
            (false, false) => "live",
        };
        table.push([
            &address.id,
            &state,
            &format!("{}:{}", address.host, address.port),
            &optional(address.rack.as_ref()),
            &self.leaders,
            &self.preferred,
            &self.shards,
        ]);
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
            "shardCount": self.shards,
            "storeRequestsPerHour": self.store_requests.map(|[put, get, list, delete]| {
                json!({ "put": put, "get": get, "list": list, "delete": delete })
            }),
        })
    }
}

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
