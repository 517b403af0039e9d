//! Searches the targets of a schedule partition for the firings that its repair would forget.

use std::io;

use highwater_broker::{Broker, MissingLog, StoredLog};
use highwater_config::{DELIVERY_TARGET, may_have_schedules};
use highwater_env::{FileSystem, Overlay};
use highwater_log::repair::{LostFirings, Survey, survey};
use highwater_log::schedule::firing_log::Target;
use highwater_metadata::ConfigResource;
use highwater_types::TopicPartition;

use super::RepairArguments;

/// Returns `None` if `source` has no scheduled records. Fails if a target cannot be searched, or
/// `plan` cannot record what was found. `files` is the overlay that `plan` was surveyed on. Blocks.
pub(super) fn find_lost_firings(
    files: &Overlay,
    broker: &Broker,
    arguments: &RepairArguments,
    source: &StoredLog,
    mut plan: Survey,
) -> io::Result<Option<LostFirings>> {
    let image = broker.metadata.image();
    let overrides = image.overrides(&ConfigResource::Topic(source.name.topic.clone()));
    if !may_have_schedules(&overrides) {
        return Ok(None);
    }
    let default_target = overrides.get(DELIVERY_TARGET).map(|name| name.trim());
    let mut firings = LostFirings::read(files, source.name.clone(), &plan)?;
    for MissingLog { name, .. } in broker.partitions.missing_logs() {
        let is_given_up = arguments.recreate && arguments.selects(&name.to_string());
        if firings.may_have_fired_into(name.topic.as_str(), default_target) && !is_given_up {
            return Err(io::Error::other(format!(
                "its target {name} is missing, and may have records that would fire again: put it \
                 back, or give it up with --recreate, and with -p {name} if you name partitions"
            )));
        }
    }
    for log in broker.partitions.stored_logs(&broker.env.files) {
        let TopicPartition { topic, partition } = log.name.clone();
        if firings.may_have_fired_into(topic.as_str(), default_target)
            && let Some(topic_id) = image.topic(topic.as_str()).map(|topic| topic.id)
            && files.stat(&log.path)?.is_some()
        {
            let target = Target { topic_id, topic, partition };
            survey(files, &log.path, &log.rules)
                .and_then(|surveyed| firings.search(files, &target, &surveyed))
                .map_err(|error| {
                    io::Error::other(format!("its target {} cannot be read: {error}", log.name))
                })?;
        }
    }
    firings.add_to(&mut plan)?;
    Ok(Some(firings))
}
