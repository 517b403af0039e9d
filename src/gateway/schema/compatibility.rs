//! Decides whether a reader can read a writer, for schemas that are graphs with alternatives.
//!
//! A format states the conditions under which one pair of a reader's and a writer's types is
//! compatible. A condition holds if any of its candidate pairs is compatible. Every pair counts as
//! compatible until one of its conditions runs out of candidates; the conditions that relied on it
//! then move on to their next candidate. This greatest fixed point is exact for recursive types,
//! evaluates each pair once, and needs no recursion.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::Hash;

use super::error::abbreviate;

pub(super) const INCOMPATIBILITIES_MAX: usize = 100;
/// Bounds time and memory: a unit stands for about 16 bytes that are compared or kept.
const WORK_MAX: usize = 8_000_000;
const WORK_PER_CONDITION: usize = 8;

/// Which changes count as incompatible.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strictness {
    /// Those that Confluent's registry rejects.
    Confluent,
    /// Also those that it overlooks, after which a reader would misread or reject a value.
    Strict,
}

/// One reason why a reader cannot read a writer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incompatibility {
    /// Confluent's `errorType`.
    pub(crate) kind: &'static str,
    pub(crate) path: String,
    /// A sentence that includes the path and the name of the field.
    pub(crate) description: String,
}

impl Incompatibility {
    /// `field` is empty for the schema itself. `problem` continues "The field ...".
    pub(super) fn new(kind: &'static str, path: &str, field: &str, problem: &str) -> Self {
        let path = abbreviate(path);
        let problem = abbreviate(problem);
        let description = match field {
            "" => format!("The schema at path '{path}' {problem}"),
            _ => format!("The field '{}' at path '{path}' {problem}", abbreviate(field)),
        };
        Incompatibility { kind, path, description }
    }
}

/// An entry of `messages` in Confluent's API.
impl fmt::Display for Incompatibility {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{{errorType:'{}', description:'{}'}}", self.kind, self.description)
    }
}

pub(super) trait Rules {
    /// A type of the reader and a type of the writer.
    type Pair: Copy + Eq + Hash;
    /// What every path starts with.
    const PATH_PREFIX: &'static str;

    /// Stops early if `conditions` is exhausted.
    fn conditions(&self, pair: Self::Pair, conditions: &mut Conditions<Self::Pair>);
}

pub(super) struct Condition<P> {
    candidates: Vec<P>,
    /// The kind and the problem to report. A sole candidate also reports its own.
    finding: Option<(&'static str, String)>,
    path: String,
    field: String,
}

impl<P> Condition<P> {
    pub(super) fn requires(pair: P) -> Self {
        Condition { candidates: vec![pair], finding: None, path: "".into(), field: "".into() }
    }

    pub(super) fn any_of(
        candidates: Vec<P>,
        kind: &'static str,
        problem: impl Into<String>,
    ) -> Self {
        let finding = Some((kind, problem.into()));
        Condition { candidates, finding, path: "".into(), field: "".into() }
    }

    pub(super) fn violated(kind: &'static str, problem: impl Into<String>) -> Self {
        Self::any_of(Vec::new(), kind, problem)
    }

    /// Sets the path, relative to the pair.
    pub(super) fn at(self, path: impl fmt::Display) -> Self {
        Condition { path: format!("/{path}"), ..self }
    }

    pub(super) fn of_field(self, name: &str) -> Self {
        Condition { field: format!(".{name}"), ..self }
    }
}

/// The conditions of one pair, and the work done for all pairs so far.
pub(super) struct Conditions<P> {
    list: Vec<Condition<P>>,
    work: usize,
}

impl<P> Conditions<P> {
    pub(super) fn add(&mut self, condition: Condition<P>) {
        self.charge(WORK_PER_CONDITION + condition.candidates.len() + condition.path.len() / 16);
        self.list.push(condition);
    }

    pub(super) fn charge(&mut self, work: usize) {
        self.work = self.work.saturating_add(work);
    }

    pub(super) fn work_left(&self) -> usize {
        WORK_MAX.saturating_sub(self.work)
    }

