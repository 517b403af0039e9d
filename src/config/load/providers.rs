//! Config providers (KIP-421): `${provider:path:key}` and `${provider:key}` in a value.
//!
//! The three providers that Kafka ships are built in, with their `allowed.paths` (KIP-993) and
//! `allowlist.pattern` (KIP-887) parameters. Placeholders are recognized as Kafka's
//! `ConfigTransformer` does, and replaced in one pass. Kafka keeps a placeholder that it cannot
//! resolve as literal text; here that is an error. No error quotes a resolved value.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use highwater_env as env;
use regex::Regex;

use super::sources::{Assignment, FILE_BYTES_MAX};
use crate::properties;

/// The setting that lists the providers; their classes and parameters are keys below it.
pub(super) const PROVIDERS: &str = "config.providers";
const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// The maximum length of a value after its placeholders are replaced.
const VALUE_BYTES_MAX: usize = 1 << 20;
/// The maximum number of files that the providers of one configuration read.
const FILES_MAX: usize = 256;

pub(crate) struct Providers<'a> {
    /// The values of `config.providers` and of the keys below it.
    settings: BTreeMap<&'a str, &'a str>,
    variables: &'a [(String, String)],
    /// Each file is read only once, because it may be a pipe.
    files: BTreeMap<PathBuf, Vec<u8>>,
}

#[derive(Debug)]
pub(crate) struct Unresolved<'t> {
    pub(crate) placeholder: &'t str,
    pub(crate) reason: String,
}

#[derive(Debug, PartialEq, Eq)]
struct Placeholder<'t> {
    text: &'t str,
    provider: &'t str,
    path: &'t str,
    key: &'t str,
}

#[derive(Clone, Copy)]
enum Class {
    File,
    Directory,
    Environment,
}

/// True for the class or a parameter of a provider.
pub(crate) fn is_provider_key(key: &str) -> bool {
    key.strip_prefix(PROVIDERS).is_some_and(|rest| rest.starts_with('.'))
}

impl<'a> Providers<'a> {
    pub(crate) fn new(assignments: &'a [Assignment], variables: &'a [(String, String)]) -> Self {
        let own = assignments.iter().filter(|one| one.key.starts_with(PROVIDERS));
        let settings = own.map(|one| (one.key.as_str(), one.text.trim())).collect();
        Self { settings, variables, files: BTreeMap::new() }
    }

    /// True if `key` is the class or a supported parameter of a provider that can be used.
    pub(crate) fn uses(&self, key: &str) -> bool {
        let Some(rest) = key.strip_prefix(PROVIDERS).and_then(|rest| rest.strip_prefix('.')) else {
            return false;
        };
        let class_of = |suffix| rest.strip_suffix(suffix).and_then(|name| self.class(name).ok());
        class_of(".class").is_some()
            || matches!(class_of(".param.allowed.paths"), Some(Class::File | Class::Directory))
            || matches!(class_of(".param.allowlist.pattern"), Some(Class::Environment))
    }

