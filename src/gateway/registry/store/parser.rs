//! Parses definitions with their references, and caches the results. Everything here may take
//! seconds, and must not run on an async thread.

use std::collections::HashSet;
use std::iter::once;
use std::sync::Arc;

use highwater_env::Pool;
use highwater_gateway_schema::payload::Rendered;
use highwater_gateway_schema::{
    InvalidRecord, InvalidSchema, NotRendered, REFERENCES_MAX, Reference, Schema, TOTAL_BYTES_MAX,
};
use highwater_gateway_service::error::ApiError;

use super::doubts::VersionInDoubt;
use super::model::{Definition, Digest, SchemaReference, digest_of};
use super::state::State;
use super::{ParsedSchema, Registry, Retention, TextError};
use crate::errors;

/// Work that needs more memory is done one at a time, since any number of readers may need the same
/// schema at once.
const LARGE_BYTES: usize = 1 << 20;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("No schema reference found for subject \"{}\" and version {}", .0.subject, .0.version)]
    MissingReference(SchemaReference),
    #[error("the schema has more than {REFERENCES_MAX} direct and indirect references")]
    TooManyReferences,
    /// A limit on the schemas that clients send. Stored schemas are exempt, because they may have
    /// been registered under a larger budget, or by another registry.
    #[error(
        "parsing the schema would take about {0} bytes of memory, more than half of the budget; raise highwater.memory.bytes"
    )]
    TooCostly(usize),
    #[error(transparent)]
    Invalid(#[from] InvalidSchema),
    #[error(transparent)]
    InDoubt(#[from] VersionInDoubt),
    #[error(transparent)]
    Text(#[from] TextError),
}

impl From<ParseError> for ApiError {
    fn from(error: ParseError) -> Self {
        match error {
            ParseError::Text(error) => error.into(),
            cause => errors::invalid_schema(cause),
        }
    }
}

/// Parses many stored schemas once each. The first ones are cached, up to half of the cache, so
/// that a repeated pass finds those and evicts nothing.
pub(crate) struct Pass<'a> {
    registry: &'a Registry,
    parsed_bytes: usize,
}

/// The direct and indirect references of a definition, dependencies first.
#[derive(Default)]
struct Closure {
    seen: HashSet<String>,
    found: Vec<(String, Arc<Definition>)>,
}

/// A record whose tree is larger is decoded alone.
const SMALL_TREE_BYTES: usize = 128 << 10;

impl Registry {
    /// A small tree is outside the budget, and a larger one takes at most half of it. Blocks.
    pub(crate) fn decode(
        &self,
        render: impl Fn(usize) -> Result<Rendered, NotRendered>,
    ) -> Result<Rendered, InvalidRecord> {
        match render(SMALL_TREE_BYTES) {
            Err(error) if error.needs_memory => {}
            result => return result.map_err(|error| error.cause),
        }
        let _turn = self.large_parser.lock();
        let pool = self.session.memory_pool(Pool::Decompression);
        let mut memory = pool.empty_permit();
        let mut bytes = SMALL_TREE_BYTES;
        // A tree is measured before it is built, so an attempt that fails costs little.
        loop {
            bytes = bytes.saturating_mul(4).min(pool.limit_bytes());
            memory.resize(bytes);
            match render(bytes) {
                Err(error) if error.needs_memory && bytes < pool.limit_bytes() => {}
                result => return result.map_err(|error| error.cause),
            }
        }
    }

    /// Parses a schema that a client has sent. It may exceed the limits as far as a stored one of
    /// the subject does, since producers look theirs up in their own spelling. `subject` is `None`
    /// if the schema itself names it, in which case any subject counts.
    pub(crate) fn parse_sent(
        &self,
        subject: Option<&str>,
        definition: &Definition,
    ) -> Result<Arc<ParsedSchema>, ParseError> {
        let closure = Closure::of(&self.state(), definition)?;
        let cost = closure.parsing_bytes(definition);
        let limit = self.cost_limit();
        // A quarter more is for comments and white space.
        let admits = |stored: usize| stored > limit && cost <= stored + stored / 4;
        if cost > limit && !self.stored_costs(subject).any(admits) {
            return Err(ParseError::TooCostly(cost));
        }
        self.parse_with(definition, closure, Retention::Keep)
    }

    /// A new version gets no exemption, or each one would raise the limits for the next.
    pub(crate) fn check_cost_of_new(&self, definition: &Definition) -> Result<(), ParseError> {
        let closure = Closure::of(&self.state(), definition)?;
        let cost = closure.parsing_bytes(definition);
        if cost > self.cost_limit() { Err(ParseError::TooCostly(cost)) } else { Ok(()) }
    }

    fn cost_limit(&self) -> usize {
        self.session.memory_pool(Pool::Decompression).limit_bytes().max(LARGE_BYTES)
    }

    fn stored_costs(&self, subject: Option<&str>) -> impl Iterator<Item = usize> {
        let versions: Vec<_> = {
            let state = self.state();
            let subjects = state.subjects(subject.unwrap_or_default());
            let subjects = subjects.filter(|name| subject.is_none_or(|wanted| ***name == *wanted));
            subjects.flat_map(|name| state.versions(name)).cloned().collect()
        };
        versions.into_iter().filter_map(|version| {
            let closure = Closure::of(&self.state(), &version.definition).ok()?;
            Some(closure.parsing_bytes(&version.definition))
        })
    }

    /// Parses a schema that is stored, or has passed [`Self::parse_sent`].
    pub(crate) fn parse(&self, definition: &Definition) -> Result<Arc<ParsedSchema>, ParseError> {
        self.parse_stored(definition, Retention::Keep)
    }

    pub(crate) fn pass(&self) -> Pass<'_> {
        Pass { registry: self, parsed_bytes: 0 }
    }

    pub(super) fn parse_stored(
        &self,
        definition: &Definition,
        retention: Retention,
    ) -> Result<Arc<ParsedSchema>, ParseError> {
        let closure = Closure::of(&self.state(), definition)?;
        self.parse_with(definition, closure, retention)
    }

    fn parse_with(
        &self,
        definition: &Definition,
        closure: Closure,
        retention: Retention,
    ) -> Result<Arc<ParsedSchema>, ParseError> {
        let key = closure.key(definition);
        let cached = || self.cache.get(key);
        if let Some(parsed) = cached() {
            return Ok(parsed?);
        }
        let bytes = closure.parsing_bytes(definition);
        let _turn = (bytes > LARGE_BYTES).then(|| self.large_parser.lock());
        if let Some(parsed) = cached() {
            return Ok(parsed?);
        }
        let text = self.blocking_text(definition)?;
        let references = self.read_references(closure)?;
        // Stored schemas must stay readable under load, so others wait for this memory instead.
        let mut memory = self.session.memory_pool(Pool::Decompression).empty_permit();
        memory.resize(bytes);
        let parsed = Schema::parse(definition.format, &text, &references);
        Ok(self.cache.insert(key, parsed, retention)?)
    }

    /// Stops once they are too large, which parsing then reports.
    fn read_references(&self, closure: Closure) -> Result<Vec<Reference>, TextError> {
        let mut references = Vec::new();
        let mut bytes = 0;
        for (name, definition) in closure.found {
            references.push(Reference { name, text: self.blocking_text(&definition)? });
            bytes += definition.text_bytes();
            if bytes > TOTAL_BYTES_MAX {
                break;
            }
        }
        Ok(references)
    }
}

