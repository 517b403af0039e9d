//! `kafka-consumer-groups --reset-offsets`. The plan is that of `highwater group reset-offsets`.

use std::io::{self, Write};

use highwater_cli_admin::group::TopicScope;
use highwater_cli_admin::group::reset::{TargetArguments, commit, plan_resets, read_file};
use highwater_cli_base::datetime::{parse_duration, parse_timestamp};
use highwater_cli_base::kafka_tools::{ClientConfig, Failure, Flags, log, to_stderr};
use highwater_coordinator::offset_reset::{PartitionOffsets, PlannedReset, Warning};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::Cluster;

use super::table::{NAME, PARTITION, Table, UNPADDED};
use super::{selected, write_error};

pub(super) const TARGETS: [&str; 8] = [
    "to-offset",
    "shift-by",
    "to-datetime",
    "by-duration",
    "to-earliest",
    "to-latest",
    "to-current",
    "from-file",
];

pub(super) async fn reset(
    flags: &Flags,
    config: &ClientConfig,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let goal = target(flags)?;
    let scopes = scopes(flags)?;
    check(flags)?;
    let topics = (!flags.has("all-topics")).then_some(&scopes[..]);
    let mut cluster = config.connect().await?;
    let groups = selected(flags, &mut cluster).await?;
    let mut rows = Vec::new();
    for group in &groups {
        if let Some(state) = active_state(&mut cluster, group).await? {
            let message = format!(
                "Assignments can only be reset if the group '{group}' is inactive, but the current state is {state}."
            );
            write_error(&message, out)?;
            continue;
        }
        let entries = goal.from_file.as_ref().map(|path| read_file(path, group)).transpose()?;
        if topics.is_none() && entries.is_none() && cluster.committed(group).await?.is_empty() {
            continue;
        }
        let planned = plan_resets(&mut cluster, group, topics, &goal, entries).await?;
        if flags.has("execute") {
            commit(&mut cluster, group, &planned).await?;
        }
        rows.extend(planned.into_iter().map(|planned| (group, planned)));
    }
    if flags.has("export") {
        return Ok(export(&rows, flags.values("group").len() != 1, out)?);
    }
    rows.iter().try_for_each(|(_, planned)| write_warning(planned, out))?;
    let mut table = Table::new(&rows);
    table.column("GROUP", NAME, |(group, _)| (*group).clone());
    table.column("TOPIC", NAME, |(_, planned)| planned.current.topic.clone());
    table.column("PARTITION", PARTITION, |(_, planned)| planned.current.partition.to_string());
    table.column("NEW-OFFSET", UNPADDED, |(_, planned)| planned.offset.to_string());
    Ok(table.write("\n", out)?)
}

fn check(flags: &Flags) -> Result<(), Failure> {
    flags.exclude("topic", &["all-topics", "from-file"])?;
    if flags.among(&["topic", "all-topics", "from-file"]).is_empty() {
        return Err(Failure::usage(
            "One of the reset scopes should be defined: --all-topics, --topic.",
        ));
    }
    match flags.among(&["execute", "dry-run"]).len() {
        0 => to_stderr(
            "WARN: No action will be performed as the --execute option is missing. In version 5.0, \
             this command will require either --dry-run or --execute to be specified. You should \
             add the --dry-run option explicitly if you are scripting this command and want to \
             keep the current default behavior without prompting.",
        ),
        1 => {}
        _ => {
            return Err(Failure::usage(
                "Option [reset-offsets] only accepts one of [execute] and [dry-run]",
            ));
        }
    }
    Ok(())
}

fn target(flags: &Flags) -> Result<TargetArguments, Failure> {
    let [first, others @ ..] = &flags.among(&TARGETS)[..] else {
        let all = TARGETS.join("], [");
        return Err(Failure::usage(format!(
            "Option '[reset-offsets]' requires one of the following scenarios: [{all}]"
        )));
    };
    flags.exclude(first, others)?;
    Ok(TargetArguments {
        to_earliest: flags.has("to-earliest"),
        to_latest: flags.has("to-latest"),
        to_current: flags.has("to-current"),
        to_offset: flags.parsed("to-offset")?,
        shift_by: flags.parsed("shift-by")?,
        to_datetime: flags.converted("to-datetime", parse_timestamp)?,
        by_duration: flags.converted("by-duration", parse_duration)?,
        from_file: flags.parsed("from-file")?,
        from_group: None,
    })
}

pub(super) fn scopes(flags: &Flags) -> Result<Vec<TopicScope>, Failure> {
    flags.values("topic").into_iter().map(parse_scope).collect()
}

fn parse_scope(text: &str) -> Result<TopicScope, Failure> {
    text.parse::<TopicScope>()
        .map_err(|cause| Failure::usage(format!("Invalid topic arg '{text}': {cause}")))
}

/// The state of the group if it has members.
async fn active_state(cluster: &mut Cluster, group: &str) -> Result<Option<String>, Failure> {
    match cluster.describe_group(group).await {
        Ok(described) => Ok((!described.members.is_empty()).then_some(described.state)),
        Err(error) if error.code() == Some(ErrorCode::GroupIdNotFound) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn write_warning(planned: &PlannedReset, out: &mut dyn Write) -> io::Result<()> {
    let PartitionOffsets { topic, partition, .. } = &planned.current;
    let (wanted, bound) = match planned.warning {
        Some(Warning::BeyondEnd(wanted)) => (wanted, "higher than latest"),
        Some(Warning::BelowLogStart(wanted)) => (wanted, "lower than earliest"),
        Some(Warning::NoRecordSince) => {
            return writeln!(
                out,
                "\nWarn: Partition {partition} from topic {topic} is empty. Falling back to latest known offset."
            );
        }
        Some(Warning::NoCommittedOffset) | None => return Ok(()),
    };
    let message = format!(
        "New offset ({wanted}) is {bound} offset for topic partition {topic}-{partition}. Value will be set to {}.",
        planned.offset
    );
    log("WARN", message, "org.apache.kafka.tools.GroupOffsetsResetter");
    Ok(())
}

/// Writes the CSV for `--from-file`, which has a group column unless one group was named.
fn export(
    rows: &[(&String, PlannedReset)],
    has_groups: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    for (group, PlannedReset { current, offset, warning }) in rows {
        let PartitionOffsets { topic, partition, .. } = current;
        if let Some(warning) = warning {
            to_stderr(format_args!("{topic}-{partition}: {warning}"));
        }
        if has_groups && group.contains([',', '"', '\n', '\r', ' ']) {
            write!(out, "\"{}\",", group.replace('"', "\"\""))?;
        } else if has_groups {
            write!(out, "{group},")?;
        }
        writeln!(out, "{topic},{partition},{offset}")?;
    }
    writeln!(out)
}
