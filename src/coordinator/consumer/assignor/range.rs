//! The range assignor (Kafka's `RangeAssignor`).
//!
//! Members are sorted, static members first by instance id. Each takes an equal, contiguous range
//! of every topic that it subscribes to, and the first members take one extra partition if the
//! count does not divide evenly. Topics with the same partition count and subscribers are therefore
//! co-partitioned, which stream joins rely on. The assignment is sticky only for static members.

use super::{Owners, Problem, Subscriptions, number};

pub(super) fn assign(problem: &Problem<'_>) -> Owners {
    let mut owners = Owners::none(problem);
    let order = order(problem);
    match &problem.subscriptions {
        Subscriptions::Same => {
            for topic in &mut owners.0 {
                divide(topic, &order);
            }
        }
        Subscriptions::Each(topics_of) => {
            let mut subscribers = vec![Vec::new(); problem.topics.len()];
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

/// The order in which members receive their ranges.
fn order(problem: &Problem<'_>) -> Vec<usize> {
    let mut order: Vec<usize> = (0..problem.members.len()).collect();
    order.sort_by_key(|member| {
        let instance = problem.members[*member].instance;
        (instance.is_none(), instance, *member)
    });
    order
}

fn divide(partitions: &mut [u32], members: &[usize]) {
    if members.is_empty() {
        return;
    }
    let (lower, extra) = (partitions.len() / members.len(), partitions.len() % members.len());
    let mut rest = partitions;
    for (index, member) in members.iter().enumerate() {
        let (range, after) = rest.split_at_mut(lower + usize::from(index < extra));
        range.fill(number(*member));
        rest = after;
    }
}
