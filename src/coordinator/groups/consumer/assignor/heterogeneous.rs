//! The uniform assignor for members with different subscriptions (Kafka's
//! `UniformHeterogeneousAssignmentBuilder`).
//!
//! Topics with the most partitions per subscriber are processed first, because they constrain the
//! result most. Unassigned partitions go to the least loaded subscriber. Then, topic by topic,
//! partitions move from the most loaded to the least loaded subscriber until their loads differ by
//! at most one. With overlapping subscriptions, moves in one topic can enable moves in another, so
//! balancing runs for several rounds.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{AssignmentSpec, Owners, UNASSIGNED, owner_index};

/// The most balancing rounds. Each roughly halves the imbalance; one is enough unless subscriptions
/// overlap.
const ROUNDS_MAX: usize = 16;

pub(super) fn assign(spec: &AssignmentSpec<'_>, topics_of: &[Vec<usize>]) -> Owners {
    let subscribers = subscribers(spec, topics_of);
    let owners = Owners::from_previous(spec, |member, topic| {
        topics_of[member].binary_search(&topic).is_ok()
    });
    let loads = owners.loads(spec.members.len());
    let mut state = State { owners, loads };
    let order = order(spec, &subscribers);
    for topic in &order {
        state.assign_unassigned(*topic, &subscribers[*topic]);
    }
    for _ in 0..ROUNDS_MAX {
        let mut moved = 0;
        for topic in &order {
            moved += state.balance(*topic, &subscribers[*topic]);
        }
        if moved == 0 {
            break;
        }
    }
    state.owners
}

/// The members that subscribe to each topic.
fn subscribers(spec: &AssignmentSpec<'_>, topics_of: &[Vec<usize>]) -> Vec<Vec<usize>> {
    let mut subscribers = vec![Vec::new(); spec.topics.len()];
    for (member, topics) in topics_of.iter().enumerate() {
        for topic in topics {
            subscribers[*topic].push(member);
        }
    }
    subscribers
}

/// The topics that have subscribers, sorted by most partitions per subscriber, then by fewest
/// subscribers.
fn order(spec: &AssignmentSpec<'_>, subscribers: &[Vec<usize>]) -> Vec<usize> {
    let is_wanted = |topic: &usize| !subscribers[*topic].is_empty();
    let mut order: Vec<usize> = (0..subscribers.len()).filter(is_wanted).collect();
    order.sort_by(|a, b| {
        let a_wanted = subscribers[*a].len() as u64;
        let b_wanted = subscribers[*b].len() as u64;
        let a_share = u64::from(spec.topics[*a].partitions) * b_wanted;
        let b_share = u64::from(spec.topics[*b].partitions) * a_wanted;
        b_share.cmp(&a_share).then(a_wanted.cmp(&b_wanted)).then(a.cmp(b))
    });
    order
}

struct State {
    owners: Owners,
    /// The number of partitions assigned to each member.
    loads: Vec<usize>,
}

impl State {
    /// Gives each unassigned partition of a topic to its least loaded subscriber.
    fn assign_unassigned(&mut self, topic: usize, subscribers: &[usize]) {
        let mut least: BinaryHeap<_> =
            subscribers.iter().map(|member| Reverse((self.loads[*member], *member))).collect();
        for owner in self.owners.0[topic].iter_mut().filter(|owner| **owner == UNASSIGNED) {
            let Some(mut top) = least.peek_mut() else { return };
            let Reverse((load, member)) = &mut *top;
            *owner = owner_index(*member);
            *load += 1;
            self.loads[*member] = *load;
        }
    }

    /// Moves partitions of one topic to balance its subscribers as far as possible. Returns the
    /// number of moves.
    fn balance(&mut self, topic: usize, subscribers: &[usize]) -> usize {
        let loads = || subscribers.iter().map(|member| self.loads[*member]);
        let min = loads().min().unwrap_or(0);
        let max = loads().max().unwrap_or(0);
        if max - min <= 1 {
            return 0;
        }
        let mut holdings = self.holdings(topic);
        let mut least: BinaryHeap<_> =
            subscribers.iter().map(|member| Reverse((self.loads[*member], *member))).collect();
        let mut most: BinaryHeap<_> =
            (0..holdings.len()).map(|at| (self.loads[holdings[at].member], Reverse(at))).collect();
        let mut moved = 0;
        while let Some((donor_load, Reverse(at))) = most.pop() {
            let holding = &mut holdings[at];
            let donor = holding.member;
            let receiver = least_loaded(&mut least, &self.loads);
            let Some(receiver) = receiver else { break };
            if donor_load != self.loads[donor] {
                // The heap entry is stale: the member has received a partition since.
                most.push((self.loads[donor], Reverse(at)));
                continue;
            }
            if donor_load <= self.loads[receiver] + 1 {
                break;
            }
            let Some(partition) = holding.partitions.pop() else { continue };
            self.owners.0[topic][partition] = owner_index(receiver);
            self.loads[donor] -= 1;
            self.loads[receiver] += 1;
            most.push((self.loads[donor], Reverse(at)));
            moved += 1;
        }
        moved
    }

    /// The partitions of a topic, grouped by owner.
    fn holdings(&self, topic: usize) -> Vec<Holding> {
        let mut by_owner: Vec<(u32, usize)> = self.owners.0[topic]
            .iter()
            .copied()
            .zip(0..)
            .filter(|(owner, _)| *owner != UNASSIGNED)
            .collect();
        by_owner.sort_unstable();
        let holding = |chunk: &[(u32, usize)]| Holding {
            member: chunk[0].0 as usize,
            partitions: chunk.iter().map(|(_, partition)| *partition).collect(),
        };
        by_owner.chunk_by(|a, b| a.0 == b.0).map(holding).collect()
    }
}

struct Holding {
    member: usize,
    partitions: Vec<usize>,
}

/// The member with the fewest partitions. Refreshes stale heap entries as it finds them.
fn least_loaded(least: &mut BinaryHeap<Reverse<(usize, usize)>>, loads: &[usize]) -> Option<usize> {
    loop {
        let mut top = least.peek_mut()?;
        let Reverse((load, member)) = &mut *top;
        if *load == loads[*member] {
            return Some(*member);
        }
        *load = loads[*member];
    }
}
