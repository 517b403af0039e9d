//! A regular expression that selects topics.

use std::str::FromStr;

use regex::Regex;

/// As in Kafka's tools, it must match the whole name.
#[derive(Clone, Debug)]
pub(super) struct TopicPattern(Regex);

impl FromStr for TopicPattern {
    type Err = regex::Error;

    fn from_str(text: &str) -> Result<Self, regex::Error> {
        // Checked alone, because `a)|(b` would escape from the anchors.
        Regex::new(text)?;
        Regex::new(&format!("^(?:{text})$")).map(Self)
    }
}

impl TopicPattern {
    pub(super) fn matches(&self, topic: &str) -> bool {
        self.0.is_match(topic)
    }
}
