//! The uniform assignor for members with identical subscriptions (Kafka's
//! `UniformHomogeneousAssignmentBuilder`).
//!
//! Every member gets the minimum quota or one partition more, and keeps its previous partitions up
//! to its quota. The extra partitions go first to members that already exceed the minimum, so no
//! partition moves unnecessarily. Kafka gives them out in arbitrary order.

use super::{AssignmentSpec, Owners, UNASSIGNED, owner_index};

pub(super) fn assign(spec: &AssignmentSpec<'_>) -> Owners {
    let mut owners = Owners::from_previous(spec, |_, _| true);
    if spec.members.is_empty() {
        return owners;
    }
    let mut loads = owners.loads(spec.members.len());
    let quotas = quotas(&loads, owners.0.iter().map(Vec::len).sum());
    release_surplus(&mut owners, &mut loads, &quotas);
    let mut next = unfilled_from(0, &loads, &quotas);
    for owner in owners.0.iter_mut().flatten().filter(|owner| **owner == UNASSIGNED) {
        let Some(member) = next else { break };
        *owner = owner_index(member);
        loads[member] += 1;
        if loads[member] == quotas[member] {
            next = unfilled_from(member + 1, &loads, &quotas);
        }
    }
    owners
}

/// The number of partitions that each member is to receive.
fn quotas(loads: &[usize], partitions: usize) -> Vec<usize> {
    let min_quota = partitions / loads.len();
    let extra = partitions % loads.len();
    let mut quotas = vec![min_quota; loads.len()];
    let has_more = (0..loads.len()).filter(|member| loads[*member] > min_quota);
    let has_less = (0..loads.len()).filter(|member| loads[*member] <= min_quota);
    for member in has_more.chain(has_less).take(extra) {
        quotas[member] += 1;
    }
    quotas
}

/// Unassigns partitions beyond each member's quota, the highest first.
fn release_surplus(owners: &mut Owners, loads: &mut [usize], quotas: &[usize]) {
    for owner in owners.0.iter_mut().rev().flat_map(|topic| topic.iter_mut().rev()) {
        let member = *owner as usize;
        if *owner != UNASSIGNED && loads[member] > quotas[member] {
            loads[member] -= 1;
            *owner = UNASSIGNED;
        }
    }
}

fn unfilled_from(first: usize, loads: &[usize], quotas: &[usize]) -> Option<usize> {
    (first..loads.len()).find(|member| loads[*member] < quotas[*member])
}
