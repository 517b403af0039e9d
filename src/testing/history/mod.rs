//! What clients have done over the Kafka protocol, for [`Request`]s and the [`Report`].
//!
//! - `exchange` is one request with its response, and `requests` keeps the last ones.
//! - `writes` follows producers, and `transactions` holds what they have not committed.
//! - `reads` finds the group behind each fetch, and `progress` follows it through one partition.
//! - `report` draws the conclusions.
//!
//! One lock guards it all, also across the brokers of a cluster and their restarts. It holds
//! offsets and hashes, and no contents of records.

mod exchange;
mod progress;
mod ranges;
mod reads;
mod report;
mod requests;
mod transactions;
mod writes;

use std::ops::Range;

use highwater_broker::Broker;
use highwater_config::Codec;
use highwater_kafka::intercept::Call;
use parking_lot::Mutex;

use self::exchange::{Exchange, batch_of};
pub(crate) use self::exchange::{Fate, Partition};
pub(crate) use self::progress::ShareState;
pub(crate) use self::reads::Reader;
use self::reads::Reads;
pub use self::report::{Finding, FindingKind, GroupReport, Report};
use self::requests::RequestLog;
pub use self::requests::{Request, RequestFilter, RequestedPartition};
use self::transactions::Transactions;
use self::writes::Writes;
use crate::faults::Fault;
use crate::message::{Message, Struct};

/// The ledger may take this fraction (1/n) of the size of the memory budget. Beyond it, the report
/// covers only what came before. It outlives the runs of the brokers, so it holds no permit.
const LEDGER_DIVISOR: usize = 16;

/// The ledger is measured again once requests have named this many partitions.
const MEASURE_AFTER_PARTITIONS: usize = 4096;

#[derive(Debug)]
pub(crate) struct History {
    requests: Mutex<RequestLog>,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    writes: Writes,
    transactions: Transactions,
    reads: Reads,
    bytes_max: usize,
    unmeasured: usize,
    is_full: bool,
}

impl History {
    pub(crate) fn new(budget_bytes: usize) -> Self {
        let ledger = Ledger { bytes_max: budget_bytes / LEDGER_DIVISOR, ..Ledger::default() };
        Self { requests: Mutex::default(), ledger: Mutex::new(ledger) }
    }

    /// True if recording the request decompresses records.
    pub(crate) fn must_decompress(call: &Call) -> bool {
        call.api().name == "Produce"
            && Message::request(call).is_ok_and(|request| {
                let partitions = request.root.elements().iter().flat_map(Struct::elements);
                partitions.filter_map(batch_of).any(|(header, _)| header.codec() != Ok(Codec::None))
            })
    }

    /// A request that cannot be parsed is left out. It has closed its connection.
    pub(crate) fn record(
        &self,
        broker: &Broker,
        call: &Call,
        (response, fate): (&[u8], Fate),
        fault: Option<&Fault>,
        reader: &mut Reader,
    ) {
        let Ok(request) = Message::request(call) else { return };
        let response = match fate {
            Fate::Sent | Fate::Withheld => Message::response(call, response).ok(),
            Fate::NotRequested | Fate::Disconnected => None,
        };
        let image = broker.metadata.image();
        let exchange = Exchange { broker, image: &image, call, request, response, fate, fault };
        if fate != Fate::Withheld {
            let request = Request::of(&exchange);
            self.requests.lock().push(request);
        }
        let batches = writes::written_batches(&exchange);
        let mut ledger = self.ledger.lock();
        if !ledger.is_full {
            ledger.record(&exchange, batches, reader);
        }
    }

    /// Notes records that a control has written.
    pub(crate) fn acknowledge(&self, partition: Partition, offsets: Range<i64>) {
        let mut ledger = self.ledger.lock();
        if !ledger.is_full {
            ledger.writes.acknowledge(partition, offsets);
        }
    }

    pub(crate) fn requests(&self, filter: &RequestFilter) -> Vec<Request> {
        self.requests.lock().matching(filter)
    }

    pub(crate) fn share_groups(&self) -> Vec<String> {
        self.ledger.lock().reads.share_groups()
    }

    pub(crate) fn share_group_is_at(&self, group: &str, partition: &Partition, at: ShareState) {
        let mut ledger = self.ledger.lock();
        if !ledger.is_full {
            ledger.reads.share_group_is_at(group, partition, at);
        }
    }

    pub(crate) fn report(&self) -> Report {
        let ledger = self.ledger.lock();
        let mut report = Report::of(&ledger.writes, &ledger.reads);
        if ledger.is_full {
            let message = "the broker ran out of memory for following records, so the rest of the \
                           run is not covered; raise highwater.memory.bytes";
            report.findings.push(Finding::new(FindingKind::Incomplete, 0, message.to_owned()));
        }
        report
    }
}

impl Ledger {
    fn record(&mut self, exchange: &Exchange, batches: Vec<writes::Batch>, reader: &mut Reader) {
        let Self { writes, transactions, reads, .. } = self;
        let is_sent = exchange.fate == Fate::Sent;
        match exchange.call.api().name {
            "Produce" => {
                for batch in batches {
                    writes.inspect(&batch, exchange);
                    match exchange.request.root.text("transactional_id") {
                        Some(id) if batch.is_transactional => transactions.add_batch(id, &batch),
                        // An idempotent producer may learn of it from a later batch's response.
                        _ if is_sent || batch.producer.0 >= 0 => {
                            writes.acknowledge(batch.partition, batch.offsets);
                        }
                        _ => {}
                    }
                }
            }
            "OffsetCommit" => exchange.commits().into_iter().for_each(|one| reads.commit(one)),
            "TxnOffsetCommit" => transactions.add_commits(exchange),
            "EndTxn" => {
                if let Some(committed) = transactions.end(exchange) {
                    committed.apply(writes, reads);
                }
            }
            "OffsetFetch" if is_sent => reads.offsets_fetched(exchange, reader, writes),
            "ListOffsets" if is_sent => reader.offsets_listed(exchange),
            "Fetch" if is_sent && !reader.is_closed => reads.fetched(exchange, reader, writes),
            "ShareFetch" if is_sent && !reader.is_closed => reads.share_fetched(exchange, writes),
            "AlterShareGroupOffsets" => reads.share_offsets_altered(exchange),
            "SyncGroup"
            | "Heartbeat"
            | "LeaveGroup"
            | "ConsumerGroupHeartbeat"
            | "StreamsGroupHeartbeat" => reads.member_seen(exchange),
            _ => return,
        }
        self.unmeasured += exchange.request.root.descendants().len();
        if self.unmeasured >= MEASURE_AFTER_PARTITIONS {
            self.unmeasured = 0;
            let bytes = self.writes.bytes() + self.transactions.bytes() + self.reads.bytes();
            self.is_full = bytes > self.bytes_max;
        }
    }
}
