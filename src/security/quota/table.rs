//! Finds the quota that applies to a client.
//!
//! Kafka's precedence is a nested order: the user's own name, then the default user, then entities
//! without a user; and within each of those, the same three for the client id.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

use super::entity::{Entity, EntityType, Name};
use super::{Quota, QuotaKey};

/// An index of the quotas that can be enforced. Lookups do not allocate.
#[derive(Debug, Default)]
pub struct QuotaTable {
    by_user: ByName<ByName<Values>>,
    /// An address may have several spellings, of which the last applies.
    by_address: HashMap<IpAddr, BTreeMap<String, f64>>,
    default_address: Option<f64>,
    client_quotas: usize,
}

/// The quota of one kind that applies to a user and client id.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Applied {
    pub value: f64,
    pub user: Match,
    pub client_id: Match,
}

/// How one part of the quota's entity matches the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Match {
    Named,
    Default,
    /// The entity has no such part, so clients that differ only in it share the quota.
    Absent,
}

type Values = [Option<f64>; QuotaKey::ALL.len()];

#[derive(Debug, Default, PartialEq)]
struct ByName<T> {
    named: HashMap<String, T>,
    default: T,
    absent: T,
}

impl QuotaTable {
    /// Skips the quotas that [`QuotaKey::validate`] rejects.
    pub fn new(quotas: impl IntoIterator<Item = Quota>) -> Self {
        let mut table = Self::default();
        quotas.into_iter().for_each(|quota| table.insert(&quota));
        table
    }

    /// Sets a quota, unless [`QuotaKey::validate`] rejects it.
    pub fn insert(&mut self, quota: &Quota) {
        if let Ok(key) = QuotaKey::validate(&quota.entity, &quota.key, quota.value) {
            self.set(&quota.entity, key, Some(quota.value));
        }
    }

    /// Undoes [`Self::insert`].
    pub fn remove(&mut self, quota: &Quota) {
        if let Ok(key) = QuotaKey::validate(&quota.entity, &quota.key, quota.value) {
            self.set(&quota.entity, key, None);
        }
    }

    fn set(&mut self, entity: &Entity, key: QuotaKey, value: Option<f64>) {
        match entity.get(EntityType::Ip) {
            Some(Name::Default) => self.default_address = value,
            Some(Name::Named(spelling)) => self.set_for_address(spelling, value),
            None => {
                let user = entity.get(EntityType::User);
                let client_id = entity.get(EntityType::ClientId);
                let clients = self.by_user.entry(user);
                let previous =
                    std::mem::replace(&mut clients.entry(client_id)[key as usize], value);
                self.client_quotas += usize::from(value.is_some());
                self.client_quotas -= usize::from(previous.is_some());
                clients.remove_if_empty(client_id);
                self.by_user.remove_if_empty(user);
            }
        }
    }

    fn set_for_address(&mut self, spelling: &str, value: Option<f64>) {
        let Ok(address) = spelling.parse::<IpAddr>() else { return };
        let spellings = self.by_address.entry(address.to_canonical()).or_default();
        match value {
            Some(value) => spellings.insert(spelling.to_owned(), value),
            None => spellings.remove(spelling),
        };
        if spellings.is_empty() {
            self.by_address.remove(&address.to_canonical());
        }
    }

    pub fn has_client_quotas(&self) -> bool {
        self.client_quotas > 0
    }

    /// Whether a quota of any kind applies to a client.
    pub fn limits(&self, user: &str, client_id: &str) -> bool {
        let mut entities =
            self.by_user.candidates(user).flat_map(|(_, clients)| clients.candidates(client_id));
        entities.any(|(_, values)| values.iter().any(Option::is_some))
    }

    pub fn for_client(&self, key: QuotaKey, user: &str, client_id: &str) -> Option<Applied> {
        self.by_user.candidates(user).find_map(|(user, by_client_id)| {
            by_client_id.candidates(client_id).find_map(|(client_id, values)| {
                Some(Applied { value: values[key as usize]?, user, client_id })
            })
        })
    }

    /// The connection creation rate of a canonical address, or of any without its own quota.
    pub fn for_address(&self, address: Option<IpAddr>) -> Option<(f64, Match)> {
        let named = address
            .and_then(|address| self.by_address.get(&address)?.values().next_back())
            .map(|value| (*value, Match::Named));
        named.or(self.default_address.map(|value| (value, Match::Default)))
    }
}

impl<T: Default + PartialEq> ByName<T> {
    fn entry(&mut self, name: Option<&Name>) -> &mut T {
        match name {
            Some(Name::Named(name)) => self.named.entry(name.clone()).or_default(),
            Some(Name::Default) => &mut self.default,
            None => &mut self.absent,
        }
    }

    fn remove_if_empty(&mut self, name: Option<&Name>) {
        if let Some(Name::Named(name)) = name
            && self.named.get(name).is_some_and(|value| *value == T::default())
        {
            self.named.remove(name);
        }
    }

    /// In the order of precedence.
    fn candidates(&self, name: &str) -> impl Iterator<Item = (Match, &T)> {
        let named = self.named.get(name).map(|value| (Match::Named, value));
        named.into_iter().chain([(Match::Default, &self.default), (Match::Absent, &self.absent)])
    }
}

#[test]
fn removing_every_quota_leaves_an_empty_table() {
    let quota = |parts: &[(&str, Option<&str>)], key: &str| Quota {
        entity: Entity::parse(parts.iter().copied()).unwrap(),
        key: key.to_owned(),
        value: 5.0,
    };
    let quotas = [
        quota(&[("user", Some("a"))], "producer_byte_rate"),
        quota(&[("user", Some("a")), ("client-id", Some("b"))], "producer_byte_rate"),
        quota(&[("client-id", None)], "consumer_byte_rate"),
        quota(&[("ip", Some("::1"))], "connection_creation_rate"),
        quota(&[("ip", Some("0::1"))], "connection_creation_rate"),
    ];
    let mut table = QuotaTable::new(quotas.clone());
    table.remove(&quotas[1]);
    table.remove(&quotas[3]);
    let applied = table.for_client(QuotaKey::Produce, "a", "b").unwrap();
    assert_eq!(applied.client_id, Match::Absent);
    assert_eq!(table.for_address("::1".parse().ok()), Some((5.0, Match::Named)));

    quotas.iter().for_each(|quota| table.remove(quota));
    assert!(!table.has_client_quotas());
    assert!(table.by_user.named.is_empty() && table.by_address.is_empty());
}
