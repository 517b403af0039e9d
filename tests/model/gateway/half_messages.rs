//! A transaction's records become visible once each if it commits, and otherwise never. An open one
//! is rolled back only by its client, its timeout or a fault during one of its requests.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::ResponseError;
use serde_json::{Value, json};

use crate::client::{Failure, Reply, admin};
use crate::ledger::Outcome;
use crate::trace;
use crate::world::World;

const TOPIC: &str = "halves";
const TIMEOUT_MS: i64 = 900_000;
const UNKNOWN: Failure = Failure::Gateway(40410);
const WAS_ROLLED_BACK: Failure = Failure::Gateway(40902);

#[derive(Clone, Debug, Default)]
pub struct HalfMessages {
    transactions: BTreeMap<i64, Transaction>,
    /// Each client's transaction, until it has learned the outcome.
    open: [Option<i64>; 2],
}

#[derive(Clone, Debug, Default)]
struct Transaction {
    /// The values, and whether each was acknowledged.
    records: BTreeMap<i64, bool>,
    deadline_ms: i64,
    /// A send failed, so the transaction may have been rolled back, or never have begun.
    has_failed: bool,
    requested: Option<Outcome>,
    outcome: Option<Outcome>,
}

pub fn create_topic(world: &mut World) {
    let configs = [("retention.ms".to_owned(), "-1".to_owned())].into();
    admin::create_topic(&mut world.node, TOPIC, 1, &configs).unwrap();
}

pub fn add_partition(world: &mut World) -> Option<()> {
    world.request("CreatePartitions", |world| admin::add_partition(&mut world.node, TOPIC))
}

/// Sends are not idempotent, so they are not retried.
pub fn send(world: &mut World, client: usize) -> Option<()> {
    let value = world.next_id();
    let deadline_ms = world.node.now_ms() + TIMEOUT_MS;
    let ledger = &mut world.ledger.gateway.half_messages;
    let id = *ledger.open[client].get_or_insert(value);
    let new = Transaction { deadline_ms, ..Transaction::default() };
    let transaction = ledger.transactions.entry(id).or_insert(new);
    if transaction.requested.is_some() {
        return None;
    }
    let mut body = json!({"records": [{"topic": TOPIC, "value": value}]});
    let mut request = "POST /api/v1/half-messages".to_owned();
    if id == value {
        body["id"] = format!("half-{id}").into();
        body["timeout_ms"] = TIMEOUT_MS.into();
    } else {
        request += &format!("/half-{id}/records");
    }
    let reply = world.node.http(&request, Some(&body));
    let sent = unless_ended(world, client, reply).and_then(|reply| world.expect(&request, reply));
    let transaction = world.ledger.gateway.half_messages.transactions.get_mut(&id).unwrap();
    transaction.records.insert(value, sent.is_some());
    transaction.has_failed |= sent.is_none();
    Some(())
}

/// A client that has asked for one outcome keeps asking for it.
pub fn end(world: &mut World, client: usize, outcome: Outcome) -> Option<()> {
    let ledger = &mut world.ledger.gateway.half_messages;
    let id = ledger.open[client]?;
    let outcome = *ledger.transactions.get_mut(&id).unwrap().requested.get_or_insert(outcome);
    let verb = if outcome == Outcome::Commit { "commit" } else { "rollback" };
    let request = format!("POST /api/v1/half-messages/half-{id}/{verb}");
    let reply = world.retry(|world| world.node.http(&request, None));
    let reply = unless_ended(world, client, reply)?;
    world.expect(&request, reply)?;
    trace::cover("half messages ended by their client");
    world.ledger.gateway.half_messages.finish(client, outcome);
    Some(())
}

/// Returns `reply`, unless it says that the broker has rolled the transaction back.
fn unless_ended(world: &mut World, client: usize, reply: Reply<Value>) -> Option<Reply<Value>> {
    let ledger = &mut world.ledger.gateway.half_messages;
    let transaction = &ledger.transactions[&ledger.open[client].unwrap()];
    let is_allowed = match reply {
        Err(UNKNOWN) => !transaction.records.values().any(|is_acknowledged| *is_acknowledged),
        Err(WAS_ROLLED_BACK) => {
            transaction.has_failed || transaction.deadline_ms <= world.node.now_ms()
        }
        _ => return Some(reply),
    };
    assert!(is_allowed, "{reply:?} for {transaction:?}");
    trace::cover("half messages rolled back by the broker");
    ledger.finish(client, Outcome::Abort);
    None
}

pub fn audit(world: &mut World) -> Option<()> {
    world.request("the committed half messages are visible", |world| {
        let visible = read_committed(world)?;
        let ledger = &world.ledger.gateway.half_messages;
        let mut is_complete = true;
        for transaction in ledger.transactions.values() {
            let may_be_visible =
                transaction.outcome.or(transaction.requested) == Some(Outcome::Commit);
            for (value, is_acknowledged) in &transaction.records {
                assert!(
                    may_be_visible || !visible.contains(value),
                    "{value} of {transaction:?} is visible"
                );
                let is_due = *is_acknowledged && transaction.outcome == Some(Outcome::Commit);
                is_complete &= !is_due || visible.contains(value);
            }
        }
        // An open transaction hides later ones. Markers follow the commit, so the client retries.
        let not_yet = Failure::Error(ResponseError::CoordinatorLoadInProgress);
        if is_complete || ledger.open != [None; 2] { Ok(()) } else { Err(not_yet) }
    })
}

fn read_committed(world: &mut World) -> Reply<BTreeSet<i64>> {
    let mut visible = BTreeSet::new();
    let mut query = String::new();
    loop {
        let page = world.node.http(&format!("GET /api/v1/topics/{TOPIC}/search{query}"), None)?;
        for record in page["records"].as_array().unwrap() {
            let value = record["value"]["data"].to_string().trim_matches('"').parse().unwrap();
            assert!(visible.insert(value), "half message {value} is there twice");
        }
        let Some(cursor) = page["cursor"].as_str() else { return Ok(visible) };
        query = format!("?cursor={cursor}");
    }
}

impl HalfMessages {
    fn finish(&mut self, client: usize, outcome: Outcome) {
        let id = self.open[client].take().unwrap();
        self.transactions.get_mut(&id).unwrap().outcome = Some(outcome);
    }
}
