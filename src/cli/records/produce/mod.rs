//! `highwater produce`: produces each line of standard input as a record.
//!
//! The lines of each read are sent immediately, so a typed line is produced at once and a file is
//! sent in batches of the buffer size. One request per leader is in flight at a time.

pub(super) mod parse;
pub(super) mod sender;

use std::io::{self, BufRead, BufReader, Write};

use clap::{Args, ValueEnum};
use highwater_cli_base::CommandError;
use highwater_cli_base::connect::{self, Connection, ConnectionArguments};
use highwater_cli_base::output::format_count;
use highwater_cli_base::output::progress::note;
use highwater_config::Codec;
use highwater_kafka_client as client;

use self::parse::{Line, Parser};
use self::sender::Sender;
pub(super) use self::sender::{describe_or_create, new_batch};
use super::line_reader::{self, INPUT_BYTES, LineReader, Mode};
use super::record::Header;
use super::record::json::JsonRecord;
#[cfg(feature = "gateway")]
use crate::schema::RecordEncoder;

#[derive(Debug, Args)]
#[command(after_help = "\
Each line is a record. Lines end with LF, CRLF or CR; UTF-16 with a byte order mark is \
converted to UTF-8, and the mark is dropped. If a line is rejected, all earlier lines are still \
written.

Examples:
  echo hello | highwater produce orders
  highwater produce orders < lines.txt
  highwater produce orders --key-separator : --codec zstd < keyed.txt
  highwater produce orders --header source=shop --partition 0
  # by the latest schema of orders-value
  highwater produce orders --readable < orders.jsonl
  # copy a topic exactly
  highwater consume orders --json | highwater produce copy --json")]
pub struct ProduceArguments {
    /// Topic to write to
    topic: String,
    /// Separator between the key and the value; without it, records have no key. \t is a tab and
    /// \xNN is a byte
    #[arg(long, short, value_name = "TEXT")]
    key_separator: Option<String>,
    /// Treat a key or value equal to this text as null
    #[arg(long, value_name = "TEXT")]
    null: Option<String>,
    /// Header to add to every record; without `=` its value is null; may be repeated
    #[arg(long = "header", short = 'H', value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<Header>,
    /// Write to this partition. By default, keys are hashed with murmur2 as in the Java client
    /// (in a compacted topic, as its existing keys are), and records without a key are
    /// distributed round-robin
    #[arg(long, short, value_name = "N")]
    partition: Option<i32>,
    /// Hash keys as this client does, wherever the topic's existing keys are
    #[arg(long, value_enum, value_name = "CLIENT", conflicts_with = "partition")]
    partitioner: Option<PartitionerName>,
    /// Compression codec
    #[arg(long, short, value_enum, default_value_t = CodecName::None)]
    codec: CodecName,
    /// Acknowledgement to wait for
    #[arg(long, short, value_enum, default_value_t = AcksName::All)]
    acks: AcksName,
    /// Send bytes unchanged: only LF ends a line, and the encoding is not converted
    #[arg(long, conflicts_with = "trim")]
    raw: bool,
    /// Remove whitespace around keys and values, and skip blank lines
    #[arg(long)]
    trim: bool,
    /// Read one JSON object per line, as `consume --json` or `kcat -J` prints them, with the key,
    /// value, headers, timestamp and partition of a record; every field is optional
    #[arg(long, conflicts_with_all = ["key_separator", "null", "raw", "trim"])]
    json: bool,
    /// Ignore the partitions in the JSON input, and choose them by key
    #[arg(long, requires = "json", conflicts_with = "partition")]
    repartition: bool,
    /// Fail if the topic does not exist, even if the broker creates topics automatically
    #[arg(long)]
    no_create: bool,
    #[cfg(feature = "gateway")]
    #[command(flatten)]
    encode: super::schema::EncodeArguments,
    #[command(flatten)]
    address: ConnectionArguments,
}

/// A compression codec, named as in Kafka's `compression.type`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum CodecName {
    /// No compression
    None,
    /// gzip
    Gzip,
    /// Snappy
    Snappy,
    /// LZ4
    Lz4,
    /// Zstandard
    Zstd,
}

/// A client whose default partitioner is used.
#[derive(Clone, Copy, Debug, ValueEnum)]
enum PartitionerName {
    /// murmur2
    Java,
    /// CRC-32, as in kcat
    Librdkafka,
}

/// An acknowledgement level, named as in Kafka's `acks`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum AcksName {
    /// Wait until the records are as durable as the topic's durability mode guarantees
    All,
    /// Wait until the records are appended
    #[value(name = "1")]
    One,
    /// Do not wait for a response
    #[value(name = "0")]
    Zero,
}

impl From<CodecName> for Codec {
    fn from(name: CodecName) -> Self {
        match name {
            CodecName::None => Self::None,
            CodecName::Gzip => Self::Gzip,
            CodecName::Snappy => Self::Snappy,
            CodecName::Lz4 => Self::Lz4,
            CodecName::Zstd => Self::Zstd,
        }
    }
}

impl From<AcksName> for client::Acks {
    fn from(name: AcksName) -> Self {
        match name {
            AcksName::All => Self::All,
            AcksName::One => Self::Leader,
            AcksName::Zero => Self::None,
        }
    }
}

impl ProduceArguments {
    /// False if a blank line is an empty record.
    fn skips_blank_lines(&self) -> bool {
        #[cfg(feature = "gateway")]
        if self.encode.has_no_blank_values() {
            return true;
        }
        self.trim
    }
}

