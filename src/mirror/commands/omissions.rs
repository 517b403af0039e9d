//! Finds what the mirror's file selects, but no refresh copies or reports as an error.

use std::collections::BTreeSet;

use highwater_kafka_client::{Client, Route};
use highwater_metadata::Image;
use highwater_metadata::leaders::SCHEMAS_TOPIC;
use highwater_types::TopicName;
use highwater_types::error_code::ErrorCode;

use super::{Refusal, covers};
use crate::context::Context;
use crate::patterns::Patterns;
use crate::problem::Problem;
use crate::refresh::{Source, is_copy_of};
use crate::status::SourceTopic;

const HIDDEN: &str = "the source does not let the mirror describe it; grant the rights there, or \
                      list it in topics.exclude";
const SHADOWED: &str = "this broker has its own topic of the same name; run `highwater mirror \
                        start`, or list it in topics.exclude";
const ABSENT: &str = "the source has no such topic; correct topics.include";
const UNLISTED: &str = "cannot tell whether the source hides topics or groups; grant Describe on \
                        its cluster, or put plain names into topics.include and groups.include";

/// Returns the omissions among the topics that `patterns` cover. Must follow a refresh.
pub(super) async fn find(source: &mut Source<'_>, patterns: &Patterns) -> Result<Refusal, Problem> {
    let context = source.context;
    let config = context.source_config();
    let mut omissions = Refusal::default();
    for name in shadowed_topics(context).iter().filter(|name| covers(patterns, name)) {
        omissions.add(name, SHADOWED);
    }
    let mut candidates = match stored_topics(source).await? {
        Ok(stored) => stored,
        Err(_)
            if config.topics.include.has_only_names() && config.groups.include.has_only_names() =>
        {
            config.topics.include.names().into_iter().chain([SCHEMAS_TOPIC.to_owned()]).collect()
        }
        Err(problem) => {
            omissions.add(UNLISTED, problem);
            BTreeSet::new()
        }
    };
    let absent = absent_names(context, &config.topics.include);
    candidates.extend(absent.iter().cloned());
    let mut unlisted: Vec<_> =
        candidates.iter().filter_map(|name| TopicName::new(name).ok()).collect();
    unlisted.retain(|name| {
        config.selects_topic(name.as_str())
            && covers(patterns, name)
            && !context.status.borrow().topics.contains_key(name)
    });
    if unlisted.is_empty() {
        return Ok(omissions);
    }
    // A log may also be of a topic that was deleted, or created a moment ago.
    let names: Vec<_> = unlisted.iter().map(TopicName::as_str).collect();
    let describe = async |client: &mut Client| client.describe_each(&names).await;
    for (name, result) in names.iter().zip(source.cluster().await?.on(Route::Any, describe).await?)
    {
        let Err(error) = result else { continue };
        match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition)
                if absent.iter().any(|absent| absent == name) =>
            {
                omissions.add(name, ABSENT)
            }
            Some(ErrorCode::UnknownTopicOrPartition) => {}
            Some(ErrorCode::TopicAuthorizationFailed) => omissions.add(name, HIDDEN),
            _ => return Err(error.into()),
        }
    }
    Ok(omissions)
}

/// The plain names in `include` that match no topic of the source or of this broker.
fn absent_names(context: &Context, include: &Patterns) -> Vec<String> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let known: Vec<_> = status.topics.keys().chain(image.topics.keys()).collect();
    let unmatched = include.unmatched(known.into_iter().map(TopicName::as_str));
    let mut names = include.names();
    names.retain(|name| unmatched.iter().any(|pattern| pattern.replace("\\.", ".") == *name));
    names
}

/// The topics in the source's log directories, which include those that it hides from Metadata. The
/// right that this needs also makes it list all groups. The inner error is one that waiting
/// does not resolve.
async fn stored_topics(
    source: &mut Source<'_>,
) -> Result<Result<BTreeSet<String>, Problem>, Problem> {
    let brokers = match source.cluster().await?.describe_log_dirs().await {
        Ok(brokers) => brokers,
        Err(error) if error.is_transient() => return Err(error.into()),
        Err(error) => return Ok(Err(error.into())),
    };
    // Before Kafka 3.2, the response has no error code.
    if brokers.iter().any(|(_, directories)| directories.is_empty()) {
        return Ok(Err(Problem::other("it lists no log directory")));
    }
    let directories = brokers.into_iter().flat_map(|(_, directories)| directories);
    let partitions = directories.flat_map(|directory| directory.partitions);
    Ok(Ok(partitions.map(|partition| partition.topic).collect()))
}

/// The topics of the source that are not mirrored, because this broker has its own of that name.
pub(super) fn shadowed_topics(context: &Context) -> Vec<TopicName> {
    let image = context.destination.image();
    let status = context.status.borrow();
    let shadowed = status.topics.iter().filter(|(name, source)| is_shadowed(&image, name, source));
    shadowed.map(|(name, _)| name.clone()).collect()
}

fn is_shadowed(image: &Image, name: &TopicName, source: &SourceTopic) -> bool {
    let Some(local) = image.topic(name.as_str()) else { return false };
    match image.mirror_state(name) {
        Some(stored) if stored.state.is_read_only() => false,
        Some(_) => !is_copy_of(image, local, source.id, usize::MAX),
        None => true,
    }
}
