//! Leaders are balanced by load, and consumers are assigned by rack.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;

use super::placement::gauge;
use crate::support::cluster::TestCluster;
use crate::support::group_requests::text;
use crate::support::scheduling::{Message, fetch_at};

const RACKS: [&str; 3] = ["a", "b", "c"];

fn start_in_racks(settings: &[(&str, &str)]) -> TestCluster {
    let mut cluster = TestCluster::start(0, settings);
    for (id, rack) in (1..).zip(RACKS) {
        cluster.settings.push(("broker.rack".to_owned(), rack.to_owned()));
        cluster.start_broker(id);
    }
    cluster
}

#[test]
fn partitions_that_are_only_read_are_spread_by_their_traffic() {
    let mut cluster = TestCluster::start(3, &[("highwater.cluster.rebalance.interval.ms", "500")]);
    cluster.create_topic("t", &[1, 1, 1, 2, 2, 2, 3, 3, 3], &[]);
    (0..3).for_each(|index| _ = cluster.produce("t", index, &[Message::new("x".repeat(100_000))]));
    cluster.wait_until("the busy partitions have different leaders", || {
        let leaders = [0, 1, 2].map(|index| cluster.leader("t", index));
        for (index, leader) in (0..).zip(leaders) {
            cluster.connect(leader).call(12, &fetch_at("t", index, 0, Duration::ZERO)).unwrap();
        }
        BTreeSet::from(leaders).len() == 3
    });
}

/// A member of the group `g`, which gives up partitions at once.
struct Member {
    rack: &'static str,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

impl Member {
    /// Returns its partitions.
    fn heartbeat(&mut self, cluster: &TestCluster) -> Vec<i32> {
        let request = ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text("g").into())
            .with_member_id(text(self.rack))
            .with_member_epoch(self.epoch)
            .with_rack_id(Some(text(self.rack)))
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(vec![text("t").into()]))
            .with_topic_partitions(Some(self.owned.clone()));
        let response = cluster.connect_to_group("g").call(1, &request).unwrap();
        if let Some(assignment) = response.assignment {
            self.epoch = response.member_epoch;
            self.owned = Vec::from_iter(assignment.topic_partitions.into_iter().map(|topic| {
                TopicPartitions::default()
                    .with_topic_id(topic.topic_id)
                    .with_partitions(topic.partitions)
            }));
        }
        self.owned.iter().flat_map(|topic| topic.partitions.clone()).collect()
    }
}

#[test]
fn consumers_get_the_partitions_that_are_led_in_their_rack() {
    let mut cluster = start_in_racks(&[("group.consumer.assignment.interval.ms", "0")]);
    cluster.create_topic("t", &[3, 1, 2, 2, 1, 3], &[]);
    let set_leader = |index, leader: i32| {
        cluster.set_replicas("t", index, &[leader, leader % 3 + 1, (leader + 1) % 3 + 1]);
    };
    (0..).zip([3, 1, 2, 2, 1, 3]).for_each(|(index, leader)| set_leader(index, leader));
    let mut members = RACKS.map(|rack| Member { rack, epoch: 0, owned: Vec::new() });
    let mut expect = |expected: [[i32; 2]; 3]| {
        cluster.wait_until("each member reads in its rack", || {
            members.each_mut().map(|member| member.heartbeat(&cluster)) == expected
        });
    };
    expect([[1, 4], [2, 3], [0, 5]]);
    // Only the order of the replicas changes.
    set_leader(0, 1);
    set_leader(1, 3);
    expect([[0, 4], [2, 3], [1, 5]]);
}

#[test]
fn fetched_bytes_are_counted_by_rack() {
    let mut cluster = start_in_racks(&[]);
    cluster.create_topic("t", &[2], &[]);
    cluster.produce("t", 0, &[Message::new("x")]);
    let sizes = ["a", "b", "c", ""].map(|rack| {
        let request = fetch_at("t", 0, 0, Duration::ZERO).with_rack_id(text(rack));
        let response = cluster.connect(2).call(12, &request).unwrap();
        response.responses[0].partitions[0].records.as_ref().unwrap().len() as i64
    });
    let counted = ["same", "other"]
        .map(|rack| gauge(&cluster, 2, &format!("highwater_fetch_{rack}_rack_bytes_total")));
    assert_eq!(counted, [sizes[1], sizes[0] + sizes[2]]);
}
