//! Prints the committed offsets in `__consumer_offsets` as Kafka's `OffsetsMessageFormatter` does,
//! with the decoder of `highwater dump`.

use std::io::Write;

use highwater_cli_base::kafka_tools::{Exception, Failure};
use highwater_layouts::InternalTopic;
use serde_json::Value;

use crate::record::Record;

/// The first two bytes of a key.
const OFFSET_COMMIT_TYPES: [[u8; 2]; 2] = [[0, 0], [0, 1]];
const KEY_FIELDS: [&str; 3] = ["group", "topic", "partition"];
const VALUE_FIELDS: [&str; 6] =
    ["offset", "leaderEpoch", "metadata", "commitTimestamp", "expireTimestamp", "topicId"];

/// Prints nothing for the other records of the topic.
pub(super) fn write(record: &Record, out: &mut dyn Write) -> Result<(), Failure> {
    let is_commit = |key: &&[u8]| OFFSET_COMMIT_TYPES.iter().any(|kind| key.starts_with(kind));
    let Some(key) = record.key.as_deref().filter(is_commit) else { return Ok(()) };
    let Ok(Some((key, value))) = InternalTopic::Offsets.decode(key, record.value.as_deref()) else {
        let message = format!("Could not read record at offset {}", record.offset);
        return Err(Failure::Thrown(Exception::new("java.lang.RuntimeException", &message)));
    };
    let key = part(&key, "type", &KEY_FIELDS);
    let value = part(&value, "version", &VALUE_FIELDS);
    Ok(write!(out, r#"{{"key":{key},"value":{value}}}"#)?)
}

/// Unlike `dump`, the formatter leaves the number in `tag` unquoted, and does not sort the fields.
fn part(decoded: &Value, tag: &str, order: &[&str]) -> String {
    let Some(number) = decoded[tag].as_str() else { return "null".to_owned() };
    let field = |name: &&str| Some(format!(r#""{name}":{}"#, decoded["data"].get(name)?));
    let fields = Vec::from_iter(order.iter().filter_map(field)).join(",");
    format!(r#"{{"{tag}":{number},"data":{{{fields}}}}}"#)
}
