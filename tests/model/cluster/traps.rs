//! Traps stop chosen requests at a gate until they are opened. They pause a broker at one step of
//! the protocol, while its other threads and the other brokers go on.

use super::calls::Call;
use super::gates::{Passage, ProcessId};

#[derive(Clone, Copy, Debug)]
pub struct Trap {
    /// `None` stands for all.
    pub sender: Option<ProcessId>,
    pub call: Call,
    pub catch: Catch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Catch {
    /// The first such request and its repetitions, before their effect.
    FirstRequest,
    /// The same, after their effect.
    FirstResponse,
    AllRequests,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gate {
    Request,
    Response,
}

#[derive(Clone, Copy, Debug)]
pub struct TrapId(usize);

#[derive(Default)]
pub struct Traps(Vec<SetTrap>);

struct SetTrap {
    trap: Trap,
    first_caught: Option<Passage>,
    is_open: bool,
}

impl Traps {
    pub fn set(&mut self, trap: Trap) -> TrapId {
        self.0.push(SetTrap { trap, first_caught: None, is_open: false });
        TrapId(self.0.len() - 1)
    }

    /// Returns the oldest trap that stops `passage`.
    pub fn catch(&mut self, passage: Passage, gate: Gate) -> Option<TrapId> {
        let index = self.0.iter().position(|set| set.stops(passage, gate))?;
        self.0[index].first_caught.get_or_insert(passage);
        Some(TrapId(index))
    }

    pub fn has_caught(&self, id: TrapId) -> bool {
        self.0[id.0].first_caught.is_some()
    }

    pub fn is_open(&self, id: TrapId) -> bool {
        self.0[id.0].is_open
    }

    pub fn open(&mut self, id: TrapId) {
        self.0[id.0].is_open = true;
    }

    pub fn open_all(&mut self) {
        self.0.iter_mut().for_each(|set| set.is_open = true);
    }
}

impl SetTrap {
    fn stops(&self, passage: Passage, gate: Gate) -> bool {
        let Trap { sender, call, catch } = self.trap;
        let is_first = self.first_caught.is_none_or(|first| first.target == passage.target);
        let is_wanted = match catch {
            Catch::FirstRequest => gate == Gate::Request && is_first,
            Catch::FirstResponse => gate == Gate::Response && is_first,
            Catch::AllRequests => gate == Gate::Request,
        };
        is_wanted
            && !self.is_open
            && call == passage.call
            && sender.is_none_or(|sender| sender == passage.sender)
    }
}
