//! A broker does not serve under rules that it knows to be outdated.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::Arc;
use std::time::Duration;

use highwater_broker::session::{Caller, ListenerId, Session};
use highwater_metadata::ConfigResource;
use highwater_types::TopicName;
use kafka_protocol::messages::FetchRequest;

use super::Cluster;
use crate::support::scheduling::fetch_at;
use crate::tiering::commands::run;
use crate::tiering::node::Node;

#[test]
fn requests_wait_while_a_change_of_the_metadata_cannot_be_read() {
    let mut cluster = Cluster::new(&[]);
    let mut controller = cluster.start();
    controller.create(&[]);
    let link = cluster.root.path().join("link");
    symlink(cluster.store(), &link).unwrap();
    cluster.settings = vec![("highwater.store", format!("file://{}", link.display()).leak())];
    let follower = cluster.start();
    let fetch = fetch_at("none", 0, 0, Duration::ZERO);

    fs::remove_file(&link).unwrap();
    assert_eq!(controller.try_alter(&[("retention.ms", "5")]), 0);
    let caller = Caller::anonymous(follower.running().addresses()[0], ListenerId::Internal);
    let session = Session::new(Arc::clone(follower.broker()), caller);
    follower.wait_until("it knows that it is behind", || session.catch_up_if_outdated().is_some());
    let mut waiting = follower.connect();
    waiting.send(12, &fetch).unwrap();
    symlink(cluster.store(), &link).unwrap();
    waiting.receive::<FetchRequest>(12).unwrap();
    let end = |node: &Node| node.broker().metadata.image().end_offset;
    assert_eq!(end(&follower), end(&controller));
}

#[test]
fn a_broker_without_an_authorizer_leaves_when_the_first_acl_is_created() {
    let mut cluster = Cluster::new(&[
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
        ("super.users", "User:ANONYMOUS"),
    ]);
    let controller = cluster.start();
    cluster.settings.clear();
    let mut open = cluster.start();
    let address = controller.running().bootstrap_servers();
    let create = "acl create --principal User:a --operation write --topic t --broker";
    run(&Vec::from_iter(create.split(' ').chain([address.as_str()]))).unwrap();
    open.wait_for_failure();
    let _ = open.try_stop();
    let refusal = cluster.try_start(&mut open).unwrap_err();
    assert!(refusal.contains("no authorizer is configured"), "{refusal}");
}

#[test]
fn every_broker_has_a_change_of_the_metadata_when_its_response_arrives() {
    let cluster = Cluster::new(&[]);
    let mut controller = cluster.start();
    controller.create(&[]);
    let follower = cluster.start();
    let topic = ConfigResource::Topic(TopicName::new("t").unwrap());
    for limit in 1_000..1_030 {
        let limit = limit.to_string();
        assert_eq!(controller.try_alter(&[("max.message.bytes", &limit)]), 0);
        let configs = follower.broker().metadata.image().overrides(&topic);
        assert_eq!(configs.get("max.message.bytes"), Some(&limit));
    }
}
