//! Sets of tasks, and their conversion to and from the lists in records and messages.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::records::{AssignedTaskIds, TaskIds, TaskLists};

/// An entry of a [`Tasks`], in a node that is half full.
const ENTRY_BYTES: usize = 2 * size_of::<((Role, Task), i32)>();

/// One partition of one subtopology.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Task {
    pub(crate) subtopology: Arc<str>,
    pub(crate) partition: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Role {
    /// Processes the task's input. At most one member has this role at a time.
    Active,
    /// Keeps a copy of the task's state.
    Standby,
    /// Restores the task's state in order to take it over. No assignor uses this role yet.
    Warmup,
}

impl Role {
    /// In the order of the lists in records and messages.
    pub(crate) const ALL: [Self; 3] = [Self::Active, Self::Standby, Self::Warmup];
}

/// Tasks in their roles. An active task of a current assignment has the epoch in which it was
/// assigned; every other task has 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Tasks(BTreeMap<(Role, Task), i32>);

impl Tasks {
    pub(crate) const NONE: &Self = &Self(BTreeMap::new());

    /// `lists` is in the order of [`Role::ALL`].
    pub(crate) fn from_lists(lists: [&[TaskIds]; 3]) -> Self {
        let mut all = Self::default();
        for (role, list) in Role::ALL.into_iter().zip(lists) {
            for TaskIds { subtopology_id, partitions } in list {
                all.0.extend(tasks_of(subtopology_id, partitions).map(|task| ((role, task), 0)));
            }
        }
        all
    }

    /// An active task without a recorded epoch counts as assigned in `member_epoch`.
    pub(crate) fn from_assigned(lists: [&[AssignedTaskIds]; 3], member_epoch: i32) -> Self {
        let mut all = Self::default();
        for (role, list) in Role::ALL.into_iter().zip(lists) {
            for AssignedTaskIds { subtopology_id, partitions, epochs } in list {
                let epochs = epochs.as_ref().filter(|epochs| epochs.len() == partitions.len());
                for (index, task) in tasks_of(subtopology_id, partitions).enumerate() {
                    all.insert(role, task, epochs.map_or(member_epoch, |epochs| epochs[index]));
                }
            }
        }
        all
    }

    pub(crate) fn insert(&mut self, role: Role, task: Task, epoch: i32) {
        self.0.insert((role, task), if role == Role::Active { epoch } else { 0 });
    }

    pub(crate) fn remove(&mut self, role: Role, task: &Task) {
        self.0.remove(&(role, task.clone()));
    }

    pub(crate) fn contains(&self, role: Role, task: &Task) -> bool {
        self.0.contains_key(&(role, task.clone()))
    }

    /// The epoch in which an active task was assigned.
    pub(crate) fn active_since(&self, task: &Task) -> Option<i32> {
        self.0.get(&(Role::Active, task.clone())).copied()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ordered by role, subtopology and partition.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (Role, &Task, i32)> {
        self.0.iter().map(|((role, task), epoch)| (*role, task, *epoch))
    }

    pub(crate) fn without_epochs(&self) -> impl Iterator<Item = (Role, &Task)> {
        self.0.keys().map(|(role, task)| (*role, task))
    }

    pub(crate) fn to_lists(&self) -> TaskLists {
        let [active, standby, warmup] =
            self.to_assigned().map(|list| list.into_iter().map(without_epochs).collect());
        TaskLists { active, standby, warmup }
    }

    /// One list for each of [`Role::ALL`].
    pub(crate) fn to_assigned(&self) -> [Vec<AssignedTaskIds>; 3] {
        let mut lists: [Vec<AssignedTaskIds>; 3] = Default::default();
        for (role, task, epoch) in self.iter() {
            let list = &mut lists[role as usize];
            if list.last().is_none_or(|last| last.subtopology_id != *task.subtopology) {
                list.push(AssignedTaskIds {
                    subtopology_id: task.subtopology.to_string(),
                    partitions: Vec::new(),
                    epochs: (role == Role::Active).then(Vec::new),
                });
            }
            let last = list.last_mut().expect("pushed above");
            last.partitions.push(task.partition);
            last.epochs.iter_mut().for_each(|epochs| epochs.push(epoch));
        }
        lists
    }

    /// The estimated memory, with `extra` bytes for each task.
    pub(crate) fn bytes(&self, extra: usize) -> usize {
        self.iter().map(|(_, task, _)| ENTRY_BYTES + extra + task.subtopology.len()).sum()
    }
}

fn without_epochs(assigned: AssignedTaskIds) -> TaskIds {
    TaskIds { subtopology_id: assigned.subtopology_id, partitions: assigned.partitions }
}

fn tasks_of(subtopology: &str, partitions: &[i32]) -> impl Iterator<Item = Task> {
    let subtopology = Arc::<str>::from(subtopology);
    partitions.iter().map(move |&partition| Task { subtopology: subtopology.clone(), partition })
}
