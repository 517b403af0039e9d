//! Two transactional producers, one for each version of the protocol. Transactions stay open across
//! restarts of the broker. After a failed send the application exits, and its next instance aborts.
//!
//! With two-phase commit, the second producer's transaction is prepared whenever all its sends are
//! acknowledged. It then outlives the producer and any timeout.

use std::fmt::Debug;

use super::{Payload, offsets, produce};
use crate::client::coordinators::{self, Ongoing, Session};
use crate::client::data::{self, Acks};
use crate::client::{Failure, Reply, TopicPartition, TransactionalId};
use crate::ledger::{GROUPS, Outcome, TWO_PHASE_CLIENT, TransactionNumber};
use crate::records::{self, Sequence};
use crate::trace;
use crate::world::World;

const IDS: [TransactionalId; 2] = [
    TransactionalId { name: "t0", uses_version_2: false },
    TransactionalId { name: "t1", uses_version_2: true },
];

pub fn produce(
    world: &mut World,
    client: usize,
    to: TopicPartition,
    payload: Payload,
) -> Option<()> {
    let (session, number) = begin(world, client)?;
    let records = produce::new_records(world, payload);
    world.ledger.transactional_clients[client].topics.insert(to.topic);
    let partition = world.ledger.partition(to);
    let base = partition.take_sequence(session.producer, records.len());
    let sequence = Sequence { producer: session.producer, base, is_transactional: true };
    let batch = records::encode(&records, Some(sequence));
    partition.expect_marker();
    partition.send(&records, batch.len(), Some(number));
    let reply = world.retry(|world| {
        coordinators::add_partition(&mut world.node, session, to)?;
        data::produce(&mut world.node, to, batch.clone(), Acks::All, Some(session.id))
    });
    let base_offset = expect_or_exit(world, client, ("transactional Produce", to), reply)?;
    produce::acknowledge(world, to, &records, base_offset, Acks::All);
    Some(())
}

pub fn commit_offset(
    world: &mut World,
    client: usize,
    group: usize,
    at: TopicPartition,
) -> Option<()> {
    let (session, number) = begin(world, client)?;
    let offset = offsets::send(world, group, at, Some(number));
    let reply = world.retry(|world| {
        let node = &mut world.node;
        coordinators::commit_offset_in_transaction(node, session, GROUPS[group], at, offset)
    });
    expect_or_exit(world, client, ("TxnOffsetCommit", at), reply)?;
    offsets::acknowledge(world, group, at);
    Some(())
}

/// If an earlier EndTxn has an unknown outcome, repeats that one instead.
pub fn end(world: &mut World, client: usize, outcome: Outcome) -> Option<()> {
    let state = &world.ledger.transactional_clients[client];
    if state.prepared_by.is_some() && state.producer.is_none() {
        take_over(world, client)?;
    }
    let state = &mut world.ledger.transactional_clients[client];
    let session = Session { id: IDS[client], producer: state.producer? };
    let (number, _) = state.current?;
    let outcome = *state.ending.get_or_insert(outcome);
    if outcome == Outcome::Commit {
        world.ledger.transactions.send_commit(number);
    }
    let reply =
        world.retry(|world| coordinators::end_transaction(&mut world.node, session, outcome));
    if world.may_fail()
        && reply.is_err_and(|failure| failure == Failure::NoResponse || failure.is_retriable())
    {
        trace::detail(format_args!("{outcome:?} of {number:?} is in doubt: {reply:?}"));
        trace::cover("transactions in doubt");
        return None;
    }
    let producer = expect_or_exit(world, client, ("EndTxn", outcome), reply)?;
    trace::detail(format_args!("{outcome:?} of {number:?} acknowledged"));
    trace::cover("ended transactions");
    world.ledger.transactions.observe(number, outcome, "EndTxn");
    world.ledger.transactional_clients[client].complete(producer);
    Some(())
}

/// The database has decided on `outcome`, unless the crashed instance had already sent another.
pub fn recover(world: &mut World, outcome: Outcome) -> Option<()> {
    let state = &mut world.ledger.transactional_clients[TWO_PHASE_CLIENT];
    state.is_two_phase.then(|| state.crash(&mut world.ledger.transactions))?;
    end(world, TWO_PHASE_CLIENT, outcome)
}

/// A new instance must find the prepared transaction, unless an EndTxn has completed it.
fn take_over(world: &mut World, client: usize) -> Option<()> {
    let (producer, writer) = world.request("InitProducerId with KeepPreparedTxn", |world| {
        coordinators::init_two_phase(&mut world.node, IDS[client], Ongoing::Keep)
    })?;
    world.ledger.register_producer(producer);
    let state = &mut world.ledger.transactional_clients[client];
    if let Some(outcome) = state.ending.filter(|_| writer.is_none()) {
        world.ledger.transactions.observe(state.current?.0, outcome, "InitProducerId");
        state.complete(producer);
    } else {
        assert_eq!(writer, state.prepared_by, "the prepared transaction is lost or misnamed");
        trace::cover("prepared transactions taken over");
        state.producer = Some(producer);
    }
    Some(())
}

/// Starts a new producer instance. On success, all earlier transactions of its id are complete.
pub fn restart_producer(world: &mut World, client: usize) -> Option<()> {
    world.ledger.transactional_clients[client].exit(&mut world.ledger.transactions);
    let id = IDS[client];
    let is_two_phase = world.ledger.transactional_clients[client].is_two_phase;
    let producer = world.request(("InitProducerId", id.name), |world| {
        if is_two_phase {
            Ok(coordinators::init_two_phase(&mut world.node, id, Ongoing::Abort)?.0)
        } else {
            coordinators::init_producer(&mut world.node, Some(id))
        }
    })?;
    world.ledger.register_producer(producer);
    let state = &mut world.ledger.transactional_clients[client];
    state.producer = Some(producer);
    state.topics.clear();
    Some(())
}

/// The open transaction of the client, or a new one.
fn begin(world: &mut World, client: usize) -> Option<(Session, TransactionNumber)> {
    let state = &world.ledger.transactional_clients[client];
    if state.ending.is_some() || state.prepared_by.is_some() {
        end(world, client, Outcome::Commit)?;
    }
    if world.ledger.transactional_clients[client].producer.is_none() {
        restart_producer(world, client)?;
    }
    let ledger = &mut world.ledger;
    let now_ms = world.node.now_ms();
    let state = &mut ledger.transactional_clients[client];
    let (number, _) = *state.current.get_or_insert_with(|| (ledger.transactions.begin(), now_ms));
    let session = Session { id: IDS[client], producer: state.producer? };
    trace::detail(format_args!("{number:?} of {:?}", session.producer));
    Some((session, number))
}

/// As [`World::expect`], but a transaction that has timed out may fail without a fault.
#[track_caller]
fn expect_or_exit<T>(
    world: &mut World,
    client: usize,
    what: impl Debug,
    reply: Reply<T>,
) -> Option<T> {
    if reply.is_ok() {
        return reply.ok();
    }
    let state = &mut world.ledger.transactional_clients[client];
    let may_have_timed_out = state.may_have_timed_out(world.node.now_ms());
    state.exit(&mut world.ledger.transactions);
    if may_have_timed_out {
        trace::cover("transactions that timed out");
        return None;
    }
    world.expect(what, reply)
}
