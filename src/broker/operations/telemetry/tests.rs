//! Decoding, merging and the limits. `tests/wire/telemetry.rs` has the protocol.

use std::time::Duration;

use highwater_env::{Random, SeededRandom};
use highwater_types::Timestamp;

use super::instances::{INSTANCES_MAX, Instances};
use super::series::{Capacity, INSTANCE_BYTES_MAX, INSTANCE_SERIES_MAX, Merged, PushedSeries};
use super::*;

/// Payloads that these clients pushed to Apache Kafka 4.4.
const JAVA: &[u8] = include_bytes!("../../../../tests/golden/telemetry/java-4.4.otlp");
const LIBRDKAFKA: &[u8] = include_bytes!("../../../../tests/golden/telemetry/librdkafka-2.16.otlp");

const UNLIMITED: Capacity = Capacity { series: usize::MAX, bytes: usize::MAX, identity_bytes: 0 };
const NOW: Duration = Duration::ZERO;

fn selection(prefix: &str) -> Selection {
    Selection { version: 1, prefixes: vec![prefix.to_owned()], interval: Duration::from_secs(1) }
}

fn nested(number: u8, body: impl AsRef<[u8]>) -> Vec<u8> {
    let mut out = vec![number << 3 | 2];
    let mut len = body.as_ref().len();
    while len >= 0x80 {
        out.push(len as u8 | 0x80);
        len >>= 7;
    }
    [&out, &[len as u8][..], body.as_ref()].concat()
}

fn fixed64(number: u8, bits: u64) -> Vec<u8> {
    [&[number << 3 | 1][..], &bits.to_le_bytes()].concat()
}

fn point(labels: &[(&str, &str)], value: f64) -> Vec<u8> {
    let pair = |(key, text): &(&str, &str)| [nested(1, key), nested(2, nested(1, text))].concat();
    let attributes: Vec<u8> = labels.iter().flat_map(|label| nested(7, pair(label))).collect();
    nested(1, [attributes, fixed64(4, value.to_bits())].concat())
}

/// A whole payload. Payloads can be concatenated.
fn metric(name: &str, kind: u8, aggregation: &[u8]) -> Vec<u8> {
    nested(1, nested(2, nested(2, [nested(1, name), nested(kind, aggregation)].concat())))
}

fn gauge(name: &str, labels: &[(&str, &str)], value: f64) -> Vec<u8> {
    metric(name, 5, &point(labels, value))
}

/// A monotonic sum with the temporality 1 (delta) or 2 (cumulative).
fn sum(name: &str, temporality: u8, value: f64) -> Vec<u8> {
    metric(name, 7, &[point(&[], value), vec![2 << 3, temporality, 3 << 3, 1]].concat())
}

fn many_gauges(count: usize) -> Vec<u8> {
    (0..count).flat_map(|index| gauge(&format!("m{index}"), &[], 1.0)).collect()
}

fn decode(payload: &[u8]) -> PushedSeries {
    PushedSeries::decode(payload, &selection("*")).unwrap()
}

fn merge(previous: &[Series], payload: &[u8]) -> Merged {
    decode(payload).merge(previous, &selection("*"), UNLIMITED)
}

fn shown(series: &[Series]) -> Vec<String> {
    let show = |series: &Series| {
        let labels: Vec<_> =
            series.labels.iter().map(|(name, text)| format!(" {name}={text}")).collect();
        format!(
            "{}{} {}",
            series.name.trim_start_matches("kafka_client_"),
            labels.concat(),
            series.value
        )
    };
    series.iter().map(show).collect()
}

#[test]
fn payloads_of_real_clients_are_decoded() {
    // The values were read from the files with an independent decoder.
    let java = merge(&[], JAVA);
    assert_eq!((java.series.len(), java.dropped_points), (108, 0));
    assert!(shown(&java.series).contains(&"producer_request_latency_avg 84".to_owned()));
    let librdkafka = shown(&merge(&[], LIBRDKAFKA).series);
    assert!(librdkafka.contains(&"producer_node_request_latency_max node_id=0 15".to_owned()));
}

