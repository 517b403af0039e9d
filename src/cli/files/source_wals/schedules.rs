//! Searches the targets of damaged schedule partitions for the firings that are lost with the
//! damage. Those records would otherwise fire again.

use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use highwater_config::{DELIVERY_TARGET, may_have_schedules};
use highwater_log::repair::LostFirings;
use highwater_log::schedule::firing_log::Target;
use highwater_log::tiering::{LogContents, with_replacements};
use highwater_metadata::{ConfigResource, Image};
use highwater_records::batch::BatchHeader;
use highwater_records::scan::StoredBatch;
use highwater_storage::remote::Store;
use highwater_storage::remote::wal::LogId;
use highwater_types::TopicPartition;

use super::{Outcomes, ReadWal};

type Visit<'a> = &'a mut dyn FnMut(LogId, &BatchHeader, &StoredBatch<'_>) -> io::Result<()>;

/// A schedule partition that has lost offsets.
struct Source {
    firings: LostFirings,
    default_target: Option<String>,
}

/// Makes the copies of `wals` record what has fired. Blocks.
pub fn find_lost_firings(
    store: &Arc<Store>,
    image: &Image,
    wals: &mut [ReadWal],
) -> io::Result<()> {
    let mut sources = HashMap::new();
    for wal in wals.iter() {
        let damaged = wal.damaged_logs().into_iter();
        sources.extend(damaged.filter_map(|log| Some((log, Source::of(image, wal, log)?))));
    }
    let logs: Vec<LogId> = sources.keys().copied().collect();
    for_each_batch(store, wals, &|log| logs.contains(&log), &mut |log, header, batch| {
        let source = sources.get_mut(&log).expect("only sources are read");
        source.firings.add_source_batch(header, batch)
    })?;

    let mut targets = HashMap::new();
    for &(topic_id, partition) in wals.iter().flat_map(|wal| &wal.logs) {
        let topic = &image.topics_by_id[&topic_id].name;
        if sources.values().any(|source| source.may_have_fired_into(topic.as_str())) {
            let target = Target { topic_id, topic: topic.clone(), partition };
            targets.insert((topic_id, partition), target);
        }
    }
    for_each_batch(store, wals, &|log| targets.contains_key(&log), &mut |log, header, batch| {
        let mut searches = sources.values_mut().map(|source| &mut source.firings);
        searches.try_for_each(|firings| firings.add_target_batch(&targets[&log], header, batch))
    })?;

    for (log, Source { firings, .. }) in sources {
        if let records @ 1.. = firings.found()
            && let Some(wal) = wals.iter_mut().find(|wal| wal.logs.contains(&log))
        {
            wal.outcomes.insert(log, Outcomes { records, batches: firings.to_batches()? });
        }
    }
    Ok(())
}

impl Source {
    fn of(image: &Image, wal: &ReadWal, log @ (topic_id, partition): LogId) -> Option<Self> {
        let topic = image.topics_by_id[&topic_id].name.clone();
        let overrides = image.overrides(&ConfigResource::Topic(topic.clone()));
        let lost = wal.lost_offsets(log);
        (may_have_schedules(&overrides) && !lost.is_empty()).then(|| Self {
            firings: LostFirings::new(TopicPartition { topic, partition }, lost),
            default_target: overrides.get(DELIVERY_TARGET).map(|name| name.trim().to_owned()),
        })
    }

    fn may_have_fired_into(&self, topic: &str) -> bool {
        self.firings.may_have_fired_into(topic, self.default_target.as_deref())
    }
}

/// Visits the batches that the wanted logs keep, in order within each log.
fn for_each_batch(
    store: &Arc<Store>,
    wals: &[ReadWal],
    is_wanted: &dyn Fn(LogId) -> bool,
    visit: Visit<'_>,
) -> io::Result<()> {
    for wal in wals.iter().filter(|wal| wal.logs.iter().copied().any(is_wanted)) {
        let segments = with_replacements(store, wal.replacements())?;
        let mut contents = LogContents::default();
        wal.copy_with_same_losses(store, &mut |section| {
            let Some(log) = section.log().filter(|log| is_wanted(*log)) else { return Ok(()) };
            contents.add(&segments, section, &mut |header, batch| visit(log, header, batch))
        })?;
    }
    Ok(())
}
