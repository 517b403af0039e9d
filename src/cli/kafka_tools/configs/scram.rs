//! `kafka-configs` for the SCRAM credentials of users.

use std::io::Write;

use highwater_cli_base::kafka_tools::Failure;
use highwater_cli_base::output::table::printable;
use highwater_env::{Disk, SystemRandom};
use highwater_kafka_client::{Cluster, ConfigChange, CredentialChange, Route};
use highwater_security::quota::Name;
use highwater_security::sasl::scram::{SaltedPassword, ScramMechanism, write_credential};

use super::message;
use crate::serve::container::create_users_at_start;

/// Returns the changes of credentials, or `None` if `changes` has none.
pub(super) fn parse(changes: &[ConfigChange]) -> Result<Option<Vec<CredentialChange>>, Failure> {
    let credentials = changes.iter().filter_map(|change| match change {
        ConfigChange::Set(name, value) => {
            Some(password(mechanism_named(name)?, value).map(CredentialChange::Set))
        }
        ConfigChange::Delete(name) => Some(Ok(CredentialChange::Delete(mechanism_named(name)?))),
        ConfigChange::Append(..) | ConfigChange::Subtract(..) => None,
    });
    let credentials = credentials.collect::<Result<Vec<_>, _>>()?;
    if !credentials.is_empty() && credentials.len() < changes.len() {
        return Err(message(
            "Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using --bootstrap-server.",
        ));
    }
    Ok(Some(credentials).filter(|credentials| !credentials.is_empty()))
}

fn mechanism_named(name: &str) -> Option<ScramMechanism> {
    ScramMechanism::ALL.into_iter().find(|mechanism| mechanism.name() == name)
}

/// Parses `[iterations=N,]password=PASSWORD`. Unlike Kafka's, the error does not quote it.
fn password(mechanism: ScramMechanism, value: &str) -> Result<SaltedPassword, Failure> {
    let invalid = || {
        let name = mechanism.name();
        message(&format!(
            "Invalid credential property {name}: expected [iterations=N,password=PASSWORD]"
        ))
    };
    let (iterations, rest) =
        match value.strip_prefix("iterations=").and_then(|rest| rest.split_once(',')) {
            None => (SaltedPassword::DEFAULT_ITERATIONS, value),
            Some(("-1", rest)) => (SaltedPassword::DEFAULT_ITERATIONS, rest),
            Some((count, rest)) => (count.parse().map_err(|_| invalid())?, rest),
        };
    let password = rest
        .strip_prefix("password=")
        .filter(|password| !password.is_empty())
        .ok_or_else(invalid)?;
    Ok(SaltedPassword::new(mechanism, &password.to_owned().into(), iterations, &SystemRandom))
}

/// Kafka's tool sends one request, and so cannot change both mechanisms at once. This one can.
pub(super) async fn alter(
    cluster: &mut Cluster,
    user: Option<&Name>,
    changes: &[CredentialChange],
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let user = user.and_then(Name::as_str).ok_or_else(|| {
        message("SCRAM credentials belong to one user; name it with --entity-name or --user")
    })?;
    for change in changes {
        cluster.alter_user(user, change).await?;
    }
    Ok(writeln!(out, "Completed updating config for user {}.", printable(user))?)
}

/// In wurstmeister's image, `CUSTOM_INIT_SCRIPT` creates users in ZooKeeper before the broker
/// starts. Returns false unless that start will now create them.
pub(super) fn create_at_start(
    user: Option<&Name>,
    changes: &[CredentialChange],
    out: &mut dyn Write,
) -> Result<bool, Failure> {
    // The notation has no escapes.
    let is_plain = |name: &&str| !name.contains([',', ']']);
    let Some(user) = user.and_then(Name::as_str).filter(is_plain) else { return Ok(false) };
    let credentials = changes.iter().map(|change| match change {
        CredentialChange::Set(password) => Some(write_credential(user, password)),
        CredentialChange::Delete(_) => None,
    });
    let credentials: Option<String> = credentials.collect();
    let is_taken = credentials.is_some_and(|text| create_users_at_start(&Disk, &text));
    if is_taken {
        writeln!(out, "Completed updating config for user {}.", printable(user))?;
    }
    Ok(is_taken)
}

/// Describes one user, or all.
pub(super) async fn describe(
    cluster: &mut Cluster,
    user: Option<&Name>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    if user == Some(&Name::Default) {
        return Ok(());
    }
    let user = user.and_then(Name::as_str);
    let users = cluster.on(Route::Any, async |client| client.describe_users(user).await).await?;
    for (name, credentials) in users {
        let credentials = credentials
            .iter()
            .map(|(mechanism, count)| format!("{}=iterations={count}", mechanism.name()));
        let name = printable(&name);
        let credentials = credentials.collect::<Vec<_>>().join(", ");
        writeln!(out, "SCRAM credential configs for user-principal '{name}' are {credentials}")?;
    }
    Ok(())
}

/// Cuts a command-line argument after its first `password=`, for an error report.
pub(super) fn without_password(argument: &str) -> String {
    match argument.split_once("password=") {
        Some((before, _)) => format!("{before}password=[hidden]"),
        None => argument.to_owned(),
    }
}
