//! Repairs partition logs, including those of the coordinators.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use highwater_app::{self as app, Preflight, StartError};
use highwater_broker::{
    Broker, CONSUMER_OFFSETS, MissingLog, SHARE_GROUP_STATE, StoredLog, TRANSACTION_STATE,
};
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Env, Overlay};
use highwater_log::SKIPPED_OFFSETS;
use highwater_log::repair::{LostFirings, Survey, survey};
use highwater_storage::journal::JournalDamage;
use highwater_storage::manifest::Manifest;
use highwater_storage::{
    Checkpoint, CleanShutdown, DirectoryName, FoundDirectory, METADATA_DIRECTORY,
    OpenDirectoryError, log_start_mark,
};
use highwater_types::{Offset, Timestamp, TopicId, TopicPartition};
use tokio::runtime::Runtime;

use super::schedules::find_lost_firings;
use super::transactions::Decisions;
use super::{Repair, Strategy, format_offsets};
use crate::stopped_node::find_damage;

/// The partitions of a node, as a startup finds them.
struct Logs {
    /// Has been asked to shut down, and can only read logs.
    broker: Arc<Broker>,
    stored: Vec<StoredLog>,
    missing: Vec<MissingLog>,
    /// The name of each offline partition, with the cause. Those that are in neither of the other
    /// lists belong to a log directory that is gone, or have no leader.
    unavailable: Vec<(String, String)>,
}

impl Strategy {
    fn plan(self, found: Survey) -> Survey {
        match self {
            Self::DropDamaged => found,
            Self::Truncate => found.truncation_plan(),
        }
    }
}

