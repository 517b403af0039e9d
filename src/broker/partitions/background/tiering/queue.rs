//! The tasks of the tiering threads. A task is queued at most once, and runs on one thread at a
//! time, so the queue is bounded by the number of partitions.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use highwater_types::{PartitionIndex, TopicId};
use parking_lot::{Condvar, Mutex};

use crate::partition::Partition;

#[derive(Clone, Debug)]
pub enum Task {
    Partition(Arc<Partition>),
    /// Opens the logs of tiered topics.
    OpenLogs,
    /// Deletes the objects of deleted topics.
    Sweep,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Key {
    Partition(TopicId, PartitionIndex),
    OpenLogs,
    Sweep,
}

impl Task {
    fn key(&self) -> Key {
        match self {
            Self::Partition(partition) => Key::Partition(partition.topic().id, partition.index()),
            Self::OpenLogs => Key::OpenLogs,
            Self::Sweep => Key::Sweep,
        }
    }
}

#[derive(Debug, Default)]
pub struct TaskQueue {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Debug, Default)]
struct State {
    waiting: VecDeque<Task>,
    phases: HashMap<Key, Phase>,
    is_closed: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Waiting,
    Running,
    /// It was added again while it was running.
    RunningAndDue,
}

/// A task that a thread has taken. Dropping it ends the run.
#[derive(Debug)]
pub(super) struct Running<'a> {
    queue: &'a TaskQueue,
    pub(super) task: Task,
}

impl TaskQueue {
    pub fn add(&self, task: Task) {
        let mut state = self.state.lock();
        match state.phases.get_mut(&task.key()) {
            Some(Phase::Waiting) => {}
            Some(running) => *running = Phase::RunningAndDue,
            None => self.push(&mut state, task),
        }
    }

    /// Waits for a task. Returns `None` once the queue is closed.
    pub(super) fn take(&self) -> Option<Running<'_>> {
        let mut state = self.state.lock();
        self.changed.wait_while(&mut state, |state| state.waiting.is_empty() && !state.is_closed);
        let task = state.waiting.pop_front()?;
        state.phases.insert(task.key(), Phase::Running);
        Some(Running { queue: self, task })
    }

    pub(super) fn wait_until_idle(&self) {
        self.changed.wait_while(&mut self.state.lock(), is_busy);
    }

    /// Returns false after `timeout`.
    pub fn wait_until_idle_for(&self, timeout: Duration) -> bool {
        !self.changed.wait_while_for(&mut self.state.lock(), is_busy, timeout).timed_out()
    }

    pub(super) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        state.waiting.clear();
        self.changed.notify_all();
    }

    pub(super) fn is_closed(&self) -> bool {
        self.state.lock().is_closed
    }

    fn push(&self, state: &mut State, task: Task) {
        if !state.is_closed {
            state.phases.insert(task.key(), Phase::Waiting);
            state.waiting.push_back(task);
            self.changed.notify_all();
        }
    }
}

fn is_busy(state: &mut State) -> bool {
    !state.phases.is_empty() && !state.is_closed
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        let mut state = self.queue.state.lock();
        if state.phases.remove(&self.task.key()) == Some(Phase::RunningAndDue) {
            self.queue.push(&mut state, self.task.clone());
        } else if state.phases.is_empty() {
            self.queue.changed.notify_all();
        }
    }
}
