//! Fuzzes the responses of the source, through all code of a running mirror.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use highwater_env::SeededRandom;
use kafka_protocol::messages::ApiKey;

use super::node::{Node, wait_for};
use crate::support::relay::Relay;
use crate::support::scheduling::decode;
use crate::support::simulated_disk::below;
use crate::support::tier;

const MUTATIONS_PER_SEED: usize = 25;
/// Lengths, counts and offsets that are too large, negative or zero.
const FIELDS: [&[u8]; 7] = [
    &[0],
    &[1],
    &[0xff, 0xff, 0xff, 0xff, 0x07],
    &[0x7f, 0xff, 0xff, 0xff],
    &[0x7f, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff, 0xff],
    &[0x80, 0, 0, 0, 0, 0, 0, 0],
    &[0xff; 8],
];

/// Leaves the correlation id and the addresses of brokers alone, so that the mirror stays with the
/// relay. Returns false if it has changed nothing.
fn mutate(random: &SeededRandom, key: i16, response: &mut Vec<u8>) -> bool {
    const HOST: &[u8] = b"127.0.0.1";
    let host = response.windows(HOST.len()).rposition(|window| window == HOST);
    let first = host.map_or(4, |at| at + HOST.len() + size_of::<i32>());
    // Most connections must get past their first requests.
    let one_in =
        if key == ApiKey::ApiVersions as i16 || key == ApiKey::Metadata as i16 { 12 } else { 3 };
    if below(random, one_in) != 0 || first >= response.len() {
        return false;
    }
    let at = first + below(random, response.len() - first);
    match below(random, 8) {
        0 => response.truncate(at),
        1..4 => response[at] ^= 1 << below(random, 8),
        _ => {
            let field = FIELDS[below(random, FIELDS.len())];
            response[at..].iter_mut().zip(field).for_each(|(byte, value)| *byte = *value);
        }
    }
    true
}

#[test]
fn no_response_of_the_source_stops_the_broker_or_gives_it_a_damaged_record() {
    let relay = Relay::new();
    let advertised = format!("PLAINTEXT://{}", relay.address());
    let source = Node::start(&[("advertised.listeners", &advertised)]);
    relay.connect(source.addresses()[0], |_, _| true);
    source.run("topic create t --partitions 2 --set retention.ms=-1");
    source.producer(Some("id")).send(&source, "t", &["value"; 3]);
    source.commit("g", "t", (1, 0, "metadata"));
    for seed in tier::seeds(tier::short_or_long(20, 200)) {
        let random = SeededRandom::new(seed);
        let mutations = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&mutations);
        relay.connect(source.addresses()[0], move |key, response| {
            count.fetch_add(usize::from(mutate(&random, key, response)), Ordering::Relaxed);
            true
        });
        let settings =
            [("mirror.metadata.refresh.interval.ms", "10"), ("highwater.durability", "os")];
        let mirror = Node::mirror_of(&relay.address().to_string(), "", &settings);
        let progress = || {
            source.produce("t", &["value"]);
            (mirror.describe(), mutations.load(Ordering::Relaxed))
        };
        wait_for(progress, |(_, count)| *count >= MUTATIONS_PER_SEED);
        mirror.run("mirror stop --force");
        mirror.crash_and_restart();
        if mirror.try_run("topic describe t").is_ok() {
            assert!(values_of(&mirror).iter().all(|value| value == "value"), "seed {seed}");
        }
    }
}

/// No checksum covers a leader epoch, so the mirror stores a mutated one. Consumers get
/// CORRUPT_MESSAGE where the epochs then fall, and only the files show the values of such a log.
fn values_of(mirror: &Node) -> Vec<String> {
    let batches = mirror.stored_batches("t-0");
    let epochs = batches.iter().map(|batch| i32::from_be_bytes(batch[12..16].try_into().unwrap()));
    if std::iter::once(0).chain(epochs).is_sorted() {
        return mirror.values("t");
    }
    let messages = batches.iter().flat_map(|batch| decode(batch).0);
    messages.filter_map(|message| message.value).collect()
}
