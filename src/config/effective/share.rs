//! The effective settings of a share group (Kafka's `ShareGroupConfig` and `GroupConfig`).

use std::time::Duration;

use highwater_types::TopicName;
use jiff::{Span, SpanRelativeTo};

use crate::layers::{Layers, Lookup, Overrides, is_true};
use crate::setting::value::InvalidValue;

/// The topic config that makes a topic accept dead letters.
pub const ACCEPTS_DEAD_LETTERS: &str = "errors.deadletterqueue.group.enable";
/// The topic config with the topics that a reader of its dead letters must be allowed to read.
pub const DEAD_LETTER_SOURCES: &str = "highwater.dead.letter.sources";
/// The group config that [`dead_letter_topic`] interprets.
pub const DEAD_LETTER_TOPIC: &str = "errors.deadletterqueue.topic.name";
const COPY_RECORD: &str = "errors.deadletterqueue.copy.record.enable";
const DEAD_LETTER_PREFIX: &str = "errors.deadletterqueue.topic.name.prefix";

/// The value of [`DEAD_LETTER_TOPIC`] that stands for the group's own topic.
const OWN_TOPIC: &str = "_dlq.{group}";
const OWN_TOPIC_PREFIX: &str = "_dlq.";
/// A longer group id is cut in the name of its topic.
const OWN_TOPIC_GROUP_CHARS_MAX: usize = 200;

/// A share group's overrides applied over the broker's settings.
#[derive(Clone, Debug, PartialEq)]
pub struct ShareSettings {
    pub session_timeout_ms: i32,
    pub heartbeat_interval_ms: i32,
    pub assignment_interval_ms: i32,
    pub members_max: usize,
    /// The limit for the whole broker.
    pub sessions_max: usize,
    pub lock_duration_ms: i32,
    pub delivery_count_limit: i16,
    pub record_locks_max: i32,
    pub renew_enabled: bool,
    pub read_committed: bool,
    pub offset_reset: ShareOffsetReset,
    pub backoff: Option<RedeliveryBackoff>,
    pub dead_letters: Option<DeadLetterSettings>,
    /// False if groups have no dead letters by default. Only then do they need `share.version` 2.
    pub has_default_dead_letters: bool,
}

/// Where a share-partition without a start offset begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareOffsetReset {
    Latest,
    Earliest,
    /// At the first record that is at most this old.
    ByDuration(Duration),
}

/// The wait before a released record is delivered again.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct RedeliveryBackoff {
    pub initial_ms: i64,
    pub multiplier: f64,
    /// At least `initial_ms`.
    pub max_ms: i64,
    /// The fraction by which a wait varies in either direction.
    pub jitter: f64,
}

/// Where the records that a group gives up on are written (KIP-1191).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterSettings {
    /// `None` for the group's [own topic](own_dead_letter_topic).
    pub topic: Option<String>,
    /// Whether a dead letter has the record's key and value, or only points to the record.
    pub copy_record: bool,
    /// Whether the readers of the topic must be allowed to read the source. False if an operator
    /// has chosen both the topic and what it gets.
    pub restricts_readers: bool,
}

impl ShareSettings {
    pub fn resolve(layers: Layers<'_>, overrides: &Overrides) -> Self {
        let group = Lookup::group(layers, overrides);
        Self {
            session_timeout_ms: group.bounded("share.session.timeout.ms"),
            heartbeat_interval_ms: group.bounded("share.heartbeat.interval.ms"),
            assignment_interval_ms: group.bounded("share.assignment.interval.ms"),
            members_max: layers.size("group.share.max.size"),
            sessions_max: layers.size("group.share.max.share.sessions"),
            lock_duration_ms: group.bounded("share.record.lock.duration.ms"),
            delivery_count_limit: i16::try_from(group.bounded("share.delivery.count.limit"))
                .unwrap_or(i16::MAX),
            record_locks_max: group.bounded("share.partition.max.record.locks"),
            renew_enabled: group.flag("share.renew.acknowledge.enable"),
            read_committed: group.text("share.isolation.level") == "read_committed",
            offset_reset: offset_reset(&group.text("share.auto.offset.reset")),
            backoff: group.backoff(),
            dead_letters: group.dead_letters(),
            has_default_dead_letters: Lookup::group(layers, &Overrides::new())
                .dead_letters()
                .is_some(),
        }
    }
}

