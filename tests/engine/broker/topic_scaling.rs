//! The cost of changing one topic does not depend on the number of topics. It is measured in
//! allocated bytes, which reveals any copy of a map or list of all topics.

use highwater_app as app;
use highwater_app::StartArgs;
use highwater_broker::Broker;
use highwater_broker::configs::{
    AlterConfigs, ConfigOperation, KeyChange, ResourceChange, ResourceName, ResourceType,
};
use highwater_broker::topics::{
    CreatePartitions, CreateTopicError, CreateTopics, CreatedTopic, Mode, NewPartitions, TopicSpec,
    TopicToDelete,
};
use highwater_config::{Sources, load};
use highwater_env::Env;
use highwater_metadata::ChangeError;
use highwater_types::TopicId;

use crate::support::allocator::allocated_bytes;
use crate::support::data_directories::DataDirectories;

fn create(
    broker: &Broker,
    names: impl IntoIterator<Item = String>,
) -> Result<Vec<CreatedTopic>, ChangeError<CreateTopicError>> {
    let configs = vec![("retention.ms".to_owned(), Some("1000".to_owned()))];
    let spec =
        |name: String| TopicSpec { configs: configs.clone(), ..TopicSpec::with_defaults(&name) };
    let request = CreateTopics { topics: names.into_iter().map(spec).collect(), mode: Mode::Apply };
    broker.admin().create_topics(request).into_iter().map(|outcome| outcome.result).collect()
}

/// Creates, expands, reconfigures and deletes one topic, and returns the bytes allocated.
fn life_cycle(broker: &Broker) -> usize {
    let name = "tenant.new".to_owned();
    let mode = Mode::Apply;
    // Hold the image like a slow reader, such as a Metadata request for all topics.
    let _held = broker.metadata.image();
    let before = allocated_bytes();
    create(broker, [name.clone()]).unwrap();
    let collision = create(broker, ["tenant_new".to_owned()]);
    assert!(matches!(collision, Err(ChangeError::Failed(CreateTopicError::Collides { .. }))));
    let topics = vec![NewPartitions { name: name.clone(), count: 3, assignments: None }];
    assert!(broker.admin().create_partitions(CreatePartitions { topics, mode })[0].result.is_ok());
    let set = ("retention.ms".to_owned(), ConfigOperation::Set(Some("5".to_owned())));
    let resource = ResourceName { kind: ResourceType::Topic, name: name.clone() };
    let resources = vec![ResourceChange { resource, change: KeyChange::Incremental(vec![set]) }];
    assert!(broker.admin().alter_configs(AlterConfigs { resources, mode })[0].result.is_ok());
    let deleted =
        broker.admin().delete_topics(vec![TopicToDelete { name: Some(name), id: TopicId::ZERO }]);
    assert!(deleted[0].result.is_ok());
    allocated_bytes() - before
}

#[tokio::test(flavor = "multi_thread")]
async fn changing_a_topic_costs_the_same_with_300_and_3000_topics() {
    let directories = DataDirectories::several(2);
    let paths: Vec<_> = directories.paths().iter().map(|p| p.display().to_string()).collect();
    let flags = vec![
        ("log.dirs".to_owned(), paths.join(",")),
        ("listeners".to_owned(), "PLAINTEXT://127.0.0.1:0".to_owned()),
    ];
    let settings = load(Sources { flags, ..Sources::default() }).unwrap().settings;
    let running = app::start(StartArgs { env: Env::system(), settings }).await.unwrap();
    let broker = running.broker();
    let [few, many] = [0..300, 300..3000].map(|numbers| {
        create(broker, numbers.map(|number| format!("tenant-{number}.events"))).unwrap();
        // The first changes after a bulk creation copy the maps once.
        (0..5).map(|_| life_cycle(broker)).min().unwrap()
    });
    assert!(many < few + few / 10, "{few} bytes with 300 topics, {many} with 3000");
    create(broker, ["tenant_new".to_owned()]).expect("a deleted name collides with nothing");
    running.stop().await.unwrap();
}
