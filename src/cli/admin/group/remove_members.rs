//! `highwater group remove-members`.

use std::io::Write;

use clap::Args;
use highwater_cli_base::connect::ConnectionArguments;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_kafka_client::GroupMember;

#[derive(Debug, Args)]
pub struct RemoveMembersArguments {
    /// Group id
    group: String,
    /// Remove only the member with this member id or instance id; may be repeated (default: all)
    #[arg(long = "member", value_name = "ID")]
    members: Vec<String>,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub(super) async fn remove(
    arguments: &RemoveMembersArguments,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let RemoveMembersArguments { group, members: ids, address } = arguments;
    let mut cluster = address.cluster().await?;
    let mut members = cluster.describe_group(group).await?.members;
    if let Some(id) = ids.iter().find(|id| !members.iter().any(|member| has_id(member, id))) {
        let text = format!("group {group} has no member {id}");
        return Err(failed(printable(&text)));
    }
    members.retain(|member| ids.is_empty() || ids.iter().any(|id| has_id(member, id)));
    if members.is_empty() {
        return Ok(writeln!(out, "{} has no members", printable(group))?);
    }
    cluster.remove_members(group, &members).await?;
    for member in &members {
        writeln!(out, "removed {}", printable(&member.id))?;
    }
    Ok(())
}

fn has_id(member: &GroupMember, id: &str) -> bool {
    member.id == id || member.instance_id.as_deref() == Some(id)
}
