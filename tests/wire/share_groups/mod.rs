//! Membership and administration of share groups.

mod cli;
mod kafka;
pub(crate) mod offsets;

use std::time::{Duration, Instant};

use kafka_protocol::messages::share_group_describe_response::DescribedGroup;
use kafka_protocol::messages::update_features_request::FeatureUpdateKey;
use kafka_protocol::messages::*;

use crate::broker::TestBroker;
use crate::calls::{Session, call};
use crate::member::text;
use crate::peer::Peer;

const UPDATE_FEATURES: i16 = 57;
const HEARTBEAT: i16 = 76;
const DESCRIBE: i16 = 77;
const UNSUPPORTED_VERSION: i16 = 35;
const HANG_GUARD: Duration = Duration::from_secs(25);

/// A member of a share group.
pub(crate) struct ShareMember {
    request: ShareGroupHeartbeatRequest,
    /// The indexes of the assigned partitions.
    pub(crate) partitions: Vec<i32>,
}

impl ShareMember {
    pub(crate) fn new(group: &str, id: &str, topic: &str) -> Self {
        let request = ShareGroupHeartbeatRequest::default()
            .with_group_id(text(group).into())
            .with_member_id(text(id))
            .with_subscribed_topic_names(Some(vec![text(topic).into()]));
        Self { request, partitions: Vec::new() }
    }

    pub(crate) async fn heartbeat(&mut self, peer: &mut Peer) -> ShareGroupHeartbeatResponse {
        let response: ShareGroupHeartbeatResponse = call(peer, HEARTBEAT, 1, &self.request).await;
        if response.error_code == 0 {
            self.request.member_epoch = response.member_epoch;
            self.request.subscribed_topic_names = None;
        }
        if let Some(assignment) = &response.assignment {
            let topics = assignment.topic_partitions.iter();
            self.partitions = topics.flat_map(|topic| topic.partitions.clone()).collect();
        }
        response
    }

    /// Sends heartbeats until the member has partitions.
    pub(crate) async fn join(&mut self, peer: &mut Peer) {
        let started = Instant::now();
        while self.partitions.is_empty() {
            assert!(started.elapsed() < HANG_GUARD, "no partitions were assigned");
            assert_eq!(self.heartbeat(peer).await.error_code, 0);
        }
    }

    pub(crate) async fn leave(&mut self, peer: &mut Peer) {
        self.request.member_epoch = -1;
        assert_eq!(self.heartbeat(peer).await.error_code, 0);
    }
}

async fn describe(peer: &mut Peer, group: &str) -> DescribedGroup {
    let request = ShareGroupDescribeRequest::default().with_group_ids(vec![text(group).into()]);
    call::<ShareGroupDescribeResponse>(peer, DESCRIBE, 1, &request).await.groups.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_member_gets_its_first_partitions_at_once_and_loses_them_with_its_session() {
    let settings = [("group.share.session.timeout.ms", "50000")];
    let (broker, clock) = TestBroker::start_on_manual_clock(&settings).await;
    let mut session = Session::with(broker).await;
    session.create("t", 3, &[]).await;
    let peer = &mut session.peer;
    let mut member = ShareMember::new("q", "a", "t");
    assert!(member.heartbeat(peer).await.heartbeat_interval_ms < 100);
    // The clock stands still, so this has not waited for the assignment interval.
    member.join(peer).await;
    assert_eq!(member.partitions, [0, 1, 2]);
    assert_eq!(member.heartbeat(peer).await.heartbeat_interval_ms, 5_000);
    clock.advance_ms(49_999);
    assert_eq!(describe(peer, "q").await.group_state.as_str(), "Stable");
    clock.advance_ms(1);
    assert_eq!(describe(peer, "q").await.group_state.as_str(), "Empty");
    session.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn share_version_0_disables_share_groups() {
    const SAFE_DOWNGRADE: i8 = 2;
    let mut session = Session::start().await;
    let update = FeatureUpdateKey::default()
        .with_feature(text("share.version"))
        .with_upgrade_type(SAFE_DOWNGRADE);
    let request = UpdateFeaturesRequest::default().with_feature_updates(vec![update]);
    let response: UpdateFeaturesResponse = session.call(UPDATE_FEATURES, 2, &request).await;
    assert_eq!(response.error_code, 0);
    let peer = &mut session.peer;
    let codes = [
        ShareMember::new("q", "a", "t").heartbeat(peer).await.error_code,
        describe(peer, "q").await.error_code,
        offsets::describe(peer, "q").await.0.error_code,
        offsets::alter(peer, "q", "t", &[0]).await.error_code,
        offsets::delete(peer, "q", &["t"]).await.error_code,
    ];
    assert_eq!(codes, [UNSUPPORTED_VERSION; 5]);
    session.broker.stop().await;
}
