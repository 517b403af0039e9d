//! Decides whether the source may be mirrored at all, copies its ACLs, and names its SCRAM users
//! and quotas that this broker lacks.

use std::collections::{BTreeSet, HashSet};

use highwater_config::mirror::MirrorState;
use highwater_kafka_client::{Client, ClientError, Route};
use highwater_observe::MirrorErrorCause as Cause;
use highwater_security::acl::{ANY, Acl, AclFields, PatternType, ResourceType};
use highwater_types::TopicName;
use highwater_types::error_code::ErrorCode;

use super::{Refresher, Source};
use crate::context::{PRODUCER_ID_STEP_MIN, mirrored_topics, step_producer_ids};
use crate::problem::{Problem, some_of};
use crate::status::Part;

const ALL_ACLS: AclFields<Option<&str>> = AclFields {
    resource_type: ANY,
    name: None,
    pattern_type: ANY,
    principal: None,
    host: None,
    operation: ANY,
    permission: ANY,
};

/// What the source's ACLs would change of those that this broker has had as a primary.
#[derive(Default)]
pub(crate) struct AclChanges {
    /// The source was this broker's standby. It has copied all local ACLs, so one that it lacks has
    /// been revoked there.
    pub(crate) replaces_all: bool,
    pub(crate) removed: Vec<Acl>,
    /// These may have been revoked here.
    pub(crate) added: Vec<Acl>,
}

impl Refresher<'_> {
    /// Fails if nothing may be mirrored. Returns false if the topics that exist go on, but a new
    /// one might lack its ACLs.
    pub(super) async fn admit(&mut self) -> Result<bool, Problem> {
        let admitted = match self.check_other_source() {
            Ok(()) => self.check_access().await,
            refused => refused.map(|()| false),
        };
        match &admitted {
            Ok(_) => self.is_admitted = true,
            // Fetchers have their own connections.
            Err(problem) if problem.cause == Cause::Unreachable => {}
            Err(_) => {
                self.is_admitted = false;
                self.follow();
            }
        }
        admitted
    }

    /// The checks that `start` makes before it changes anything.
    pub(crate) async fn check_access(&mut self) -> Result<bool, Problem> {
        self.check_producer_ids()?;
        if self.context.config().is_none_or(|config| !config.copies_acls) {
            return Ok(true);
        }
        let acls = self.read_acls().await;
        if !self.context.destination.has_authorizer() {
            let advice = "set authorizer.class.name here, or leave acls.include empty";
            let acls = acls.map_err(|problem| match problem.cause {
                Cause::Authorization => {
                    problem.during(format!("{advice}, since the source may have ACLs"))
                }
                _ => problem,
            })?;
            return match acls.is_none_or(|acls| acls.is_empty()) {
                true => Ok(true),
                false => Err(Problem::other(format!(
                    "the source has ACLs, and this broker no authorizer; {advice}"
                ))),
            };
        }
        let copied = acls.and_then(|acls| match acls {
            // Until `start`, this may be a primary whose ACLs are the newer ones.
            Some(acls) if self.context.is_discovering() => {
                let acls = self.protect_failed_topics(acls);
                Ok(self.context.destination.replace_copied_acls(&acls)?)
            }
            Some(_) | None => Ok(()),
        });
        let copied = copied.map_err(|problem| problem.during("cannot copy the ACLs"));
        Ok(self.context.status.borrow_mut().settle(Part::Acls, copied))
    }

    /// Returns the ACLs to copy. The records of a failed topic stay, so its ACLs stay as they are.
    /// No ACL is removed if the source seems to have lost its data.
    fn protect_failed_topics(&self, mut at_source: Vec<Acl>) -> Vec<Acl> {
        let image = self.context.destination.image();
        let mut topics = mirrored_topics(&image);
        topics.retain(|(_, stored)| stored.state.is_read_only());
        let read_only = topics.len();
        topics.retain(|(_, stored)| stored.state == MirrorState::Failed);
        let notes = &mut self.context.status.borrow_mut().notes;
        notes.remove("acls");
        if topics.is_empty() {
            return at_source;
        }
        let keeps_all = at_source.is_empty() || 2 * topics.len() > read_only;
        let is_of_failed = |acl: &Acl| {
            acl.pattern.resource_type == ResourceType::Topic
                && topics.iter().any(|(topic, _)| match acl.pattern.pattern_type {
                    PatternType::Prefixed => topic.name.as_str().starts_with(acl.fields().name),
                    _ => topic.name.as_str() == acl.fields().name,
                })
        };
        let listed: HashSet<_> = at_source.iter().cloned().collect();
        let copied = image.acl_records().filter(|(id, _)| image.is_copied_acl(*id));
        let copied = copied.filter_map(|(id, _)| image.acl(id));
        let kept: Vec<_> = copied.filter(|acl| keeps_all || is_of_failed(acl)).collect();
        if let gone @ 1.. = kept.iter().filter(|acl| !listed.contains(acl)).count() {
            let what = "ACLs that the source no longer has, and that stay while topics are FAILED";
            notes.insert("acls".to_owned(), format!("{what}: {gone}"));
        }
        // A prefix may also name other topics.
        at_source
            .retain(|acl| acl.pattern.pattern_type == PatternType::Prefixed || !is_of_failed(acl));
        [at_source, kept].concat()
    }

    /// Compares the ACLs before `start` resumes their copying.
    pub(crate) async fn compare_acls(
        &mut self,
        topics: &[TopicName],
    ) -> Result<AclChanges, Problem> {
        let copies_acls = self.context.config().is_some_and(|config| config.copies_acls);
        let is_former_standby = self.is_former_standby(topics).await?;
        if !(copies_acls && self.context.destination.has_authorizer()) {
            return Ok(AclChanges::default());
        }
        let Some(at_source) = self.read_acls().await? else { return Ok(AclChanges::default()) };
        let image = self.context.destination.image();
        let local = image.acl_records().filter_map(|(id, _)| Some((id, image.acl(id)?)));
        let local: Vec<_> = local.collect();
        // While the ACLs are being copied, no client can have changed the copies.
        let is_copying = self.context.is_discovering();
        if is_copying && !is_former_standby {
            return Ok(AclChanges::default());
        }
        let listed: HashSet<_> = at_source.iter().collect();
        let removed = local.iter().filter(|(id, acl)| {
            !listed.contains(acl) && (is_former_standby || image.is_copied_acl(*id))
        });
        let removed = removed.map(|(_, acl)| acl.clone()).collect();
        let present: HashSet<_> = local.iter().map(|(_, acl)| acl).collect();
        let added = at_source.into_iter().filter(|acl| !is_copying && !present.contains(acl));
        Ok(AclChanges { replaces_all: is_former_standby, removed, added: added.collect() })
    }

    /// `None` if the source has no authorizer.
    async fn read_acls(&mut self) -> Result<Option<Vec<Acl>>, Problem> {
        let cluster = self.source.cluster().await?;
        match cluster.on(Route::Any, async |client| client.describe_acls(ALL_ACLS).await).await {
            Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Ok(None),
            Err(error @ ClientError::Unsupported { .. }) => {
                Err(Problem::from(error).during("to mirror without ACLs, leave acls.include empty"))
            }
            acls => Ok(Some(acls?)),
        }
    }

    /// A mistaken address must not bring another cluster's topics and ACLs.
    fn check_other_source(&self) -> Result<(), Problem> {
        let source = self.context.status.borrow().source_cluster_id.clone().unwrap_or_default();
        let topics = mirrored_topics(&self.context.destination.image());
        let mut topics = topics.iter().filter(|(_, stored)| stored.state.is_read_only());
        let Some((topic, state)) = topics.find(|(_, stored)| stored.source_cluster_id != source)
        else {
            return Ok(());
        };
        Err(Problem::new(
            Cause::Diverged,
            format!(
                "the source is cluster {source}, but topic {} is mirrored from cluster {}; correct the \
             address, or stop or start that topic",
                topic.name, state.source_cluster_id
            ),
        ))
    }

    /// Producers with low ids may still be running, unless those came from this broker's own
    /// topics.
    fn check_producer_ids(&self) -> Result<(), Problem> {
        let destination = &self.context.destination;
        let image = destination.image();
        if image.next_producer_id.get() >= PRODUCER_ID_STEP_MIN {
            return Ok(());
        }
        let status = self.context.status.borrow();
        if status.topics.values().any(|topic| image.topic_by_id(topic.id).is_some()) {
            return Ok(step_producer_ids(destination)?);
        }
        Err(Problem::other(
            "this broker has issued producer ids that the source may have issued too, so records \
             could be dropped as duplicates; mirror into an empty data directory",
        ))
    }
}

