//! `highwater dump`: prints and verifies the files of a log directory (Kafka's `DumpLogSegments`).
//!
//! The command is read-only, takes no lock and holds at most one batch in memory, so it can run
//! next to a broker and on arbitrary input. Corruption is reported with its position, and the dump
//! continues after it.

mod decode;
mod indexes;
mod output;
mod paths;
pub(super) mod scan;
mod segment;
mod small_files;
#[cfg(test)]
mod tests;

use std::io::Write;
use std::path::PathBuf;

use clap::Args;
use highwater_cli_base::CommandError;
use highwater_env::Env;
use highwater_types::Offset;

use self::decode::{Decoding, PayloadType};
use self::indexes::{OffsetIndex, TimeIndex};
use self::output::Output;
use self::paths::{DumpFile, FileKind};

#[derive(Clone, Debug, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag of the command line")]
#[command(after_help = "\
The command is read-only and can run while the broker is running. The exit code is 1 if \
anything is damaged, with or without --verify.

Examples:
  # print the files of a partition
  highwater dump /data/orders-0
  highwater dump --records /data/orders-0/00000000000000000000.log
  # the record at one offset
  highwater dump --records --offsets 4711 /data/orders-0
  # verify a whole log directory
  highwater dump --verify /data
  # offset commits as JSON
  highwater dump -r --json /data/__consumer_offsets-12
  # the history of topics, configs and ACLs
  highwater dump -r /data/__cluster_metadata-0")]
pub struct DumpArguments {
    /// Files, partition directories or log directories
    #[arg(value_name = "PATH", required = true)]
    paths: Vec<PathBuf>,
    /// Print the records of each batch (Kafka: --print-data-log, --deep-iteration)
    #[arg(
        long,
        short,
        alias = "print-data-log",
        alias = "deep-iteration",
        overrides_with = "records"
    )]
    records: bool,
    /// How to decode keys and values
    #[arg(long, value_name = "KIND", value_enum, default_value_t = Decoding::Auto)]
    decode: Decoding,
    /// How to display keys that are not decoded
    #[arg(long, value_name = "TYPE", value_enum, default_value_t = PayloadType::Text)]
    key_type: PayloadType,
    /// How to display values that are not decoded
    #[arg(long, value_name = "TYPE", value_enum, default_value_t = PayloadType::Text)]
    value_type: PayloadType,
    /// Print only batches and records in this offset range: FROM..TO (TO is exclusive), FROM.. or a
    /// single offset
    #[arg(long, value_name = "RANGE", value_parser = parse_offset_range)]
    offsets: Option<OffsetRange>,
    /// Read at most this many bytes of each segment
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,
    /// Verify every batch, record and index entry, and print only problems
    #[arg(long, conflicts_with = "records")]
    verify: bool,
    /// Print one JSON object per line; non-UTF-8 data is base64-encoded in a separate field
    #[arg(long)]
    json: bool,
    /// Include the stored keys of SCRAM credentials
    #[arg(long)]
    secrets: bool,
}

/// A half-open range of offsets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct OffsetRange {
    from: Offset,
    to: Offset,
}

impl OffsetRange {
    const ALL: Self = Self { from: Offset::new(i64::MIN), to: Offset::new(i64::MAX) };

    fn contains(self, offset: Offset) -> bool {
        self.from <= offset && offset < self.to
    }

    /// Whether any offset from `first` to `last`, inclusive, is in the range.
    fn overlaps(self, first: Offset, last: Offset) -> bool {
        self.from <= last && first < self.to
    }
}

fn parse_offset_range(text: &str) -> Result<OffsetRange, String> {
    let range = match text.split_once("..") {
        Some((from, "")) => {
            parse_offset(from).map(|from| OffsetRange { from, to: OffsetRange::ALL.to })
        }
        Some((from, to)) => {
            parse_offset(from).zip(parse_offset(to)).map(|(from, to)| OffsetRange { from, to })
        }
        None => parse_offset(text).map(|from| OffsetRange { from, to: from.plus(1) }),
    };
    range.ok_or_else(|| "expected FROM..TO, FROM.. or one offset, such as 100..200".to_owned())
}

fn parse_offset(text: &str) -> Option<Offset> {
    text.parse().ok().filter(|offset| *offset >= 0).map(Offset::new)
}

pub fn run(arguments: &DumpArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let env = Env::system();
    let found = paths::find(env.files.as_ref(), &arguments.paths)?;
    let mut output = Output::new(out, arguments);
    for found in &found {
        output.begin_file(found);
        dump_file(&env, arguments, found, &mut output)?;
        output.end_file()?;
    }
    output.finish(found.len())
}

/// A read error is reported as a problem of that file, and does not stop the command.
fn dump_file(
    env: &Env,
    arguments: &DumpArguments,
    found: &DumpFile,
    output: &mut Output<'_>,
) -> Result<(), CommandError> {
    let files = env.files.as_ref();
    let shown = match found.kind {
        FileKind::Log(base) => segment::dump(files, arguments, found, base, output),
        FileKind::MetadataSnapshot => segment::dump(files, arguments, found, Offset::ZERO, output),
        FileKind::OffsetIndex(base) => {
            indexes::dump::<OffsetIndex, _>(files, arguments, found, base, output)
        }
        FileKind::TimeIndex(base) => {
            indexes::dump::<TimeIndex, _>(files, arguments, found, base, output)
        }
        FileKind::TxnIndex(base) => indexes::dump_txn_index(files, found, base, output),
        _ => small_files::dump(files, found, output),
    };
    match shown {
        Err(DumpError::Read(error)) => {
            Ok(output.problem(None, &format!("cannot read the file: {error}"))?)
        }
        Err(DumpError::Write(error)) => Err(error.into()),
        Ok(()) => Ok(()),
    }
}

#[derive(Debug, thiserror::Error)]
enum DumpError {
    /// Reading failed, or the file has been deleted.
    #[error(transparent)]
    Read(std::io::Error),
    #[error(transparent)]
    Write(#[from] std::io::Error),
}
