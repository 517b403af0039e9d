//! `kafka-consumer-groups --describe`: the offsets, members or state of groups.

use std::collections::BTreeMap;
use std::io::{self, Write};

use highwater_cli_admin::group::lag;
use highwater_cli_base::kafka_tools::{ClientConfig, Failure, Flags, to_stderr};
use highwater_cli_base::output::format_partitions;
use highwater_cli_base::output::table::printable;
use highwater_kafka_client::{
    Cluster, CommittedOffset, Coordinated, GroupDescription, GroupMember, PartitionKey,
};
use highwater_types::lag::between;

use super::selected;
use super::table::{NAME, NUMBER, PARTITION, Table, UNPADDED, Width, or_dash};

pub(super) async fn describe(
    flags: &Flags,
    config: &ClientConfig,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if flags.among(&["members", "offsets", "state"]).len() > 1 {
        return Err(Failure::usage(
            "Option [describe] takes at most one of these options: [members], [offsets], [state]",
        ));
    }
    if flags.value("state")?.is_some() {
        return Err(Failure::usage("Option [describe] does not take a value for [state]"));
    }
    let mut cluster = config.connect().await?;
    for name in selected(flags, &mut cluster).await? {
        let group = cluster.describe_group(&name).await?;
        out.flush()?;
        match group.state.as_str() {
            "Stable" => {}
            "Empty" => to_stderr(format_args!(
                "\nConsumer group '{}' has no active members.",
                printable(&name)
            )),
            _ => to_stderr(format_args!(
                "\nWarning: Consumer group '{}' is rebalancing.",
                printable(&name)
            )),
        }
        if flags.has("members") {
            write_members(flags, &group, out)?;
        } else if flags.has("state") {
            let (id, address) = cluster.coordinator(Coordinated::Group(&name)).await?;
            write_state(flags, &group, &format!("{address}  ({id})"), out)?;
        } else {
            write_offsets(flags, &mut cluster, &group, out).await?;
        }
    }
    Ok(())
}

/// A partition that has an owner or a committed offset.
#[derive(Debug, Default)]
struct Consumed<'a> {
    owner: Option<&'a GroupMember>,
    committed: Option<CommittedOffset>,
}

async fn write_offsets(
    flags: &Flags,
    cluster: &mut Cluster,
    group: &GroupDescription,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let mut partitions: BTreeMap<PartitionKey, Consumed<'_>> = BTreeMap::new();
    for member in &group.members {
        for key in &member.assignment {
            partitions.entry(key.clone()).or_default().owner = Some(member);
        }
    }
    for committed in cluster.committed(&group.group).await? {
        let key = (committed.topic.clone(), committed.partition);
        partitions.entry(key).or_default().committed = Some(committed);
    }
    if partitions.is_empty() {
        return Ok(());
    }
    let logs = lag::log_offsets(cluster, partitions.keys()).await?;
    let rows: Vec<_> = partitions.iter().collect();
    let offset = |one: &Consumed<'_>| one.committed.as_ref().map(|committed| committed.offset);
    let mut table = Table::new(&rows);
    table.column("GROUP", NAME, |_| group.group.clone());
    table.column("TOPIC", NAME, |(key, _)| key.0.clone());
    table.column("PARTITION", PARTITION, |(key, _)| key.1.to_string());
    if flags.has("verbose") {
        let epoch = |one: &Consumed<'_>| Some(one.committed.as_ref()?.leader_epoch.get());
        table.column("LEADER-EPOCH", NUMBER, |(_, one)| {
            or_dash(epoch(one).filter(|epoch| *epoch >= 0))
        });
    }
    table.column("CURRENT-OFFSET", NUMBER, |(_, one)| or_dash(offset(one)));
    table.column("LOG-END-OFFSET", NUMBER, |(key, _)| {
        or_dash(logs.get(*key).map(|log| log.high_watermark))
    });
    table.column("LAG", NUMBER, |(key, one)| {
        // Kafka's tool also counts the records that have been deleted.
        let end = logs.get(*key).map(|log| log.high_watermark);
        or_dash(offset(one).zip(end).map(|(offset, end)| between(offset, end)))
    });
    table.column("CONSUMER-ID", NAME, |(_, one)| or_dash(one.owner.map(|member| &member.id)));
    table.column("HOST", NAME, |(_, one)| or_dash(one.owner.map(|member| &member.host)));
    table.column("CLIENT-ID", UNPADDED, |(_, one)| {
        or_dash(one.owner.map(|member| &member.client_id))
    });
    Ok(table.write("\n", out)?)
}

fn write_members(flags: &Flags, group: &GroupDescription, out: &mut dyn Write) -> io::Result<()> {
    let mut table = Table::new(&group.members);
    table.column("GROUP", NAME, |_| group.group.clone());
    table.column("CONSUMER-ID", NAME, |member| member.id.clone());
    if group.members.iter().any(|member| member.instance_id.is_some()) {
        table.column("GROUP-INSTANCE-ID", Width::AtLeast(17), |member| {
            member.instance_id.clone().unwrap_or_default()
        });
    }
    table.column("HOST", NAME, |member| member.host.clone());
    table.column("CLIENT-ID", NAME, |member| member.client_id.clone());
    table.column("#PARTITIONS", NUMBER, |member| member.assignment.len().to_string());
    if flags.has("verbose") {
        let target =
            |member: &GroupMember| assignment(member.target.as_ref().unwrap_or(&member.assignment));
        table.column("CURRENT-EPOCH", NUMBER, |member| or_dash(member.epoch));
        table.column("CURRENT-ASSIGNMENT", Width::AtLeast(20), |member| {
            or_dash(Some(assignment(&member.assignment)))
        });
        table.column("TARGET-EPOCH", NUMBER, |_| or_dash(group.epochs.map(|epochs| epochs.1)));
        table.column("TARGET-ASSIGNMENT", Width::AtLeast(20), |member| {
            or_dash(group.epochs.map(|_| target(member)))
        });
    } else {
        // Kafka's lines end with a separator.
        table.column("", UNPADDED, |_| String::new());
    }
    table.write("\n", out)
}

/// Formats partitions as `a:0,1;b:0`.
fn assignment(partitions: &[PartitionKey]) -> String {
    format_partitions(partitions).join(";")
}

fn write_state(
    flags: &Flags,
    group: &GroupDescription,
    coordinator: &str,
    out: &mut dyn Write,
) -> io::Result<()> {
    let mut table = Table::new(std::slice::from_ref(group));
    table.column("GROUP", NAME, |group| group.group.clone());
    table.column("COORDINATOR (ID)", Width::AtLeast(25), |_| coordinator.to_owned());
    table.column("ASSIGNMENT-STRATEGY", Width::Fixed(20), |group| or_dash(Some(&group.assignor)));
    table.column("STATE", Width::Fixed(20), |group| group.state.clone());
    if flags.has("verbose") {
        table.column("GROUP-EPOCH", NUMBER, |group| or_dash(group.epochs.map(|epochs| epochs.0)));
        table.column("TARGET-ASSIGNMENT-EPOCH", Width::Fixed(25), |group| {
            or_dash(group.epochs.map(|epochs| epochs.1))
        });
    }
    table.column("#MEMBERS", UNPADDED, |group| group.members.len().to_string());
    table.write("\n", out)
}
