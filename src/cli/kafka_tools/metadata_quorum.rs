//! `kafka-metadata-quorum describe`: prints the state of the metadata log.

use std::io::{self, Write};

use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, Failure, Flag, Flags, Tool, flag, unsupported,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{Quorum, QuorumReplica, Topics};

use super::admin_config;

const USAGE: &str = "usage: kafka-metadata-quorum --bootstrap-server ADDRESS describe ...";

pub(super) const TOOL: Tool =
    Tool { uses_argparse: true, ..Tool::new("kafka-metadata-quorum", USAGE, FLAGS, run) };

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("status", "", "Print a summary."),
    flag("replication", "", "Print the state of each replica."),
    unsupported("bootstrap-controller|human-readable"),
];

const COLUMNS: [&str; 7] = [
    "NodeId",
    "DirectoryId",
    "LogEndOffset",
    "Lag",
    "LastFetchTimestamp",
    "LastCaughtUpTimestamp",
    "Status",
];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    match &flags.operands[..] {
        [command] if command == "describe" => {}
        [command, ..] => return Err(Failure::unsupported(command)),
        [] => return Err(Failure::usage(USAGE)),
    }
    if flags.has("status") == flags.has("replication") {
        let one = if flags.has("status") { "Only one" } else { "One" };
        let message = "of --status or --replication must be specified with describe sub-command";
        return Err(Failure::Message(format!("{one} {message}")));
    }
    let config = admin_config(flags)?;
    connect::run(async {
        let mut cluster = config.connect().await?;
        let quorum = cluster.describe_quorum().await?;
        if flags.has("replication") {
            return Ok(write_replication(&quorum, out)?);
        }
        let cluster_id = cluster.describe(Topics::None).await?.cluster_id.unwrap_or_default();
        Ok(write_status(&cluster_id, &quorum, out)?)
    })
}

fn write_status(cluster_id: &str, quorum: &Quorum, out: &mut dyn Write) -> io::Result<()> {
    let leader = leader_of(quorum);
    let slowest = quorum.voters.iter().min_by_key(|voter| voter.log_end_offset);
    let lags = leader.zip(slowest).map(|(leader, slowest)| {
        let is_known = leader.caught_up_ms >= 0 && slowest.caught_up_ms >= 0;
        let lag_ms = if is_known { leader.caught_up_ms - slowest.caught_up_ms } else { -1 };
        (lag(quorum, slowest), if leader.id == slowest.id { 0 } else { lag_ms })
    });
    let (lag, lag_ms) = lags.unwrap_or((-1, -1));
    let rows = [
        ("ClusterId:", cluster_id.to_owned()),
        ("LeaderId:", quorum.leader.to_string()),
        ("LeaderEpoch:", quorum.leader_epoch.to_string()),
        ("HighWatermark:", quorum.high_watermark.to_string()),
        ("MaxFollowerLag:", lag.to_string()),
        ("MaxFollowerLagTimeMs:", lag_ms.to_string()),
        ("CurrentVoters:", describe(&quorum.voters)),
        ("CurrentObservers:", describe(&quorum.observers)),
    ];
    rows.iter().try_for_each(|(name, value)| writeln!(out, "{name:24}{}", printable(value)))
}

fn describe(replicas: &[QuorumReplica]) -> String {
    format!("[{}]", Vec::from_iter(replicas.iter().map(format_replica)).join(", "))
}

fn format_replica(replica: &QuorumReplica) -> String {
    let mut text = format!("{{\"id\": {}", replica.id);
    if replica.directory_id != highwater_types::Uuid::ZERO {
        text += &format!(", \"directoryId\": \"{}\"", replica.directory_id);
    }
    if !replica.endpoints.is_empty() {
        text += &format!(", \"endpoints\": [\"{}\"]", replica.endpoints.join("\", \""));
    }
    text + "}"
}

fn write_replication(quorum: &Quorum, out: &mut dyn Write) -> io::Result<()> {
    let followers = quorum.voters.iter().filter(|voter| voter.id != quorum.leader);
    let replicas = (leader_of(quorum).into_iter().map(|leader| (leader, "Leader")))
        .chain(followers.map(|follower| (follower, "Follower")))
        .chain(quorum.observers.iter().map(|observer| (observer, "Observer")));
    let mut rows = vec![COLUMNS.map(str::to_owned)];
    rows.extend(replicas.map(|(replica, status)| {
        [
            replica.id.to_string(),
            replica.directory_id.to_string(),
            replica.log_end_offset.to_string(),
            lag(quorum, replica).to_string(),
            replica.fetched_ms.to_string(),
            replica.caught_up_ms.to_string(),
            status.to_owned(),
        ]
    }));
    for row in &rows {
        for (column, cell) in row.iter().enumerate() {
            let width = rows.iter().map(|row| row[column].len()).max().unwrap_or(0);
            write!(out, "{cell:width$}\t")?;
        }
        writeln!(out)?;
    }
    Ok(())
}

fn leader_of(quorum: &Quorum) -> Option<&QuorumReplica> {
    quorum.voters.iter().find(|voter| voter.id == quorum.leader)
}

fn lag(quorum: &Quorum, replica: &QuorumReplica) -> i64 {
    leader_of(quorum)
        .map_or(-1, |leader| leader.log_end_offset.saturating_sub(replica.log_end_offset))
}
