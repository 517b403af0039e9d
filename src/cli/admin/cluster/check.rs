//! `highwater cluster check`: reads the metadata and every write-ahead log as an adoption would,
//! and looks for each remote segment. It changes nothing, so brokers may be running.

use std::io::{self, Write};

use clap::Args;
use highwater_app::cluster::{Network, Services};
use highwater_cli_base::{CommandError, failed};
use highwater_cli_files::source_wals::{self, ReadWal};
use highwater_config::BrokerSettings;
use highwater_log::tiering::SegmentCheck;
use highwater_metadata::Image;
use highwater_metadata::etcd::{Cuts, View};

use super::{ClusterArguments, READ_ATTEMPTS_MAX, WalStoreArguments, changes_too_fast};

#[derive(Debug, Args)]
pub struct CheckArguments {
    /// Download every segment and verify its checksum, instead of comparing its size
    #[arg(long)]
    read_segments: bool,
    #[command(flatten)]
    pub(super) wal_store: WalStoreArguments,
    #[command(flatten)]
    pub(super) cluster: ClusterArguments,
}

/// The damage in a cluster's store.
pub(super) struct Survey {
    pub(super) view: View,
    pub(super) image: Image,
    pub(super) wals: Vec<ReadWal>,
}

pub(super) fn run(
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
    pub(super) fn take(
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

    pub(super) fn damaged_partitions(&self) -> usize {
        self.wals.iter().map(|wal| wal.damaged_logs().len()).sum()
    }

    pub(super) fn write_losses(&self, wal: &ReadWal, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}:", wal.id())?;
        wal.losses(&self.image).iter().try_for_each(|loss| writeln!(out, "  {loss}"))
    }
}

fn may_have_replaced_objects(earlier: &View, later: &View) -> bool {
    let head = |view: &View| view.state.as_ref().and_then(|state| state.value.head());
    head(earlier) != head(later) || !earlier.has_same_wals_as(later)
}
