//! Client quotas, which each broker applies to its own clients.

use std::sync::Arc;

use highwater_broker::session::{Caller, ListenerId, Session};
use kafka_protocol::messages::AlterClientQuotasRequest;
use kafka_protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use crate::support::cluster::TestCluster;

#[test]
fn a_changed_quota_applies_on_every_broker() {
    let cluster = TestCluster::start(2, &[]);
    let caller = Caller::anonymous(([127, 0, 0, 1], 1).into(), ListenerId::Kafka(0));
    for value in [Some(1e9), None] {
        let users = EntityData::default().with_entity_type("user".into()).with_entity_name(None);
        let change = OpData::default().with_key("producer_byte_rate".into());
        let change = change.with_value(value.unwrap_or(0.0)).with_remove(value.is_none());
        let entry = EntryData::default().with_entity(vec![users]).with_ops(vec![change]);
        let request = AlterClientQuotasRequest::default().with_entries(vec![entry]);
        let response = cluster.connect(cluster.controller()).call(0, &request).unwrap();
        assert_eq!(response.entries[0].error_code, 0, "{response:?}");
        for broker in [1, 2] {
            let session =
                Session::new(Arc::clone(cluster.running(broker).broker()), caller.clone());
            let applies = || session.metered(&"client".into(), 0).is_some() == value.is_some();
            cluster.wait_until(&format!("broker {broker} has the quota {value:?}"), applies);
        }
    }
}
