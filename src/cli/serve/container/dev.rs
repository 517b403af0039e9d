//! `highwater dev` as the command of a container, where it replaces the brokers of a Compose file.

use std::collections::BTreeSet;
use std::path::Path;

use highwater_config::setting_of_variable;
use highwater_config::table::REPLICATION_FACTOR_CAP;
use highwater_env::{self as env, Env};

use super::paths;
use super::probe::AddressFile;
use super::start::warn;
use super::unused::has_jvm_options;
use super::variables::Variables;

/// The variables that affect a broker of the image and are no settings.
const OTHER_VARIABLES: [&str; 2] = ["ALLOW_PLAINTEXT_LISTENER", "CUSTOM_INIT_SCRIPT"];

/// Warns about what the replaced service has left behind, and returns the image's options. Those of
/// the user follow them, and so take precedence.
pub(super) fn prepare(env: &Env) -> Vec<String> {
    let files = env.files.as_ref();
    let root = Path::new("/");
    let variables = Variables::new(env::variables());
    let names = variables.iter().map(|(name, _)| name);
    let settings = names.filter(|name| {
        setting_of_variable(name).is_some()
            || has_jvm_options(name)
            || OTHER_VARIABLES.contains(name)
    });
    let mut unread = Vec::from_iter(settings.map(|name| name.escape_debug().to_string()));
    let configs = paths::config_files(files, root, &variables).into_iter();
    let mounted = BTreeSet::from_iter(configs.chain(paths::mounted_files(files, root, &variables)));
    unread.extend(mounted.iter().map(|path| format!("{path:?}")));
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
