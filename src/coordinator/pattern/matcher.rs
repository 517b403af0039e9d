//! Runs a program against many names. Each reachable set of instructions becomes a DFA state with
//! cached transitions, so a character usually costs one table lookup.

use std::collections::HashMap;
use std::rc::Rc;

use super::class::Folded;
use super::program::{Assertion, Instruction, Program};

/// Instructions that matching one pattern against all names may visit: about half a second of CPU.
const STEPS_PER_PATTERN: usize = 50_000_000;

/// The patterns of a group share the budget of at most this many patterns.
const PATTERNS_WITH_BUDGET_MAX: usize = 4;

/// The fixed cost in steps of a new transition, and of one byte of a pattern.
const OVERHEAD_STEPS: usize = 50;

/// The DFA is discarded and rebuilt when it exceeds this size.
const CACHE_BYTES_MAX: usize = 2 << 20;

/// Transitions on characters below this value use a table.
const ASCII: usize = 128;

/// The remaining work allowed for matching.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WorkBudget {
    steps: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("matching it against all names takes more than {STEPS_PER_PATTERN} steps")]
pub struct WorkBudgetExceeded;

impl WorkBudget {
    pub(super) const UNLIMITED: Self = Self::of_steps(usize::MAX);

    pub(super) const fn of_steps(steps: usize) -> Self {
        Self { steps }
    }

    pub(crate) fn for_patterns(count: usize) -> Self {
        Self { steps: count.min(PATTERNS_WITH_BUDGET_MAX) * STEPS_PER_PATTERN }
    }

    pub(super) fn spend_on_compiling(&mut self, pattern: &str) -> Result<(), WorkBudgetExceeded> {
        self.spend(pattern.len().min(1 << 16) * OVERHEAD_STEPS)
    }

    fn spend(&mut self, steps: usize) -> Result<(), WorkBudgetExceeded> {
        self.steps = self.steps.saturating_sub(steps);
        if self.steps > 0 { Ok(()) } else { Err(WorkBudgetExceeded) }
    }
}

/// The class of the character on one side of a position, which assertions test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Side {
    Edge,
    Newline,
    Word,
    Other,
}

/// The instructions to continue at, sorted, and the character before them.
type StateKey = (Rc<[u32]>, Side);

struct State {
    key: StateKey,
    /// The index of the next state plus one; zero if not computed yet.
    ascii: [u16; ASCII],
    accepts: Option<bool>,
}

pub struct Matcher<'a> {
    program: &'a Program,
    budget: WorkBudget,
    /// The start state is the first.
    states: Vec<State>,
    indices: HashMap<StateKey, usize>,
    non_ascii: HashMap<(usize, char), usize>,
    cache_bytes: usize,
    /// For each instruction, the last traversal that visited it.
    visited: Vec<u64>,
    traversal: u64,
}

impl<'a> Matcher<'a> {
    pub(super) fn new(program: &'a Program, budget: WorkBudget) -> Self {
        let mut matcher = Self {
            program,
            budget,
            states: Vec::new(),
            indices: HashMap::new(),
            non_ascii: HashMap::new(),
            cache_bytes: 0,
            visited: vec![0; program.code.len() + 1],
            traversal: 0,
        };
        matcher.reset();
        matcher
    }

    pub(super) fn remaining_budget(&self) -> WorkBudget {
        self.budget
    }

    pub fn is_match(&mut self, name: &str) -> Result<bool, WorkBudgetExceeded> {
        let mut state = 0;
        for character in name.chars() {
            let cached = match self.states[state].ascii.get(character as usize) {
                Some(next) => usize::from(*next).checked_sub(1),
                None => self.non_ascii.get(&(state, character)).copied(),
            };
            state = cached.map_or_else(|| self.add_transition(state, character), Ok)?;
            if self.states[state].key.0.is_empty() {
                return Ok(false);
            }
        }
        if let Some(accepts) = self.states[state].accepts {
            return Ok(accepts);
        }
        let accepts = self.reachable(state, Side::Edge)?.contains(&self.program.code.len());
        self.states[state].accepts = Some(accepts);
        Ok(accepts)
    }