#[test]
fn deltas_are_summed_and_outlast_a_push_that_omits_them() {
    let payload = [sum("delta", 1, 2.0), sum("whole.total", 2, 5.0), gauge("level", &[], 7.0)];
    let first = merge(&[], &payload.concat());
    let second = merge(&first.series, &[payload.concat(), sum("delta", 1, 1.0)].concat());
    assert_eq!(shown(&second.series), ["delta_total 5", "level 7", "whole_total 5"]);
    assert_eq!(shown(&merge(&second.series, &[]).series), ["delta_total 5"]);
    assert_eq!(decode(&[]).merge(&second.series, &selection("level"), UNLIMITED).series, []);
    for invalid in [f64::NAN, f64::INFINITY, -1.0] {
        let merged = merge(&second.series, &sum("delta", 1, invalid));
        assert_eq!((merged.series[0].value, merged.dropped_points), (5.0, 1));
    }
}

#[test]
fn a_histogram_becomes_its_count_and_sum() {
    let values = nested(1, [fixed64(4, 3), fixed64(5, 1.5_f64.to_bits())].concat());
    let payload = metric("wait", 9, &[values, vec![2 << 3, 1]].concat());
    let merged = merge(&merge(&[], &payload).series, &payload);
    assert_eq!(shown(&merged.series), ["wait_count 6", "wait_sum 3"]);
}

#[test]
fn names_that_translate_alike_make_one_series_and_reserved_labels_are_renamed() {
    let labels = [("client.id", "x"), ("__name__", "y"), ("9", "z"), ("empty", "")];
    let payload = [gauge("a.b", &[], 1.0), gauge("a\nb", &[], 2.0), gauge("c", &labels, 3.0)];
    let renamed = "c exported_9=z exported___name__=y exported_client_id=x 3";
    assert_eq!(shown(&merge(&[], &payload.concat()).series), ["a_b 2", renamed]);
}

#[test]
fn points_beyond_a_limit_are_dropped_and_counted() {
    let long = "x".repeat(257);
    let oversized = [
        gauge(&long, &[], 1.0),
        gauge("a", &[("k", &long)], 1.0),
        gauge("b", &[("k", "v"); 17], 1.0),
    ];
    let merged = merge(&[], &oversized.concat());
    assert_eq!((merged.series.len(), merged.dropped_points), (0, 3));
    let merged = merge(&[], &many_gauges(INSTANCE_SERIES_MAX + 5));
    assert_eq!((merged.series.len(), merged.dropped_points), (INSTANCE_SERIES_MAX, 5));

    let previous = merge(&[], &sum("z", 1, 1.0)).series;
    let pushed = decode(&[gauge("a", &[], 1.0), sum("z", 1, 1.0)].concat());
    let merged = pushed.merge(&previous, &selection("*"), Capacity { series: 1, ..UNLIMITED });
    assert_eq!(shown(&merged.series), ["z_total 2"], "a new series displaces none that continues");
}

fn client(principal: &str) -> ClientIdentity {
    ClientIdentity {
        principal: principal.to_owned(),
        client_id: "c".repeat(30_000),
        software_name: "test".to_owned(),
        software_version: "1".to_owned(),
        address: ([127, 0, 0, 1], 1).into(),
    }
}

fn id(number: usize) -> Uuid {
    Uuid::from_bytes((number as u128).to_be_bytes())
}

fn table(budget_bytes: usize, series_max: usize) -> (Instances, Arc<ByteBudget>) {
    let pool = ByteBudget::new(budget_bytes).pool(Pool::Telemetry);
    (Instances::new(Arc::clone(&pool), series_max), pool)
}

#[test]
fn a_new_instance_evicts_the_least_recently_used_one() {
    let (mut instances, _) = table(1 << 30, 0);
    let client = client("User:a");
    for number in 0..INSTANCES_MAX {
        instances.register(id(number), &client, selection("*"), NOW).unwrap();
    }
    let later = Duration::from_millis(1);
    instances.touch(id(0), &client, later).unwrap();
    instances.register(id(INSTANCES_MAX), &client, selection("*"), later).unwrap();
    assert_eq!(
        [0, 1, 2].map(|number| instances.is_current(id(number), 1, later)),
        [true, false, true]
    );
    let stats = instances.stats();
    assert_eq!((stats.instances, stats.totals.evicted_instances), (INSTANCES_MAX, 1));
}

