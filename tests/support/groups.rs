//! Calls the group coordinator of a broker without network listeners.

use highwater_broker::{BoxFuture, CoordinatorError, Reach};
use highwater_coordinator::groups::{GroupCommand, GroupReply};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};

use super::broker::BrokerRun;
use super::group_requests::text;

impl BrokerRun {
    pub fn group_call(
        &self,
        group: &str,
        command: GroupCommand,
    ) -> BoxFuture<Result<GroupReply, CoordinatorError>> {
        self.broker.coordinators.group_call(Reach::Local, group, command)
    }

    /// Returns the committed offset and error code of the first two partitions of a topic.
    pub async fn committed(
        &self,
        group: &str,
        topic: &str,
        require_stable: bool,
    ) -> [(i64, i16); 2] {
        let topic = OffsetFetchRequestTopics::default()
            .with_name(text(topic).into())
            .with_partition_indexes(vec![0, 1]);
        let request = OffsetFetchRequestGroup::default()
            .with_group_id(text(group).into())
            .with_member_epoch(-1)
            .with_topics(Some(vec![topic]));
        let command = GroupCommand::FetchOffsets { version: 9, group: request, require_stable };
        let reply = self.group_call(group, command).await;
        let Ok(GroupReply::FetchOffsets(response)) = reply else { panic!("{reply:?}") };
        let at = |at: usize| &response.topics[0].partitions[at];
        [0, 1].map(|index| (at(index).committed_offset, at(index).error_code))
    }
}
