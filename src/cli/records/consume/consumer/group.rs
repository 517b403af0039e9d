//! Consumes as a member of a group: joins, reads the assigned partitions, commits, and rejoins when
//! the group rebalances.

use std::time::Duration;

use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};
use highwater_env::{Clock, Shutdown, SystemClock};
use highwater_kafka::ErrorCode;
use highwater_kafka_client::{Backoff, ClientError, Cluster, Member};

use super::reader::{Offsets, ReadError, Reader};
use super::{GroupOptions, offset_ranges};

/// The interval of heartbeats and commits.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);

/// New topics and partitions are looked for after this many heartbeats.
const HEARTBEATS_PER_METADATA_CHECK: u32 = 5;

/// How long a rebalance or a signal waits for the command to finish a delivery. If the output is
/// blocked for longer, the next owner of the partition delivers these records again.
const SETTLE_WAIT: Duration = Duration::from_secs(3);

/// How long the last commit and the departure may take together.
const CLOSE_WAIT: Duration = Duration::from_secs(10);

struct GroupConsumer<'a> {
    options: &'a GroupOptions,
    reader: &'a Reader,
    cluster: Cluster,
    member: Member,
    /// The positions at the last commit.
    committed: Offsets,
    has_joined: bool,
}

pub(super) async fn consume(
    cluster: Cluster,
    options: &GroupOptions,
    reader: &Reader,
    stop: &Shutdown,
) -> Result<(), CommandError> {
    let member =
        Member::new(cluster.fork(), &options.id, options.protocol, options.subscription.clone());
    let mut consumer = GroupConsumer {
        options,
        reader,
        cluster,
        member,
        committed: Offsets::new(),
        has_joined: false,
    };
    let result = tokio::select! {
        result = consumer.run() => result,
        () = stop.requested() => Ok(()),
    };
    let closed = consumer.close().await;
    result.map_err(CommandError::from).and(closed)
}

impl GroupConsumer<'_> {
    /// Takes part in one generation after another.
    async fn run(&mut self) -> Result<(), ReadError> {
        let mut backoff = Backoff::default();
        loop {
            let error = match self.generation().await {
                Err(ReadError::Client(error)) => error,
                result => return result,
            };
            let is_outage = error.is_transient() && !self.options.stops_at_end;
            let is_out_of_range = error.code() == Some(ErrorCode::OffsetOutOfRange);
            if !(is_outage || is_out_of_range || Member::must_rejoin(&error)) {
                return Err(ReadError::Client(error));
            }
            if std::mem::take(&mut self.has_joined) {
                backoff = Backoff::default();
                if is_outage {
                    note(&format!("{}; rejoining the group", printable(&error.to_string())));
                }
            }
            // If this fails, the next owners of the partitions start at the previous commit.
            let _ = self.settle_and_commit().await;
            backoff.wait().await;
        }
    }

    /// Joins and reads until the end of the partitions, or until an error, such as a rebalance.
    async fn generation(&mut self) -> Result<(), ReadError> {
        let ends = self.join().await.map_err(ReadError::Client)?;
        let reader = self.reader;
        let ends = self.options.stops_at_end.then_some(&ends);
        let reading = reader.read(self.cluster.fork(), ends);
        tokio::select! {
            result = reading => result,
            error = self.keep_alive() => Err(ReadError::Client(error)),
        }
    }

    /// Joins the group, assigns the partitions to the reader, and returns their end offsets.
    async fn join(&mut self) -> Result<Offsets, ClientError> {
        // Without commits, only this member knows how far it has read.
        let previous = if self.options.commits { Offsets::new() } else { self.reader.positions() };
        if self.options.commits {
            self.reader.assign(Offsets::new());
        }
        let assigned = self.member.join().await?;
        self.committed = self.member.committed(&assigned).await?;
        let mut positions = Offsets::new();
        let mut ends = Offsets::new();
        for of_topic in assigned.chunk_by(|a, b| a.0 == b.0) {
            let partitions: Vec<_> = of_topic.iter().map(|(_, index)| *index).collect();
            let topic = &of_topic[0].0;
            let from = self.options.start;
            let isolation = self.reader.isolation;
            let ranges =
                offset_ranges(&mut self.cluster, topic, &partitions, from, isolation).await?;
            for (key, range) in of_topic.iter().zip(ranges) {
                let known = previous.get(key).or(self.committed.get(key)).copied();
                let log = range.log_start_offset..=range.high_watermark;
                if let Some(offset) = known.filter(|offset| !log.contains(offset)) {
                    note(&format!(
                        "{}-{}: offset {offset} is out of range; starting at {}",
                        printable(topic),
                        key.1,
                        range.start
                    ));
                }
                let start = known.filter(|offset| log.contains(offset)).unwrap_or(range.start);
                positions.insert(key.clone(), start);
                ends.insert(key.clone(), range.end);
            }
        }
        self.reader.assign(positions);
        self.has_joined = true;
        Ok(ends)
    }

    /// Sends heartbeats and commits until the generation ends, and returns why it did.
    async fn keep_alive(&mut self) -> ClientError {
        loop {
            if let Err(error) = self.heartbeats().await {
                return error;
            }
        }
    }

    async fn heartbeats(&mut self) -> Result<(), ClientError> {
        for _ in 0..HEARTBEATS_PER_METADATA_CHECK {
            SystemClock::default().sleep(HEARTBEAT_INTERVAL).await;
            self.member.heartbeat().await?;
            self.commit().await?;
        }
        if self.member.is_assignment_stale().await? {
            return Err(ClientError::Broker {
                what: format!("group {}", self.options.id),
                code: ErrorCode::RebalanceInProgress,
                message: None,
            });
        }
        Ok(())
    }

    /// Commits the positions that have changed.
    async fn commit(&mut self) -> Result<(), ClientError> {
        let mut changed = self.reader.positions();
        changed.retain(|key, position| self.committed.get(key) != Some(position));
        if self.options.commits && !changed.is_empty() {
            self.member.commit(&changed).await?;
            self.committed.extend(changed);
        }
        Ok(())
    }

    async fn settle_and_commit(&mut self) -> Result<(), ClientError> {
        let _ =
            <dyn Clock>::timeout(&SystemClock::default(), SETTLE_WAIT, self.reader.settle()).await;
        self.commit().await
    }

    async fn close(&mut self) -> Result<(), CommandError> {
        let closing = async {
            let committed = self.settle_and_commit().await;
            // If this fails, the session times out.
            let _ = self.member.leave().await;
            committed.map_err(|error| error.to_string())
        };
        let closed = <dyn Clock>::timeout(&SystemClock::default(), CLOSE_WAIT, closing).await;
        let cause = match closed {
            Ok(Ok(())) => return Ok(()),
            Ok(Err(cause)) => cause,
            Err(_) => "the coordinator did not respond".to_owned(),
        };
        Err(failed(format!(
            "failed to commit the last offsets, so the group will read some records again: {}",
            printable(&cause)
        )))
    }
}
