//! A worker. No finished record comes again, no released one before its back-off has ended, and
//! none is charged an attempt that the worker did not get.

use serde_json::{Value, json};

use super::{QUEUE, Stage, TOPIC, send};
use crate::trace;
use crate::world::World;

/// What a worker sometimes asks for instead of the back-off.
const DELAY_MS: i64 = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Accept,
    Release,
    Reject,
    /// The worker lets the lock expire.
    Crash,
}

impl Verdict {
    pub const MIXED: [Self; 5] =
        [Self::Accept, Self::Release, Self::Release, Self::Reject, Self::Crash];
}

/// Receives records, gives each one of the `verdicts`, and returns their number.
pub fn work(world: &mut World, verdicts: &[Verdict]) -> usize {
    let request = json!({ "topics": [TOPIC], "max_records": 8, "timeout": 0, "format": "text" });
    let received = send(world, &format!("POST {QUEUE}/receive"), &request);
    let delivered = received["records"].as_array().unwrap();
    let mut acknowledgement = json!({ "accept": [], "release": [], "reject": [] });
    let mut has_receipts = false;
    let delay_ms = (world.below(4) == 0).then_some(DELAY_MS);
    for record in delivered {
        let verdict = world.pick(verdicts).unwrap();
        enter(world, record, verdict, delay_ms);
        let list = match verdict {
            Verdict::Accept => "accept",
            Verdict::Release => "release",
            Verdict::Reject => "reject",
            Verdict::Crash => continue,
        };
        acknowledgement[list].as_array_mut().unwrap().push(record["receipt"].clone());
        has_receipts = true;
    }
    if acknowledgement["release"] != json!([]) {
        acknowledgement["delay_ms"] = json!(delay_ms);
    }
    if has_receipts {
        let response = send(world, &format!("POST {QUEUE}/acknowledge"), &acknowledgement);
        assert_eq!(response["failed"], 0, "valid receipts are refused: {response}");
    }
    delivered.len()
}

/// Checks a delivery, and enters it in the ledger with its verdict.
fn enter(world: &mut World, record: &Value, verdict: Verdict, delay_ms: Option<i64>) {
    let now_ms = world.node.now_ms();
    let queue = &mut world.ledger.jobs;
    let partition = record["partition"].as_u64().unwrap() as usize;
    let offset = record["offset"].as_u64().unwrap() as usize;
    let count = record["delivery_count"].as_i64().unwrap();
    let entry = &mut queue.partitions[partition][offset];
    entry.deliveries += 1;
    let delivery = format!("delivery {count} of {TOPIC}-{partition} at {offset}, {entry:?}");
    trace::detail(format_args!("{delivery}: {verdict:?}"));
    trace::cover("deliveries of jobs");
    assert!(!entry.is_finished, "{delivery} follows its end");
    assert!(entry.due_ms <= now_ms, "{delivery} is {} ms early", entry.due_ms - now_ms);
    assert!(count <= entry.deliveries, "{delivery} counts attempts that no worker had");
    assert!(count <= queue.config.delivery_limit, "{delivery} exceeds the limit");
    let value = queue.jobs[&entry.job].value.as_deref();
    assert!(record["value"]["data"].as_str() == value, "{delivery} has another value");

    let is_last = count == queue.config.delivery_limit;
    let gives_up = verdict == Verdict::Reject || (verdict == Verdict::Release && is_last);
    entry.is_finished = gives_up || verdict == Verdict::Accept;
    entry.needs_dead_letter = gives_up;
    if verdict == Verdict::Release {
        entry.due_ms = now_ms + delay_ms.unwrap_or(queue.config.backoff_ms);
    }
    let is_delayed = verdict == Verdict::Release && delay_ms.is_some();
    if let Some(stage @ (Stage::Queued | Stage::Delayed)) = queue.open.get_mut(&entry.job) {
        *stage = if is_delayed { Stage::Delayed } else { Stage::Queued };
    }
    if gives_up || (verdict == Verdict::Crash && is_last) {
        queue.given_up.insert(entry.job);
    }
    if gives_up {
        queue.open.entry(entry.job).and_modify(|stage| *stage = Stage::DeadLetter);
    } else if verdict == Verdict::Accept {
        queue.open.remove(&entry.job);
    }
}
