//! Compiles a pattern to a program, and runs that by backtracking, as Java's and JavaScript's
//! engines do.
//!
//! A repetition is a counter, so the size of a program does not depend on its bounds. Every step is
//! counted, and the choices that remain are on a bounded stack on the heap. Only nested
//! look-arounds recurse.

use regex_syntax::hir::{Class, ClassUnicode, Hir, HirKind, Look, Repetition};

use super::pattern::Undecided;

/// The stack takes at most 2 MiB.
const FRAMES_MAX: usize = 1 << 16;

/// The value of a register that has none.
const UNSET: usize = usize::MAX;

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

    /// Whether the pattern matches anywhere in `text`.
    pub(super) fn matches(&self, text: &str, work_left: &mut usize) -> Result<bool, Undecided> {
        let registers = vec![UNSET; self.registers];
        let mut matcher =
            Matcher { steps: &self.steps, text, registers, stack: Vec::new(), work_left };
        matcher.charge(self.registers)?;
        matcher.matches_from_any(0, 0..=text.len(), None)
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

/// A step of the program, and a position in the text, which is between two characters.
#[derive(Clone, Copy)]
struct Thread {
    step: usize,
    at: usize,
}

#[derive(Clone, Copy)]
enum Frame {
    /// A choice: `thread`, and then the same step at each earlier position down to `at_min`.
    Resume {
        thread: Thread,
        at_min: usize,
    },
    Restore {
        register: usize,
        value: usize,
    },
}

struct Matcher<'a> {
    steps: &'a [Step],
    text: &'a str,
    registers: Vec<usize>,
    stack: Vec<Frame>,
    work_left: &'a mut usize,
}

