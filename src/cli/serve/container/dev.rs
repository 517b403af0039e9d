//! `highwater dev` as the command of a container, where it replaces the brokers of a Compose file.

use std::path::Path;

use highwater_config::setting_of_variable;
use highwater_config::table::REPLICATION_FACTOR_CAP;
use highwater_env::{self as env, Env};

use super::paths;
use super::probe::AddressFile;
use super::start::warn;
use super::variables::Variables;

/// Warns about what the replaced service has left behind, and returns the image's options. Those of
/// the user follow them, and so take precedence.
pub(super) fn prepare(env: &Env) -> Vec<String> {
    let files = env.files.as_ref();
    let root = Path::new("/");
    let variables = Variables::new(env::variables());
    let names = variables.iter().map(|(name, _)| name);
    let settings =
        names.filter(|name| setting_of_variable(name).is_some() || *name == "KAFKA_OPTS");
    let mut unread = Vec::from_iter(settings.map(|name| name.escape_debug().to_string()));
    let configs = paths::config_files(files, root, &variables);
    unread.extend(configs.iter().map(|path| path.display().to_string()));
    if !unread.is_empty() {
        warn(&format!(
            "`dev` does not read {}; use --set, --topic, --tls and --user",
            unread.join(", ")
        ));
    }
    for directory in paths::mounted_data_dirs(&paths::mount_table(files)) {
        warn(&format!("`dev` keeps no data, so the volume of {directory} is not used"));
    }
    let address_file = AddressFile::named_in(&variables);
    address_file.mark_starting(files);
    let publish = address_file.0.map(|path| format!("--address-file={}", path.display()));
    publish.into_iter().chain([format!("--set={REPLICATION_FACTOR_CAP}=true")]).collect()
}
