//! Finds the JAAS entries that apply to a mechanism of a listener, and the Java classes that the
//! broker stands in for.
//!
//! An unknown class may decide who can log in. Ignoring it could admit others, so it is an error.

use std::path::Path;

use highwater_config::{FILE_BYTES_MAX, decode_commented_text};
use highwater_env::read_regular_file;

use super::jaas::{self, Entry};
use super::plain::PlainUsers;
use crate::{InvalidSetting, ListenerSettings, Lookup};

const INLINE: &str = "sasl.jaas.config";
const FILE: &str = "highwater.jaas.file";
const HANDLER: &str = "sasl.server.callback.handler.class";
const SECTION: &str = "KafkaServer";

const PLAIN_MODULE: &str = "org.apache.kafka.common.security.plain.PlainLoginModule";
pub(super) const KERBEROS_MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
pub(super) const OAUTH_MODULE: &str =
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule";
const MODULES: [&str; 4] = [
    PLAIN_MODULE,
    "org.apache.kafka.common.security.scram.ScramLoginModule",
    OAUTH_MODULE,
    KERBEROS_MODULE,
];
const HANDLERS: [&str; 5] = [
    "org.apache.kafka.common.security.plain.internals.PlainServerCallbackHandler",
    "org.apache.kafka.common.security.scram.internals.ScramServerCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.secured.OAuthBearerValidatorCallbackHandler",
    "org.apache.kafka.common.security.oauthbearer.internals.unsecured.OAuthBearerUnsecuredValidatorCallbackHandler",
];

/// The login modules of one mechanism on one listener.
pub(super) struct LoginModules {
    entries: Vec<Entry>,
    /// The setting that they come from.
    source: &'static str,
}

impl LoginModules {
    /// Reads the inline configuration, or else the file. Blocks.
    pub(super) fn load(
        settings: &ListenerSettings<'_>,
        listener: &str,
    ) -> Result<Self, InvalidSetting> {
        settings.require_class(HANDLER, &HANDLERS)?;
        // As in Kafka, the inline configuration needs both the listener and the mechanism in front.
        let inline = match settings.text(INLINE) {
            Some(text) if settings.is_most_specific(INLINE) => Some(text),
            _ => None,
        };
        let (entries, source) = match (inline, settings.text(FILE)) {
            (Some(text), _) => {
                let entry =
                    jaas::parse_entry(&text).map_err(|error| settings.invalid(INLINE, error));
                (vec![entry?], INLINE)
            }
            (None, Some(path)) => {
                let invalid = |reason| settings.invalid(FILE, format!("{path}: {reason}"));
                (read_section(Path::new(&path), listener).map_err(invalid)?, FILE)
            }
            (None, None) => (Vec::new(), INLINE),
        };
        if let Some(entry) = entries.iter().find(|entry| !MODULES.contains(&&*entry.module)) {
            let reason = format!(
                "the login module {} cannot be loaded; use one of {}",
                entry.module.escape_debug(),
                MODULES.join(", ")
            );
            return Err(settings.invalid(source, reason));
        }
        Ok(Self { entries, source })
    }

    /// The options of the first entry for `module`; none if there is no such entry.
    pub(super) fn options(&self, module: &str) -> ModuleOptions<'_> {
        let entry = self.entries.iter().find(|entry| entry.module == module);
        ModuleOptions { entry, source: self.source }
    }

    /// Returns the users of the options `user_NAME="PASSWORD"`.
    pub(super) fn plain_users(
        &self,
        settings: &ListenerSettings<'_>,
    ) -> Result<PlainUsers, InvalidSetting> {
        let mut users = PlainUsers::default();
        let entries = self.entries.iter().filter(|entry| entry.module == PLAIN_MODULE);
        for (key, password) in entries.flat_map(|entry| entry.options.iter().rev()) {
            let Some(user) = key.strip_prefix("user_") else { continue };
            // Java would expand it. Taken literally, it would be a password that anyone can guess.
            if self.source == FILE && password.expose().windows(2).any(|pair| pair == b"${") {
                let reason = format!("{} refers to a Java system property", key.escape_debug());
                return Err(settings.invalid(FILE, reason));
            }
            users.add(user, password);
        }
        Ok(users)
    }
}

pub(super) fn no_plain_users(settings: &ListenerSettings<'_>) -> InvalidSetting {
    let reason = format!(
        "PLAIN has no users; set this to `{PLAIN_MODULE} required user_NAME=\"PASSWORD\";`, \
         or put that entry in the {SECTION} section of a JAAS file ({FILE})"
    );
    InvalidSetting { key: settings.most_specific_key(INLINE), reason }
}

/// The options of one entry, such as a keytab or the TLS settings for a JWKS URL.
pub(super) struct ModuleOptions<'a> {
    entry: Option<&'a Entry>,
    source: &'static str,
}

impl Lookup for ModuleOptions<'_> {
    fn text(&self, name: &str) -> Option<String> {
        self.entry?.option(name)
    }

    fn key(&self, name: &str) -> String {
        format!("{}, option {name}", self.source)
    }
}

/// Whether a JAAS file has login modules for `listener`, or is invalid. Blocks.
pub fn has_server_section(path: &Path, listener: &str) -> bool {
    read_section(path, listener).map_or(true, |entries| !entries.is_empty())
}

/// Returns the listener's own section, or else the common one.
fn read_section(path: &Path, listener: &str) -> Result<Vec<Entry>, String> {
    let bytes = read_regular_file(path, FILE_BYTES_MAX).map_err(|error| error.to_string())?;
    let text = decode_commented_text(&bytes).map_err(|error| error.to_string())?;
    let mut sections = jaas::parse_file(&text).map_err(|error| error.to_string())?;
    let position = |wanted: &str| sections.iter().position(|(name, _)| name == wanted);
    let found = position(&format!("{}.{SECTION}", listener.to_lowercase())).or(position(SECTION));
    Ok(found.map(|index| sections.swap_remove(index).1).unwrap_or_default())
}
