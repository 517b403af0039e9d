//! All metrics as text: the table of `observe`, the state of the broker, its topics, its process.

use super::{groups, process, topics, transactions};
use crate::broker::{Broker, GroupScrape, OpenTransactions};
use crate::env::{ByteBudget, Pool};
use crate::observe::header;

/// What has to be asked of coordinators; missing if they could not tell in time.
#[derive(Debug)]
pub(super) struct Coordinated {
    pub(super) groups: Option<GroupScrape>,
    pub(super) transactions: Option<OpenTransactions>,
}

/// Prometheus' text format.
pub(super) fn text(broker: &Broker, coordinated: &Coordinated) -> String {
    let mut out = String::with_capacity(16 * 1024);
    build(&mut out);
    broker.metrics.expose(&mut out);
    memory(&mut out, broker);
    memory_pools(&mut out, &broker.budget);
    producer_state(&mut out, broker);
    let open = broker.partitions.open_partitions().len();
    single(&mut out, "highwater_partitions_open", "Partitions whose log is open.", open);
    topics::expose(&mut out, broker);
    let now = broker.env.clock.wall();
    groups::expose(&mut out, coordinated.groups.as_ref(), now);
    transactions::expose(&mut out, coordinated.transactions.as_ref(), now);
    transactions::expose_evictions(&mut out, broker.coordinator_memory.evictions());
    process::expose(&mut out);
    out
}

fn build(out: &mut String) {
    header(out, "highwater_build_info", "gauge", "The version that runs.");
    out.push_str(concat!("highwater_build_info{version=\"", env!("CARGO_PKG_VERSION"), "\"} 1\n"));
}

/// The one budget of bytes: tails of partitions, the state of coordinators, long answers, and everything that requests hold. What
/// coordinators have loaded beyond their part of the budget is told all the same.
fn memory(out: &mut String, broker: &Broker) {
    let tails = broker.partitions.tail_bytes();
    let coordinators = &broker.coordinator_memory;
    let answers = broker.answer_memory.used_bytes();
    let others = tails + coordinators.counted_bytes() + answers;
    let requests = broker.budget.used_bytes().saturating_sub(others);
    header(out, "highwater_memory_used_bytes", "gauge", "Bytes of highwater.memory.bytes in use.");
    let pools = [("tails", tails), ("coordinators", coordinators.bytes()), ("requests", requests)];
    for (pool, bytes) in pools {
        out.push_str(&format!("highwater_memory_used_bytes{{pool=\"{pool}\"}} {bytes}\n"));
    }
    single(
        out,
        "highwater_memory_limit_bytes",
        "The setting highwater.memory.bytes.",
        broker.budget.limit_bytes(),
    );
}

/// Usage, limit and queue length of each pool of the budget.
fn memory_pools(out: &mut String, budget: &ByteBudget) {
    let mut per_pool = |name: &str, help: &str, value: fn(&ByteBudget) -> usize| {
        header(out, name, "gauge", help);
        for pool in Pool::ALL {
            let (label, value) = (pool.name(), value(&budget.pool(pool)));
            out.push_str(&format!("{name}{{pool=\"{label}\"}} {value}\n"));
        }
    };
    per_pool("highwater_memory_pool_used_bytes", "Bytes in use, by pool.", ByteBudget::used_bytes);
    per_pool("highwater_memory_pool_limit_bytes", "Limit of each pool.", ByteBudget::limit_bytes);
    per_pool("highwater_memory_pool_waiters", "Requests waiting for memory.", ByteBudget::waiters);
}

/// What the memory limit of producer state has cost.
fn producer_state(out: &mut String, broker: &Broker) {
    let mut counter = |name: &str, help: &str, value: u64| {
        header(out, name, "counter", help);
        out.push_str(&format!("{name} {value}\n"));
    };
    let memory = broker.producer_memory();
    counter(
        "highwater_producers_evicted_total",
        "Idle producers that a partition forgot before their expiry, for lack of memory.",
        memory.evicted.get(),
    );
    counter(
        "highwater_producer_batches_refused_total",
        "Batches refused with a retriable error because producer state was at its memory limit.",
        memory.refused.get(),
    );
}

/// A gauge without labels.
pub(super) fn single(out: &mut String, name: &str, help: &str, value: impl std::fmt::Display) {
    header(out, name, "gauge", help);
    out.push_str(&format!("{name} {value}\n"));
}
