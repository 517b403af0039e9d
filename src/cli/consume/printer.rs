//! Writes records to the output and enforces `--max`.

use std::io::Write;

use highwater_types::PartitionIndex;

use super::consumer::{Consumer, ConsumerOptions};
use super::format::LineFormat;
use crate::CommandError;
use crate::output::progress::Progress;
use crate::record::Record;
#[cfg(feature = "gateway")]
use crate::{record::json, schema::RecordDecoder};

pub(super) struct Printer<'a> {
    format: &'a LineFormat,
    remaining: Option<u64>,
    out: &'a mut dyn Write,
    progress: Progress,
    #[cfg(feature = "gateway")]
    decoder: Option<RecordDecoder>,
}

impl<'a> Printer<'a> {
    pub fn new(format: &'a LineFormat, max: Option<u64>, out: &'a mut dyn Write) -> Self {
        Self {
            format,
            remaining: max,
            out,
            progress: Progress::for_output(),
            #[cfg(feature = "gateway")]
            decoder: None,
        }
    }

    #[cfg(feature = "gateway")]
    pub fn decode_with(&mut self, decoder: Option<RecordDecoder>) {
        self.decoder = decoder;
    }

    pub fn wants_more(&self) -> bool {
        self.remaining != Some(0)
    }

    /// Prints and flushes records that were fetched as `bytes`, and returns how many it printed.
    pub async fn print(
        &mut self,
        topic: &str,
        partition: PartitionIndex,
        records: &[Record],
        bytes: u64,
    ) -> Result<usize, CommandError> {
        let count = self.remaining.unwrap_or(u64::MAX).min(records.len() as u64);
        for record in &records[..count as usize] {
            #[cfg(feature = "gateway")]
            if let Some(decoder) = &mut self.decoder {
                if self.format.is_json() && decoder.has_payloads() {
                    let payloads = decoder.payloads(topic, record).await?;
                    writeln!(
                        self.out,
                        "{}",
                        json::with_payloads(topic, partition, record, payloads)
                    )?;
                } else {
                    let decoded = decoder.decode(topic, record).await?;
                    self.format.write(self.out, topic, partition, &decoded)?;
                }
                continue;
            }
            self.format.write(self.out, topic, partition, record)?;
        }
        self.out.flush()?;
        self.remaining = self.remaining.map(|left| left - count);
        self.progress.add_records(count, bytes);
        Ok(count as usize)
    }

    /// Prints what a consumer delivers.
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