#[test]
fn instances_and_series_stay_within_their_limits_and_release_their_memory() {
    let client = client("User:a");
    let payload = many_gauges(100);
    for series_max in [150, usize::MAX] {
        let (mut instances, pool) = table(4 << 20, series_max);
        for number in 0..400 {
            instances.register(id(number), &client, selection("*"), NOW).unwrap();
            instances.store(id(number), decode(&payload), Timestamp::NONE);
            let stats = instances.stats();
            assert!(pool.used_bytes() <= pool.limit_bytes() && stats.totals.series <= series_max);
            let stored: usize = stats.clients.iter().map(|client| client.series.len()).sum();
            assert_eq!(stats.totals.series, stored);
        }
        let totals = instances.stats().totals;
        assert!(totals.dropped_points > 0 && totals.evicted_instances > 0, "{totals:?}");
        instances.remove_expired(Duration::from_secs(60));
        assert_eq!((pool.used_bytes(), instances.stats().totals.series), (0, 0));
    }
}

#[test]
fn another_principal_cannot_use_an_instance_id() {
    let (mut instances, _) = table(4 << 20, 0);
    let other = client("User:b");
    instances.register(id(2), &client("User:a"), selection("*"), NOW).unwrap();
    assert_eq!(instances.touch(id(2), &other, NOW).unwrap_err(), TelemetryError::ForeignId);
    let registered = instances.register(id(2), &other, selection("*"), NOW);
    assert_eq!(registered, Err(TelemetryError::ForeignId));
}

#[test]
fn an_instance_keeps_its_first_client_id_while_its_connection_lasts() {
    let (mut instances, _) = table(4 << 20, 0);
    let first = client("User:a");
    instances.register(id(2), &first, selection("*"), NOW).unwrap();
    assert!(instances.first_identity(id(2), &first).is_none());
    let renamed = ClientIdentity { client_id: "other".to_owned(), ..first };
    assert!(instances.first_identity(id(2), &renamed).unwrap().client_id.starts_with("ccc"));
    let reconnected = ClientIdentity { address: ([127, 0, 0, 1], 2).into(), ..renamed };
    assert!(instances.first_identity(id(2), &reconnected).is_none());
}

/// Overwrites, removes or repeats a few ranges.
fn mutated(random: &SeededRandom, seed: &[u8]) -> Vec<u8> {
    let below = |end: usize| random.next_u64() as usize % end;
    let mut bytes = seed.to_vec();
    for _ in 0..=below(3) {
        let start = below(bytes.len());
        let range = start..start + below(8.min(bytes.len() - start));
        match below(8) {
            0 => drop(bytes.drain(range)),
            1 => bytes.extend_from_within(range),
            _ => bytes[start] = random.next_u64() as u8,
        }
    }
    bytes
}

#[test]
fn fuzzed_payloads_and_selectors_are_rejected_or_yield_valid_series() {
    let variable =
        |name, default| std::env::var(name).map_or(default, |value| value.parse().unwrap());
    let seed = variable("HIGHWATER_FUZZ_SEED", 1);
    let cases = variable("HIGHWATER_FUZZ_CASES", 1_500);
    println!("HIGHWATER_FUZZ_SEED={seed}");
    let random = SeededRandom::new(seed);
    let mut accepted = 0;
    let is_name = |name: &str| {
        name.starts_with(|first: char| first.is_ascii_alphabetic())
            && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    };
    let previous = merge(&[], LIBRDKAFKA).series;
    for case in 0..cases {
        let selectors = mutated(&random, br"client_id=a[b-d]+(e|f){2}.*,client_source_port=\d+");
        let configs = [("match".to_owned(), String::from_utf8_lossy(&selectors).into_owned())];
        let parsed = Subscription::parse(&configs.into());
        assert!(matches!(parsed, Ok(_) | Err(InvalidSubscription::Value(_))), "case {case}");

        let payload = mutated(&random, if case % 8 == 0 { JAVA } else { LIBRDKAFKA });
        let Ok(pushed) = PushedSeries::decode(&payload, &selection("*")) else { continue };
        let Merged { series, bytes, .. } = pushed.merge(&previous, &selection("*"), UNLIMITED);
        accepted += 1;
        assert!(bytes <= INSTANCE_BYTES_MAX, "case {case}");
        assert!(series.is_sorted_by(|a, b| (&a.name, &a.labels) < (&b.name, &b.labels)));
        for series in &series {
            let has_valid_labels = series.labels.iter().all(|(name, _)| is_name(name));
            assert!(is_name(&series.name) && has_valid_labels, "case {case}: {series:?}");
        }
    }
    assert!(accepted > 0 && accepted < cases, "{accepted} of {cases} were accepted");
}