/// Returns the dead-letter topic of a group whose [`DEAD_LETTER_TOPIC`] has this value.
pub fn dead_letter_topic(group: &str, value: &str) -> Option<String> {
    match value {
        "" => None,
        OWN_TOPIC => Some(own_dead_letter_topic(group)),
        name => Some(name.to_owned()),
    }
}

/// Returns the topic that the broker creates for the dead letters of `group`.
///
/// Topic names collide if they differ only in `.` and `_`, or on some file systems in case. An id
/// with such characters is therefore simplified, and followed by its hash. If two hashes are equal,
/// the groups share a topic, as they may with any other.
pub fn own_dead_letter_topic(group: &str) -> String {
    let characters = group.chars().take(OWN_TOPIC_GROUP_CHARS_MAX);
    let simplified: String = characters
        .map(|character| character.to_ascii_lowercase())
        .map(|character| if character.is_ascii_alphanumeric() { character } else { '-' })
        .collect();
    if simplified == group {
        return format!("{OWN_TOPIC_PREFIX}{group}");
    }
    format!("{OWN_TOPIC_PREFIX}{simplified}.{:08x}", fnv1a(group.as_bytes()))
}

/// The 32-bit FNV-1a hash. It is part of stored topic names, so it must never change.
fn fnv1a(bytes: &[u8]) -> u32 {
    bytes.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

pub fn is_share_config(name: &str) -> bool {
    let prefixes = ["share.", "errors.deadletterqueue.", "highwater.share."];
    prefixes.iter().any(|prefix| name.starts_with(prefix))
}

pub fn dead_letter_sources(overrides: &Overrides) -> impl Iterator<Item = &str> {
    let names = overrides.get(DEAD_LETTER_SOURCES).into_iter().flat_map(|list| list.split(','));
    names.map(str::trim).filter(|name| !name.is_empty())
}

/// Returns why `topic` cannot be a dead-letter topic, judging by its name alone.
pub fn check_dead_letter_name(layers: Layers<'_>, topic: &str) -> Result<(), String> {
    if topic.starts_with("__") {
        return Err("a dead-letter topic's name must not start with '__'".to_owned());
    }
    TopicName::new(topic).map_err(|error| error.to_string())?;
    match layers.text(DEAD_LETTER_PREFIX) {
        Some(prefix) if !topic.starts_with(&prefix) => Err(format!(
            "a dead-letter topic's name must start with '{prefix}' ({DEAD_LETTER_PREFIX})"
        )),
        _ => Ok(()),
    }
}

pub fn accepts_dead_letters(overrides: &Overrides) -> bool {
    is_true(overrides, ACCEPTS_DEAD_LETTERS)
}

pub fn creates_dead_letter_topics(layers: Layers<'_>) -> bool {
    layers.flag("errors.deadletterqueue.auto.create.topics.enable")
}

/// Rejects a dead-letter topic that could never be written, which Kafka notices only when it
/// drops the first dead letter.
pub(crate) fn check_dead_letter_override(
    layers: Layers<'_>,
    overrides: &Overrides,
) -> Result<(), InvalidValue> {
    let settings = Lookup::group(layers, overrides).dead_letters();
    let Some(topic) = settings.and_then(|settings| settings.topic) else { return Ok(()) };
    check_dead_letter_name(layers, &topic)
        .map_err(|reason| InvalidValue::new(DEAD_LETTER_TOPIC, topic, reason))
}

impl Lookup<'_> {
    /// NaN, which passes Kafka's range check, counts as the minimum.
    fn backoff(self) -> Option<RedeliveryBackoff> {
        let initial_ms = self.number("highwater.share.redelivery.backoff.ms");
        (initial_ms > 0).then(|| RedeliveryBackoff {
            initial_ms,
            multiplier: self.double("highwater.share.redelivery.backoff.multiplier").max(1.0),
            max_ms: self.number("highwater.share.redelivery.backoff.max.ms").max(initial_ms),
            jitter: self.double("highwater.share.redelivery.backoff.jitter").max(0.0),
        })
    }

    fn dead_letters(self) -> Option<DeadLetterSettings> {
        let topic = self.text(DEAD_LETTER_TOPIC);
        if topic.is_empty() {
            return None;
        }
        let topic = (topic != OWN_TOPIC).then_some(topic);
        let copy_record = self.flag(COPY_RECORD);
        let copies_by_default = copy_record && !self.overrides.contains_key(COPY_RECORD);
        let restricts_readers = topic.is_none() || copies_by_default;
        Some(DeadLetterSettings { topic, copy_record, restricts_readers })
    }
}

