//! Parses the partition selection `--topic NAME[:N,N]`.

use std::str::FromStr;

use highwater_cli_base::parse_digits;
use highwater_types::{PartitionIndex, TopicName};

/// A topic, optionally restricted to some of its partitions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicScope {
    pub topic: String,
    /// `None` selects all partitions.
    pub partitions: Option<Vec<PartitionIndex>>,
}

impl FromStr for TopicScope {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        // A topic name cannot contain a colon.
        let (topic, partitions) = match text.split_once(':') {
            Some((topic, partitions)) => (topic, Some(partitions)),
            None => (text, None),
        };
        let topic = TopicName::new(topic).map_err(|error| error.to_string())?;
        let partitions = partitions.map(indexes).transpose()?;
        Ok(Self { topic: topic.as_str().to_owned(), partitions })
    }
}

fn indexes(text: &str) -> Result<Vec<PartitionIndex>, String> {
    let indexes: Option<Vec<PartitionIndex>> =
        text.split(',').map(|index| parse_digits(index).map(PartitionIndex::new)).collect();
    let mut indexes =
        indexes.ok_or_else(|| "expected NAME or NAME:PARTITION,PARTITION".to_owned())?;
    indexes.sort();
    indexes.dedup();
    Ok(indexes)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn partitions(text: &str) -> Option<Vec<i32>> {
        let scope: TopicScope = text.parse().unwrap();
        scope.partitions.map(|indexes| indexes.into_iter().map(PartitionIndex::get).collect())
    }

    #[test]
    fn partitions_are_listed_after_a_colon() {
        assert_eq!(partitions("a.b-c_d"), None);
        assert_eq!(partitions("t:0"), Some(vec![0]));
        assert_eq!(partitions("t:7,0,7"), Some(vec![0, 7]));
    }

    #[test]
    fn malformed_selection_is_rejected() {
        for text in ["", ":0", "t:", "t:a", "t:0,", "t:-1", "t:+1", "t:0:1", "t t", "t:99999999999"]
        {
            assert!(text.parse::<TopicScope>().is_err(), "{text}");
        }
    }
}