impl Repair<'_> {
    pub(super) fn repair_partitions(&mut self) -> Result<(), CommandError> {
        let Logs { broker, mut stored, mut missing, mut unavailable } = self.list_logs()?;
        let offline = missing.iter().map(|log| log.name.to_string());
        let offline = offline.chain(unavailable.iter().map(|(name, _)| name.clone()));
        self.other_offline = offline.filter(|name| !self.arguments.selects(name)).collect();
        unavailable.retain(|(name, _)| self.arguments.selects(name));
        stored.retain(|log| self.arguments.selects(&log.name.to_string()));
        missing.retain(|log| self.arguments.selects(&log.name.to_string()));
        let names = stored.iter().map(|log| &log.name).chain(missing.iter().map(|log| &log.name));
        let names: Vec<String> = names.map(ToString::to_string).collect();
        unavailable.retain(|(name, _)| !names.contains(name));
        let names = [names, unavailable.iter().map(|(name, _)| name.clone()).collect()].concat();
        let is_unknown = |named: &&String| *named != METADATA_DIRECTORY && !names.contains(named);
        if let Some(unknown) = self.arguments.partitions.iter().find(is_unknown) {
            return Err(failed(format!("this node has no log for partition {unknown:?}")));
        }
        for log in &mut stored {
            log.rules = log.rules.reaching(Offset::new(self.arguments.next_offset.unwrap_or(0)));
            self.repair_stored_log(log, &broker)?;
        }
        missing.iter().try_for_each(|log| self.repair_missing_log(log, &broker))?;
        unavailable.iter().try_for_each(|(name, cause)| {
            self.begin_log(Path::new(name))?;
            self.print_line(&format!("  cannot be repaired: {cause}"))
        })
    }

    /// Replays the journals, then starts a broker on an overlay to find out which logs exist and
    /// which are missing.
    fn list_logs(&mut self) -> Result<Logs, CommandError> {
        let files = Arc::new(Overlay::with_locks_held(Arc::clone(&self.files)));
        let env = Env { files, ..self.env.clone() };
        let preflight = self.arguments.node.preflight(&env, self.settings.clone());
        let preflight = preflight.map_err(startup_failure)?;
        // What the journal can restore is no damage, and it must not be replayed after a repair.
        for directory in preflight.directories() {
            let Err(error) = preflight.replay_journal(&self.files, directory) else { continue };
            let damage = match &error {
                OpenDirectoryError::Io { source, .. } => JournalDamage::of(source).cloned(),
                _ => None,
            };
            let damage = damage.ok_or_else(|| startup_failure(error.into()))?;
            self.repair_journal(&preflight, directory, &damage)?;
        }
        let runtime = Runtime::new()?;
        let listed =
            runtime.block_on(app::open_for_inspection(env, preflight, None)).map(|broker| {
                let mut unavailable = broker.health.problems();
                unavailable.retain(|(name, _)| DirectoryName::parse(name).partition().is_some());
                let listed = Logs {
                    broker: Arc::clone(&broker),
                    stored: broker.partitions.stored_logs(&self.files),
                    missing: broker.partitions.missing_logs(),
                    unavailable,
                };
                // Cancel background recovery, which would read the logs a second time.
                broker.shutdown.request();
                listed
            });
        highwater_env::shut_down_in_background(runtime);
        listed.map_err(startup_failure)
    }

    /// A dry run salvages on its overlay, so that it can show what the logs would lose.
    fn repair_journal(
        &mut self,
        preflight: &Preflight,
        directory: &FoundDirectory,
        damage: &JournalDamage,
    ) -> Result<(), CommandError> {
        self.begin_log(directory.path())?;
        self.print_line(&format!("  the journal cannot be replayed: {damage}"))?;
        self.print_line(
            "  --drop-damaged and --truncate restore the rest, and save the journal as highwater-cut.*",
        )?;
        self.print_line(
            "    a log whose last records were in the lost part is not listed, and reuses their offsets unless it is given a --next-offset",
        )?;
        if self.arguments.execute && self.arguments.strategy().is_none() {
            let text = "the journal must be repaired first: use --drop-damaged or --truncate";
            return Err(failed(text));
        }
        preflight
            .salvage_journal(&self.files, directory)
            .map_err(|error| failed(format!("the repair failed and can be retried: {error}")))?;
        if self.arguments.execute {
            self.finish_log(Ok(Vec::new()))?;
        }
        Ok(())
    }

    fn repair_stored_log(
        &mut self,
        log: &mut StoredLog,
        broker: &Broker,
    ) -> Result<(), CommandError> {
        let mut files = Overlay::new(Arc::clone(&self.files));
        let Some(mut found) = find_damage(&files, log).transpose() else { return Ok(()) };
        self.begin_log(&log.path)?;
        if let Ok(damage) = &found {
            for finding in &damage.findings {
                self.print_line(&format!("  {finding}"))?;
            }
            if damage.has_lost_end()
                && let Some(next) = self.safe_end(broker, &log.name, &log.path, damage.end)?
            {
                log.rules = log.rules.reaching(next);
                // The first scan has removed the `.deleted` files, which explain a late start.
                files = Overlay::new(Arc::clone(&self.files));
                found = survey(&files, &log.path, &log.rules);
            }
        }
        match found {
            Ok(found) => self.remove_damage(log, broker, &files, &found),
            Err(error) => self.print_line(&format!("  cannot be repaired: {error}")),
        }
    }

    /// For a log that has lost its end, returns an offset that it cannot have reached, unless its
    /// end is known or someone else chooses one: the operator, or the startup after a lost disk.
    fn safe_end(
        &mut self,
        broker: &Broker,
        name: &TopicPartition,
        path: &Path,
        known_end: Offset,
    ) -> Result<Option<Offset>, CommandError> {
        let has_crashed =
            broker.partitions.directories().iter().any(|directory| {
                path.parent() == Some(directory.path()) && directory.needs_recovery()
            });
        if !has_crashed
            || self.arguments.next_offset.is_some()
            || broker.partitions.is_of_lost_directory(name)
        {
            return Ok(None);
        }
        self.print_line(&format!(
            "  it was not closed and may have ended above offset {known_end}, so \
             {SKIPPED_OFFSETS} more offsets are left out (see --next-offset)"
        ))?;
        Ok(Some(known_end.plus(SKIPPED_OFFSETS)))
    }

    fn remove_damage(
        &mut self,
        log: &StoredLog,
        broker: &Broker,
        files: &Overlay,
        found: &Survey,
    ) -> Result<(), CommandError> {
        if !found.lost_offsets().is_empty() {
            self.warn_of_lost_positions(&log.name)?;
        }
        let gap =
            if broker.partitions.is_of_lost_directory(&log.name) { SKIPPED_OFFSETS } else { 0 };
        let is_mirrored = broker.metadata.image().is_read_only(log.name.topic.as_str());
        for strategy in self.arguments.strategies_to_show() {
            if is_mirrored && matches!(strategy, Strategy::DropDamaged) {
                self.print_line(
                    "  --drop-damaged would leave a gap in a mirrored topic: use --truncate and then \
                     `highwater mirror start --truncate`, or promote the topic first",
                )?;
                continue;
            }
            let mut plan = strategy.plan(found.clone());
            let decisions = Decisions::of(&plan, &log.name, broker, self.arguments);
            self.print_plan(strategy, &plan, gap, &decisions)?;
            decisions.apply_to(&mut plan);
            let firings = match find_lost_firings(files, broker, self.arguments, log, plan) {
                Ok(firings) => firings,
                Err(error) => return self.print_line(&format!("  cannot be repaired: {error}")),
            };
            if let Some(count @ 1..) = firings.as_ref().map(LostFirings::found) {
                self.print_line(&format!(
                    "    records that are in their targets, and will not fire again: {count}"
                ))?;
            }
            if !self.arguments.execute || self.arguments.strategy().is_none() {
                continue;
            }
            if decisions.need_choice() {
                return self.print_line("  not repaired: a transaction needs an outcome");
            }
            let saved = self.execute(log, strategy, &decisions, firings);
            return self.finish_log(saved).map(drop);
        }
        match is_mirrored && self.arguments.execute {
            true => self.print_line("  not repaired: use --truncate"),
            false => self.print_missing_strategy(),
        }
    }

    fn warn_of_lost_positions(&mut self, log: &TopicPartition) -> Result<(), CommandError> {
        match log.topic.as_str() {
            SHARE_GROUP_STATE => self.print_line(
                "  queues may deliver records again, from the log start if their start offset is lost: \
                 check them with `highwater queue describe` before their workers start",
            ),
            CONSUMER_OFFSETS => self.print_line(
                "  a group that loses its offset skips records unless its auto.offset.reset is earliest, \
                 and may be missing from `highwater group list`: check each group that you expect, \
                 and set lost offsets with `highwater group reset-offsets` before its consumers start",
            ),
            _ => Ok(()),
        }
    }

    fn print_missing_strategy(&mut self) -> Result<(), CommandError> {
        match self.arguments.execute {
            true => self.print_line("  not repaired: use --drop-damaged or --truncate"),
            false => Ok(()),
        }
    }

    fn print_plan(
        &mut self,
        strategy: Strategy,
        plan: &Survey,
        gap: i64,
        decisions: &Decisions,
    ) -> Result<(), CommandError> {
        let flag = strategy.flag();
        let lost = format_offsets(&plan.lost_offsets());
        let end = plan.end.plus(gap);
        self.print_line(&format!("  {flag} loses {lost}; the next record gets offset {end}"))?;
        decisions.lines().iter().try_for_each(|line| self.print_line(&format!("    {line}")))
    }

    fn execute(
        &self,
        log: &StoredLog,
        strategy: Strategy,
        decisions: &Decisions,
        firings: Option<LostFirings>,
    ) -> io::Result<Vec<PathBuf>> {
        let files = self.files.as_ref();
        self.request_reconciliation(&log.name)?;
        if let Some(directory) = log.path.parent() {
            // The scan removes the `.deleted` files, which may be all that shows a deletion.
            log_start_mark::remove(files, directory)?;
            files.sync_dir(directory)?;
        }
        // Scan again on the real disk, which also completes an interrupted compaction.
        let mut plan = strategy.plan(survey(files, &log.path, &log.rules)?);
        decisions.apply_to(&mut plan);
        firings.iter().try_for_each(|firings| firings.add_to(&mut plan))?;
        self.raise_recovery_point(log, &plan)?;
        // A guessed time for markers would mislead searches by time and `restore --at`.
        let saved = plan.apply(files, Timestamp::NONE)?;
        // Last, because the list may be all that shows the loss to a repair that is repeated.
        self.unlist_segments(log.topic_id, &log.name, &log.path)?;
        Ok(saved)
    }

    fn unlist_segments(&self, topic: TopicId, name: &TopicPartition, log: &Path) -> io::Result<()> {
        Manifest::unlist_segments(&self.files, log.parent().unwrap_or(log), topic, name)
    }

    /// A repair of the transaction coordinator's log makes it forget transactions. Without the
    /// clean shutdown markers, the next startup opens all logs and finds those.
    fn request_reconciliation(&self, repaired: &TopicPartition) -> io::Result<()> {
        if repaired.topic.as_str() != TRANSACTION_STATE {
            return Ok(());
        }
        for directory in &self.settings.log_dirs {
            let marker = directory.join(CleanShutdown::FILE_NAME);
            if self.files.stat(&marker)?.is_some() {
                self.files.remove_file(&marker)?;
                self.files.sync_dir(directory)?;
            }
        }
        Ok(())
    }

    /// Raises the recovery point to the log end offset. A crash during the repair then leaves the
    /// log offline, instead of letting recovery take the damage for a torn tail.
    fn raise_recovery_point(&self, log: &StoredLog, plan: &Survey) -> io::Result<()> {
        let files = self.files.as_ref();
        let directory = log.path.parent().unwrap_or(&log.path);
        let mut points = Checkpoint::RecoveryPoint.read_in(files, directory)?;
        let point = points.insert(log.name.clone(), plan.end).unwrap_or(Offset::ZERO);
        if point >= plan.end {
            return Ok(());
        }
        plan.sync(files, point)?;
        Checkpoint::RecoveryPoint.write_in(files, directory, &points)
    }

    fn repair_missing_log(
        &mut self,
        log: &MissingLog,
        broker: &Broker,
    ) -> Result<(), CommandError> {
        self.begin_log(&log.path)?;
        self.warn_of_lost_positions(&log.name)?;
        let known = log.known_end;
        let mut next = self.arguments.next_offset.map_or(known, Offset::new);
        if next < known {
            let text =
                format!("--next-offset {next} is too low: {} had reached offset {known}", log.name);
            return Err(CommandError::Usage(text));
        }
        if broker.partitions.is_of_lost_directory(&log.name) {
            let first = next.plus(SKIPPED_OFFSETS);
            self.print_line("  its log directory is lost, and there is no copy")?;
            self.print_line(&format!(
                "  --recreate loses all its records; the next record gets offset {first}"
            ))?;
        } else {
            self.print_line(&format!("  {}", log.cause))?;
            next = self.safe_end(broker, &log.name, &log.path, known)?.unwrap_or(next);
            self.print_line(&format!(
                "  --recreate loses all offsets below {next}; the next record gets offset {next}"
            ))?;
        }
        match (self.arguments.execute, self.arguments.recreate) {
            (false, _) => Ok(()),
            (true, true) => {
                let requested = self.request_reconciliation(&log.name);
                let reset = requested.and_then(|()| log.reset(self.files.as_ref(), next));
                let saved = reset.and_then(|saved| {
                    self.unlist_segments(log.topic_id, &log.name, &log.path)?;
                    Ok(saved)
                });
                self.finish_log(saved).map(drop)
            }
            (true, false) => self.print_line("  not repaired: use --recreate"),
        }
    }
}

fn startup_failure(error: StartError) -> CommandError {
    failed(format!("startup would fail: {error}"))
}
