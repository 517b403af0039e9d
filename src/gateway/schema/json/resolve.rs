//! Finds the target of a `$ref` in a schema and its references. Nothing else is ever loaded.

use std::collections::HashMap;
use std::rc::Rc;

use boon::Draft;
use serde_json::Value;

use super::super::error::InvalidSchema;
use super::super::limits::check_name;

/// The keywords that map names to subschemas. Under them, a key is not a keyword.
const NAMED: [&str; 6] =
    ["properties", "patternProperties", "definitions", "$defs", "dependencies", "dependentSchemas"];
/// The keywords whose values are instances. An `$id` in them identifies nothing.
const INSTANCES: [&str; 4] = ["enum", "const", "default", "examples"];
const IDENTIFIERS_MAX: usize = 20_000;

/// What a subschema inherits from those around it.
#[derive(Clone)]
pub(super) struct Scope {
    base: Rc<str>,
    pub(super) draft: Draft,
}

impl Scope {
    /// Whether keywords beside `$ref` apply, and `format` is only an annotation.
    pub(super) fn is_modern(&self) -> bool {
        matches!(self.draft, Draft::V2019_09 | Draft::V2020_12)
    }
}

#[derive(Default)]
pub(super) struct Resolver<'a> {
    /// By URI, which for an anchor has a fragment.
    targets: HashMap<String, &'a Value>,
    scopes: HashMap<*const Value, Scope>,
}

impl<'a> Resolver<'a> {
    /// An earlier document wins if two have the same `$id`.
    pub(super) fn add(&mut self, name: &str, document: &'a Value) -> Result<(), InvalidSchema> {
        let declared = document.get("$schema").and_then(Value::as_str);
        let draft = declared.and_then(|uri| Draft::from_url(uri.trim_end_matches('#')));
        let base = join("", name.trim_end_matches('#'));
        self.targets.entry(base.clone()).or_insert(document);
        let scope = Scope { base: base.into(), draft: draft.unwrap_or(Draft::V7) };
        self.index(document, scope)
    }

    /// Only for an object in a document that was added.
    pub(super) fn scope(&self, schema: &Value) -> Option<&Scope> {
        self.scopes.get(&std::ptr::from_ref(schema))
    }

    pub(super) fn resolve(
        &self,
        reference: &str,
        scope: &Scope,
    ) -> Result<&'a Value, InvalidSchema> {
        let (uri, fragment) = reference.split_once('#').unwrap_or((reference, ""));
        let fragment = percent_decode(fragment);
        // A reference's name is often the text of `$ref`, whatever the base URI is.
        let candidates = [join(&scope.base, uri), join("", uri)];
        let candidates = &candidates[..if uri.is_empty() { 1 } else { 2 }];
        let target = candidates.iter().find_map(|uri| {
            let document = self.targets.get(uri)?;
            if fragment.is_empty() || fragment.starts_with('/') {
                return document.pointer(&fragment);
            }
            self.targets.get(&format!("{}#{fragment}", self.scope(document)?.base)).copied()
        });
        target.ok_or_else(|| {
            let cause = format_args!("'{reference}' is in neither the schema nor its references");
            InvalidSchema::new(cause)
        })
    }

    /// Unknown keywords are searched too, because a pointer can lead into them.
    fn index(&mut self, value: &'a Value, mut scope: Scope) -> Result<(), InvalidSchema> {
        if let Value::Array(items) = value {
            return items.iter().try_for_each(|item| self.index(item, scope.clone()));
        }
        let Value::Object(keywords) = value else { return Ok(()) };
        self.identify(value, &mut scope)?;
        for (keyword, value) in keywords.iter().filter(|(of, _)| !INSTANCES.contains(&of.as_str()))
        {
            match value {
                Value::Object(named) if NAMED.contains(&keyword.as_str()) => {
                    named.values().try_for_each(|value| self.index(value, scope.clone()))?;
                }
                _ => self.index(value, scope.clone())?,
            }
        }
        self.scopes.insert(value, scope);
        Ok(())
    }

    fn identify(&mut self, schema: &'a Value, scope: &mut Scope) -> Result<(), InvalidSchema> {
        let text = |keyword| schema.get(keyword).and_then(Value::as_str);
        // Older drafts ignore all keywords beside `$ref`, but a document is known by its id anyway.
        let is_document =
            || self.targets.get(&*scope.base).is_some_and(|of| std::ptr::eq(*of, schema));
        let is_ignored = !scope.is_modern() && text("$ref").is_some() && !is_document();
        let id_keyword = if scope.draft == Draft::V4 { "id" } else { "$id" };
        let id = if is_ignored { "" } else { text(id_keyword).unwrap_or_default() };
        let (uri, fragment) = id.split_once('#').unwrap_or((id, ""));
        if !uri.is_empty() {
            scope.base = join(&scope.base, uri).into();
            check_name(&scope.base)?;
            self.targets.entry(scope.base.to_string()).or_insert(schema);
        }
        let anchors = [Some(fragment), text("$anchor"), text("$dynamicAnchor")];
        for anchor in anchors.into_iter().flatten().filter(|anchor| !anchor.is_empty()) {
            self.targets.entry(format!("{}#{anchor}", scope.base)).or_insert(schema);
        }
        if self.targets.len() > IDENTIFIERS_MAX {
            let cause = format_args!("the number of ids exceeds the limit of {IDENTIFIERS_MAX}");
            return Err(InvalidSchema::new(cause));
        }
        Ok(())
    }
}

