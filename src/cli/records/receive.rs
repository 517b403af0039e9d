//! `highwater queue receive`: prints records as a member of a share group, and acknowledges each
//! after it has been flushed.

use std::io::Write;
use std::time::Duration;

use clap::{Args, ValueEnum};
use futures_util::FutureExt;
use highwater_cli_base::connect::{self, ConnectionArguments};
use highwater_cli_base::output::progress::note;
use highwater_cli_base::process::Signals;
use highwater_cli_base::{CommandError, failed, usage};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{
    Acquired, Backoff, ClientError, Deadline, ShareMember, Topics, Verdict,
};
use highwater_records::scan::scan;
use highwater_types::Offset;

use crate::consume::LineFormat;
use crate::record;

const FETCH_RECORDS_MAX: u64 = 500;

/// How long one pass over the brokers waits for records, which also delays the end after a signal.
const PASS_WAIT: Duration = Duration::from_millis(500);

/// How long to wait for an assignment without `--follow`.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug, Args)]
pub struct ReceiveArguments {
    /// Share group
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    group: String,
    /// Topic to read
    #[arg(long, short)]
    topic: String,
    /// What to do with each record after printing it
    #[arg(long, value_enum, default_value_t = Ack::Accept)]
    ack: Ack,
    /// Stop after this many records
    #[arg(long, short, value_name = "N")]
    max: Option<u64>,
    /// Keep waiting for new records, and reconnect if the broker restarts
    #[arg(long, short = 'F')]
    follow: bool,
    #[command(flatten)]
    format: LineFormat,
    #[command(flatten)]
    address: ConnectionArguments,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Ack {
    /// Finish it
    Accept,
    /// Hand it back when the command ends; this counts as a delivery
    Release,
    /// Send it to the dead-letter topic, or else archive it
    Reject,
}

struct Receiver<'a> {
    arguments: &'a ReceiveArguments,
    member: ShareMember,
    remaining: u64,
    out: &'a mut dyn Write,
}

pub fn run(arguments: &ReceiveArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    connect::run(receive(arguments, out))
}

async fn receive(arguments: &ReceiveArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    if arguments.follow && arguments.ack == Ack::Release {
        let reason = "--ack release with --follow would use up the deliveries of every record";
        return Err(usage(reason));
    }
    let mut cluster = arguments.address.cluster().await?;
    let topic = cluster.describe(Topics::Named(&[&arguments.topic])).await?.topics.pop();
    let topic = topic.ok_or_else(|| failed("the topic is not described"))?;
    let member = ShareMember::new(cluster, &arguments.group, topic);
    let wanted = arguments.max.unwrap_or(u64::MAX);
    let mut receiver = Receiver { arguments, member, remaining: wanted, out };
    let received = receiver.run().await;
    let closed = receiver.member.close().await;
    receiver.report_unconfirmed();
    if received.is_ok() && receiver.remaining == wanted && wanted > 0 && !arguments.follow {
        note(
            "no records; if the group is new, it has started at the end, and `queue reset` moves it",
        );
    }
    received.and(closed.map_err(CommandError::from))
}

impl Receiver<'_> {
    async fn run(&mut self) -> Result<(), CommandError> {
        let mut signals = Signals::new()?;
        let follow = self.arguments.follow;
        let assignment = Deadline::after(ASSIGNMENT_TIMEOUT);
        let mut backoff = Backoff::default();
        while self.remaining > 0 && signals.next().now_or_never().is_none() {
            match self.pass().await? {
                Ok(Some(0)) if !follow => break,
                Ok(Some(_)) => backoff = Backoff::default(),
                Ok(None) if !follow && assignment.has_passed() => {
                    return Err(failed("the group assigned no partition"));
                }
                Err(error) if !follow || !is_recoverable(&error) => return Err(error.into()),
                Ok(None) | Err(_) => backoff.wait().await,
            }
            self.report_unconfirmed();
        }
        Ok(())
    }

    /// Fetches from each leader. Returns the number of partitions that had records, or `None` while
    /// none is assigned. The outer error is one of the output.
    async fn pass(&mut self) -> Result<Result<Option<usize>, ClientError>, CommandError> {
        let leaders = match self.member.leaders().await {
            Ok(leaders) if leaders.is_empty() => return Ok(Ok(None)),
            Ok(leaders) => leaders,
            Err(error) => return Ok(Err(error)),
        };
        let mut partitions = 0;
        for &broker in &leaders {
            let records_max = self.remaining.min(FETCH_RECORDS_MAX) as i32;
            if records_max == 0 {
                break;
            }
            match self.member.fetch(broker, records_max, PASS_WAIT / leaders.len() as u32).await {
                Ok(all) => {
                    partitions += all.len();
                    all.iter().try_for_each(|acquired| self.print(broker, acquired))?;
                }
                Err(error) => return Ok(Err(error)),
            }
        }
        Ok(Ok(Some(partitions)))
    }

    fn print(&mut self, broker: i32, acquired: &Acquired) -> Result<(), CommandError> {
        let ReceiveArguments { topic, format, ack, .. } = self.arguments;
        let partition = acquired.partition;
        let mut printed = Vec::new();
        for (_, batch) in scan(&acquired.batches) {
            for record in record::read(&batch).map_err(CommandError::Failed)? {
                if acquired.offsets.iter().any(|range| range.contains(&record.offset)) {
                    format.write(self.out, topic, partition, &record)?;
                    printed.push(record.offset);
                }
            }
        }
        self.out.flush()?;
        self.remaining = self.remaining.saturating_sub(printed.len() as u64);
        let verdict = match ack {
            Ack::Accept => Verdict::Accept,
            Ack::Reject => Verdict::Reject,
            Ack::Release => return Ok(()),
        };
        let offsets =
            acquired.offsets.iter().flat_map(|range| range.start().get()..=range.end().get());
        for offset in offsets.map(Offset::new) {
            let verdict = printed.binary_search(&offset).map_or(Verdict::Gap, |_| verdict);
            self.member.acknowledge(broker, (partition, offset), verdict);
        }
        Ok(())
    }

    fn report_unconfirmed(&mut self) {
        for error in self.member.unconfirmed.drain(..) {
            note(&format!("an acknowledgement failed, so its records may come again: {error}"));
        }
    }
}

fn is_recoverable(error: &ClientError) -> bool {
    use ErrorCode::{InvalidShareSessionEpoch, ShareSessionNotFound};
    error.is_transient()
        || matches!(error.code(), Some(ShareSessionNotFound | InvalidShareSessionEpoch))
}
