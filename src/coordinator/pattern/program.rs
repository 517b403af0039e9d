//! The compiled form of a pattern, and its construction in one pass without recursion.
//!
//! Jumps are relative, so that the code of a sub-expression can be moved and repeated as it is.
//! Only whole names are matched, so greediness and capture groups have no effect and no code.

use super::class::Class;
use super::parser::SyntaxError;

/// The most instructions in a program, after counted repetitions are expanded.
const INSTRUCTIONS_MAX: usize = 65_536;

/// The most instructions that may be copied or moved while building a program.
const COPIES_MAX: usize = 8 << 20;

/// A name matches if the end of the code is reached at the end of the name.
#[derive(Debug)]
pub(super) struct Program {
    pub(super) code: Vec<Instruction>,
    pub(super) classes: Vec<Class>,
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Instruction {
    /// Consumes this code point.
    Literal { character: u32, ignores_case: bool },
    /// Consumes a character of the class with this index.
    Class(u32),
    /// Continues only if this holds at the current position.
    Assert(Assertion),
    /// Continues both at the next instruction and at this distance.
    Fork(i32),
    /// Continues at this distance.
    Jump(i32),
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Assertion {
    TextStart,
    TextEnd,
    LineStart,
    LineEnd,
    WordBoundary,
    NoWordBoundary,
}

/// Builds a program from the tokens of a pattern, in their order.
#[derive(Debug, Default)]
pub(super) struct Builder {
    code: Vec<Instruction>,
    classes: Vec<Class>,
    group: Group,
    outer_groups: Vec<Group>,
    /// The start of the expression that a repetition operator would apply to.
    operand_start: Option<usize>,
    copies: usize,
}

#[derive(Debug, Default)]
struct Group {
    start: usize,
    alternative_start: usize,
    /// The jumps at the ends of earlier alternatives; they get their target when the group closes.
    exits: Vec<usize>,
}

impl Builder {
    pub(super) fn push(&mut self, instruction: Instruction) {
        self.operand_start = Some(self.code.len());
        self.code.push(instruction);
    }

    pub(super) fn push_class(&mut self, class: Class) {
        self.push(Instruction::Class(self.classes.len() as u32));
        self.classes.push(class);
    }

    pub(super) fn open_group(&mut self) {
        let start = self.code.len();
        let inner = Group { start, alternative_start: start, exits: Vec::new() };
        self.outer_groups.push(std::mem::replace(&mut self.group, inner));
        self.operand_start = None;
    }

    pub(super) fn next_alternative(&mut self) -> Result<(), SyntaxError> {
        let start = self.group.alternative_start;
        let len = self.code.len() - start;
        self.charge(len, 2)?;
        self.code.insert(start, Instruction::Fork(distance(len + 2)));
        self.group.exits.push(self.code.len());
        self.code.push(Instruction::Jump(0));
        self.group.alternative_start = self.code.len();
        self.operand_start = None;
        Ok(())
    }

    pub(super) fn close_group(&mut self) -> Result<(), SyntaxError> {
        let outer = self.outer_groups.pop().ok_or(SyntaxError::UnbalancedParenthesis)?;
        self.resolve_exits();
        self.operand_start = Some(std::mem::replace(&mut self.group, outer).start);
        Ok(())
    }

    /// Repeats the last operand at least `min` times and at most `max` times, or without limit.
    pub(super) fn repeat(&mut self, min: usize, max: Option<usize>) -> Result<(), SyntaxError> {
        let start = self.operand_start.ok_or(SyntaxError::MissingRepetitionOperand)?;
        let operand = self.code.split_off(start);
        let len = operand.len();
        let total = match max {
            Some(max) => min * len + (max - min) * (len + 1),
            None => min.max(1) * len + 2,
        };
        self.charge(len + total + min, total)?;
        (0..min).for_each(|_| self.code.extend_from_slice(&operand));
        match max {
            Some(max) => {
                for left in (1..=max - min).rev() {
                    self.code.push(Instruction::Fork(distance(left * (len + 1))));
                    self.code.extend_from_slice(&operand);
                }
            }
            None if min > 0 => self.code.push(Instruction::Fork(-distance(len))),
            None => {
                self.code.push(Instruction::Fork(distance(len + 2)));
                self.code.extend_from_slice(&operand);
                self.code.push(Instruction::Jump(-distance(len + 1)));
            }
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> Result<Program, SyntaxError> {
        if !self.outer_groups.is_empty() {
            return Err(SyntaxError::UnbalancedParenthesis);
        }
        self.charge(0, 0)?;
        self.resolve_exits();
        Ok(Program { code: self.code, classes: self.classes })
    }

    fn resolve_exits(&mut self) {
        for &exit in &self.group.exits {
            self.code[exit] = Instruction::Jump(distance(self.code.len() - exit));
        }
    }

    fn charge(&mut self, copied: usize, added: usize) -> Result<(), SyntaxError> {
        self.copies += copied;
        if self.copies > COPIES_MAX || self.code.len() + added > INSTRUCTIONS_MAX {
            return Err(SyntaxError::TooLarge(INSTRUCTIONS_MAX));
        }
        Ok(())
    }
}

fn distance(instructions: usize) -> i32 {
    i32::try_from(instructions).expect("the size of a program is limited")
}
