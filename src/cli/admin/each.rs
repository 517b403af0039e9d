//! Commands that act on several names.

use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};

/// Stops at the first failure, whose message then lists the names that were not reached.
pub(crate) async fn for_each_name(
    names: &[String],
    mut act: impl AsyncFnMut(&str) -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    for (index, name) in names.iter().enumerate() {
        let Err(error) = act(name).await else { continue };
        return Err(match &names[index + 1..] {
            [] => error,
            rest => failed(format!("{error}\nNot attempted: {}", printable(&rest.join(", ")))),
        });
    }
    Ok(())
}
