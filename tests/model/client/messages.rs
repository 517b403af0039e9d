//! Requests for the topics outside the main ledger, whose records have arbitrary headers.

use highwater_records::builder::BatchTemplate;
use kafka_protocol::ResponseError;

use super::data::{self, Acks, EARLIEST, Isolation};
use super::{Failure, Reply, TopicPartition, admin};
use crate::node::Node;
use crate::support::scheduling::{Message, decode, encode};

/// Returns the base offset.
pub fn produce(
    node: &mut Node,
    to: TopicPartition,
    messages: &[Message],
    template: BatchTemplate,
) -> Reply<i64> {
    data::produce(node, to, encode(messages, template).into(), Acks::All, None)
}

pub fn partitions(node: &mut Node, topic: &'static str) -> Reply<Vec<TopicPartition>> {
    let count = admin::partition_count(node, topic)? as i32;
    Ok((0..count).map(|index| TopicPartition { topic, index }).collect())
}

/// Reads from `offset`, or from the log start offset if that is higher, to the end.
pub fn read(
    node: &mut Node,
    at: TopicPartition,
    mut offset: i64,
    isolation: Isolation,
) -> Reply<Vec<Message>> {
    let mut all = Vec::new();
    loop {
        let fetched = match data::fetch(node, at, offset, isolation, 1 << 20) {
            Err(failure @ Failure::Error(ResponseError::OffsetOutOfRange)) => {
                let start = data::list_offset(node, at, EARLIEST, isolation)?;
                offset = (start > offset).then_some(start).ok_or(failure)?;
                continue;
            }
            fetched => fetched?,
        };
        let (messages, Some(next)) = decode(&fetched.records.unwrap_or_default()) else {
            return Ok(all);
        };
        all.extend(messages.into_iter().filter(|message| message.offset >= offset));
        offset = next;
    }
}
