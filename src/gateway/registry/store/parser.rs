//! Parses definitions with their references, and caches the results. Everything here may take
//! seconds, and must not run on an async thread.

use std::collections::HashSet;
use std::iter::once;
use std::sync::Arc;

use highwater_env::Pool;
use highwater_gateway_schema::payload::Rendered;
use highwater_gateway_schema::{
    Format, InvalidRecord, InvalidSchema, NotRendered, REFERENCES_MAX, Reference, Schema,
};

use super::model::{Definition, Digest, SchemaReference, digest_of};
use super::state::State;
use super::{ParsedSchema, Registry};

/// Work that needs more memory is done one at a time, since any number of readers may need the same
/// schema at once.
const LARGE_BYTES: usize = 1 << 20;

/// `true` and `false` can be subschemas, and compiling a JSON Schema takes quadratic time in those.
const BOOLEANS_MAX: usize = 30_000;

#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum ParseError {
    #[error("No schema reference found for subject \"{}\" and version {}", .0.subject, .0.version)]
    MissingReference(SchemaReference),
    #[error("the schema has more than {REFERENCES_MAX} direct and indirect references")]
    TooManyReferences,
    #[error(transparent)]
    TooCostly(#[from] TooCostly),
    #[error(transparent)]
    Invalid(#[from] InvalidSchema),
}

/// A limit on the schemas that clients send. Stored schemas are exempt, because they may have been
/// registered under a larger budget, or by another registry.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum TooCostly {
    #[error(
        "parsing the schema would take about {0} bytes of memory, more than half of the budget; raise highwater.memory.bytes"
    )]
    Memory(usize),
    #[error("the schema has the words true and false more than {BOOLEANS_MAX} times")]
    Booleans,
}

/// What parsing a schema takes, or may take.
#[derive(Clone, Copy)]
struct Cost {
    bytes: usize,
    booleans: usize,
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
        let cost = closure.cost(definition);
        let limit = self.cost_limit();
        if cost.check(limit).is_err() {
            let beyond = self.stored_costs(subject).filter(|stored| stored.check(limit).is_err());
            cost.check(beyond.fold(limit, Cost::raised_for))?;
        }
        self.parse_with(definition, closure)
    }

    /// A new version gets no exemption, or each one would raise the limits for the next.
    pub(crate) fn check_cost_of_new(&self, definition: &Definition) -> Result<(), ParseError> {
        let closure = Closure::of(&self.state(), definition)?;
        Ok(closure.cost(definition).check(self.cost_limit())?)
    }

    fn cost_limit(&self) -> Cost {
        let bytes = self.session.memory_pool(Pool::Decompression).limit_bytes().max(LARGE_BYTES);
        Cost { bytes, booleans: BOOLEANS_MAX }
    }

    fn stored_costs(&self, subject: Option<&str>) -> impl Iterator<Item = Cost> {
        let versions: Vec<_> = {
            let state = self.state();
            let subjects = state.subjects(subject.unwrap_or_default());
            let subjects = subjects.filter(|name| subject.is_none_or(|wanted| ***name == *wanted));
            subjects.flat_map(|name| state.versions(name)).cloned().collect()
        };
        versions.into_iter().filter_map(|version| {
            let closure = Closure::of(&self.state(), &version.definition).ok()?;
            Some(closure.cost(&version.definition))
        })
    }

    /// Parses a schema that is stored, or has passed [`Self::parse_sent`].
    pub(crate) fn parse(&self, definition: &Definition) -> Result<Arc<ParsedSchema>, ParseError> {
        let closure = Closure::of(&self.state(), definition)?;
        self.parse_with(definition, closure)
    }

    fn parse_with(
        &self,
        definition: &Definition,
        closure: Closure,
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
        let reference = |(name, definition): (String, Arc<Definition>)| Reference {
            name,
            text: Arc::clone(&definition.text),
        };
        let references: Vec<_> = closure.found.into_iter().map(reference).collect();
        // Stored schemas must stay readable under load, so others wait for this memory instead.
        let mut memory = self.session.memory_pool(Pool::Decompression).empty_permit();
        memory.resize(bytes);
        let parsed = Schema::parse(definition.format, &definition.text, &references);
        Ok(self.cache.insert(key, parsed)?)
    }
}

impl Cost {
    fn check(self, limit: Self) -> Result<(), TooCostly> {
        if self.bytes > limit.bytes {
            return Err(TooCostly::Memory(self.bytes));
        }
        if self.booleans > limit.booleans { Err(TooCostly::Booleans) } else { Ok(()) }
    }

    /// Returns a limit that admits `stored`, with a quarter more for comments and white space.
    fn raised_for(self, stored: Self) -> Self {
        Self {
            bytes: self.bytes.max(stored.bytes + stored.bytes / 4),
            booleans: self.booleans.max(stored.booleans + stored.booleans / 4),
        }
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

    fn cost(&self, root: &Definition) -> Cost {
        let texts = self.definitions(root).filter(|_| root.format == Format::Json);
        let booleans = texts
            .map(|found| found.text.matches("true").count() + found.text.matches("false").count());
        Cost { bytes: self.parsing_bytes(root), booleans: booleans.sum() }
    }

    fn parsing_bytes(&self, root: &Definition) -> usize {
        self.definitions(root).map(|found| Schema::parsing_bytes(root.format, &found.text)).sum()
    }

    fn definitions<'a>(&'a self, root: &'a Definition) -> impl Iterator<Item = &'a Definition> {
        once(root).chain(self.found.iter().map(|(_, definition)| &**definition))
    }
}
