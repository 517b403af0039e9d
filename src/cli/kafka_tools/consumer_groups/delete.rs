//! `kafka-consumer-groups --delete` and `--delete-offsets`.

use std::io::Write;

use highwater_cli_admin::group::TopicScope;
use highwater_cli_base::kafka_tools::{ClientConfig, Exception, Failure, Flags};
use highwater_cli_base::output::table::printable;
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{ClientError, Topics};

use super::table::{NAME, PARTITION, Table, Width, or_dash};
use super::{reset, selected, write_error};

pub(super) async fn delete(
    flags: &Flags,
    config: &ClientConfig,
    out: &mut dyn Write,
) -> Result<(), Failure> {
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

pub(super) async fn delete_offsets(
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