/// `text` has been validated, so a duration fails to parse only if it is too long.
fn offset_reset(text: &str) -> ShareOffsetReset {
    let Some(age) = text.strip_prefix("by_duration:") else {
        return if text == "latest" {
            ShareOffsetReset::Latest
        } else {
            ShareOffsetReset::Earliest
        };
    };
    let age = age.replace('+', "").parse::<Span>();
    match age.and_then(|age| age.to_duration(SpanRelativeTo::days_are_24_hours())) {
        Ok(age) => ShareOffsetReset::ByDuration(age.unsigned_abs()),
        Err(_) => ShareOffsetReset::Earliest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::StaticValues;

    fn resolve(overrides: &[(&str, &str)]) -> ShareSettings {
        let overrides = overrides.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect();
        ShareSettings::resolve(Layers::from_statics(&StaticValues::default()), &overrides)
    }

    #[test]
    fn by_default_a_group_backs_off_and_keeps_what_it_gives_up_on() {
        let settings = resolve(&[]);
        assert_eq!((settings.session_timeout_ms, settings.heartbeat_interval_ms), (45_000, 5_000));
        assert_eq!((settings.lock_duration_ms, settings.delivery_count_limit), (30_000, 5));
        assert_eq!((settings.record_locks_max, settings.members_max), (2_000, 200));
        assert_eq!(settings.offset_reset, ShareOffsetReset::Latest);
        assert!(settings.read_committed);
        assert_eq!(settings.backoff.map(|backoff| backoff.initial_ms), Some(1_000));
        let own = DeadLetterSettings { topic: None, copy_record: true, restricts_readers: true };
        assert_eq!(settings.dead_letters, Some(own));
        assert_eq!(resolve(&[(DEAD_LETTER_TOPIC, "")]).dead_letters, None);
    }

    #[test]
    fn every_group_has_a_valid_topic_of_its_own() {
        assert_eq!(own_dead_letter_topic("mail-2"), "_dlq.mail-2");
        // A test vector of the FNV specification.
        assert_eq!(fnv1a(b"foobar"), 0xbf9c_f968);
        let long = "x".repeat(32_000);
        let groups = ["a-b", "a.b", "a_b", "A-b", "a b", "a\u{e9}b", &long, &long[1..]];
        let names = std::collections::BTreeSet::from(groups.map(own_dead_letter_topic));
        assert_eq!(names.len(), groups.len());
        for name in names {
            assert!(TopicName::new(&name).is_ok() && !name[1..].contains('_'), "{name}");
        }
    }

    #[test]
    fn a_stored_override_outside_the_brokers_bounds_is_clamped() {
        let settings = resolve(&[
            ("share.record.lock.duration.ms", "1000"),
            ("share.delivery.count.limit", "99"),
        ]);
        assert_eq!((settings.lock_duration_ms, settings.delivery_count_limit), (15_000, 10));
    }

    #[test]
    fn a_reset_by_duration_reads_iso_8601() {
        for (text, millis) in [("P1DT2H", 93_600_000), ("pt0.5s", 500), ("PT90M", 5_400_000)] {
            let settings = resolve(&[("share.auto.offset.reset", &format!("by_duration:{text}"))]);
            let expected = ShareOffsetReset::ByDuration(Duration::from_millis(millis));
            assert_eq!(settings.offset_reset, expected, "{text}");
        }
    }
}
