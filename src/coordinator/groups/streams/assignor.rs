//! The `sticky` assignor (Kafka's `StickyTaskAssignor`).
//!
//! A task goes to a member that has its state, as long as that member stays within an even share:
//! first to its active owner, then to a standby, then to a member that reports local state for it.
//! The remaining tasks go to the least loaded process. Standby tasks are placed in the same way,
//! and never in a process that already has a copy of the task.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use super::messages::TaskOffset;
use super::tasks::{Role, Task, Tasks};
use super::topology::ConfiguredTopology;

pub(super) const NAME: &str = "sticky";

pub(super) struct MemberSpec<'a> {
    pub(super) process_id: &'a str,
    pub(super) assigned: &'a Tasks,
    /// The tasks for which the member has local state.
    pub(super) offsets: &'a [TaskOffset],
}

/// Returns the tasks of each of `members`.
pub(super) fn assign(
    topology: &ConfiguredTopology,
    members: &[MemberSpec<'_>],
    standbys: usize,
) -> Vec<Tasks> {
    if members.is_empty() {
        return Vec::new();
    }
    let mut slots = slots(topology, members);
    let mut load = Load::new(members);
    let standbys = standbys.min(load.processes.len() - 1);
    load.set_share(slots.len());
    assign_active(&mut slots, &mut load);
    let total = slots.len();
    slots.retain(|slot| slot.is_stateful && standbys > 0);
    load.set_share(total + slots.len() * standbys);
    assign_standbys(&mut slots, &mut load, standbys);
    load.members.into_iter().map(|member| member.tasks).collect()
}

/// A task to assign. Members and processes are indexes into [`Load`].
struct Slot {
    task: Task,
    is_stateful: bool,
    owner: Option<usize>,
    /// The other members with state for the task, the most recent state first.
    replicas: Vec<usize>,
    /// The processes that have been given a copy.
    processes: Vec<usize>,
}

fn slots(topology: &ConfiguredTopology, members: &[MemberSpec<'_>]) -> Vec<Slot> {
    let mut owners = HashMap::new();
    // For each task and member: whether it is a standby, and its offset.
    let mut replicas: HashMap<_, BTreeMap<usize, (bool, i64)>> = HashMap::new();
    for (index, member) in members.iter().enumerate() {
        for (role, task, _) in member.assigned.iter() {
            let key = (&*task.subtopology, task.partition);
            match role {
                Role::Active => drop(owners.insert(key, index)),
                _ => replicas.entry(key).or_default().entry(index).or_default().0 = true,
            }
        }
        for reported in member.offsets {
            let key = (reported.subtopology_id.as_str(), reported.partition);
            replicas.entry(key).or_default().entry(index).or_default().1 = reported.offset;
        }
    }
    let mut slots = Vec::new();
    for (id, subtopology) in &topology.subtopologies {
        for partition in 0..subtopology.tasks {
            let mut ranked =
                Vec::from_iter(replicas.remove(&(&**id, partition)).unwrap_or_default());
            ranked.sort_by_key(|(_, rank)| Reverse(*rank));
            slots.push(Slot {
                task: Task { subtopology: Arc::clone(id), partition },
                is_stateful: subtopology.is_stateful,
                owner: owners.get(&(&**id, partition)).copied(),
                replicas: ranked.into_iter().map(|(member, _)| member).collect(),
                processes: Vec::new(),
            });
        }
    }
    slots
}

fn assign_active(slots: &mut [Slot], load: &mut Load) {
    // In this order, a member that must give up tasks keeps some of every subtopology.
    slots.sort_by_key(|slot| slot.task.partition);
    for slot in slots.iter_mut() {
        if let Some(owner) = slot.owner.filter(|owner| load.is_below_share(*owner)) {
            load.give(owner, Role::Active, slot);
        }
    }
    for slot in slots.iter_mut().filter(|slot| slot.processes.is_empty()) {
        if let Some(replica) =
            slot.replicas.iter().copied().find(|member| load.is_below_share(*member))
        {
            load.give(replica, Role::Active, slot);
        }
    }
    // In this order, each subtopology is spread over the processes.
    slots.sort_by(|a, b| a.task.cmp(&b.task));
    for slot in slots.iter_mut().filter(|slot| slot.processes.is_empty()) {
        load.give_to_least_loaded(Role::Active, slot);
    }
}

/// `standbys` must be less than the number of processes.
fn assign_standbys(slots: &mut [Slot], load: &mut Load, standbys: usize) {
    slots.sort_by_key(|slot| Reverse(slot.task.partition));
    for slot in slots.iter_mut() {
        for member in slot.owner.into_iter().chain(std::mem::take(&mut slot.replicas)) {
            if slot.processes.len() <= standbys
                && load.is_below_share(member)
                && !slot.processes.contains(&load.members[member].process)
            {
                load.give(member, Role::Standby, slot);
            }
        }
    }
    slots.sort_by(|a, b| b.task.cmp(&a.task));
    for slot in slots {
        for _ in slot.processes.len()..=standbys {
            load.give_to_least_loaded(Role::Standby, slot);
        }
    }
}

/// The assignment so far.
#[derive(Default)]
struct Load {
    members: Vec<MemberLoad>,
    processes: Vec<ProcessLoad>,
    /// The processes, ordered by their tasks per member.
    by_load: BTreeSet<(u64, usize)>,
    /// The number of tasks that every member may have.
    share: usize,
    /// The number of members that may still get one task more than that.
    extra: usize,
}

struct MemberLoad {
    process: usize,
    count: usize,
    tasks: Tasks,
}

#[derive(Default)]
struct ProcessLoad {
    count: u64,
    /// Its members, ordered by their number of tasks.
    members: BTreeSet<(usize, usize)>,
}

impl ProcessLoad {
    /// Tasks per member, as a fixed-point number.
    fn load(&self) -> u64 {
        (self.count << 24) / self.members.len() as u64
    }
}

impl Load {
    fn new(members: &[MemberSpec<'_>]) -> Self {
        let mut load = Self::default();
        let mut indexes = HashMap::new();
        for (index, member) in members.iter().enumerate() {
            let process = *indexes.entry(member.process_id).or_insert(load.processes.len());
            if process == load.processes.len() {
                load.processes.push(ProcessLoad::default());
                load.by_load.insert((0, process));
            }
            load.processes[process].members.insert((0, index));
            load.members.push(MemberLoad { process, count: 0, tasks: Tasks::default() });
        }
        load
    }

    fn set_share(&mut self, tasks: usize) {
        self.share = tasks / self.members.len();
        let above = self.members.iter().filter(|member| member.count > self.share).count();
        self.extra = (tasks % self.members.len()).saturating_sub(above);
    }

    fn is_below_share(&self, member: usize) -> bool {
        self.members[member].count < self.share + usize::from(self.extra > 0)
    }

    fn give_to_least_loaded(&mut self, role: Role, slot: &mut Slot) {
        let mut processes = self.by_load.iter().map(|(_, process)| *process);
        let process = processes.find(|process| !slot.processes.contains(process));
        let process = &self.processes[process.expect("a task has fewer copies than processes")];
        let (_, member) = *process.members.first().expect("a process has a member");
        self.give(member, role, slot);
    }

    fn give(&mut self, index: usize, role: Role, slot: &mut Slot) {
        let member = &mut self.members[index];
        let process = &mut self.processes[member.process];
        self.by_load.remove(&(process.load(), member.process));
        process.members.remove(&(member.count, index));
        self.extra = self.extra.saturating_sub(usize::from(member.count == self.share));
        member.count += 1;
        process.count += 1;
        process.members.insert((member.count, index));
        self.by_load.insert((process.load(), member.process));
        member.tasks.insert(role, slot.task.clone(), 0);
        slot.processes.push(member.process);
    }
}
