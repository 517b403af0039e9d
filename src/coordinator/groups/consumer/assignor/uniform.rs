//! The uniform assignor (Kafka's `UniformHeterogeneousAssignmentBuilder` and
//! `UniformHomogeneousAssignmentBuilder`), and its preference for the rack of a partition.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap};
use std::ops::Range;

use super::{AssignmentSpec, Owners, Rack, Racks, Subscriptions, UNASSIGNED, owner_index};

/// The most balancing rounds. Each roughly halves the imbalance; one is enough unless subscriptions
/// overlap.
const ROUNDS_MAX: usize = 16;

pub(super) fn assign(spec: &AssignmentSpec<'_>) -> Owners {
    let mut owners = match &spec.subscriptions {
        Subscriptions::Homogeneous => assign_homogeneous(spec),
        Subscriptions::Heterogeneous(topics_of) => assign_heterogeneous(spec, topics_of),
    };
    if let Some(racks) = &spec.racks {
        localize(&mut owners, racks, &spec.subscriptions);
    }
    owners
}

/// Topics with the most partitions per subscriber are processed first, because they constrain the
/// result most. Unassigned partitions go to the least loaded subscriber. Then, topic by topic,
/// partitions move from the most loaded to the least loaded subscriber until their loads differ by
/// at most one. With overlapping subscriptions, moves in one topic can enable moves in another, so
/// balancing runs for several rounds.
fn assign_heterogeneous(spec: &AssignmentSpec<'_>, topics_of: &[Vec<usize>]) -> Owners {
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

/// Every member gets the minimum quota or one partition more, and keeps its previous partitions up
/// to its quota. The extra partitions go first to members that already exceed the minimum, so no
/// partition moves unnecessarily. Kafka gives them out in arbitrary order.
fn assign_homogeneous(spec: &AssignmentSpec<'_>) -> Owners {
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

/// A partition that is read from another rack.
struct Misplaced {
    topic: usize,
    partition: usize,
    owner: u32,
}

/// Exchanges partitions between members, so that as many as possible are read in their leader's
/// rack. Only the leader serves a partition, so the other replicas do not count. Every member keeps
/// its number of partitions, and a second pass changes nothing.
fn localize(owners: &mut Owners, racks: &Racks, subscriptions: &Subscriptions) {
    let topics = 0..owners.0.len();
    match subscriptions {
        Subscriptions::Homogeneous => exchange(owners, racks, topics),
        // A member that has a partition of a topic subscribes to it.
        Subscriptions::Heterogeneous(_) => {
            topics.for_each(|topic| exchange(owners, racks, topic..topic + 1));
        }
    }
}

/// Each misplaced partition frees one place of its owner. Places go to the partitions of their
/// rack, then back to their own, and then to the rest.
fn exchange(owners: &mut Owners, racks: &Racks, topics: Range<usize>) {
    let misplaced = find_misplaced(owners, racks, topics);
    let mut places: BTreeMap<Rack, Vec<usize>> = BTreeMap::new();
    for (place, entry) in misplaced.iter().enumerate() {
        places.entry(racks.of_members[entry.owner as usize]).or_default().push(place);
    }
    let mut is_taken = vec![false; misplaced.len()];
    let mut remote = Vec::new();
    for (own_place, entry) in misplaced.iter().enumerate() {
        let rack = racks.of_partitions[entry.topic][entry.partition];
        match rack.and_then(|_| places.get_mut(&rack)?.pop()) {
            Some(place) => {
                is_taken[place] = true;
                owners.0[entry.topic][entry.partition] = misplaced[place].owner;
            }
            None => remote.push(own_place),
        }
    }
    remote.retain(|own_place| std::mem::replace(&mut is_taken[*own_place], true));
    let free = (0..misplaced.len()).filter(|place| !is_taken[*place]);
    for (own_place, place) in remote.into_iter().zip(free) {
        let Misplaced { topic, partition, .. } = misplaced[own_place];
        owners.0[topic][partition] = misplaced[place].owner;
    }
}

fn find_misplaced(owners: &Owners, racks: &Racks, topics: Range<usize>) -> Vec<Misplaced> {
    let mut misplaced = Vec::new();
    for topic in topics {
        let partitions = owners.0[topic].iter().zip(&racks.of_partitions[topic]);
        for (partition, (&owner, rack)) in partitions.enumerate() {
            if owner != UNASSIGNED && (rack.is_none() || *rack != racks.of_members[owner as usize])
            {
                misplaced.push(Misplaced { topic, partition, owner });
            }
        }
    }
    misplaced
}
