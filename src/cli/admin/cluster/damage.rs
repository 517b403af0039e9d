//! Finds and repairs the damage in a cluster's store.
//!
//! `highwater cluster check` reads the metadata and every write-ahead log as an adoption would, and
//! looks for each remote segment. It changes nothing, so brokers may be running.
//!
//! `highwater cluster repair` adds a summary to each damaged write-ahead log that is closed, with
//! everything that can be salvaged from it. An adopter reads the newest summary, so nothing else
//! changes, and an interrupted command has no effect.

use std::io::{self, Write};

use clap::Args;
use highwater_app::cluster::{Network, Services};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::source_wals::schedules::find_lost_firings;
use highwater_cli_files::source_wals::{self, ReadWal};
use highwater_config::BrokerSettings;
use highwater_env::ByteBudget;
use highwater_log::tiering::{SegmentCheck, with_replacements};
use highwater_metadata::Image;
use highwater_metadata::etcd::{Cuts, View};
use highwater_storage::remote::wal::{SummaryId, SummaryWriter};

use super::{ClusterArguments, READ_ATTEMPTS_MAX, WalStoreArguments, changes_too_fast};

/// A summary that the log's broker began before it was fenced may still arrive.
const SEQUENCE_STEP: u64 = 1 << 32;

#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Download every segment and verify its checksum, instead of comparing its size
    #[arg(long)]
    read_segments: bool,
    #[command(flatten)]
    wal_store: WalStoreArguments,
    #[command(flatten)]
    pub(super) cluster: ClusterArguments,
}

#[derive(Debug, Args)]
pub struct RepairArguments {
    /// Accept that a transaction whose marker may be lost can get the wrong outcome
    #[arg(long)]
    leave_undecided: bool,
    /// Apply the repair; without this flag the command is a dry run
    #[arg(long)]
    execute: bool,
    #[command(flatten)]
    pub(super) check: CheckArguments,
}

struct Survey {
    view: View,
    image: Image,
    wals: Vec<ReadWal>,
}

pub(super) fn check(
    arguments: &CheckArguments,
    settings: &BrokerSettings,
    network: &Network,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let services = arguments.wal_store.connect(settings, network)?;
    let survey = Survey::take(arguments, &services, settings)?;
    for wal in survey.wals.iter().filter(|wal| wal.is_damaged()) {
        survey.write_losses(wal, out)?;
    }
    out.flush()?;
    match survey.damaged_partitions() {
        0 => {
            let partitions = survey.image.partition_count;
            Ok(writeln!(out, "No damage was found. Partitions checked: {partitions}.")?)
        }
        count => Err(failed(format_args!(
            "damaged partitions: {count}. Restore the objects, or see `highwater cluster repair`"
        ))),
    }
}

impl Survey {
    /// Blocks.
    fn take(
        arguments: &CheckArguments,
        services: &Services,
        settings: &BrokerSettings,
    ) -> Result<Self, CommandError> {
        let check =
            if arguments.read_segments { SegmentCheck::Checksum } else { SegmentCheck::Size };
        for attempts_left in (0..READ_ATTEMPTS_MAX).rev() {
            let view = services.inspect().map_err(failed)?;
            let Some(state) = &view.state else {
                return Err(failed(services.refusal("it holds no cluster".to_owned())));
            };
            let image = services.read_image(&state.value, settings.memory_bytes);
            let survey = image.and_then(|image| {
                let cuts = Cuts::new();
                let wals =
                    source_wals::read_all(&services.store, &image, &view, &cuts, settings, check)?;
                Ok(Self { view: view.clone(), image, wals })
            });
            let later = services.read_view().map_err(failed)?;
            match survey {
                Ok(survey) if survey.is_confirmed_by(&later) => return Ok(survey),
                Err(error) if attempts_left == 0 || !may_have_replaced_objects(&view, &later) => {
                    return Err(failed(services.restore_error(error)));
                }
                Ok(_) | Err(_) => {}
            }
        }
        Err(changes_too_fast())
    }

    /// A broker deletes objects only after it has committed a later summary, or after their
    /// write-ahead log has been closed.
    fn is_confirmed_by(&self, later: &View) -> bool {
        let mut suspects = self.wals.iter().filter(|wal| wal.may_be_outdated());
        suspects.all(|wal| later.wal(wal.id()).is_read_like(self.view.wal(wal.id())))
    }

