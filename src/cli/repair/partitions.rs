//! Repairs partition logs, including those of the coordinators.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;

use super::{Choice, Repair, offsets};
use crate::app::{self, StartError};
use crate::broker::{MissingLog, StoredLog};
use crate::cli::CommandError;
use crate::cli::stopped_node::find_damage;
use crate::env::{Env, Overlay, write_atomically};
use crate::log::repair::{Survey, survey};
use crate::storage::checkpoint_file::{decode_offsets, encode_offsets};
use crate::storage::{Checkpoint, METADATA_DIRECTORY};
use crate::types::Offset;

impl Repair<'_> {
    pub(super) fn partitions(&mut self) -> Result<(), CommandError> {
        let (mut stored, mut missing) = self.list()?;
        stored.retain(|log| self.arguments.selects(&log.name.to_string()));
        missing.retain(|log| self.arguments.selects(&log.name.to_string()));
        let names = stored.iter().map(|log| &log.name).chain(missing.iter().map(|log| &log.name));
        let names: Vec<String> = names.map(ToString::to_string).collect();
        let is_unknown = |named: &&String| *named != METADATA_DIRECTORY && !names.contains(named);
        if let Some(unknown) = self.arguments.partitions.iter().find(is_unknown) {
            return Err(CommandError::Failed(format!(
                "this node has no log for partition {unknown:?}"
            )));
        }
        stored.iter().try_for_each(|log| self.stored_log(log))?;
        missing.iter().try_for_each(|log| self.missing_log(log))
    }

    /// Starts a broker on an overlay to find out which logs exist and which are missing.
    fn list(&self) -> Result<(Vec<StoredLog>, Vec<MissingLog>), CommandError> {
        let refused =
            |error: StartError| CommandError::Failed(format!("startup would fail: {error}"));
        let files = Arc::new(Overlay::of_locked(Arc::clone(&self.files)));
        let env = Env { files, ..self.env.clone() };
        let understanding = self.arguments.node.understand(&env, self.settings.clone());
        let understanding = understanding.map_err(refused)?;
        let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
        let listed = runtime.block_on(app::open_understood(env, understanding)).map(|broker| {
            let listed = (broker.partitions.stored_logs(), broker.partitions.missing_logs());
            // Cancel background recovery, which would read the logs a second time.
            broker.shutdown.request();
            listed
        });
        runtime.shutdown_background();
        listed.map_err(refused)
    }

    fn stored_log(&mut self, log: &StoredLog) -> Result<(), CommandError> {
        let found = match find_damage(&self.files, log) {
            Ok(None) => return Ok(()),
            Ok(Some(found)) => found,
            Err(error) => {
                self.begin(&log.path)?;
                return self.line(&format!("  cannot be repaired: {error}"));
            }
        };
        self.begin(&log.path)?;
        found.findings.iter().try_for_each(|finding| self.line(&format!("  {finding}")))?;
        for choice in self.arguments.shown() {
            self.plan(choice, &plan(&found, choice))?;
        }
        match self.arguments.choice() {
            _ if !self.arguments.execute => Ok(()),
            Some(choice) => self.end(self.execute(log, choice)).map(drop),
            None => self.line("  not repaired: use --drop-damaged or --truncate"),
        }
    }

    fn plan(&mut self, choice: Choice, plan: &Survey) -> Result<(), CommandError> {
        let (flag, lost, end) = (choice.flag(), offsets(&plan.lost()), plan.end);
        self.line(&format!("  {flag} loses {lost}; the next record gets offset {end}"))?;
        for producer in plan.transactions_in_doubt() {
            self.line(&format!(
                "    producer {producer} had an open transaction there; if its marker is lost, see \
                 `highwater txn find-hanging`"
            ))?;
        }
        Ok(())
    }

    fn execute(&self, log: &StoredLog, choice: Choice) -> io::Result<Vec<PathBuf>> {
        let files = self.files.as_ref();
        // Scan again on the real disk, which also completes an interrupted compaction.
        let plan = plan(&survey(files, &log.path, &log.rules)?, choice);
        if choice == Choice::Truncate {
            self.record_end(log, &plan)?;
        }
        plan.apply(files, self.env.clock.wall())
    }

    /// Raises the recovery point to the log end offset. A crash during the truncation then leaves
    /// the log offline, instead of letting it reuse the truncated offsets.
    fn record_end(&self, log: &StoredLog, plan: &Survey) -> io::Result<()> {
        let path = log.path.with_file_name(Checkpoint::RecoveryPoint.file_name());
        let bytes = self.files.read(&path)?.unwrap_or_default();
        // A corrupt checkpoint is ignored, as at startup.
        let mut points = decode_offsets(&bytes).unwrap_or_default();
        let point = points.insert(log.name.clone(), plan.end).unwrap_or(Offset::ZERO);
        if point >= plan.end {
            return Ok(());
        }
        plan.sync(self.files.as_ref(), point)?;
        write_atomically(self.files.as_ref(), &path, &encode_offsets(&points))
    }

    fn missing_log(&mut self, log: &MissingLog) -> Result<(), CommandError> {
        self.begin(&log.path)?;
        let known = log.known_end;
        let next = self.arguments.next_offset.map_or(known, Offset::new);
        if next < known {
            let text =
                format!("--next-offset {next} is too low: {} had reached offset {known}", log.name);
            return Err(CommandError::Usage(text));
        }
        self.line(&format!("  {}", log.cause))?;
        self.line(&format!(
            "  --recreate loses all offsets below {next}; the next record gets offset {next}"
        ))?;
        self.line(&format!(
            "    {known} is the last checkpointed offset; after a crash the log may have ended \
             above \
             it (--next-offset)"
        ))?;
        match (self.arguments.execute, self.arguments.recreate) {
            (false, _) => Ok(()),
            (true, true) => {
                self.end(log.reset(self.files.as_ref(), next).map(|()| Vec::new())).map(drop)
            }
            (true, false) => self.line("  not repaired: use --recreate"),
        }
    }
}

fn plan(found: &Survey, choice: Choice) -> Survey {
    match choice {
        Choice::DropDamaged => found.clone(),
        Choice::Truncate => found.truncating(),
    }
}
