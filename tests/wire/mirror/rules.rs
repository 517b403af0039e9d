//! The rules of the mirror that need no broker: its file, its patterns, how far a log is behind,
//! and the configs of older Kafka versions.

use highwater_env::{Random, SeededRandom};
use highwater_kafka_client::{ConfigEntry, ConfigSource};
use highwater_mirror::{
    CatchUp, MirrorConfig, Patterns, read_properties, translate_timestamp_difference,
};
use highwater_types::{Offset, Timestamp};

const DAY_MS: i64 = 86_400_000;
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] =
    ["message.timestamp.after.max.ms", "message.timestamp.before.max.ms"];
const UNLIMITED: &str = "9223372036854775807";

fn parse(lines: &[(&str, &str)]) -> Result<MirrorConfig, String> {
    let lines = [("bootstrap.servers", "source:9092")].iter().chain(lines);
    MirrorConfig::parse(lines.map(|&(key, value)| (key.into(), value.into())).collect())
}

#[test]
fn internal_topics_are_never_selected() {
    let default = parse(&[]).unwrap();
    assert!(default.selects_topic("_schemas") && default.selects_topic("__own"));
    assert!(!default.selects_topic("__remote_log_metadata"));
    let all = parse(&[("topics.exclude", "")]).unwrap();
    assert!(all.selects_topic("__own") && !all.selects_topic("__consumer_offsets"));
}

#[test]
fn a_pattern_means_the_same_with_single_and_with_double_backslashes() {
    let single = r"topics.include=prod\..*
        topics.exclude=.*sec\w+";
    for lines in [single.to_owned(), single.replace('\\', r"\\")] {
        let file = format!("bootstrap.servers=source:9092\n{lines}");
        let config = MirrorConfig::parse(read_properties(file.as_bytes()).unwrap()).unwrap();
        let names = ["prod.orders", "products", "prod.secret"];
        assert_eq!(names.map(|name| config.selects_topic(name)), [true, false, false]);
    }
    let error = read_properties(br"groups.exclude=a\\.\d").unwrap_err();
    assert!(error.starts_with("line 1: groups.exclude"), "{error}");
}

#[test]
fn the_properties_of_clients_are_tolerated() {
    for key in ["exclude.internal.topics", "topic.metadata.refresh.interval.ms", "group.id"] {
        assert_eq!(parse(&[(key, "1")]).unwrap().unused_keys, [key]);
    }
}

#[test]
fn a_mistake_names_its_key() {
    for line in [
        ("bootstrap.servers", " "),
        ("metadata.broker.list", "other:9092"),
        ("topics.include", "*"),
        ("topics.exclude", "\"pii\""),
        ("groups.exclude", "test # not needed"),
        ("topics.exclude", "pii;pay"),
        ("topics.exclude", "pii pay"),
        ("topics.exclude", "pay,"),
        ("groups.include", "one ; two"),
        ("topic.include", "orders"),
        ("group.exclude", "test"),
        ("TOPICS_EXCLUDE", "test"),
        ("exclude.topics", "test"),
        ("old->new.topics", "orders"),
        ("old.topics", "orders"),
        ("whitelist", "orders"),
        ("topics.blacklist", "pii"),
        ("topic.blacklist", "pii"),
        ("acls.include", "orders"),
        ("security.protocol", "TLS"),
    ] {
        let error = parse(&[line]).unwrap_err();
        assert!(error.contains(line.0), "{error}");
    }
}

#[test]
fn a_pattern_matches_whole_names() {
    let patterns = Patterns::parse(["orders|pay.*, a{1,2}", "x"]).unwrap();
    for name in ["orders", "payments", "aa", "x"] {
        assert!(patterns.matches(name), "{name}");
    }
    for name in ["orders-2", "repay", "aaa", ""] {
        assert!(!patterns.matches(name), "{name}");
    }
}

#[test]
fn an_invalid_pattern_is_named() {
    for pattern in ["*", "a)(b", "a{1000}{1000}{1000}"] {
        assert!(Patterns::parse([pattern]).unwrap_err().contains(pattern), "{pattern}");
    }
}

#[test]
fn arbitrary_lists_do_not_panic() {
    let pieces = ["a", ",", "{", "}", "(", ")", "\\", "é", "9", "*", "(?x)", "#", " "];
    let random = SeededRandom::new(44);
    for _ in 0..2_000 {
        let piece = |_| pieces[random.next_u64() as usize % pieces.len()];
        let list: String = (0..6).map(piece).collect();
        if let Ok(patterns) = Patterns::parse([list.as_str()]) {
            assert!(!patterns.matches("zz"), "{list}");
        }
    }
}

#[test]
fn a_log_that_is_always_a_little_behind_has_caught_up_with_earlier_times() {
    let mut catch_up = CatchUp::as_of(Timestamp::new(0));
    for day in 1..5 {
        let now = Timestamp::new(day * DAY_MS);
        catch_up.observe(now, Offset::new(100 * day), Offset::new(100 * day - 1));
        assert!(!catch_up.is_too_far_behind(now, DAY_MS), "{day}");
    }
}

#[test]
fn a_log_that_does_not_reach_a_high_watermark_falls_behind() {
    for tombstone_ms in [0, 100, DAY_MS] {
        let mut catch_up = CatchUp::as_of(Timestamp::new(0));
        let now = Timestamp::new(tombstone_ms + 1);
        catch_up.observe(now, Offset::new(100), Offset::new(99));
        assert!(catch_up.is_too_far_behind(now, tombstone_ms), "{tombstone_ms}");
    }
}

fn entry((name, value): (&str, &str)) -> ConfigEntry {
    ConfigEntry {
        name: name.to_owned(),
        value: Some(value.to_owned()),
        source: ConfigSource::Default,
        read_only: false,
        sensitive: false,
        synonyms: Vec::new(),
    }
}

#[test]
fn the_timestamp_difference_applies_to_each_limit_that_is_not_set() {
    let [after, before] = TIMESTAMP_LIMITS;
    let of_kafka_3_5 = vec![(TIMESTAMP_DIFFERENCE, UNLIMITED)];
    let of_kafka_3_9 = vec![(after, "1"), (before, UNLIMITED), (TIMESTAMP_DIFFERENCE, "2")];
    for (configs, expected) in [(of_kafka_3_5, [UNLIMITED; 2]), (of_kafka_3_9, ["1", "2"])] {
        let mut entries: Vec<_> = configs.into_iter().map(entry).collect();
        translate_timestamp_difference(&mut entries, &Patterns::parse([""]).unwrap());
        assert_eq!(entries, [(after, expected[0]), (before, expected[1])].map(entry));
    }
}
