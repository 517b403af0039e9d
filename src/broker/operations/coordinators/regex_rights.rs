//! Resolves the regular expressions of consumer groups with the rights of the member whose request
//! causes the resolution, as Kafka does.

use std::sync::Arc;

use bytes::Bytes;
use highwater_coordinator::groups::TopicVisibility;
use highwater_security::acl::{Authorizer, Identity, Operation, Resource};
use highwater_types::TopicName;

/// The form in which a caller travels through the coordinator to `DescribableTopics`.
pub fn encode_caller(who: &Identity) -> Bytes {
    format!("{} {}", who.address, who.principal).into()
}

/// Hides the topics that a caller may not describe.
#[derive(Debug)]
pub(super) struct DescribableTopics(pub(super) Arc<Authorizer>);

impl DescribableTopics {
    fn decode_caller(&self, caller: &[u8]) -> Option<Identity> {
        let (address, principal) = str::from_utf8(caller).ok()?.split_once(' ')?;
        Some(self.0.policy.identify(principal.to_owned(), address.parse().ok()?))
    }
}

impl TopicVisibility for DescribableTopics {
    fn retain_visible(&self, caller: &[u8], topics: &mut Vec<TopicName>) {
        let Some(who) = self.decode_caller(caller) else { return topics.clear() };
        topics.retain(|topic| {
            self.0.allows(&who, Operation::Describe, Resource::topic(topic.as_str()))
        });
    }
}
