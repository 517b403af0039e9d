//! `highwater schema`: the schema registry, through its REST API.

mod register;
mod subjects;

use std::io::Write;

use clap::{Args, Subcommand};
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::{self, ConnectionArguments, DEFAULT_BROKER};
use highwater_cli_base::output::OutputArguments;
use highwater_cli_records::schema::client::{RegistryArguments, RegistryClient};

#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum SchemaCommand {
    /// List the subjects with their latest versions, or the versions of one subject
    #[command(after_help = "\
Examples:
  highwater schema list
  highwater schema list orders-value")]
    List(subjects::ListArguments),
    /// Print a schema
    #[command(after_help = "\
Examples:
  highwater schema get orders-value > order.avsc
  highwater schema get orders-value --version 1
  # with its type and references
  highwater schema get --id 7 --output json")]
    Get(subjects::GetArguments),
    /// Register a schema under a subject, unless the subject has it
    #[command(after_help = "\
Examples:
  highwater schema register orders-value order.avsc
  highwater schema register money money.proto
  highwater schema register bills-value bill.proto \\
    --reference money.proto=money:1")]
    Register(register::RegisterArguments),
    /// Check whether a schema is compatible with a subject, without registering it
    #[command(after_help = "\
The exit code is 1 if it is not.

Examples:
  highwater schema check orders-value order.avsc
  highwater schema check orders-value order.avsc --version 1")]
    Check(register::CheckArguments),
    /// Delete a subject or one of its versions
    #[command(after_help = "\
Consumers can still get a deleted schema by its id, until it is also deleted with --permanent.

Examples:
  highwater schema delete orders-value --version 1
  highwater schema delete orders-value
  highwater schema delete orders-value --permanent")]
    Delete(subjects::DeleteArguments),
    /// Show or change the compatibility level of the registry or of a subject
    #[command(after_help = "\
Examples:
  highwater schema compatibility
  highwater schema compatibility orders-value --set FULL_TRANSITIVE
  highwater schema compatibility orders-value --reset")]
    Compatibility(subjects::CompatibilityArguments),
    /// Show or change the mode of the registry or of a subject
    #[command(after_help = "\
Examples:
  highwater schema mode --set READONLY
  highwater schema mode orders-value --set IMPORT --force")]
    Mode(subjects::ModeArguments),
}

// The options of every subcommand.
#[derive(Debug, Args)]
struct SharedArguments {
    #[command(flatten)]
    output: OutputArguments,
    #[command(flatten)]
    registry: RegistryArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

pub fn run(command: &SchemaCommand, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(async {
        match command {
            SchemaCommand::List(arguments) => subjects::list(arguments, out).await,
            SchemaCommand::Get(arguments) => subjects::get(arguments, out).await,
            SchemaCommand::Register(arguments) => register::register(arguments, out).await,
            SchemaCommand::Check(arguments) => register::check(arguments, out).await,
            SchemaCommand::Delete(arguments) => subjects::delete(arguments, out).await,
            SchemaCommand::Compatibility(arguments) => {
                subjects::compatibility(arguments, out).await
            }
            SchemaCommand::Mode(arguments) => subjects::mode(arguments, out).await,
        }
    })
}

impl SharedArguments {
    fn client(&self) -> Result<RegistryClient, CommandError> {
        let connection = self.address.resolve()?;
        let client = self.registry.client(&connection)?;
        let names_broker =
            self.address.is_on_command_line() || connection.options.bootstrap != DEFAULT_BROKER;
        Ok(if names_broker { client } else { client.of_any_cluster() })
    }
}

/// Accepts a version as the registry's paths do.
fn version(text: &str) -> Result<String, &'static str> {
    match text.parse::<i32>() {
        Ok(number @ 1..) => Ok(number.to_string()),
        _ if text == "latest" => Ok(text.to_owned()),
        _ => Err("expected a positive number or latest"),
    }
}
