//! Validates a record by applying the subschemas of the graph to it, as draft 2020-12 specifies.
//! `assertions` has the keywords without subschemas.
//!
//! A small schema can apply exponentially many subschemas to one value, so all work is counted.

use super::assertions;
use super::graph::{Graph, NEVER, Node, NodeId, PatternProperty, Subschemas};
use super::pattern::{Pattern, Undecided};
use crate::document::{Json, Member};
use crate::error::InvalidRecord;

/// The depth of the recursion: a `$ref` for each level of the deepest record, and some more.
const NESTING_MAX: usize = 256;

const APPLICATIONS_MAX: usize = 250_000;
/// The unit of work is comparing 16 bytes.
const WORK_PER_APPLICATION: usize = 64;

/// The members of each object of `record` must be sorted.
pub(super) fn validate(graph: &Graph, record: &Json<'_>) -> Result<(), InvalidRecord> {
    let mut validator = Validator { graph, work: Work::default(), nesting: 0 };
    validator.apply_alone(graph.root, record).map_err(InvalidRecord::from)
}

struct Validator<'a> {
    graph: &'a Graph,
    work: Work,
    nesting: usize,
}

/// Which items or members of a value some keyword has evaluated. It is empty unless
/// `unevaluatedItems` or `unevaluatedProperties` needs to know.
#[derive(Default)]
struct Evaluated(Vec<bool>);