    /// Replaces the placeholders in `text`. Returns `None` if it has none.
    pub(crate) fn resolve<'t>(&mut self, text: &'t str) -> Result<Option<String>, Unresolved<'t>> {
        let mut resolved = String::new();
        let mut rest = text;
        while let Some((before, placeholder, after)) = next_placeholder(rest) {
            let unresolved = |reason| Unresolved { placeholder: placeholder.text, reason };
            resolved.push_str(before);
            resolved.push_str(&self.look_up(&placeholder).map_err(unresolved)?);
            if resolved.len() > VALUE_BYTES_MAX {
                return Err(unresolved(format!("the value exceeds {VALUE_BYTES_MAX} bytes")));
            }
            rest = after;
        }
        Ok((rest.len() < text.len()).then(|| resolved + rest))
    }

    fn look_up(&mut self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        match self.class(placeholder.provider)? {
            Class::Environment => self.variable(placeholder),
            Class::File => self.property(placeholder),
            Class::Directory => self.file_content(placeholder),
        }
    }

    fn class(&self, provider: &str) -> Result<Class, String> {
        let listed = self.settings.get(PROVIDERS).copied().unwrap_or_default();
        if !listed.split(',').any(|name| name.trim() == provider) {
            return Err(format!("its provider is not listed in {PROVIDERS}"));
        }
        let key = format!("{PROVIDERS}.{provider}.class");
        let class = self.settings.get(key.as_str()).ok_or_else(|| format!("{key} is not set"))?;
        match class.strip_prefix(PACKAGE) {
            Some("FileConfigProvider") => Ok(Class::File),
            Some("DirectoryConfigProvider") => Ok(Class::Directory),
            Some("EnvVarConfigProvider") => Ok(Class::Environment),
            _ => Err(format!(
                "{key} is not supported; use FileConfigProvider, DirectoryConfigProvider or \
                 EnvVarConfigProvider of {PACKAGE}*"
            )),
        }
    }

    /// The key and value of a provider's parameter, if it is set.
    fn parameter(&self, provider: &str, name: &str) -> Option<(String, &'a str)> {
        let key = format!("{PROVIDERS}.{provider}.param.{name}");
        let value = *self.settings.get(key.as_str())?;
        Some((key, value))
    }

    fn variable(&self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        if !placeholder.path.is_empty() {
            return Err("EnvVarConfigProvider takes no path".to_owned());
        }
        if let Some((key, pattern)) = self.parameter(placeholder.provider, "allowlist.pattern") {
            let whole = Regex::new(pattern).and_then(|_| Regex::new(&format!("^(?:{pattern})$")));
            let whole = whole.map_err(|_| format!("{key} is not a valid regular expression"))?;
            if !whole.is_match(placeholder.key) {
                return Err(format!("the variable does not match {key}"));
            }
        }
        let found = self.variables.iter().find(|(name, _)| name == placeholder.key);
        found.map(|(_, value)| value.clone()).ok_or_else(|| "the variable is not set".to_owned())
    }

    fn property(&mut self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        let path = self.allowed_path(placeholder)?;
        let entries = properties::parse(self.read(path)?);
        let entries = entries.map_err(|error| format!("the file is invalid: {error}"))?;
        let found = entries.into_iter().rfind(|entry| entry.key == placeholder.key);
        found.map(|entry| entry.value).ok_or_else(|| "the file has no such key".to_owned())
    }

    fn file_content(&mut self, placeholder: &Placeholder<'_>) -> Result<String, String> {
        let directory = self.allowed_path(placeholder)?;
        if placeholder.key.contains('/') {
            return Err("the key must be the name of a file in the directory".to_owned());
        }
        let text = crate::decode_text(self.read(directory.join(placeholder.key))?);
        text.map_err(|error| error.to_string())
    }

    /// Checks the canonical path, so that neither `..` nor a symlink can escape `allowed.paths`.
    fn allowed_path(&self, placeholder: &Placeholder<'_>) -> Result<PathBuf, String> {
        if placeholder.path.is_empty() {
            return Err("this provider needs a path: ${provider:path:key}".to_owned());
        }
        let path = Path::new(placeholder.path);
        let parameter = self.parameter(placeholder.provider, "allowed.paths");
        let Some((key, allowed)) = parameter.filter(|(_, allowed)| !allowed.is_empty()) else {
            return Ok(path.to_owned());
        };
        let real_root = |root: &str| {
            let root = Some(Path::new(root.trim())).filter(|root| root.is_absolute());
            let root = root.and_then(|root| env::real_path(root).ok());
            root.ok_or_else(|| format!("{key} must list absolute paths that exist"))
        };
        let roots = allowed.split(',').map(real_root).collect::<Result<Vec<_>, _>>()?;
        let path = env::real_path(path).map_err(unreadable)?;
        match roots.iter().any(|root| path.starts_with(root)) {
            true => Ok(path),
            false => Err(format!("the path is outside {key}")),
        }
    }

    fn read(&mut self, path: PathBuf) -> Result<&[u8], String> {
        if !self.files.contains_key(&path) {
            if self.files.len() == FILES_MAX {
                return Err(format!("config providers read at most {FILES_MAX} files"));
            }
            let bytes = env::read_to_end(&path, FILE_BYTES_MAX).map_err(unreadable)?;
            self.files.insert(path.clone(), bytes);
        }
        Ok(&self.files[&path])
    }
}

fn unreadable(error: std::io::Error) -> String {
    format!("the file cannot be read: {error}")
}

/// Splits at the first `${...}` with a colon in it. The provider ends at the first colon and the
/// path at the second, if there is one; the key may contain more.
fn next_placeholder(text: &str) -> Option<(&str, Placeholder<'_>, &str)> {
    let mut from = 0;
    loop {
        let start = from + text[from..].find("${")?;
        let end = start + text[start..].find('}')? + 1;
        if let Some((provider, rest)) = text[start + 2..end - 1].split_once(':') {
            let (path, key) = rest.split_once(':').unwrap_or(("", rest));
            let placeholder = Placeholder { text: &text[start..end], provider, path, key };
            return Some((&text[..start], placeholder, &text[end..]));
        }
        from = end;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        /// The reference is the pattern that KIP-297 defines for variables.
        #[test]
        fn placeholders_are_what_kafkas_pattern_matches(text in "(\\$\\{|[$:{}aé]){0,14}") {
            static PATTERN: std::sync::LazyLock<Regex> = std::sync::LazyLock::new(|| {
                Regex::new(r"\$\{([^}]*?):(([^}]*?):)?([^}]*?)\}").unwrap()
            });
            let expected = PATTERN.captures(&text).map(|found| {
                let group = |index| found.get(index).map_or("", |group| group.as_str());
                Placeholder { text: group(0), provider: group(1), path: group(3), key: group(4) }
            });
            prop_assert_eq!(next_placeholder(&text).map(|(_, found, _)| found), expected);
        }
    }
}