impl Source<'_> {
    /// The operator has to create these: SCRAM credentials cannot be read, and a quota applies to
    /// each broker, so its value may not suit a single node.
    pub(crate) async fn note_missing_users_and_quotas(&mut self) {
        self.note_missing_users().await;
        self.note_missing_quotas().await;
    }

    async fn note_missing_users(&mut self) {
        let Ok(cluster) = self.cluster().await else { return };
        let users = cluster.on(Route::Any, async |client| client.describe_users(None).await).await;
        // An old source cannot list them, and a missing right is reported with the ACLs.
        let Ok(users) = users else { return };
        let image = self.context.destination.image();
        let local: HashSet<_> = image.scram_records().map(|(name, _)| name).collect();
        let missing = users.keys().filter(|name| !local.contains(name.as_str()));
        let note = some_of(missing, ", ").map(|names| {
            format!(
                "SCRAM users of the source that this broker lacks: {names}; create them with \
                 `highwater user create`"
            )
        });
        self.context.status.borrow_mut().set_note("users", note);
    }

    async fn note_missing_quotas(&mut self) {
        let Ok(cluster) = self.cluster().await else { return };
        let describe = async |client: &mut Client| client.describe_quotas(&[], false).await;
        let note = match cluster.on(Route::Any, describe).await {
            Ok(quotas) => {
                let image = self.context.destination.image();
                let local: BTreeSet<_> =
                    image.quotas().map(|quota| (quota.entity, quota.key)).collect();
                let missing = quotas.iter().filter_map(|quota| {
                    let text = format!("{}={} for {}", quota.key, quota.value, quota.entity);
                    let is_local = local.contains(&(quota.entity.clone(), quota.key.clone()));
                    (!is_local).then(|| Problem::other(text))
                });
                some_of(missing, "; ").map(|quotas| {
                    format!(
                        "quotas of the source that this broker lacks: {quotas}; create them with \
                         `highwater quota set`"
                    )
                })
            }
            Err(error) if error.is_transient() => return,
            Err(error) => {
                let what = "the quotas of the source are not copied, and cannot be listed";
                Some(Problem::from(error).during(what).to_string())
            }
        };
        self.context.status.borrow_mut().set_note("quotas", note);
    }
}
