//! Writes records to the output, and applies `--max` and the options that select them by content.

use std::io::Write;

use clap::Args;
use highwater_broker::redrive::has_header;
use highwater_cli_base::CommandError;
use highwater_cli_base::output::progress::Progress;
use highwater_types::PartitionIndex;
use regex::bytes::Regex;

use super::consumer::{Consumer, ConsumerOptions};
use super::format::LineFormat;
use crate::record::Record;
#[cfg(feature = "gateway")]
use crate::{record::json, schema::RecordDecoder};

pub(super) struct Printer<'a> {
    format: &'a LineFormat,
    filter: &'a RecordFilter,
    remaining: Option<u64>,
    out: &'a mut dyn Write,
    progress: Progress,
    #[cfg(feature = "gateway")]
    pub decoder: Option<RecordDecoder>,
}

impl<'a> Printer<'a> {
    pub fn new(
        format: &'a LineFormat,
        filter: &'a RecordFilter,
        max: Option<u64>,
        out: &'a mut dyn Write,
    ) -> Self {
        Self {
            format,
            filter,
            remaining: max,
            out,
            progress: Progress::for_output(),
            #[cfg(feature = "gateway")]
            decoder: None,
        }
    }

    pub fn wants_more(&self) -> bool {
        self.remaining != Some(0)
    }

    /// Prints and flushes records that were fetched as `bytes`, and returns how many it has
    /// printed or filtered out.
    pub async fn print(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        records: &[Record],
        bytes: u64,
    ) -> Result<usize, CommandError> {
        let mut count = 0;
        while count < records.len() && self.wants_more() {
            if self.print_if_matching(topic, partition, &records[count]).await? {
                self.remaining = self.remaining.map(|left| left - 1);
            }
            count += 1;
        }
        self.out.flush()?;
        self.progress.add_records(count as u64, bytes);
        Ok(count)
    }

    async fn print_if_matching(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> Result<bool, CommandError> {
        #[cfg(feature = "gateway")]
        if let Some(decoder) = &mut self.decoder {
            if !(self.format.is_json() && decoder.has_payloads()) {
                let decoded = decoder.decode(topic, record).await?;
                return self.write_if_matching(topic, partition, &decoded);
            }
            let matches = if self.filter.reads_content() {
                self.filter.matches(&decoder.decode(topic, record).await?)
            } else {
                self.filter.matches(record)
            };
            if matches {
                let payloads = decoder.payloads(topic, record).await?;
                writeln!(self.out, "{}", json::with_payloads(topic, partition, record, payloads))?;
            }
            return Ok(matches);
        }
        self.write_if_matching(topic, partition, record)
    }

    fn write_if_matching(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
    ) -> Result<bool, CommandError> {
        let matches = self.filter.matches(record);
        if matches {
            self.format.write(self.out, topic, partition, record)?;
        }
        Ok(matches)
    }

    pub async fn print_all(&mut self, options: ConsumerOptions) -> Result<(), CommandError> {
        let mut consumer = Consumer::start(options)?;
        let printed = self.print_deliveries(&mut consumer).await;
        consumer.close().and(printed)
    }

    async fn print_deliveries(&mut self, consumer: &mut Consumer) -> Result<(), CommandError> {
        while self.wants_more() {
            let Some(delivery) = consumer.next().await else { break };
            let (topic, partition) = &delivery.partition;
            let count = self.print(topic, *partition, &delivery.records, delivery.bytes).await?;
            delivery.confirm(count);
        }
        Ok(())
    }
}

// A group would commit the records that a filter has passed over.
#[derive(Clone, Debug, Args)]
#[group(multiple = true, conflicts_with = "group")]
pub(super) struct RecordFilter {
    /// Print only records with this key. Filters see keys and values after decoding
    #[arg(long, value_name = "TEXT")]
    key: Option<String>,
    /// Print only records whose value contains a match of this regular expression
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Print only records with this header, and with this value if one is given; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME[=VALUE]")]
    headers: Vec<String>,
}

impl RecordFilter {
    #[cfg(feature = "gateway")]
    fn reads_content(&self) -> bool {
        self.key.is_some() || self.grep.is_some()
    }

    fn matches(&self, record: &Record) -> bool {
        let value = record.value.as_deref();
        self.key.as_ref().is_none_or(|key| record.key.as_deref() == Some(key.as_bytes()))
            && self.grep.as_ref().is_none_or(|grep| value.is_some_and(|value| grep.is_match(value)))
            && self.headers.iter().all(|wanted| has_header(record, wanted))
    }
}
