//! Keeps topics whose names differ only in case off a file system that ignores case, where they
//! would share their directories. Kafka has no such check.

use highwater_broker_partitions::internal_topics::{
    CLUSTER_METADATA, CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE,
};
use highwater_env::FileSystem;
use highwater_metadata::{Image, MetadataStore};
use highwater_storage::letter_case::{CaselessNames, find_case_collision, ignores_case};
use highwater_storage::{LogDirectory, MetaProperties, OpenDirectoryError};
use highwater_types::TopicName;

use super::create::{CreateTopicError, TopicPlan};

/// The names whose directories exist, or may be needed later, without a topic in the image.
const RESERVED: [&str; 4] =
    [CLUSTER_METADATA, CONSUMER_OFFSETS, TRANSACTION_STATE, SHARE_GROUP_STATE];

/// If a log directory ignores case, fails if existing topics collide, and makes topic creation
/// reject new collisions. Blocks.
pub fn check_letter_case(
    files: &dyn FileSystem,
    directories: &[LogDirectory],
    metadata: &MetadataStore,
) -> Result<(), OpenDirectoryError> {
    // An error counts as ignoring case for new topics, which is safe, but does not fail startup.
    for path in directories.iter().map(LogDirectory::path) {
        let probed = ignores_case(files, path, MetaProperties::FILE_NAME).ok();
        if probed != Some(false) {
            metadata.collisions().ignore_case();
        }
        if probed == Some(true)
            && let Some([first, second]) = find_case_collision(names(&metadata.image()))
        {
            let reason = format!(
                "the file system ignores case, so the topics '{first}' and '{second}' would share \
                 their directories; use a case-sensitive volume"
            );
            return Err(OpenDirectoryError::CannotServe { path: path.to_owned(), reason });
        }
    }
    Ok(())
}

/// Rejects each planned topic that collides with an existing, reserved or earlier planned one.
pub(super) fn reject_collisions(image: &Image, planned: &mut [TopicPlan]) {
    let mut taken = CaselessNames::default();
    // Startup has checked these against each other.
    names(image).for_each(|name| _ = taken.insert(name));
    for TopicPlan { name, result } in planned.iter_mut().filter(|plan| plan.result.is_ok()) {
        if let Err(existing) = taken.insert(name) {
            let valid = |name| TopicName::new(name).expect("the name was validated");
            *result =
                Err(CreateTopicError::Collides { name: valid(name), existing: valid(existing) });
        }
    }
}

/// Returns what the error adds to Kafka's message if the names collide because of their case.
pub(super) fn explanation(name: &TopicName, existing: &TopicName) -> &'static str {
    if name.as_str().eq_ignore_ascii_case(existing.as_str()) {
        " (the file system of a log directory ignores case)"
    } else {
        ""
    }
}

fn names(image: &Image) -> impl Iterator<Item = &str> {
    RESERVED.into_iter().chain(image.topics.keys().map(TopicName::as_str))
}