/// Resolves `uri` against `base` (RFC 3986, section 5.2). Here the base can be relative too.
fn join(base: &str, uri: &str) -> String {
    let (origin, path) = split_origin(base);
    let joined = match uri {
        "" => return base.to_owned(),
        _ if uri.split('/').next().is_some_and(|first| first.contains(':')) => uri.to_owned(),
        _ if uri.starts_with("//") => format!("{}{uri}", origin.split("//").next().unwrap_or("")),
        _ if uri.starts_with('/') || (path.is_empty() && origin.contains("//")) => {
            format!("{origin}/{}", uri.trim_start_matches('/'))
        }
        _ => format!("{origin}{}{uri}", &path[..path.rfind('/').map_or(0, |at| at + 1)]),
    };
    let (origin, path) = split_origin(&joined);
    let mut segments: Vec<&str> = Vec::new();
    for segment in path.split('/').filter(|&segment| segment != ".") {
        match (segment, segments.last()) {
            ("..", Some(&"")) => {}
            ("..", Some(&last)) if last != ".." => _ = segments.pop(),
            _ => segments.push(segment),
        }
    }
    format!("{origin}{}", segments.join("/"))
}

/// The scheme with the authority, and the path.
fn split_origin(uri: &str) -> (&str, &str) {
    let Some(at) = uri.find("://") else { return ("", uri) };
    uri.split_at(uri[at + 3..].find('/').map_or(uri.len(), |len| at + 3 + len))
}

fn percent_decode(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes: Vec<u8> = parts.next().unwrap_or_default().into();
    for part in parts {
        match part.get(..2).and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(byte) => bytes.extend([byte].into_iter().chain(part.bytes().skip(2))),
            None => bytes.extend("%".bytes().chain(part.bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}

#[test]
fn uris_resolve_as_in_the_examples_of_rfc_3986() {
    for (uri, expected) in [
        ("g:h", "g:h"),
        ("g", "http://a/b/c/g"),
        ("./g", "http://a/b/c/g"),
        ("g/", "http://a/b/c/g/"),
        ("/g", "http://a/g"),
        ("//g", "http://g"),
        ("", "http://a/b/c/d;p?q"),
        ("../g", "http://a/b/g"),
        ("../../g", "http://a/g"),
        ("../../../g", "http://a/g"),
        ("g/../h", "http://a/b/c/h"),
    ] {
        assert_eq!(join("http://a/b/c/d;p?q", uri), expected, "{uri}");
    }
}
