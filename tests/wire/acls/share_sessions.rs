//! Rights are checked on every request of a share session, not only when it is opened.

use kafka_protocol::messages::{ShareAcknowledgeResponse, ShareFetchResponse};

use super::*;
use crate::share_delivery::{SHARE_ACKNOWLEDGE, SHARE_FETCH};
use crate::support::share::{ACCEPT, ShareMember, acquired};

#[tokio::test(flavor = "multi_thread")]
async fn a_member_that_loses_its_right_on_the_topic_can_neither_fetch_nor_acknowledge() {
    let mut cluster = Cluster::start().await;
    let topic_id = uuid::Uuid::from_bytes(cluster.topic(NAME).await);
    // The share group takes the name of the classic one.
    Request::new(42, 2, "").send(&mut cluster.admin).await;
    Request::new(91, 0, "").send(&mut cluster.admin).await;
    cluster.grant(&[(READ, GROUP), (READ, TOPIC)]).await;
    let mut member = ShareMember::new(NAME, "m", topic_id, 0);
    let fetched: ShareFetchResponse =
        call(&mut cluster.tenant, SHARE_FETCH, 1, &member.fetch(1, &[])).await;
    assert_eq!(acquired(&fetched.responses[0].partitions[0]), [(0..=0, 1)]);

    cluster.grant(&[(READ, GROUP)]).await;
    let request = member.fetch(1, &[]).with_topics(Vec::new());
    let fetched: ShareFetchResponse = call(&mut cluster.tenant, SHARE_FETCH, 1, &request).await;
    assert_eq!(fetched.responses[0].partitions[0].error_code, 29);
    let request = member.acknowledge(&[(0..=0, ACCEPT)]);
    let acknowledged: ShareAcknowledgeResponse =
        call(&mut cluster.tenant, SHARE_ACKNOWLEDGE, 1, &request).await;
    assert_eq!(acknowledged.responses[0].partitions[0].error_code, 29);
    cluster.broker.stop().await;
}
