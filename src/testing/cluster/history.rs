//! Tells what clients have done.

use highwater_config::share::{
    DEAD_LETTER_TOPIC, ShareOffsetReset, ShareSettings, own_dead_letter_topic,
};
use highwater_config::{Layers, Overrides};
use highwater_metadata::ConfigResource;

use super::TestCluster;
use crate::error::ControlError;
use crate::history::{
    Finding, FindingKind, History, Partition, Report, Request, RequestFilter, ShareState,
};

impl TestCluster {
    /// Lists the last requests that `filter` selects, oldest first. The log has about the last
    /// 2,000 of each API, and neither the contents of records nor credentials.
    pub fn requests(&self, filter: &RequestFilter) -> Vec<Request> {
        self.history.as_ref().map(|history| history.requests(filter)).unwrap_or_default()
    }

    /// Tells which acknowledged records each group has skipped or got again, and what else could
    /// lose or repeat records. This also works while no broker is running.
    pub fn report(&self) -> Report {
        let mut report =
            self.history.as_deref().map(|history| self.report_of(history)).unwrap_or_default();
        for status in self.faults().into_iter().filter(|status| status.fired == 0) {
            let mut message = format!("the fault {} never fired: {}", status.id, status.fault);
            if let Some(Err(missing @ ControlError::UnknownTopic(_))) =
                status.fault.topic.as_deref().map(|name| self.topic(name))
            {
                message += &format!("; {missing}");
            }
            report.findings.push(Finding::new(FindingKind::UnfiredFault, 0, message));
        }
        report.chaos = self.faults.chaos_report();
        report
    }

    /// No response tells where a share group has started, or what it has given up on. That is
    /// left out unless the brokers run.
    fn report_of(&self, history: &History) -> Report {
        let mut dead_letters = Vec::new();
        for group in history.share_groups() {
            let Ok(Some(found)) = self.find_group(&group) else { continue };
            let Ok((settings, overrides)) = self.share_settings(&group) else { continue };
            for position in found.partitions {
                let Ok(topic) = self.topic(position.partition.topic.as_str()) else { continue };
                let Ok(is_compacted) = self.is_compacted(topic.name.as_str()) else { continue };
                let state = ShareState {
                    finished: position.committed.get(),
                    starts_at_earliest: settings.offset_reset == ShareOffsetReset::Earliest,
                    is_compacted,
                };
                let partition = Partition::of(&topic, position.partition.partition.get());
                history.share_group_is_at(&group, &partition, state);
            }
            if settings.has_default_dead_letters && !overrides.contains_key(DEAD_LETTER_TOPIC) {
                dead_letters.extend(self.saved_dead_letters(&group));
            }
        }
        let mut report = history.report();
        report.findings.append(&mut dead_letters);
        report
    }

    fn share_settings(&self, group: &str) -> Result<(ShareSettings, Overrides), ControlError> {
        self.with_any_run(|run| {
            let broker = run.broker();
            let overrides = broker.metadata.image().overrides(&ConfigResource::Group(group.into()));
            let layers = Layers::from_statics(&broker.settings.statics);
            (ShareSettings::resolve(layers, &overrides), Overrides::clone(&overrides))
        })
    }

    fn saved_dead_letters(&self, group: &str) -> Option<Finding> {
        let topic = self.topic(&own_dead_letter_topic(group)).ok()?;
        let indexes = (0..).take(topic.partitions.len());
        let counts = indexes.map(|index| self.count_records(&topic, index));
        let count @ 1.. = counts.sum::<Result<u64, _>>().ok()? else { return None };
        let message = format!(
            "the share group {group:?} gave up on {count} record(s), which are in {:?}; Kafka \
             drops them unless {DEAD_LETTER_TOPIC} is set",
            topic.name.as_str()
        );
        Some(Finding::new(FindingKind::SavedByDefault, count, message))
    }
}
