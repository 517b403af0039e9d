//! Exchanges partitions between members, so that as many as possible are read in their leader's
//! rack. Only the leader serves a partition, so the other replicas do not count. Every member keeps
//! its number of partitions, and a second pass changes nothing.

use std::collections::BTreeMap;
use std::ops::Range;

use super::{Owners, Subscriptions, UNASSIGNED};

/// The number of a rack that has a broker. `None` for any other rack, or none.
pub(in crate::groups::consumer) type Rack = Option<usize>;

#[derive(Clone, Debug)]
pub(in crate::groups::consumer) struct Racks {
    pub(in crate::groups::consumer) of_members: Vec<Rack>,
    /// By topic and partition.
    pub(in crate::groups::consumer) of_partitions: Vec<Vec<Rack>>,
}

/// A partition that is read from another rack.
struct Misplaced {
    topic: usize,
    partition: usize,
    owner: u32,
}

pub(super) fn localize(owners: &mut Owners, racks: &Racks, subscriptions: &Subscriptions) {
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