fn header(text: &str) -> Result<Header, String> {
    match text.split_once('=') {
        Some(("", _)) | None if text.is_empty() || text.starts_with('=') => {
            Err("the header name is empty".to_owned())
        }
        Some((name, value)) => Ok((name.to_owned(), Some(value.as_bytes().to_vec()))),
        None => Ok((text.to_owned(), None)),
    }
}

pub fn run(arguments: &ProduceArguments, out: &mut dyn Write) -> Result<(), CommandError> {
    let mut input = BufReader::with_capacity(INPUT_BYTES, io::stdin().lock());
    connect::run(produce(arguments, &mut input, out))
}

/// Sends all of `input` and reports the number of records.
pub async fn produce(
    arguments: &ProduceArguments,
    input: &mut dyn BufRead,
    out: &mut dyn Write,
) -> Result<(), CommandError> {
    let connection = arguments.address.resolve()?;
    let conversion = Conversion::new(arguments, &connection);
    let mut sender = Sender::open(arguments, connection.cluster().await?).await?;
    let sent = send_all(arguments, input, conversion, &mut sender).await;
    sender.progress.finish();
    let written =
        format!("{} to {}", format_count(sender.progress.records(), "record"), arguments.topic);
    let Err((error, first_unwritten)) = sent else { return Ok(writeln!(out, "{written}")?) };
    let mut text = format!("{error}\nwritten: {written}");
    if first_unwritten > 1 {
        text = format!("{text}, every line before line {first_unwritten}");
    }
    if sender.first_unwritten.is_some() {
        text.push_str("; after a failed request, some later lines may be written too");
    }
    Err(CommandError::Failed(text))
}

/// An error is returned with the number of the first line that was not written.
async fn send_all(
    arguments: &ProduceArguments,
    input: &mut dyn BufRead,
    mut conversion: Conversion,
    sender: &mut Sender<'_>,
) -> Result<(), (String, u64)> {
    let unreadable = |error: io::Error| format!("failed to read the input: {error}");
    let (mut input, mode): (Box<dyn BufRead + '_>, _) = if arguments.raw {
        (Box::new(input), Mode::Raw)
    } else {
        line_reader::decode(input).map_err(|error| (unreadable(error), 1))?
    };
    if mode == Mode::Converted {
        note("converting the input from UTF-16 to UTF-8; --raw turns that off");
    }
    let mut reader = LineReader::new(mode);
    let mut parser = Parser::new(arguments, sender.partition_count());
    let mut next_line = 1;
    loop {
        let read = input.fill_buf().map_err(|error| (unreadable(error), next_line))?;
        let length = read.len();
        let feed_result =
            reader.feed(read).map_err(|error| format!("{error}; --raw sends bytes unchanged"));
        input.consume(length);
        let mut lines = Vec::new();
        let mut objects = Vec::new();
        let mut parsed = reader.lines().try_for_each(|(number, line)| {
            match arguments.json {
                true => objects.extend(parser.parse_json(number, line)?),
                false => lines.extend(parser.parse(number, line)?),
            }
            next_line = number + 1;
            Ok(())
        });
        if let Err((number, error)) = conversion.apply(&mut lines, &mut objects).await {
            next_line = number;
            parsed = Err(format!("line {number}: {error}"));
        }
        lines.extend(objects.iter().map(|(number, object)| Line::from_json(*number, object)));
        let sent = sender.send(&lines).await;
        sent.map_err(|error| (error.to_string(), sender.first_unwritten.unwrap_or(next_line)))?;
        parsed.and(feed_result).map_err(|error| (error, next_line))?;
        if length == 0 {
            return Ok(());
        }
    }
}

/// Encodes the keys and values that have a format, or are payloads.
struct Conversion {
    has_formats: bool,
    #[cfg(feature = "gateway")]
    encoder: RecordEncoder,
}

#[cfg(feature = "gateway")]
impl Conversion {
    fn new(arguments: &ProduceArguments, connection: &Connection) -> Self {
        let ProduceArguments { encode, topic, headers, .. } = arguments;
        let encoder = encode.encoder(connection, topic, headers);
        Self { has_formats: encode.is_given(), encoder }
    }

    async fn encode(&mut self, record: &mut JsonRecord) -> Result<(), String> {
        self.encoder.encode(record).await
    }
}

#[cfg(not(feature = "gateway"))]
impl Conversion {
    fn new(_: &ProduceArguments, _: &Connection) -> Self {
        Self { has_formats: false }
    }

    async fn encode(&mut self, record: &mut JsonRecord) -> Result<(), String> {
        match record.payloads {
            [None, None] => Ok(()),
            _ => Err("an object as key or value needs a build with the feature gateway".to_owned()),
        }
    }
}

impl Conversion {
    /// Moves the lines that need encoding to `objects`, and encodes those. On an error, only the
    /// objects before the line with that number are left.
    async fn apply(
        &mut self,
        lines: &mut Vec<Line<'_>>,
        objects: &mut Vec<(u64, JsonRecord)>,
    ) -> Result<(), (u64, String)> {
        if self.has_formats {
            objects.extend(lines.drain(..).map(|line| {
                let key = line.key.map(Vec::from);
                let value = line.value.map(Vec::from);
                (line.number, JsonRecord { key, value, ..JsonRecord::default() })
            }));
        }
        for index in 0..objects.len() {
            let (number, object) = &mut objects[index];
            if let Err(error) = self.encode(object).await {
                let number = *number;
                objects.truncate(index);
                return Err((number, error));
            }
        }
        Ok(())
    }
}
