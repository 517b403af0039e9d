//! `kafka-cluster`: prints the cluster id and the brokers, and unregisters one.

use std::io::Write;

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{Failure, Flag, Flags, Tool, flag, unsupported};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{Cluster, Topics};
use highwater_types::BrokerId;

use super::admin_config;

const USAGE: &str = "usage: kafka-cluster {cluster-id,unregister,list-endpoints} ...";

pub(super) const TOOL: Tool =
    Tool { uses_argparse: true, ..Tool::new("kafka-cluster", USAGE, FLAGS, run) };

const FLAGS: &[Flag] = &[
    flag("bootstrap-server|b", "<host:port,...>", "The brokers to connect to."),
    flag("command-config|c|config", "<file>", "Client properties."),
    flag("id|i", "<id>", "The broker to unregister."),
    flag("include-fenced-brokers", "", "List the brokers that are not running too."),
    unsupported("bootstrap-controller|C"),
];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let id = flags.parsed("id")?.map(BrokerId::new);
    let connect = async || Ok::<_, Failure>(admin_config(flags)?.connect().await?);
    connect::run(async {
        match (&flags.operands[..], id) {
            ([command], None) if command == "cluster-id" => {
                let id = connect().await?.describe(Topics::None).await?.cluster_id;
                Ok(writeln!(out, "Cluster ID: {}", printable(id.as_deref().unwrap_or("null")))?)
            }
            ([command], None) if command == "list-endpoints" => {
                list_endpoints(&mut connect().await?, flags, out).await
            }
            ([command], Some(id)) if command == "unregister" => {
                connect().await?.unregister_broker(id).await?;
                Ok(writeln!(out, "Broker {id} is no longer registered.")?)
            }
            _ => Err(Failure::usage(format!("{USAGE}\nOnly unregister takes --id, and needs it."))),
        }
    })
}

async fn list_endpoints(
    cluster: &mut Cluster,
    flags: &Flags,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut brokers = cluster.registered_brokers().await?;
    brokers.retain(|broker| !broker.is_fenced || flags.has("include-fenced-brokers"));
    let host_width = brokers.iter().map(|broker| broker.address.host.len()).max().unwrap_or(0);
    let racks = brokers.iter().filter_map(|broker| broker.address.rack.as_ref());
    let rack_width = racks.map(String::len).max().unwrap_or(10);
    let mut write_row = |[id, host, port, rack, state, kind]: [&str; 6]| {
        let host = printable(host);
        let rack = printable(rack);
        writeln!(
            out,
            "{id:10} {host:host_width$} {port:10} {rack:rack_width$} {state:10} {kind:15}"
        )
    };
    write_row(["ID", "HOST", "PORT", "RACK", "STATE", "ENDPOINT_TYPE"])?;
    for broker in &brokers {
        let address = &broker.address;
        let [id, port] = [address.id, address.port].map(|number| number.to_string());
        let rack = address.rack.as_deref().unwrap_or("null");
        let state = if broker.is_fenced { "fenced" } else { "unfenced" };
        write_row([&id, &address.host, &port, rack, state, "broker"])?;
    }
    Ok(())
}