    fn add_transition(
        &mut self,
        mut from: usize,
        character: char,
    ) -> Result<usize, WorkBudgetExceeded> {
        if self.cache_bytes > CACHE_BYTES_MAX {
            let key = self.states[from].key.clone();
            self.reset();
            from = self.intern(key);
        }
        let side = Side::of(character);
        let folded = Folded::of(character);
        let mut next = Vec::new();
        for at in self.reachable(from, side)? {
            if self.consumes(at, &folded)? {
                next.push(at as u32 + 1);
            }
        }
        next.sort_unstable();
        let to = self.intern((next.into(), side));
        if let Some(cached) = self.states[from].ascii.get_mut(character as usize) {
            *cached = u16::try_from(to + 1).expect("the size of the cache limits its states");
        } else {
            self.cache_bytes += 2 * size_of::<((usize, char), usize)>();
            self.non_ascii.insert((from, character), to);
        }
        Ok(to)
    }

    fn consumes(&mut self, at: usize, folded: &Folded) -> Result<bool, WorkBudgetExceeded> {
        Ok(match self.program.code.get(at) {
            Some(&Instruction::Literal { character, ignores_case }) => {
                folded.variants(ignores_case).contains(&character)
            }
            Some(&Instruction::Class(index)) => {
                let class = &self.program.classes[index as usize];
                self.budget.spend(class.parts.len())?;
                class.contains(folded)
            }
            _ => false,
        })
    }

    /// The epsilon closure of a state: the consuming instructions, and the end of the code, that it
    /// reaches without input.
    fn reachable(&mut self, state: usize, after: Side) -> Result<Vec<usize>, WorkBudgetExceeded> {
        let (starts, before) = &self.states[state].key;
        let mut pending: Vec<usize> = starts.iter().map(|at| *at as usize).collect();
        let mut found = Vec::new();
        let mut steps = OVERHEAD_STEPS;
        self.traversal += 1;
        while let Some(at) = pending.pop() {
            steps += 1;
            if std::mem::replace(&mut self.visited[at], self.traversal) == self.traversal {
                continue;
            }
            let target = |distance: i32| at.wrapping_add_signed(distance as isize);
            match self.program.code.get(at) {
                Some(&Instruction::Fork(distance)) => pending.extend([at + 1, target(distance)]),
                Some(&Instruction::Jump(distance)) => pending.push(target(distance)),
                Some(&Instruction::Assert(assertion)) => {
                    pending.extend(holds(assertion, *before, after).then_some(at + 1));
                }
                Some(Instruction::Literal { .. } | Instruction::Class(_)) | None => found.push(at),
            }
        }
        self.budget.spend(steps).map(|()| found)
    }

    fn intern(&mut self, key: StateKey) -> usize {
        *self.indices.entry(key).or_insert_with_key(|key| {
            self.cache_bytes += 2 * size_of::<State>() + size_of_val(&*key.0);
            self.states.push(State { key: key.clone(), ascii: [0; ASCII], accepts: None });
            self.states.len() - 1
        })
    }

    fn reset(&mut self) {
        self.states.clear();
        self.indices.clear();
        self.non_ascii.clear();
        self.cache_bytes = 0;
        self.intern((Rc::from([0]), Side::Edge));
    }
}

impl Side {
    fn of(character: char) -> Self {
        match character {
            '\n' => Self::Newline,
            '0'..='9' | 'A'..='Z' | '_' | 'a'..='z' => Self::Word,
            _ => Self::Other,
        }
    }
}

fn holds(assertion: Assertion, before: Side, after: Side) -> bool {
    match assertion {
        Assertion::TextStart => before == Side::Edge,
        Assertion::TextEnd => after == Side::Edge,
        Assertion::LineStart => matches!(before, Side::Edge | Side::Newline),
        Assertion::LineEnd => matches!(after, Side::Edge | Side::Newline),
        Assertion::WordBoundary => (before == Side::Word) != (after == Side::Word),
        Assertion::NoWordBoundary => (before == Side::Word) == (after == Side::Word),
    }
}
