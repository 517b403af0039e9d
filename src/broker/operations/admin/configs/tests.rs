//! Tests config changes against synthetic metadata images. Kafka's responses are recorded in
//! `tests/golden/admin` and compared over the wire; these tests cover what a recording cannot show,
//! namely the records that a change writes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use highwater_config::BrokerSettings;
use highwater_metadata::{ConfigResource, Image, Topic};
use highwater_types::{TopicName, Uuid};

use super::alter::ChangePlanner;
use super::change::{AlterConfigError, ConfigOperation, KeyChange, ResourceChange};
use super::{BrokerConfigs, ResourceName, ResourceType};

/// An image with one topic, `t`, that has these overrides.
fn image(overrides: &[(&str, &str)]) -> Image {
    let name = TopicName::new("t").unwrap();
    let topic = Topic { id: Uuid::from_bytes([7; 16]), name: name.clone(), partitions: Vec::new() };
    let set: BTreeMap<String, String> =
        overrides.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    Image {
        topics: Arc::new(HashMap::from([(name.clone(), Arc::new(topic))])),
        configs: Arc::new(HashMap::from([(ConfigResource::Topic(name), Arc::new(set))])),
        ..Image::default()
    }
}

type Written = Result<Vec<(String, Option<String>)>, AlterConfigError>;

fn change(image: &Image, change: KeyChange) -> Written {
    let settings = Arc::new(BrokerSettings::default());
    let plan = ChangePlanner {
        node: settings.node_id,
        now: highwater_types::Timestamp::new(0),
        image,
        configs: BrokerConfigs::at(&settings, image),
    };
    let resource = ResourceName { kind: ResourceType::Topic, name: "t".to_owned() };
    let mut planned = plan.plan_all(vec![ResourceChange { resource, change }]);
    let changes = planned.remove(0).result?;
    Ok(changes.into_iter().map(|change| (change.key, change.value)).collect())
}

fn incremental(changes: &[(&str, ConfigOperation)]) -> KeyChange {
    let owned = |(key, operation): &(&str, ConfigOperation)| ((*key).to_owned(), operation.clone());
    KeyChange::Incremental(changes.iter().map(owned).collect())
}

fn set(value: &str) -> ConfigOperation {
    ConfigOperation::Set(Some(value.to_owned()))
}

fn append(value: &str) -> ConfigOperation {
    ConfigOperation::Append(Some(value.to_owned()))
}

fn written(key: &str, value: Option<&str>) -> (String, Option<String>) {
    (key.to_owned(), value.map(str::to_owned))
}

#[test]
fn unchanged_keys_write_no_records() {
    let image = image(&[("retention.ms", "5"), ("flush.ms", "9")]);
    let changes = incremental(&[("retention.ms", set("5")), ("flush.ms", ConfigOperation::Delete)]);
    assert_eq!(change(&image, changes).unwrap(), [written("flush.ms", None)]);
    let changes = incremental(&[("segment.ms", ConfigOperation::Delete)]);
    assert_eq!(change(&image, changes).unwrap(), []);
}

#[test]
fn replacing_removes_the_keys_that_are_not_listed() {
    let image = image(&[("retention.ms", "5"), ("flush.ms", "9")]);
    let values = vec![("flush.ms".to_owned(), Some("8".to_owned()))];
    let expected = [written("flush.ms", Some("8")), written("retention.ms", None)];
    assert_eq!(change(&image, KeyChange::Replace(values)).unwrap(), expected);
}

#[test]
fn appending_starts_from_the_override_or_else_the_default() {
    let changes = || incremental(&[("cleanup.policy", append("compact"))]);
    let expected = [written("cleanup.policy", Some("delete,compact"))];
    assert_eq!(change(&image(&[]), changes()).unwrap(), expected);
    let compacted = image(&[("cleanup.policy", "compact")]);
    assert_eq!(change(&compacted, changes()).unwrap(), []);
}

#[test]
fn values_are_validated_together_with_existing_overrides() {
    let image = image(&[("max.compaction.lag.ms", "5")]);
    let changes = incremental(&[("min.compaction.lag.ms", set("6"))]);
    assert!(matches!(change(&image, changes), Err(AlterConfigError::Topic(_))));
}

#[test]
fn a_value_too_long_for_the_metadata_log_is_rejected() {
    let longest = vec!["0:0"; 8192].join(",");
    assert_eq!(longest.len(), 32_767);
    let key = "leader.replication.throttled.replicas";
    assert!(change(&image(&[]), incremental(&[(key, set(&longest))])).is_ok());
    let changes = incremental(&[(key, set(&format!("{longest},0:1")))]);
    assert!(matches!(change(&image(&[]), changes), Err(AlterConfigError::ValueTooLong)));
}

#[test]
fn an_unknown_operation_is_rejected() {
    let changes = incremental(&[("flush.ms", ConfigOperation::Unknown(9))]);
    assert!(matches!(change(&image(&[]), changes), Err(AlterConfigError::UnknownOperation(9))));
}