impl Pass<'_> {
    pub(crate) fn parse(
        &mut self,
        definition: &Definition,
    ) -> Result<Arc<ParsedSchema>, ParseError> {
        let has_room = self.parsed_bytes < self.registry.cache.small_bytes_max() / 2;
        let retention = if has_room { Retention::Keep } else { Retention::Discard };
        let parsed = self.registry.parse_stored(definition, retention)?;
        self.parsed_bytes += parsed.cached_bytes();
        Ok(parsed)
    }
}

impl Closure {
    fn of(state: &State, definition: &Definition) -> Result<Self, ParseError> {
        let mut closure = Self::default();
        closure.visit(state, definition)?;
        Ok(closure)
    }

    /// Recurses at most [`REFERENCES_MAX`] deep, also if the references form a cycle.
    fn visit(&mut self, state: &State, definition: &Definition) -> Result<(), ParseError> {
        for reference in &definition.references {
            if !self.seen.insert(reference.name.clone()) {
                continue;
            }
            if self.seen.len() > REFERENCES_MAX {
                return Err(ParseError::TooManyReferences);
            }
            let target = state.version(&definition.subject_of(reference), reference.version);
            let target = target.ok_or_else(|| ParseError::MissingReference(reference.clone()))?;
            state.check_version(target)?;
            self.visit(state, &target.definition)?;
            self.found.push((reference.name.clone(), Arc::clone(&target.definition)));
        }
        Ok(())
    }

    fn key(&self, definition: &Definition) -> Digest {
        if self.found.is_empty() {
            return definition.digest;
        }
        digest_of(self.definitions(definition).map(|found| found.digest.as_slice()))
    }

    fn parsing_bytes(&self, root: &Definition) -> usize {
        self.definitions(root).map(Definition::parsing_bytes).sum()
    }

    fn definitions<'a>(&'a self, root: &'a Definition) -> impl Iterator<Item = &'a Definition> {
        once(root).chain(self.found.iter().map(|(_, definition)| &**definition))
    }
}