    pub(super) fn is_exhausted(&self) -> bool {
        self.work > WORK_MAX
    }
}

/// Why `root` is not compatible. Schemas that cannot be compared within the limit are incompatible.
pub(super) fn explain<R: Rules>(rules: &R, root: R::Pair) -> Vec<Incompatibility> {
    let conditions = Conditions { list: Vec::new(), work: 0 };
    let mut solver = Solver { rules, conditions, pairs: HashMap::new(), pending: Vec::new() };
    let mut found = Vec::new();
    if solver.explain(root, &mut found).is_err() {
        let problem = "has too many combinations of types to be compared within the limit";
        let path = format!("{}/", R::PATH_PREFIX);
        found.push(Incompatibility::new("COMPARISON_TOO_COMPLEX", &path, "", problem));
    }
    found
}

struct TooComplex;

struct Solver<'a, R: Rules> {
    rules: &'a R,
    conditions: Conditions<R::Pair>,
    pairs: HashMap<R::Pair, Verdict<R::Pair>>,
    /// Conditions that need a candidate to rely on.
    pending: Vec<Obligation<R::Pair>>,
}

enum Verdict<P> {
    /// Compatible so far, with the conditions that rely on it.
    Assumed(Vec<Obligation<P>>),
    Incompatible,
}

/// A condition of `owner`, and the candidates that it has not tried.
struct Obligation<P> {
    owner: P,
    candidates: std::vec::IntoIter<P>,
}

impl<R: Rules> Solver<'_, R> {
    /// Walks the violated conditions depth first. Each pair is explained once, at its first path.
    fn explain(
        &mut self,
        root: R::Pair,
        found: &mut Vec<Incompatibility>,
    ) -> Result<(), TooComplex> {
        let mut path = String::new();
        let mut field = String::new();
        let mut explained = HashSet::new();
        let mut stack = vec![(Condition::requires(root), 0, 0)];
        while let Some((condition, path_len, field_len)) = stack.pop() {
            if found.len() == INCOMPATIBILITIES_MAX || self.any_compatible(&condition.candidates)? {
                continue;
            }
            path.replace_range(path_len.., &condition.path);
            field.replace_range(field_len.., &condition.field);
            if let Some((kind, problem)) = &condition.finding {
                let path = format!("{}/{}", R::PATH_PREFIX, path.get(1..).unwrap_or(""));
                found.push(Incompatibility::new(
                    kind,
                    &path,
                    field.get(1..).unwrap_or(""),
                    problem,
                ));
            }
            if let [pair] = condition.candidates[..]
                && explained.insert(pair)
            {
                let inner = self.expand(pair)?.into_iter().rev();
                stack.extend(inner.map(|condition| (condition, path.len(), field.len())));
            }
        }
        Ok(())
    }

    fn any_compatible(&mut self, candidates: &[R::Pair]) -> Result<bool, TooComplex> {
        for &pair in candidates {
            self.assume(pair)?;
            self.settle()?;
            if matches!(self.pairs[&pair], Verdict::Assumed(_)) {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Afterwards, every assumption that is left is true.
    fn settle(&mut self) -> Result<(), TooComplex> {
        while let Some(mut obligation) = self.pending.pop() {
            if matches!(self.pairs[&obligation.owner], Verdict::Incompatible) {
                continue;
            }
            let Some(candidate) = obligation.candidates.next() else {
                let before = self.pairs.insert(obligation.owner, Verdict::Incompatible);
                if let Some(Verdict::Assumed(dependents)) = before {
                    self.pending.extend(dependents);
                }
                continue;
            };
            self.assume(candidate)?;
            match self.pairs.get_mut(&candidate) {
                Some(Verdict::Assumed(dependents)) => dependents.push(obligation),
                _ => self.pending.push(obligation),
            }
        }
        Ok(())
    }

    /// Gives a pair its first verdict, unless it has one.
    fn assume(&mut self, owner: R::Pair) -> Result<(), TooComplex> {
        if self.pairs.contains_key(&owner) {
            return Ok(());
        }
        let conditions = self.expand(owner)?;
        if conditions.iter().any(|condition| condition.candidates.is_empty()) {
            self.pairs.insert(owner, Verdict::Incompatible);
            return Ok(());
        }
        self.pairs.insert(owner, Verdict::Assumed(Vec::new()));
        let candidates = conditions.into_iter().map(|condition| condition.candidates.into_iter());
        self.pending.extend(candidates.map(|candidates| Obligation { owner, candidates }));
        Ok(())
    }

    fn expand(&mut self, pair: R::Pair) -> Result<Vec<Condition<R::Pair>>, TooComplex> {
        self.conditions.charge(WORK_PER_CONDITION);
        self.rules.conditions(pair, &mut self.conditions);
        if self.conditions.is_exhausted() {
            return Err(TooComplex);
        }
        Ok(std::mem::take(&mut self.conditions.list))
    }
}
