//! Removes members from a group, as Kafka's `Admin.removeMembersFromConsumerGroup` does.

use highwater_kafka::{ErrorCode, codec};
use kafka_protocol::messages::LeaveGroupRequest;
use kafka_protocol::messages::leave_group_request::MemberIdentity;

use super::groups::{GroupMember, group_id, group_label};
use super::{Client, ClientError, Cluster, Route};

const LEAVE_GROUP_VERSION: i16 = 5;

impl Cluster {
    /// A member that has left already is no error. One that still runs joins again.
    pub async fn remove_members(
        &mut self,
        group: &str,
        members: &[GroupMember],
    ) -> Result<(), ClientError> {
        self.on(Route::group(group), async |client| client.remove_members(group, members).await)
            .await
    }
}

impl Client {
    async fn remove_members(
        &mut self,
        group: &str,
        members: &[GroupMember],
    ) -> Result<(), ClientError> {
        let identities = members.iter().map(|member| {
            MemberIdentity::default()
                .with_member_id(codec::text(&member.id))
                .with_group_instance_id(member.instance_id.as_deref().map(codec::text))
        });
        let request = LeaveGroupRequest::default()
            .with_group_id(group_id(group))
            .with_members(identities.collect());
        let response = self.connection.call(&request, LEAVE_GROUP_VERSION).await?;
        ClientError::check(response.error_code, None, || group_label(group))?;
        for member in &response.members {
            if member.error_code != ErrorCode::UnknownMemberId.number() {
                let id = member.member_id.as_str();
                ClientError::check(member.error_code, None, || format!("member {id}"))?;
            }
        }
        Ok(())
    }
}
