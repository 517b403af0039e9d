//! DescribeTransactions (65), version 0. KIP-664.
//!
//! Deviation: what is named twice is answered once. A transaction may be in very many partitions, so a short request for the same
//! one again and again would call for an answer without bounds.

use std::sync::Arc;

use kafka_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use kafka_protocol::messages::{
    DescribeTransactionsRequest, ProducerId as WireProducerId,
    TransactionalId as WireTransactionalId,
};

use super::shared::duplicates as repeats;
use super::shared::transactions;
use super::shared::transactions::{Codes, state_name};
use crate::broker::{BoxFuture, Broker};
use crate::coordinator::TransactionalId;
use crate::coordinator::transactions::{
    TransactionCommand, TransactionDescription, TransactionReply,
};
use crate::kafka::responses::coordinators::Asked;
use crate::kafka::responses::describe_list as long_list;
use crate::kafka::responses::describe_list::{Entries, EntrySize};
use crate::kafka::responses::oversized;
use crate::kafka::{ErrorCode, Outcome, Request, codec};

/// Answers a DescribeTransactions request.
pub fn handle(request: Request) -> Outcome {
    let mut body: DescribeTransactionsRequest = match codec::decode(&request) {
        Ok(body) => body,
        Err(disconnect) => return Outcome::Close(disconnect),
    };
    let Request { version, broker, .. } = request;
    repeats::remove(&mut body.transactional_ids, WireTransactionalId::clone);
    long_list::respond(&broker, version, Transactions, body.transactional_ids)
}

struct Transactions;

impl Entries for Transactions {
    const API: &'static str = "DescribeTransactions";
    const FLEXIBLE_FROM: i16 = 0;
    type Asked = WireTransactionalId;
    type Entry = TransactionState;

    fn size(&self, broker: &Broker, id: &WireTransactionalId) -> EntrySize {
        EntrySize { state_bytes: broker.transaction_state_bytes(id), rows: 0 }
    }

    fn ask(&self, broker: &Arc<Broker>, id: &WireTransactionalId) -> BoxFuture<TransactionState> {
        let (described, id) = (ask(broker, id), id.clone());
        Box::pin(async move { state(described.await).with_transactional_id(id) })
    }

    fn refuse(&self, id: WireTransactionalId) -> TransactionState {
        state(Err(oversized::CODE)).with_transactional_id(id)
    }
}

fn ask(broker: &Arc<Broker>, id: &str) -> Asked<TransactionDescription> {
    let codes = Codes { fenced: true, abortable: true };
    let id = TransactionalId::new(id);
    let command = TransactionCommand::Describe(id.clone());
    transactions::ask(broker, &id, command, codes, |reply| match reply {
        TransactionReply::Describe(described) => described,
        other => transactions::unexpected(&other),
    })
}

fn state(described: Result<TransactionDescription, ErrorCode>) -> TransactionState {
    match described {
        Ok(described) => TransactionState::default()
            .with_transaction_state(codec::text(state_name(described.state)))
            .with_transaction_timeout_ms(described.timeout_ms)
            .with_transaction_start_time_ms(described.start.get())
            .with_producer_id(WireProducerId(described.producer.id.get()))
            .with_producer_epoch(described.producer.epoch.get())
            .with_topics(topics(&described)),
        Err(code) => TransactionState::default().with_error_code(code.number()),
    }
}

fn topics(described: &TransactionDescription) -> Vec<TopicData> {
    let mut partitions: Vec<_> = described.partitions.iter().collect();
    partitions.sort_unstable_by_key(|part| (&part.topic, part.partition));
    let topics = partitions.chunk_by(|a, b| a.topic == b.topic).map(|parts| {
        TopicData::default()
            .with_topic(codec::topic_name(parts[0].topic.as_str()))
            .with_partitions(parts.iter().map(|part| part.partition.get()).collect())
    });
    topics.collect()
}
