//! GSSAPI (RFC 4752) with Kerberos V5.
//!
//! Only `library` needs the Cargo feature `gssapi` and the system's Kerberos library. The broker
//! only accepts tickets, so it needs its keytab but never contacts a KDC.

mod exchange;
#[cfg(feature = "gssapi")]
mod library;
mod names;
#[cfg(test)]
mod tests;

pub(super) use self::exchange::GssapiExchange;
use self::exchange::ServiceName;
#[cfg(feature = "gssapi")]
use self::library::open;
use self::names::NameRules;
use crate::sasl::login_modules::{KERBEROS_MODULE, LoginModules};
use crate::{InvalidSetting, Lookup};

/// Whether this binary supports the mechanism.
pub(super) const IS_BUILT_IN: bool = cfg!(feature = "gssapi");

/// What to do if it does not.
pub(super) const HOW_TO_BUILD: &str =
    "GSSAPI needs a binary built with `cargo build --release --features gssapi`";

const RULES: &str = "sasl.kerberos.principal.to.local.rules";
const SERVICE_NAME: &str = "sasl.kerberos.service.name";

/// Reads the keytab and the principal from the JAAS entry of `Krb5LoginModule`. Fails unless the
/// keytab has a key for the broker. Blocks.
pub(super) fn load(
    settings: &impl Lookup,
    modules: &LoginModules,
    warnings: &mut Vec<String>,
) -> Result<GssapiExchange, InvalidSetting> {
    let options = modules.options(KERBEROS_MODULE);
    let (keytab, name) = identity(settings, &options, warnings)?;
    let acceptor = open(&keytab, &name).map_err(|error| {
        let (ServiceName::Principal(name) | ServiceName::Service(name)) = &name;
        options.invalid("keyTab", format!("cannot load the key of {name} from {keytab}: {error}"))
    })?;
    let rules = settings.list(RULES);
    let realm = acceptor.default_realm();
    if realm.is_none() && rules.iter().any(|rule| rule == "DEFAULT") {
        let key = settings.key(RULES);
        warnings.push(format!("{key}: DEFAULT matches nobody, as krb5.conf has no default_realm"));
    }
    let rules = NameRules::parse(&rules, realm).map_err(|error| settings.invalid(RULES, error))?;
    Ok(GssapiExchange::new(acceptor, rules))
}

/// Returns the path of the keytab, and which of its keys to use.
fn identity(
    settings: &impl Lookup,
    options: &impl Lookup,
    warnings: &mut Vec<String>,
) -> Result<(String, ServiceName), InvalidSetting> {
    let keytab = options.text("keyTab").ok_or_else(|| {
        let entry = format!("{KERBEROS_MODULE} required keyTab=\"PATH\" principal=\"NAME\";");
        options.invalid("keyTab", format!("GSSAPI needs the JAAS entry `{entry}`"))
    })?;
    let keytab = keytab.strip_prefix("file:").unwrap_or(&keytab).to_owned();
    let service = options.text("serviceName").or_else(|| settings.text(SERVICE_NAME));
    let Some(principal) = options.text("principal").filter(|name| name != "*") else {
        let reason = format!("set it to the broker's Kerberos principal, or set {SERVICE_NAME}");
        let service = service.ok_or_else(|| options.invalid("principal", reason))?;
        return Ok((keytab, ServiceName::Service(service)));
    };
    if let Some(service) =
        service.filter(|service| principal.split(['/', '@']).next() != Some(service))
    {
        warnings.push(format!(
            "the Kerberos service name {service} has no effect; clients must use that of the \
             principal {principal}"
        ));
    }
    Ok((keytab, ServiceName::Principal(principal)))
}

#[cfg(not(feature = "gssapi"))]
fn open(_keytab: &str, _name: &ServiceName) -> Result<Box<dyn exchange::Acceptor>, String> {
    Err(HOW_TO_BUILD.to_owned())
}
