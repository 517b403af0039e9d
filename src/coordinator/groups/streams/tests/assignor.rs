//! The properties of the sticky assignor.

use std::collections::HashSet;

use proptest::prelude::*;

use super::*;
use crate::groups::streams::assignor::{MemberSpec, assign};
use crate::groups::streams::messages::TaskOffset;
use crate::groups::streams::topology::{ConfiguredSubtopology, ConfiguredTopology};

/// Subtopology 0 is stateless, and 1 stateful.
fn topology(tasks: [i32; 2]) -> ConfiguredTopology {
    let subtopologies = ["0", "1"].into_iter().zip(tasks).map(|(id, tasks)| {
        (id.into(), ConfiguredSubtopology { tasks, is_stateful: id == "1", inputs: [].into() })
    });
    ConfiguredTopology { subtopologies: subtopologies.collect(), ..Default::default() }
}

/// Members beyond `previous` are new.
fn run(tasks: [i32; 2], processes: &[String], previous: &[Tasks], standbys: usize) -> Vec<Tasks> {
    let members = processes.iter().enumerate().map(|(index, process_id)| MemberSpec {
        process_id,
        assigned: previous.get(index).unwrap_or(Tasks::NONE),
        offsets: &[],
    });
    assign(&topology(tasks), &Vec::from_iter(members), standbys)
}

fn single_threaded(count: usize) -> Vec<String> {
    (0..count).map(|process| process.to_string()).collect()
}

proptest! {
    #[test]
    fn every_task_has_one_owner_and_its_standbys_in_other_processes(
        tasks in [1..20, 1..20],
        before in prop::collection::vec("[a-d]", 1..8),
        after in prop::collection::vec("[a-d]", 1..8),
        standbys in 0..3_usize,
    ) {
        let assigned = run(tasks, &after, &run(tasks, &before, &[], standbys), standbys);
        let mut copies = HashSet::new();
        for (process, tasks) in after.iter().zip(&assigned) {
            for (role, task, _) in tasks.iter() {
                prop_assert!(copies.insert((process, task)));
                prop_assert!(role == Role::Active || &*task.subtopology == "1");
            }
        }
        let standbys = standbys.min(HashSet::<_>::from_iter(&after).len() - 1);
        for task in (0..tasks[0]).map(|at| task("0", at)).chain((0..tasks[1]).map(|at| task("1", at))) {
            let holders = |role| assigned.iter().filter(|tasks| tasks.contains(role, &task)).count();
            let expected = (1, if &*task.subtopology == "1" { standbys } else { 0 });
            prop_assert_eq!((holders(Role::Active), holders(Role::Standby)), expected);
        }
        let share = ((tasks[0] + tasks[1]) as usize).div_ceil(after.len());
        prop_assert!(assigned.iter().all(|tasks| count(tasks, Role::Active) <= share));
    }

    #[test]
    fn a_new_member_takes_an_even_share_and_no_other_task_moves(
        tasks in [1..30, 1..30],
        members in 1..10_usize,
    ) {
        let before = run(tasks, &single_threaded(members), &[], 0);
        prop_assert_eq!(&run(tasks, &single_threaded(members), &before, 0), &before);
        let after = run(tasks, &single_threaded(members + 1), &before, 0);
        for (before, after) in before.iter().zip(&after) {
            prop_assert!(after.iter().all(|(role, task, _)| before.contains(role, task)));
        }
        let share = (tasks[0] + tasks[1]) as usize / (members + 1);
        prop_assert_eq!(count(&after[members], Role::Active), share);
    }
}

#[test]
fn the_tasks_of_a_lost_member_go_to_their_standbys() {
    let before = run([0, 3], &single_threaded(3), &[], 1);
    let after = run([0, 3], &single_threaded(2), &before, 1);
    for (before, after) in before.iter().zip(&after) {
        for (_, task, _) in after.iter().filter(|(role, ..)| *role == Role::Active) {
            assert!(before.contains(Role::Active, task) || before.contains(Role::Standby, task));
        }
    }
}

#[test]
fn a_task_goes_to_the_member_with_the_most_recent_local_state() {
    let offsets =
        [3, 9, 5].map(|offset| [TaskOffset { subtopology_id: "1".into(), partition: 0, offset }]);
    let members = ["a", "b", "c"].into_iter().zip(&offsets);
    let members = members.map(|(process_id, offsets)| MemberSpec {
        process_id,
        assigned: Tasks::NONE,
        offsets,
    });
    let assigned = assign(&topology([0, 1]), &Vec::from_iter(members), 1);
    assert!(assigned[1].contains(Role::Active, &task("1", 0)));
    assert!(assigned[2].contains(Role::Standby, &task("1", 0)));
}