impl Matcher<'_> {
    fn matches_from_any(
        &mut self,
        step: usize,
        starts: impl Iterator<Item = usize>,
        end: Option<usize>,
    ) -> Result<bool, Undecided> {
        for at in starts {
            if self.text.is_char_boundary(at) && self.run(Thread { step, at }, end)?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Returns where the first match ends, which must be `end` if that is given.
    fn run(&mut self, start: Thread, end: Option<usize>) -> Result<Option<usize>, Undecided> {
        let base = self.stack.len();
        let mut next = Some(start);
        while let Some(thread) = next {
            self.charge(1)?;
            let is_at_end = end.is_none_or(|end| end == thread.at);
            if is_at_end && matches!(self.steps[thread.step], Step::Accept) {
                self.charge(self.stack.len() - base)?;
                // The other choices are given up, but a later failure must still undo the captures.
                let is_choice = |frame: &mut Frame| matches!(frame, Frame::Resume { .. });
                self.stack.extract_if(base.., is_choice).for_each(drop);
                return Ok(Some(thread.at));
            }
            next = self.advance(thread)?.or_else(|| self.backtrack(base));
        }
        Ok(None)
    }

    /// Returns `None` if the step fails.
    fn advance(&mut self, thread: Thread) -> Result<Option<Thread>, Undecided> {
        let Thread { step, at } = thread;
        let next = Thread { step: step + 1, at };
        let text = self.text;
        match self.steps[step] {
            Step::Literal(ref bytes) => return self.literal(next, bytes),
            Step::Run { ref class, min, max } => return self.characters(next, class, min, max),
            Step::Look(holds) => {
                let is_met = holds(text[..at].chars().next_back(), text[at..].chars().next());
                return Ok(is_met.then_some(next));
            }
            Step::Fork(step) => self.push_choice(Thread { step, at })?,
            Step::Jump(step) => return Ok(Some(Thread { step, at })),
            Step::Save(register) => self.set(register, at)?,
            Step::Backreference(register) => {
                let captured = text.get(self.registers[register]..self.registers[register + 1]);
                return captured.map_or(Ok(None), |text| self.literal(next, text.as_bytes()));
            }
            Step::Reset(counter) => self.set(counter, 0)?,
            Step::Loop { counter, min, .. } if self.registers[counter] < min => {}
            Step::Loop { counter, max, is_greedy, exit, .. } => {
                let exit = Thread { step: exit, at };
                let count = self.registers[counter];
                // Iterations that match nothing would never end.
                if count == max || (count > 0 && self.registers[counter + 1] == at) {
                    return Ok(Some(exit));
                }
                self.push_choice(if is_greedy { exit } else { next })?;
                return Ok(Some(if is_greedy { next } else { exit }));
            }
            Step::Iterate(counter) => {
                self.set(counter, self.registers[counter] + 1)?;
                self.set(counter + 1, at)?;
            }
            Step::Scope { scope, len_max, exit } => {
                return Ok(self.scope(next, scope, len_max)?.map(|at| Thread { step: exit, at }));
            }
            Step::Accept => return Ok(None),
        }
        Ok(Some(next))
    }

    /// Returns the position at which the pattern continues.
    fn scope(
        &mut self,
        inner: Thread,
        scope: Scope,
        len_max: usize,
    ) -> Result<Option<usize>, Undecided> {
        let Thread { step, at } = inner;
        let is_found = match scope {
            Scope::Atomic => return self.run(inner, None),
            Scope::Ahead | Scope::NotAhead => self.run(inner, None)?.is_some(),
            Scope::Behind | Scope::NotBehind => {
                self.matches_from_any(step, (at.saturating_sub(len_max)..=at).rev(), Some(at))?
            }
        };
        Ok((is_found == matches!(scope, Scope::Ahead | Scope::Behind)).then_some(at))
    }

    fn literal(&mut self, next: Thread, bytes: &[u8]) -> Result<Option<Thread>, Undecided> {
        self.charge(bytes.len() / 16)?;
        let is_met = self.text.as_bytes()[next.at..].starts_with(bytes);
        Ok(is_met.then_some(Thread { at: next.at + bytes.len(), ..next }))
    }

    fn characters(
        &mut self,
        mut next: Thread,
        class: &ClassUnicode,
        min: usize,
        max: usize,
    ) -> Result<Option<Thread>, Undecided> {
        let ranges = class.ranges();
        let is_member = |character: &char| {
            let index = ranges.partition_point(|range| range.end() < *character);
            ranges.get(index).is_some_and(|range| range.start() <= *character)
        };
        let mut at_min = next.at;
        let mut count = 0;
        for character in self.text[next.at..].chars().take(max).take_while(is_member) {
            count += 1;
            next.at += character.len_utf8();
            if count == min {
                at_min = next.at;
            }
        }
        self.charge(count)?;
        if count > min {
            self.push(self.shorter(next, at_min))?;
        }
        Ok((count >= min).then_some(next))
    }

    /// The choice of giving back one more character.
    fn shorter(&self, thread: Thread, at_min: usize) -> Frame {
        let at = self.text.floor_char_boundary(thread.at - 1);
        Frame::Resume { thread: Thread { at, ..thread }, at_min }
    }

    /// Returns the latest choice above `base`, with the registers as they were then.
    fn backtrack(&mut self, base: usize) -> Option<Thread> {
        while self.stack.len() > base {
            match self.stack.pop()? {
                Frame::Restore { register, value } => self.registers[register] = value,
                Frame::Resume { thread, at_min } => {
                    if thread.at > at_min {
                        self.stack.push(self.shorter(thread, at_min));
                    }
                    return Some(thread);
                }
            }
        }
        None
    }

    fn set(&mut self, register: usize, value: usize) -> Result<(), Undecided> {
        let value = std::mem::replace(&mut self.registers[register], value);
        self.push(Frame::Restore { register, value })
    }

    fn push_choice(&mut self, thread: Thread) -> Result<(), Undecided> {
        self.push(Frame::Resume { thread, at_min: thread.at })
    }

    fn push(&mut self, frame: Frame) -> Result<(), Undecided> {
        if self.stack.len() == FRAMES_MAX {
            return Err(Undecided::TooCostly);
        }
        self.stack.push(frame);
        Ok(())
    }

    fn charge(&mut self, work: usize) -> Result<(), Undecided> {
        *self.work_left = self.work_left.checked_sub(work).ok_or(Undecided::TooCostly)?;
        Ok(())
    }
}