impl<'a> Validator<'a> {
    /// Adds to `outer` only if the value is valid.
    fn apply(&mut self, id: NodeId, value: &'a Json<'a>, outer: &mut Evaluated) -> Outcome<'a> {
        let node = &self.graph[id];
        self.work.charge_application()?;
        if id == NEVER {
            return mismatch(|| "false schema".to_owned());
        }
        assertions::check(node, value, &mut self.work)?;
        if self.nesting == NESTING_MAX {
            let cause = format!("validation exceeds the limit of {NESTING_MAX} nested subschemas");
            return Err(Failure::Abort(InvalidRecord::new(cause)));
        }
        let (rest, len) = match value {
            Json::Array(items) => (node.one("unevaluatedItems"), items.len()),
            Json::Object(members) => (node.one("unevaluatedProperties"), members.len()),
            _ => (None, 0),
        };
        self.work.charge(len)?;
        let mut own = Evaluated(vec![false; if rest.is_some() { len } else { outer.0.len() }]);
        self.nesting += 1;
        let outcome = self.apply_subschemas(node, value, &mut own).and_then(|()| match rest {
            Some(rest) => self.unevaluated(rest, value, &mut own),
            None => Ok(()),
        });
        self.nesting -= 1;
        outcome.map(|()| outer.0.iter_mut().zip(own.0).for_each(|(outer, own)| *outer |= own))
    }

    fn apply_alone(&mut self, id: NodeId, value: &'a Json<'a>) -> Outcome<'a> {
        self.apply(id, value, &mut Evaluated::default())
    }

    fn apply_subschemas(
        &mut self,
        node: &'a Node,
        value: &'a Json<'a>,
        own: &mut Evaluated,
    ) -> Outcome<'a> {
        match value {
            Json::Array(items) => self.array(node, items, own)?,
            Json::Object(members) => self.object(node, members, value, own)?,
            _ => {}
        }
        for (keyword, subschemas) in &node.applicators {
            match (*keyword, subschemas) {
                ("$ref", Subschemas::One(id)) => self.apply(*id, value, own)?,
                ("not", Subschemas::One(id)) if holds(self.apply_alone(*id, value))? => {
                    return mismatch(|| "not failed".to_owned());
                }
                ("if", Subschemas::One(id)) => {
                    let branch = if holds(self.apply(*id, value, own))? { "then" } else { "else" };
                    node.one(branch).map_or(Ok(()), |id| self.apply(id, value, own))?;
                }
                ("allOf", Subschemas::List(ids)) => {
                    ids.iter().try_for_each(|id| self.apply(*id, value, own))?;
                }
                ("anyOf" | "oneOf", Subschemas::List(ids)) => {
                    self.alternatives(keyword, ids, value, own)?;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn alternatives(
        &mut self,
        keyword: &str,
        ids: &[NodeId],
        value: &'a Json<'a>,
        own: &mut Evaluated,
    ) -> Outcome<'a> {
        let is_exclusive = keyword == "oneOf";
        let mut matched = None;
        let mut closest: Option<Failure<'a>> = None;
        for (index, id) in ids.iter().enumerate() {
            match (self.apply(*id, value, own), matched) {
                (Ok(()), _) if !is_exclusive && own.0.is_empty() => return Ok(()),
                (Ok(()), Some(first)) if is_exclusive => {
                    let what = "oneOf failed, subschemas";
                    return mismatch(move || format!("{what} {first}, {index} matched"));
                }
                (Ok(()), _) => matched = Some(index),
                (Err(abort @ Failure::Abort(_)), _) => return Err(abort),
                // The alternative that matched furthest is probably the intended one.
                (Err(failure), _) => {
                    let deeper = closest.filter(|closest| closest.depth() >= failure.depth());
                    closest = deeper.or(Some(failure));
                }
            }
        }
        if matched.is_some() { Ok(()) } else { closest.map_or(Ok(()), Err) }
    }

    fn array(&mut self, node: &'a Node, items: &'a [Json<'a>], own: &mut Evaluated) -> Outcome<'a> {
        let prefix = node.list("prefixItems");
        let rest = node.one("items");
        for (index, item) in items.iter().enumerate() {
            let Some(id) = prefix.get(index).copied().or(rest) else { break };
            self.item(id, index, item)?;
            own.add(index);
        }
        let Some(id) = node.one("contains") else { return Ok(()) };
        let mut count = 0;
        for (index, item) in items.iter().enumerate() {
            if holds(self.item(id, index, item))? {
                count += 1;
                own.add(index);
            }
        }
        assertions::check_contained(node, count)
    }

    fn object(
        &mut self,
        node: &'a Node,
        members: &'a [Member<'a>],
        object: &'a Json<'a>,
        own: &mut Evaluated,
    ) -> Outcome<'a> {
        for (index, member @ (key, _)) in members.iter().enumerate() {
            self.work.charge(1 + key.len() / 16)?;
            let mut ids = Vec::from_iter(node.named("properties").get(&**key).copied());
            for PatternProperty { pattern, id, .. } in &node.pattern_properties {
                ids.extend(self.work.matches(node, pattern, key)?.then_some(id));
            }
            if ids.is_empty() {
                ids.extend(node.one("additionalProperties"));
                if ids == [NEVER] {
                    return mismatch(move || format!("additionalProperties '{key}' not allowed"));
                }
            }
            for id in ids {
                self.member(id, member)?;
                own.add(index);
            }
            if let Some(id) = node.one("propertyNames") {
                self.name(id, key)?;
            }
            if let Some(id) = node.named("dependentSchemas").get(&**key) {
                self.apply(*id, object, own)?;
            }
        }
        Ok(())
    }

    fn unevaluated(&mut self, id: NodeId, value: &'a Json<'a>, own: &mut Evaluated) -> Outcome<'a> {
        for (index, is_evaluated) in own.0.iter_mut().enumerate() {
            match (value, std::mem::replace(is_evaluated, true)) {
                (Json::Array(items), false) => self.item(id, index, &items[index])?,
                (Json::Object(members), false) => self.member(id, &members[index])?,
                _ => {}
            }
        }
        Ok(())
    }

    fn item(&mut self, id: NodeId, index: usize, item: &'a Json<'a>) -> Outcome<'a> {
        self.apply_alone(id, item).map_err(|failure| failure.within(Place::Item(index)))
    }

    fn member(&mut self, id: NodeId, (key, value): &'a Member<'a>) -> Outcome<'a> {
        self.apply_alone(id, value).map_err(|failure| failure.within(Place::Member(key)))
    }

    /// The name is a value that is not part of the record, so its failure cannot be kept.
    fn name(&mut self, id: NodeId, key: &'a str) -> Outcome<'a> {
        let name = Json::String(key.into());
        let mut inner = Validator { graph: self.graph, work: self.work, nesting: self.nesting };
        let is_valid = holds(inner.apply_alone(id, &name));
        self.work = inner.work;
        if is_valid? { Ok(()) } else { mismatch(move || format!("invalid property '{key}'")) }
    }
}

