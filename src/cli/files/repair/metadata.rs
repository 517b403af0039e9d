//! Repairs the metadata log.

use std::collections::BTreeSet;

use highwater_cli_base::{CommandError, failed};
use highwater_log::topic_id_in;
use highwater_metadata::log::load_for_startup;
use highwater_metadata::log::salvage::{LaterRecords, Salvage};
use highwater_metadata::{Image, schema_ids};
use highwater_storage::{DirectoryName, METADATA_DIRECTORY};

use super::{Repair, Strategy, format_offsets};

impl Repair<'_> {
    /// Returns true if the log can be loaded afterwards.
    pub(super) fn repair_metadata_log(&mut self) -> Result<bool, CommandError> {
        let directory = self.settings.metadata_log_dir.join(METADATA_DIRECTORY);
        let Err(refusal) = load_for_startup(self.files.as_ref(), &directory, "") else {
            return Ok(true);
        };
        let read = |choice| {
            let later = match choice {
                Strategy::DropDamaged => LaterRecords::Keep,
                Strategy::Truncate => LaterRecords::Discard,
            };
            let salvage = Salvage::read(self.files.as_ref(), &directory, later);
            salvage.map(|salvage| (choice, salvage))
        };
        let plans: Result<Vec<_>, _> =
            self.arguments.strategies_to_show().into_iter().map(read).collect();
        let unrepairable = |cause| failed(format!("the metadata log cannot be repaired: {cause}"));
        let mut plans = plans.map_err(unrepairable)?;
        // The lost records may have created `_schemas`, or set an earlier gap.
        for (_, salvage) in plans.iter_mut().filter(|(_, salvage)| !salvage.lost.is_empty()) {
            schema_ids::set_gap(&mut salvage.image, self.env.random.as_ref());
        }
        let (_, chosen) = &plans[0];
        if chosen.findings.is_empty() {
            return Err(unrepairable(refusal));
        }
        self.begin_log(&directory)?;
        chosen.findings.iter().try_for_each(|finding| self.print_line(&format!("  {finding}")))?;
        plans.iter().try_for_each(|(choice, salvage)| self.print_consequences(*choice, salvage))?;
        let now = self.env.clock.wall();
        if !self.arguments.execute {
            let applied = chosen.apply(self.files.as_ref(), &directory, now);
            return applied.map(|_| true).map_err(failed);
        }
        if self.arguments.strategy().is_none() || !self.arguments.selects(METADATA_DIRECTORY) {
            self.print_line(
                "  not repaired; partitions cannot be repaired until the metadata log is",
            )?;
            return Ok(false);
        }
        self.finish_log(chosen.apply(self.files.as_ref(), &directory, now))
    }

    fn print_consequences(
        &mut self,
        choice: Strategy,
        salvage: &Salvage,
    ) -> Result<(), CommandError> {
        let flag = choice.flag();
        let topics = salvage.image.topics.len();
        self.print_line(&format!(
            "  {flag} loses {} and leaves {topics} topics",
            format_offsets(&salvage.lost)
        ))?;
        if salvage.lost.is_empty() {
            return Ok(());
        }
        if salvage.orphaned_records > 0 {
            let count = salvage.orphaned_records;
            self.print_line(&format!(
                "    {count} later records refer to lost records and are skipped"
            ))?;
        }
        for partition in self.stray_partitions(&salvage.image) {
            self.print_line(&format!(
                "    {partition} is not in the metadata: startup will rename it to -stray"
            ))?;
        }
        self.print_line(
            "    the lost records may have changed configs (including retention) or ACLs; review \
             them",
        )
    }

    /// The partitions that have a directory but are not in `image` with the same name and topic id.
    fn stray_partitions(&self, image: &Image) -> BTreeSet<String> {
        let mut unknown = BTreeSet::new();
        for root in &self.settings.log_dirs {
            for entry in self.files.list(root).unwrap_or_default() {
                let Some(name) = DirectoryName::parse(&entry.name).partition() else { continue };
                let id = topic_id_in(&*self.files, &root.join(&entry.name)).ok().flatten();
                let is_known = image.topic(name.topic.as_str()).is_some_and(|topic| {
                    topic.partition(name.partition).is_some() && id.is_none_or(|id| id == topic.id)
                });
                unknown.extend((!is_known).then_some(entry.name));
            }
        }
        unknown
    }
}
