//! `kafka-consumer-groups`: lists, describes and deletes consumer groups, and resets their offsets.

mod describe;
mod reset;
mod table;

use std::io::{self, Write};
use std::process::ExitCode;

use highwater_cli_admin::group::TopicScope;
use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientConfig, Exception, Failure, Flag, Flags, Tool, flag,
    to_stderr, unsupported,
};
use highwater_cli_base::output::table::printable;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Cluster, ListedGroup, Topics};

use self::table::{NAME, PARTITION, Table, Width, or_dash};
use super::admin_config;

pub(super) const TOOL: Tool = Tool {
    report,
    ..Tool::new(
        "kafka-consumer-groups",
        "List, describe, delete or reset consumer groups.",
        FLAGS,
        run,
    )
};

const FLAGS: &[Flag] = &[
    BOOTSTRAP_SERVER,
    COMMAND_CONFIG,
    flag("timeout", "<ms>", "How long to wait for a broker and for each response."),
    flag("list", "", "List consumer groups."),
    flag("describe", "", "Describe groups."),
    flag("delete", "", "Delete groups with their offsets."),
    flag("reset-offsets", "", "Reset the offsets of inactive groups."),
    flag("delete-offsets", "", "Delete the offsets of a group for some topics."),
    flag("group", "<group>", "The group; may be repeated."),
    flag("all-groups", "", "All consumer groups."),
    flag("topic", "<topic[:0,1]>", "A topic, or some of its partitions; may be repeated."),
    flag("all-topics", "", "All topics for which the group has offsets."),
    flag("offsets", "", "Describe offsets and lag (default)."),
    flag("members", "", "Describe the members."),
    flag("state", "[states]", "Describe the state, or list the groups in these states."),
    flag("type", "[types]", "List the groups of these types: classic, consumer."),
    flag("verbose", "", "Describe epochs and assignments too."),
    flag("to-earliest", "", "Reset to the log start offset."),
    flag("to-latest", "", "Reset to the end offset."),
    flag("to-current", "", "Reset to the committed offset."),
    flag("to-offset", "<offset>", "Reset to this offset."),
    flag("shift-by", "<n>", "Shift the committed offset by n, which may be negative."),
    flag("to-datetime", "<YYYY-MM-DDThh:mm:ss.sss>", "Reset to this time."),
    flag("by-duration", "<PnDTnHnMnS>", "Reset to this long ago."),
    flag("from-file", "<file>", "Reset to the offsets in a CSV file."),
    flag("dry-run", "", "Only show the new offsets (default)."),
    flag("execute", "", "Commit the new offsets."),
    flag("export", "", "Print the new offsets as CSV."),
    unsupported("validate-regex"),
];

const ACTIONS: [&str; 5] = ["list", "describe", "delete", "reset-offsets", "delete-offsets"];

/// The options that only some actions take.
const ONLY_WITH: &[(&[&str], &[&str])] = &[
    (&["group"], &["describe", "delete", "reset-offsets", "delete-offsets"]),
    (&["topic"], &["reset-offsets", "delete-offsets"]),
    (&["offsets", "members"], &["describe"]),
    (&["state"], &["describe", "list"]),
    (&["type"], &["list"]),
    (&["dry-run", "export"], &["reset-offsets"]),
    (&reset::TARGETS, &["reset-offsets"]),
];

const STATES: [&str; 7] = [
    "PreparingRebalance",
    "CompletingRebalance",
    "Stable",
    "Dead",
    "Empty",
    "Assigning",
    "Reconciling",
];
const TYPES: [&str; 2] = ["Classic", "Consumer"];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let action = check(flags)?;
    let config = admin_config(flags)?;
    connect::run(async {
        match action {
            "list" => list(flags, &config, out).await,
            "describe" => describe::describe(flags, &config, out).await,
            "delete" => delete(flags, &config, out).await,
            "delete-offsets" => delete_offsets(flags, &config, out).await,
            _ => reset::reset(flags, &config, out).await,
        }
    })
}

/// Returns the action.
fn check(flags: &Flags) -> Result<&'static str, Failure> {
    let [action] = flags.among(&ACTIONS)[..] else {
        return Err(Failure::usage(
            "Command must include exactly one action: --list, --describe, --delete, --reset-offsets, \
             --delete-offsets, --validate-regex",
        ));
    };
    if action == "delete-offsets" && !(flags.has("group") && flags.has("topic")) {
        return Err(Failure::usage(
            "Option [delete-offsets] takes the following options: [group], [topic]",
        ));
    }
    if action != "list" && !flags.has("group") && !flags.has("all-groups") {
        return Err(Failure::usage(format!(
            "Option [{action}] takes one of these options: [group], [all-groups]"
        )));
    }
    flags.exclude("group", &["all-groups"])?;
    flags.check_actions(action, ONLY_WITH)?;
    Ok(action)
}

async fn list(flags: &Flags, config: &ClientConfig, out: &mut dyn Write) -> Result<(), Failure> {
    let states = filter(flags, "state", &STATES)?;
    let types = filter(flags, "type", &TYPES)?;
    let groups = consumer_groups(&mut config.connect().await?, &states, &types).await?;
    if flags.among(&["state", "type"]).is_empty() {
        return Ok(groups
            .iter()
            .try_for_each(|listed| writeln!(out, "{}", printable(&listed.group)))?);
    }
    let mut table = Table::new(&groups);
    table.column("GROUP", Width::AtLeast(25), |listed| listed.group.clone());
    if flags.has("type") {
        table.column("TYPE", Width::Fixed(20), |listed| type_name(&listed.group_type).to_owned());
    }
    if flags.has("state") {
        table.column("STATE", Width::Fixed(20), |listed| listed.state.clone());
    }
    Ok(table.write("", out)?)
}