impl Evaluated {
    fn add(&mut self, index: usize) {
        if let Some(is_evaluated) = self.0.get_mut(index) {
            *is_evaluated = true;
        }
    }
}

/// Fails only if validation is aborted.
fn holds(outcome: Outcome<'_>) -> Result<bool, InvalidRecord> {
    match outcome {
        Ok(()) => Ok(true),
        Err(Failure::Mismatch { .. }) => Ok(false),
        Err(Failure::Abort(error)) => Err(error),
    }
}

pub(super) type Outcome<'a> = Result<(), Failure<'a>>;

pub(super) enum Failure<'a> {
    /// Most are those of alternatives, and are never described.
    Mismatch {
        describe: Box<dyn FnOnce() -> String + 'a>,
        /// From the value to the root.
        path: Vec<Place<'a>>,
    },
    /// The verdict is unknown, so no `not` or `anyOf` can make the record valid.
    Abort(InvalidRecord),
}

pub(super) enum Place<'a> {
    Item(usize),
    Member(&'a str),
}

/// The work that is left for one record.
#[derive(Clone, Copy)]
pub(super) struct Work(usize);

pub(super) fn mismatch<'a>(describe: impl FnOnce() -> String + 'a) -> Outcome<'a> {
    Err(Failure::Mismatch { describe: Box::new(describe), path: Vec::new() })
}

impl<'a> Failure<'a> {
    pub(super) fn within(mut self, place: Place<'a>) -> Self {
        if let Failure::Mismatch { path, .. } = &mut self {
            path.push(place);
        }
        self
    }

    fn depth(&self) -> usize {
        if let Failure::Mismatch { path, .. } = self { path.len() } else { 0 }
    }
}

impl From<InvalidRecord> for Failure<'_> {
    fn from(error: InvalidRecord) -> Self {
        Failure::Abort(error)
    }
}

impl From<Failure<'_>> for InvalidRecord {
    fn from(failure: Failure<'_>) -> Self {
        let enclose = |error: Self, place| match place {
            Place::Item(index) => error.within(index),
            Place::Member(key) => error.within(key.replace('~', "~0").replace('/', "~1")),
        };
        match failure {
            Failure::Mismatch { describe, path } => {
                path.into_iter().fold(Self::new(describe()), enclose)
            }
            Failure::Abort(error) => error,
        }
    }
}

impl Default for Work {
    fn default() -> Self {
        Work(APPLICATIONS_MAX * WORK_PER_APPLICATION)
    }
}

impl Work {
    fn charge_application(&mut self) -> Result<(), InvalidRecord> {
        self.charge(WORK_PER_APPLICATION)
    }

    pub(super) fn charge(&mut self, work: usize) -> Result<(), InvalidRecord> {
        self.0 = self.0.checked_sub(work).ok_or_else(|| {
            InvalidRecord::new(format_args!(
                "validation exceeds the limit of about {APPLICATIONS_MAX} applied subschemas"
            ))
        })?;
        Ok(())
    }

    /// `pattern` is one of `node`.
    pub(super) fn matches(
        &mut self,
        node: &Node,
        pattern: &Pattern,
        text: &str,
    ) -> Result<bool, InvalidRecord> {
        pattern.matches(text, &mut self.0).map_err(|undecided| {
            let cause = match undecided {
                Undecided::Unsupported => "is too large, or has unsupported syntax",
                Undecided::TooCostly => "takes too many steps for this record",
            };
            let location = &node.location;
            InvalidRecord::new(format_args!("cannot validate: a pattern at '{location}' {cause}"))
        })
    }
}
