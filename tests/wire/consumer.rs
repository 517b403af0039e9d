//! A member of a consumer protocol group (KIP-848), with its own connection.

use std::net::SocketAddr;

use kafka_protocol::messages::consumer_group_heartbeat_request::TopicPartitions;
use kafka_protocol::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use crate::calls::call;
use crate::member::text;
use crate::peer::Peer;
use crate::pipelining::topic_name;

pub(crate) const CONSUMER_GROUP_HEARTBEAT: i16 = 68;

const NONE: i16 = 0;

/// Partition indexes by topic id.
pub(crate) type Partitions = Vec<(uuid::Uuid, Vec<i32>)>;

/// A group member and its assigned partitions.
pub(crate) struct Consumer {
    pub(crate) peer: Peer,
    pub(crate) version: i16,
    pub(crate) group: String,
    pub(crate) id: String,
    pub(crate) epoch: i32,
    pub(crate) owned: Partitions,
}

impl Consumer {
    /// Connects and generates the member id on the client side.
    pub(crate) async fn new(address: SocketAddr, group: &str, version: i16) -> Self {
        let peer = Peer::connect(address).await;
        let id = uuid::Uuid::from_u128(u128::from(peer.local_port())).to_string();
        Self { peer, version, group: group.to_owned(), id, epoch: 0, owned: Vec::new() }
    }

    /// Builds a heartbeat without any optional fields.
    pub(crate) fn heartbeat(&self) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest::default()
            .with_group_id(text(&self.group).into())
            .with_member_id(text(&self.id))
            .with_member_epoch(self.epoch)
            .with_subscribed_topic_names(None)
            .with_topic_partitions(None)
    }

    pub(crate) async fn send(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest,
    ) -> ConsumerGroupHeartbeatResponse {
        call(&mut self.peer, CONSUMER_GROUP_HEARTBEAT, self.version, request).await
    }

    /// Builds the initial heartbeat, which joins the group.
    pub(crate) fn join_request(&self, topics: &[&str]) -> ConsumerGroupHeartbeatRequest {
        self.heartbeat()
            .with_rebalance_timeout_ms(60_000)
            .with_subscribed_topic_names(Some(topics.iter().map(|name| topic_name(name)).collect()))
            .with_topic_partitions(Some(Vec::new()))
    }

    /// Joins the group and adopts the assignment in the response.
    pub(crate) async fn join(&mut self, topics: &[&str]) -> ConsumerGroupHeartbeatResponse {
        let request = self.join_request(topics);
        let response = self.send(&request).await;
        self.apply_response(&response);
        response
    }

    /// Reports the owned partitions and adopts the assignment in the response.
    pub(crate) async fn send_heartbeat(&mut self) -> ConsumerGroupHeartbeatResponse {
        let owned = self.owned.iter().map(|(topic, partitions)| {
            TopicPartitions::default().with_topic_id(*topic).with_partitions(partitions.clone())
        });
        let request = self.heartbeat().with_topic_partitions(Some(owned.collect()));
        let response = self.send(&request).await;
        self.apply_response(&response);
        response
    }

    /// Heartbeats until the member owns `partitions` partitions and has acknowledged them. The
    /// coordinator may delay a new assignment (`group.consumer.assignment.interval.ms`).
    pub(crate) async fn heartbeat_until_assigned(&mut self, partitions: usize) {
        while self.partitions().len() != partitions {
            self.send_heartbeat().await;
        }
        self.send_heartbeat().await;
    }

    fn apply_response(&mut self, response: &ConsumerGroupHeartbeatResponse) {
        assert_eq!(response.error_code, NONE, "{response:?}");
        self.epoch = response.member_epoch;
        if let Some(id) = &response.member_id {
            self.id = id.to_string();
        }
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.owned = topics.map(|topic| (topic.topic_id, topic.partitions.clone())).collect();
        }
    }

    /// Returns the sorted indexes of the owned partitions of all topics.
    pub(crate) fn partitions(&self) -> Vec<i32> {
        let mut all: Vec<i32> =
            self.owned.iter().flat_map(|(_, partitions)| partitions).copied().collect();
        all.sort_unstable();
        all
    }
}
