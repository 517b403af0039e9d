//! The range assignor (Kafka's `RangeAssignor`).
//!
//! Members are sorted, static members first by instance id. Each takes an equal, contiguous range
//! of every topic that it subscribes to, and the first members take one extra partition if the
//! count does not divide evenly. Topics with the same partition count and subscribers are therefore
//! co-partitioned, which stream joins rely on. The assignment is sticky only for static members.

use super::{AssignmentSpec, Owners, Subscriptions, owner_index};

pub(super) fn assign(spec: &AssignmentSpec<'_>) -> Owners {
    let mut owners = Owners::none(spec);
    let order = order(spec);
    match &spec.subscriptions {
        Subscriptions::Homogeneous => {
            for topic in &mut owners.0 {
                divide(topic, &order);
            }
        }
        Subscriptions::Heterogeneous(topics_of) => {
            let mut subscribers = vec![Vec::new(); spec.topics.len()];
            for member in order {
                for topic in &topics_of[member] {
                    subscribers[*topic].push(member);
                }
            }
            for (topic, subscribers) in owners.0.iter_mut().zip(&subscribers) {
                divide(topic, subscribers);
            }
        }
    }
    owners
}

fn order(spec: &AssignmentSpec<'_>) -> Vec<usize> {
    let mut order: Vec<usize> = (0..spec.members.len()).collect();
    order.sort_by_key(|member| {
        let instance = spec.members[*member].instance;
        (instance.is_none(), instance, *member)
    });
    order
}

fn divide(partitions: &mut [u32], members: &[usize]) {
    if members.is_empty() {
        return;
    }
    let min_quota = partitions.len() / members.len();
    let extra = partitions.len() % members.len();
    let mut rest = partitions;
    for (index, member) in members.iter().enumerate() {
        let (range, after) = rest.split_at_mut(min_quota + usize::from(index < extra));
        range.fill(owner_index(*member));
        rest = after;
    }
}
