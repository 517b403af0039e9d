//! The rights on subjects, which are those on topics: `T-key` and `T-value` follow the topic `T`,
//! in every context. Other subjects and the settings of contexts follow `_schemas`.

use highwater_broker::session::{Denied, Session};
use highwater_security::acl::{Operation, Resource};

use super::store::{TOPIC, names};

pub(super) fn may_read(session: &Session, subject: &str) -> bool {
    session.allows(Operation::Describe, Resource::topic(topic_of(subject)))
}

pub(super) fn authorize(
    session: &Session,
    operation: Operation,
    subject: &str,
) -> Result<(), Denied> {
    session.authorize(operation, Resource::topic(topic_of(subject)))
}

/// Whoever may write to `_schemas` can change any subject with a producer. So `Create` on it is
/// also accepted, as the right to register and no more.
pub(super) fn authorize_registration(session: &Session, subject: &str) -> Result<(), Denied> {
    let topic = topic_of(subject);
    if topic == TOPIC && session.allows(Operation::Create, Resource::topic(TOPIC)) {
        return Ok(());
    }
    session.authorize(Operation::Write, Resource::topic(topic))
}

/// Like [`authorize_registration`], but a refusal is not a denied request.
pub(super) fn may_register(session: &Session, subject: &str) -> bool {
    let topic = topic_of(subject);
    session.allows(Operation::Write, Resource::topic(topic))
        || topic == TOPIC && session.allows(Operation::Create, Resource::topic(TOPIC))
}

/// The settings of a topic's subject do not apply in another context, yet consumers find its
/// namesakes there. So the right to write to the topic does not suffice to create one.
pub(super) fn authorize_new_subject(session: &Session, subject: &str) -> Result<(), Denied> {
    match names::context_of(subject) {
        names::DEFAULT_CONTEXT => Ok(()),
        context => authorize_registration(session, context),
    }
}

/// All subjects share the ids, so choosing one is not up to the owner of a subject.
pub(super) fn authorize_import(session: &Session) -> Result<(), Denied> {
    session.authorize(Operation::Write, Resource::topic(TOPIC))
}

fn topic_of(subject: &str) -> &str {
    let (_, subject) = names::split(subject);
    let topic = subject.strip_suffix("-key").or_else(|| subject.strip_suffix("-value"));
    topic.filter(|topic| !topic.is_empty()).unwrap_or(TOPIC)
}
