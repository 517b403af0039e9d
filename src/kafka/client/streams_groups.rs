//! The admin request that describes a streams group.

use highwater_coordinator::streams::messages::{DescribeRequest, DescribeResponse, DescribedGroup};

use super::groups::group_label;
use super::{Client, ClientError};

const API_KEY: i16 = 89;
const API_NAME: &str = "StreamsGroupDescribe";
const VERSION_MAX: i16 = 1;

impl Client {
    /// Fails with GROUP_ID_NOT_FOUND if there is no streams group with this id.
    pub(super) async fn describe_streams_group(
        &mut self,
        group: &str,
    ) -> Result<DescribedGroup, ClientError> {
        let request = DescribeRequest { group_ids: vec![group.to_owned()], ..Default::default() };
        let response: DescribeResponse =
            self.connection.call_declared(API_KEY, API_NAME, &request, VERSION_MAX).await?;
        let described = self.connection.require(response.groups.into_iter().next(), "group")?;
        let message = described.error_message.as_deref();
        ClientError::check(described.error_code, message, || group_label(group))?;
        Ok(described)
    }
}
