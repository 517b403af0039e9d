//! Compiles a pattern for `backtrack`. A repetition is a counter, so the size of a program does not
//! depend on its bounds.

use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look, Repetition};

pub(super) struct Program {
    pub(super) steps: Vec<Step>,
    /// Two for each group, by its number, and then two for each repetition.
    pub(super) registers: usize,
}

/// What a capturing group of a translated pattern stands for. Numbers start at 1.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Group {
    Capture(usize),
    Backreference(usize),
    Scope(Scope),
}

/// A part of a pattern into which a later failure does not backtrack.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scope {
    Ahead,
    NotAhead,
    Behind,
    NotBehind,
    Atomic,
}

/// Tests the characters before and after a position.
type Assertion = fn(Option<char>, Option<char>) -> bool;

/// A step continues with the next one, unless it names another.
pub(super) enum Step {
    Literal(Box<[u8]>),
    /// As many characters of the class as possible.
    Run {
        class: ClassUnicode,
        min: usize,
        max: usize,
    },
    Look(Assertion),
    /// Continues at this step if the next ones fail.
    Fork(usize),
    Jump(usize),
    /// Stores the position in this register.
    Save(usize),
    /// The text between the positions in this register and the next.
    Backreference(usize),
    /// Sets this register, the counter of a repetition, to zero.
    Reset(usize),
    /// Chooses between another iteration and `exit`.
    Loop {
        counter: usize,
        min: usize,
        max: usize,
        is_greedy: bool,
        exit: usize,
    },
    /// Counts an iteration, and stores its position in the register after the counter.
    Iterate(usize),
    /// The steps before `exit` are a program of their own, which matches at most `len_max` bytes.
    Scope {
        scope: Scope,
        len_max: usize,
        exit: usize,
    },
    Accept,
}

impl Program {
    /// Returns `None` for the rare assertions that only the regex crate has.
    pub(super) fn compile(pattern: &Hir, groups: &[Group]) -> Option<Self> {
        let mut program = Self { steps: Vec::new(), registers: 2 * (groups.len() + 1) };
        program.add(pattern, groups)?;
        program.steps.push(Step::Accept);
        Some(program)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let contents = self.steps.iter().map(|step| match step {
            Step::Literal(bytes) => bytes.len(),
            Step::Run { class, .. } => size_of_val(class.ranges()),
            _ => 0,
        });
        self.steps.capacity() * size_of::<Step>() + contents.sum::<usize>()
    }

    /// The parser has limited the depth of `pattern`.
    fn add(&mut self, pattern: &Hir, groups: &[Group]) -> Option<()> {
        match pattern.kind() {
            HirKind::Empty => {}
            HirKind::Literal(literal) => self.steps.push(Step::Literal(literal.0.clone())),
            HirKind::Class(class) => self.steps.push(run(class, 1, 1)?),
            HirKind::Look(look) => self.steps.push(Step::Look(assertion(*look)?)),
            HirKind::Repetition(repetition) => self.add_repetition(repetition, groups)?,
            HirKind::Capture(capture) => {
                let group = groups.get(usize::try_from(capture.index).ok()? - 1)?;
                self.add_group(*group, &capture.sub, groups)?;
            }
            HirKind::Concat(parts) => parts.iter().try_for_each(|part| self.add(part, groups))?,
            HirKind::Alternation(branches) => self.add_alternation(branches, groups)?,
        }
        Some(())
    }

    fn add_repetition(&mut self, repetition: &Repetition, groups: &[Group]) -> Option<()> {
        let min = repetition.min as usize;
        let max = repetition.max.map_or(usize::MAX, |max| max as usize);
        let is_greedy = repetition.greedy;
        if let (HirKind::Class(class), true) = (repetition.sub.kind(), is_greedy) {
            self.steps.push(run(class, min, max)?);
            return Some(());
        }
        let counter = self.registers;
        self.registers += 2;
        self.steps.push(Step::Reset(counter));
        let start = self.reserve();
        self.steps.push(Step::Iterate(counter));
        self.add(&repetition.sub, groups)?;
        self.steps.push(Step::Jump(start));
        self.steps[start] = Step::Loop { counter, min, max, is_greedy, exit: self.steps.len() };
        Some(())
    }

    fn add_group(&mut self, group: Group, inner: &Hir, groups: &[Group]) -> Option<()> {
        match group {
            Group::Capture(number) if groups.contains(&Group::Backreference(number)) => {
                self.steps.push(Step::Save(2 * number));
                self.add(inner, groups)?;
                self.steps.push(Step::Save(2 * number + 1));
            }
            Group::Capture(_) => self.add(inner, groups)?,
            Group::Backreference(number) => self.steps.push(Step::Backreference(2 * number)),
            Group::Scope(scope) => {
                let start = self.reserve();
                self.add(inner, groups)?;
                self.steps.push(Step::Accept);
                let len_max = inner.properties().maximum_len().unwrap_or(usize::MAX);
                self.steps[start] = Step::Scope { scope, len_max, exit: self.steps.len() };
            }
        }
        Some(())
    }

    fn add_alternation(&mut self, branches: &[Hir], groups: &[Group]) -> Option<()> {
        let (last, others) = branches.split_last()?;
        let mut jumps = Vec::new();
        for branch in others {
            let fork = self.reserve();
            self.add(branch, groups)?;
            jumps.push(self.reserve());
            self.steps[fork] = Step::Fork(self.steps.len());
        }
        self.add(last, groups)?;
        let end = self.steps.len();
        jumps.into_iter().for_each(|jump| self.steps[jump] = Step::Jump(end));
        Some(())
    }

    /// Adds a step that is replaced once its target is known.
    fn reserve(&mut self) -> usize {
        self.steps.push(Step::Accept);
        self.steps.len() - 1
    }
}

fn run(class: &Class, min: usize, max: usize) -> Option<Step> {
    let class = match class {
        Class::Unicode(class) => class.clone(),
        Class::Bytes(class) => class.to_unicode_class()?,
    };
    Some(Step::Run { class, min, max })
}

fn assertion(look: Look) -> Option<Assertion> {
    fn is_word(character: Option<char>) -> bool {
        character.is_some_and(regex_syntax::is_word_character)
    }
    Some(match look {
        Look::Start => |before, _| before.is_none(),
        Look::End => |_, after| after.is_none(),
        Look::StartLF => |before, _| matches!(before, None | Some('\n')),
        Look::EndLF => |_, after| matches!(after, None | Some('\n')),
        Look::WordUnicode => |before, after| is_word(before) != is_word(after),
        Look::WordUnicodeNegate => |before, after| is_word(before) == is_word(after),
        _ => return None,
    })
}
