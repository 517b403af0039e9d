//! Builds a broker's settings.

use highwater_config::{BrokerSettings, Sources, load};

/// Parses settings given as on the command line. The last value of a key applies.
pub fn parse_settings(settings: &[(&str, &str)]) -> BrokerSettings {
    let flags = settings.iter().map(|&(key, value)| (key.to_owned(), value.to_owned())).collect();
    load(Sources { flags, ..Sources::default() }).expect("valid settings").settings
}
