//! The rights that schedule topics need, because the broker writes to their targets on behalf of a
//! producer.

use std::sync::Arc;

use highwater_broker_operations::data::produce::WriteRights;
use highwater_config::{DELIVERY_MODE, DELIVERY_TARGET};
use highwater_security::acl::{Denial, Operation, Resource};

use crate::configs::{ConfigOperation, KeyChange, ResourceChange};
use crate::session::{Denied, Inner, Session};

impl Session {
    /// The caller's rights, for the targets that its records name. `None` if ACLs are not enforced.
    pub(in crate::session) fn write_rights(&self) -> Option<Arc<dyn WriteRights>> {
        let subject = self.subject().filter(|subject| !subject.identity.is_super_user);
        subject.map(|_| Arc::clone(&self.inner) as Arc<dyn WriteRights>)
    }

    /// Setting the mode or the target of an existing topic sends records that it already holds to
    /// topics for which nobody checked their producers. So it takes the right to configure the
    /// cluster.
    pub(in crate::session) fn authorize_redirection(
        &self,
        change: &ResourceChange,
    ) -> Result<(), Denied> {
        let redirects = |name: &str| name == DELIVERY_MODE || name == DELIVERY_TARGET;
        let is_redirection = match &change.change {
            KeyChange::Replace(values) => values.iter().any(|(name, _)| redirects(name)),
            KeyChange::Incremental(operations) => operations
                .iter()
                .any(|(name, operation)| redirects(name) && *operation != ConfigOperation::Delete),
        };
        if is_redirection {
            self.authorize(Operation::AlterConfigs, Resource::CLUSTER)
        } else {
            Ok(())
        }
    }
}

impl WriteRights for Inner {
    fn may_write(&self, topic: &str) -> bool {
        let Some(subject) = &self.subject else { return true };
        let who = &subject.identity;
        let operation = Operation::Write;
        let resource = Resource::topic(topic);
        let is_allowed = subject.authorizer.allows(who, operation, resource);
        if !is_allowed {
            let denial = Denial { who, operation, resource, api: "Produce" };
            subject.authorizer.audit(denial, self.broker.env.clock.monotonic());
        }
        is_allowed
    }
}