/// Brokers report types in lower case.
fn type_name(reported: &str) -> &str {
    TYPES.into_iter().find(|name| name.eq_ignore_ascii_case(reported)).unwrap_or("Unknown")
}

/// The comma-separated values of an option, each of which must be among `valid`.
fn filter(flags: &Flags, name: &str, valid: &[&str]) -> Result<Vec<String>, Failure> {
    let Some(list) = flags.value(name)? else { return Ok(Vec::new()) };
    let known = |text: &str| valid.iter().find(|one| one.eq_ignore_ascii_case(text.trim()));
    let values: Option<Vec<String>> =
        list.split(',').map(|text| Some((*known(text)?).to_owned())).collect();
    values.ok_or_else(|| {
        Failure::usage(format!(
            "Invalid {name} list '{list}'. Valid {name}s are: {}",
            valid.join(", ")
        ))
    })
}

/// Leaves out other kinds of groups, such as those of Kafka Connect.
async fn consumer_groups(
    cluster: &mut Cluster,
    states: &[String],
    types: &[String],
) -> Result<Vec<ListedGroup>, Failure> {
    let mut groups = cluster.list_groups(states, types).await?;
    groups.retain(|listed| matches!(listed.protocol_type.as_str(), "" | "consumer"));
    Ok(groups)
}

/// The groups of `--group` or `--all-groups`, sorted.
async fn selected(flags: &Flags, cluster: &mut Cluster) -> Result<Vec<String>, Failure> {
    let mut groups: Vec<String> = flags.values("group").into_iter().map(str::to_owned).collect();
    if flags.has("all-groups") {
        groups.extend(
            consumer_groups(cluster, &[], &[]).await?.into_iter().map(|listed| listed.group),
        );
    }
    groups.sort();
    groups.dedup();
    Ok(groups)
}

fn write_error(message: &str, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "\nError: {}", printable(message))
}

/// Kafka's tool exits with 0 after any exception. A health check needs to know about an unreachable
/// cluster, so that is a failure here.
fn report(exception: &Exception, _: &[String], out: &mut dyn Write) -> io::Result<ExitCode> {
    write_error(&format!("Executing consumer group command failed due to {exception}"), out)?;
    out.flush()?;
    to_stderr(exception.execution_trace());
    Ok(if exception.is_timeout() { ExitCode::FAILURE } else { ExitCode::SUCCESS })
}

async fn delete(flags: &Flags, config: &ClientConfig, out: &mut dyn Write) -> Result<(), Failure> {
    let mut cluster = config.connect().await?;
    let mut deleted = Vec::new();
    let mut failed = Vec::new();
    for group in selected(flags, &mut cluster).await? {
        let quoted = format!("'{}'", printable(&group));
        match cluster.delete_group(&group).await {
            Ok(()) => deleted.push(quoted),
            Err(error) => failed.push((quoted, Exception::of_code(code(error)?))),
        }
    }
    let names = deleted.join(", ");
    if failed.is_empty() {
        return Ok(writeln!(
            out,
            "Deletion of requested consumer groups ({names}) was successful."
        )?);
    }
    write_error("Deletion of some consumer groups failed:", out)?;
    for (group, exception) in failed {
        writeln!(out, "* Group {group} could not be deleted due to: {exception}")?;
    }
    if !deleted.is_empty() {
        writeln!(out, "\nThese consumer groups were deleted successfully: {names}")?;
    }
    Ok(())
}

/// The broker's error code. Any other error ends the tool.
fn code(error: ClientError) -> Result<ErrorCode, Failure> {
    error.code().ok_or_else(|| error.into())
}

async fn delete_offsets(
    flags: &Flags,
    config: &ClientConfig,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let group = flags.required("group")?;
    let scopes = reset::scopes(flags)?;
    let mut cluster = config.connect().await?;
    let mut partitions = Vec::new();
    let mut rows = Vec::new();
    for TopicScope { topic, partitions: listed } in scopes {
        let indexes = match (listed, cluster.describe(Topics::Named(&[&topic])).await) {
            (Some(listed), _) => listed,
            (None, Ok(described)) => described.indexes(),
            (None, Err(error)) => {
                rows.push((topic, None, Some(code(error)?)));
                continue;
            }
        };
        partitions.extend(indexes.into_iter().map(|index| (topic.clone(), index)));
    }
    partitions.sort();
    partitions.dedup();
    match cluster.delete_offsets(group, &partitions).await {
        Ok(outcomes) => {
            if outcomes.iter().any(|outcome| outcome.refused.is_some()) {
                write_error(
                    "Encountered some partition-level error, see the follow-up details.",
                    out,
                )?;
            } else {
                writeln!(
                    out,
                    "Request succeeded for deleting offsets from group {}.",
                    printable(group)
                )?;
            }
            rows.extend(
                outcomes.into_iter().map(|one| (one.topic, Some(one.partition), one.refused)),
            );
        }
        Err(error) => {
            let code = code(error)?;
            write_error(code.text(), out)?;
            rows.extend(
                partitions.into_iter().map(|(topic, index)| (topic, Some(index), Some(code))),
            );
        }
    }
    rows.sort_by(|a, b| (&a.0, a.1).cmp(&(&b.0, b.1)));
    let mut table = Table::new(&rows);
    table.column("TOPIC", NAME, |row| row.0.clone());
    table.column("PARTITION", PARTITION, |row| or_dash(row.1));
    table.column("STATUS", Width::Fixed(15), |row| match row.2 {
        Some(code) => format!("Error: {}", Exception::of_code(code)),
        None => "Successful".to_owned(),
    });
    Ok(table.write("\n", out)?)
}