    fn damaged_partitions(&self) -> usize {
        self.wals.iter().map(|wal| wal.damaged_logs().len()).sum()
    }

    fn write_losses(&self, wal: &ReadWal, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}:", wal.id())?;
        wal.losses(&self.image).iter().try_for_each(|loss| writeln!(out, "  {loss}"))
    }
}

fn may_have_replaced_objects(earlier: &View, later: &View) -> bool {
    let head = |view: &View| view.state.as_ref().and_then(|state| state.value.head());
    head(earlier) != head(later) || !earlier.has_same_wals_as(later)
}

pub(super) fn repair(
    arguments: &RepairArguments,
    settings: &BrokerSettings,
    network: &Network,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let services = arguments.check.wal_store.connect(settings, network)?;
    if arguments.execute {
        close_abandoned(&services)?;
    }
    let mut survey = Survey::take(&arguments.check, &services, settings)?;
    find_lost_firings(&services.store, &survey.image, &mut survey.wals).map_err(|error| {
        failed(format_args!("the search for fired records failed: {error}. Repeat the command"))
    })?;
    let mut is_complete = true;
    for wal in survey.wals.iter().filter(|wal| wal.is_damaged()) {
        survey.write_losses(wal, out)?;
        out.flush()?;
        if let Some(obstacle) = obstacle(arguments, &survey, wal) {
            is_complete = false;
            writeln!(out, "  {obstacle}")?;
        } else if arguments.execute {
            let written = write_summary(&services, wal, settings.memory_bytes);
            written.map_err(|error| failed(format_args!("{error}. Repeat the command")))?;
            writeln!(out, "  repaired")?;
        }
    }
    let result = match survey.damaged_partitions() {
        0 => "No damage was found. Nothing was changed.".to_owned(),
        count if !arguments.execute => format!(
            "Damaged partitions: {count}. This was a dry run and nothing was changed: add --execute \
             to repair them, which gives up any missing offsets."
        ),
        count if is_complete => {
            format!("Repaired partitions: {count}. Running brokers adopt them within 30 s.")
        }
        _ => return Err(out.flush().map_or_else(failed, |()| failed("damage remains; see above"))),
    };
    Ok(writeln!(out, "{result}")?)
}

/// Fences the brokers without a lease, as any running broker would.
fn close_abandoned(services: &Services) -> Result<(), CommandError> {
    let view = services.inspect().map_err(failed)?;
    let closed = view.abandoned_wals().try_for_each(|wal| services.etcd.close_blocking(wal));
    closed.map_err(|error| failed(services.etcd_error(error)))
}

fn obstacle(arguments: &RepairArguments, survey: &Survey, wal: &ReadWal) -> Option<String> {
    let owner = survey.view.members.iter().find(|(_, member)| member.wal == wal.id());
    if let Some((node, _)) = owner
        && !wal.unadoptable_logs().is_empty()
    {
        return Some(format!(
            "broker {node} still has these records, and they are lost if it is killed before its \
             next summary. Restart it cleanly now, which makes it write one"
        ));
    }
    if !survey.view.members.is_empty() && (owner.is_some() || wal.has_adoptable_damage()) {
        let remedy = "restore the objects, or stop all brokers and repeat the command";
        return Some(remedy.to_owned());
    }
    if arguments.execute && survey.view.wal(wal.id()).is_open {
        return Some("its broker has just stopped; repeat the command".to_owned());
    }
    (wal.may_lose_markers() && !arguments.leave_undecided).then(|| {
        "the outcome of a transaction may be lost; add --leave-undecided to accept that".to_owned()
    })
}

fn write_summary(services: &Services, wal: &ReadWal, memory_bytes: usize) -> io::Result<()> {
    let store = &services.store;
    let id =
        SummaryId { wal: wal.id(), sequence: wal.source.0.sequence.saturating_add(SEQUENCE_STEP) };
    let memory = ByteBudget::new(memory_bytes);
    let overlay = with_replacements(store, wal.replacements())?;
    wal.replacements().try_for_each(|segment| segment.upload(&overlay, &memory))?;
    let mut writer = SummaryWriter::in_store(store, &memory, id, wal.salvaged.next_object);
    let salvaged = wal.copy(store, &mut |section| Ok(writer.add(section)?))?;
    if salvaged != wal.salvaged {
        return Err(io::Error::other(format!("{} has changed since it was listed", wal.id())));
    }
    Ok(writer.finish().map(drop)?)
}
