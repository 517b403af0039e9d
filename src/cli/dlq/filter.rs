//! Selects dead letters.

use clap::{Args, ValueEnum};
use serde_json::{Value, json};

use super::letter::{Cause, Letter};

/// A dead letter must meet all conditions.
#[derive(Clone, Debug, Default, PartialEq, Eq, Args)]
pub(super) struct Filter {
    /// Only records from this topic
    #[arg(long, value_name = "TOPIC")]
    topic: Option<String>,
    /// Only records with this cause
    #[arg(long, value_enum)]
    cause: Option<Cause>,
    /// Only records with this key
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Only records whose value contains this text
    #[arg(long, value_name = "TEXT", value_parser = clap::builder::NonEmptyStringValueParser::new())]
    contains: Option<String>,
    /// Only records with this header
    #[arg(long, value_name = "NAME[=VALUE]")]
    header: Option<String>,
}

impl Filter {
    /// True if a pointer must be resolved before [`Filter::matches`] can decide on it.
    pub(super) fn reads_content(&self) -> bool {
        self.key.is_some() || self.contains.is_some() || self.header.is_some()
    }

    pub(super) fn matches(&self, letter: &Letter) -> bool {
        let record = &letter.record;
        let contains = |text: &String| {
            let value = record.value.as_deref().unwrap_or_default();
            text.is_empty() || value.windows(text.len()).any(|part| part == text.as_bytes())
        };
        let has_header = |wanted: &String| {
            record.headers.iter().any(|(name, value)| match wanted.split_once('=') {
                Some((key, text)) => name == key && value.as_deref() == Some(text.as_bytes()),
                None => name == wanted,
            })
        };
        self.topic.as_ref().is_none_or(|topic| *topic == letter.source.topic)
            && self.cause.is_none_or(|cause| cause == letter.cause)
            && self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
            && self.contains.as_ref().is_none_or(contains)
            && self.header.as_ref().is_none_or(has_header)
    }

    /// The stored form, in the id of a redrive's consumer group. Empty without conditions.
    pub(super) fn encode(&self) -> String {
        let Self { topic, cause, key, contains, header } = self;
        let cause = cause.map(Cause::name);
        let mut all = json!({"cause": cause, "contains": contains, "header": header, "key": key, "topic": topic});
        let conditions = all.as_object_mut().expect("an object");
        conditions.retain(|_, value| !value.is_null());
        if conditions.is_empty() { String::new() } else { all.to_string() }
    }

    /// Returns `None` for a text that [`Filter::encode`] does not produce.
    pub(super) fn decode(text: &str) -> Option<Self> {
        let all = serde_json::from_str(text).unwrap_or(Value::Null);
        let get = |name: &str| all[name].as_str().map(str::to_owned);
        let filter = Self {
            topic: get("topic"),
            cause: get("cause").and_then(|name| Cause::from_str(&name, false).ok()),
            key: get("key"),
            contains: get("contains"),
            header: get("header"),
        };
        (filter.encode() == text).then_some(filter)
    }
}

#[cfg(test)]
mod tests {
    use proptest::option;
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn the_stored_form_stays_as_released() {
        let filter = Filter { cause: Some(Cause::DeliveryLimit), ..Filter::default() };
        let filter = Filter { header: Some("tenant=acme".to_owned()), ..filter };
        let stored = r#"{"cause":"delivery-limit","header":"tenant=acme"}"#;
        assert_eq!(Filter::decode(stored), Some(filter));
        assert_eq!(Filter::decode(""), Some(Filter::default()));
        for other in ["-eu", "{}", "[1]", r#"{"newer":"condition"}"#] {
            assert_eq!(Filter::decode(other), None, "{other}");
        }
    }

    proptest! {
        #[test]
        fn any_filter_is_read_back(key in option::of(".*"), header in option::of(".*")) {
            let filter = Filter { key, header, ..Filter::default() };
            prop_assert_eq!(Filter::decode(&filter.encode()), Some(filter));
        }
    }
}
