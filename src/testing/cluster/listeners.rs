//! Gives the brokers of a test cluster distinct ports.

use std::collections::{BTreeSet, HashMap, HashSet};

use highwater_app::BrokerError;
use highwater_config::{Listener, SecurityProtocol};

/// Broker 1 gets the ports of `first`, and the others get the next ones.
pub(crate) fn consecutive(
    first: &[Listener],
    count: u16,
) -> Result<Vec<Vec<Listener>>, BrokerError> {
    let bound = Vec::from_iter(first.iter().map(|listener| listener.port));
    let advertised = Vec::from_iter(first.iter().map(|listener| listener.advertised_port));
    let stride = (1..=u16::MAX).find(|stride| {
        [&bound, &advertised].iter().all(|ports| are_series_distinct(ports, *stride, count))
    });
    let reason = || format!("the ports leave no room for those of {count} brokers");
    let stride = stride.ok_or_else(|| BrokerError::setting("listeners", reason()))?;
    let of_broker = |index: u16| {
        let mut listeners = first.to_vec();
        for listener in &mut listeners {
            let ports = [&mut listener.port, &mut listener.advertised_port];
            ports.into_iter().filter(|port| **port != 0).for_each(|port| *port += index * stride);
        }
        listeners
    };
    Ok((0..count).map(of_broker).collect())
}

/// True if each port but 0 can begin a series of `count` ports that are `stride` apart.
fn are_series_distinct(ports: &[u16], stride: u16, count: u16) -> bool {
    let firsts: HashSet<u16> = ports.iter().copied().filter(|port| *port != 0).collect();
    let mut taken = HashSet::new();
    firsts.into_iter().all(|first| {
        let port = |index: u16| first.checked_add(index.checked_mul(stride)?);
        (0..count).all(|index| port(index).is_some_and(|port| taken.insert(port)))
    })
}

/// Puts listeners that were meant for separate hosts on all addresses of this one. A port that
/// several have stays with the first, where it still serves as the bootstrap address of all. The
/// others get free ports.
pub(crate) fn on_one_host(
    mut brokers: Vec<Vec<Listener>>,
) -> Result<Vec<Vec<Listener>>, BrokerError> {
    let mut owners: HashMap<u16, String> = HashMap::new();
    for listener in brokers.iter_mut().flatten() {
        "0.0.0.0".clone_into(&mut listener.host);
        match owners.get(&listener.port) {
            None if listener.port == 0 => {}
            None => drop(owners.insert(listener.port, listener.name.clone())),
            Some(owner) if *owner == listener.name => {
                listener.port = 0;
                listener.advertised_port = 0;
            }
            // A client would get the addresses and the security of another listener.
            Some(owner) => {
                let Listener { name, port, .. } = listener;
                let reason = format!("the listeners {owner} and {name} both have the port {port}");
                return Err(BrokerError::setting("advertised.listeners", reason));
            }
        }
    }
    Ok(brokers)
}

/// Returns a `listener.security.protocol.map` for the lists of listeners in `advertised`. A name
/// that is not that of a protocol gets `default`.
pub(crate) fn protocol_map(advertised: &[String], default: SecurityProtocol) -> String {
    let entries = advertised.iter().flat_map(|list| list.split(','));
    let names = entries.filter_map(|entry| Some(entry.split_once("://")?.0.trim()));
    let names = BTreeSet::from_iter(names.map(str::to_ascii_uppercase));
    let pair =
        |name: &String| format!("{name}:{}", SecurityProtocol::named(name).unwrap_or(default));
    Vec::from_iter(names.iter().map(pair)).join(",")
}
