//! The settings of the authorizer. Only Kafka's own authorizers are built in.

use super::broker::BrokerSettings;
use crate::findings::{Conflict, Findings};
use crate::layers::{Layers, StaticValues};
use crate::table;

/// The setting by which an operator accepts that every client may do everything.
pub const ALLOW_UNENFORCED_ACLS: &str = "highwater.allow.unenforced.acls";

pub const STANDARD_AUTHORIZER: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";

/// With the authorizers of Kafka with ZooKeeper, which have the same rules.
const AUTHORIZERS: [&str; 3] = [
    STANDARD_AUTHORIZER,
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

const CLASS: &str = "authorizer.class.name";

/// Ignoring one of these would let a client do what the class forbids.
const REJECTED_CLASSES: [&str; 4] = [
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "alter.config.policy.class.name",
    "security.providers",
];

impl BrokerSettings {
    pub fn enforces_acls(&self) -> bool {
        is_enforced(self.static_layers())
    }

    pub fn super_users(&self) -> String {
        self.static_layers().text("super.users").unwrap_or_default()
    }

    pub fn allows_everyone_if_no_acl(&self) -> bool {
        self.static_layers().flag("allow.everyone.if.no.acl.found")
    }
}

fn is_enforced(layers: Layers<'_>) -> bool {
    layers.text(CLASS).is_some() && !layers.flag(ALLOW_UNENFORCED_ACLS)
}

/// Rejects Java classes that would decide who a client is, what it may do, or how much. Those that
/// only a TLS or SASL listener uses are rejected when it starts.
pub(crate) fn check(layers: Layers<'_>) -> Result<(), Conflict> {
    check_authorizer(layers)?;
    if is_enforced(layers) {
        require_default_class(layers, "principal.builder.class")?;
    }
    REJECTED_CLASSES.into_iter().try_for_each(|key| require_default_class(layers, key))
}

fn require_default_class(layers: Layers<'_>, key: &'static str) -> Result<(), Conflict> {
    let default = table::broker(key).and_then(|row| row.default);
    match layers.text(key).filter(|class| Some(class.as_str()) != default) {
        None => Ok(()),
        Some(class) => {
            let reason = format!("the Java class {class} cannot be loaded; remove this setting");
            Err(Conflict { key, reason })
        }
    }
}

fn check_authorizer(layers: Layers<'_>) -> Result<(), Conflict> {
    let Some(class) = layers.text(CLASS) else { return Ok(()) };
    if !is_enforced(layers) || AUTHORIZERS.contains(&class.trim()) {
        return Ok(());
    }
    let reason = format!(
        "the Java class {class} cannot be loaded, so its rules would not be enforced. Use \
         {STANDARD_AUTHORIZER}, or set {ALLOW_UNENFORCED_ACLS}=true to let every client read, \
         write and delete everything"
    );
    Err(Conflict { key: CLASS, reason })
}

/// Warns about the authorizer's settings that have no effect.
pub(crate) fn warn(statics: &StaticValues, findings: &mut Findings) {
    let layers = Layers::from_statics(statics);
    if is_enforced(layers) {
        return warn_about_super_users(statics, findings);
    }
    let cause = match layers.text(CLASS) {
        Some(_) => format!("{ALLOW_UNENFORCED_ACLS}=true"),
        None => format!("{CLASS} is not set"),
    };
    let text =
        format!("has no effect: every client may read, write and delete everything ({cause})");
    for key in table::AUTHORIZER_SETTINGS.into_iter().chain([CLASS]) {
        let default = table::broker(key).and_then(|row| row.default_value());
        if let Some(given) =
            statics.get(key).filter(|setting| Some(&setting.value) != default.as_ref())
        {
            findings.warn(&given.origin, key, &text);
        }
    }
}

/// Warns about entries that cannot be the principal that was meant.
fn warn_about_super_users(statics: &StaticValues, findings: &mut Findings) {
    const KEY: &str = "super.users";
    let Some(given) = statics.get(KEY) else { return };
    let list = Layers::from_statics(statics).text(KEY).unwrap_or_default();
    for entry in list.split(';').map(str::trim).filter(|entry| !entry.is_empty()) {
        let mut after_commas = entry.split(',').skip(1).map(str::trim);
        if !entry.starts_with("User:") || after_commas.any(|part| part.starts_with("User:")) {
            let text = format!(
                "has the entry {entry:?}, which is not one principal; write User:NAME, and separate \
                 entries with semicolons"
            );
            findings.warn(&given.origin, KEY, &text);
        }
    }
}
