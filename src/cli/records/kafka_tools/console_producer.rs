//! `kafka-console-producer`: produces each line of standard input with the sender of `highwater
//! produce`. A line is split into headers, key and value as by Kafka's `LineMessageReader`.

use std::io::{self, BufRead, BufReader, IsTerminal, Write};
use std::process::ExitCode;

use clap::ValueEnum;
use highwater_cli_base::connect;
use highwater_cli_base::kafka_tools::{
    ClientConfig, Exception, Failure, Flag, Flags, Properties, Tool, flag, invalid, to_stderr,
    unsupported,
};
use highwater_types::PartitionIndex;

use crate::line_reader::{self, INPUT_BYTES, LineReader};
use crate::produce::parse::Line;
use crate::produce::sender::{Sender, SenderOptions};
use crate::produce::{AcksName, CodecName};
use crate::record::Header;

pub const TOOL: Tool = Tool {
    report,
    ..Tool::new("kafka-console-producer", "Produce the lines of standard input.", FLAGS, run)
};

const TUNING: &str = "Has no effect; it tunes Java's client.";

const FLAGS: &[Flag] = &[
    flag("bootstrap-server|broker-list", "<host:port,...>", "The brokers to connect to."),
    flag("topic", "<topic>", "The topic to produce to."),
    flag("command-config|producer.config", "<file>", "Producer properties."),
    flag("command-property|producer-property", "<name=value>", "A producer property."),
    flag("reader-config", "<file>", "Properties of the line format."),
    flag(
        "reader-property|property",
        "<name=value>",
        "A property of the line format, such as parse.key=true.",
    ),
    flag("compression-codec", "[codec]", "none, gzip (without a value), snappy, lz4 or zstd."),
    flag("request-required-acks", "<acks>", "0, 1, or all (-1, the default)."),
    flag("request-timeout-ms", "<ms>", "How long to wait for each response."),
    flag("max-block-ms", "<ms>", "How long to wait for a broker."),
    flag("batch-size|max-partition-memory-bytes", "<bytes>", "The maximum size of a batch."),
    flag("timeout", "<ms>", "The longest wait for a batch to fill; lines never wait."),
    flag("sync", "", "Send one record at a time."),
    flag("max-memory-bytes", "<bytes>", TUNING),
    flag("message-send-max-retries", "<count>", TUNING),
    flag("retry-backoff-ms", "<ms>", TUNING),
    flag("metadata-expiry-ms", "<ms>", TUNING),
    flag("socket-buffer-size", "<bytes>", TUNING),
    unsupported("line-reader"),
];

/// Kafka's default of `batch.size`, after which its partitioner chooses another partition.
const DEFAULT_BATCH_BYTES: usize = 16_384;

const ROUND_ROBIN: &str = "org.apache.kafka.clients.producer.RoundRobinPartitioner";

/// The options that stand for a producer property, which they override.
const PROPERTY_FLAGS: [(&str, &str); 5] = [
    ("request-required-acks", "acks"),
    ("request-timeout-ms", "request.timeout.ms"),
    ("max-block-ms", "max.block.ms"),
    ("batch-size", "batch.size"),
    ("timeout", "linger.ms"),
];

const RENAMED: [(&str, &str); 3] = [
    ("producer-property", "command-property"),
    ("producer.config", "command-config"),
    ("property", "reader-property"),
];

fn run(flags: &Flags, out: &mut dyn Write) -> Result<(), Failure> {
    let topic = flags.required("topic")?;
    flags.write_deprecations("Warning:", &RENAMED, out)?;
    let format = LineFormat::new(Properties::load(flags, "reader-config", "reader-property")?)?;
    let mut properties = Properties::load(flags, "command-config", "command-property")?;
    for (name, key) in PROPERTY_FLAGS {
        properties.set(key, flags.value(name)?);
    }
    if flags.has("compression-codec") {
        properties.set("compression.type", flags.value("compression-codec")?.or(Some("gzip")));
    }
    let mut config = ClientConfig::take(flags, &mut properties, "console-producer")?;
    config.wait = properties.take_millis("max.block.ms")?.unwrap_or(config.wait);
    let options = sender_options(topic, &mut properties)?;
    let is_round_robin = properties.take_if_equal("partitioner.class", ROUND_ROBIN);
    properties.finish()?;
    connect::run(async {
        let mut cluster = config.connect().await?;
        let described = cluster.auto_create_topic(topic).await?;
        let mut sender = Sender::new(cluster, &described, options).await?;
        let lines_per_request = if flags.has("sync") { 1 } else { usize::MAX };
        let count = if is_round_robin { sender.partition_count() } else { 0 };
        let partitions = (0..).map(PartitionIndex::new).take(count).cycle();
        send_input(&format, &mut sender, lines_per_request, partitions, out).await
    })
}

pub(super) fn sender_options<'a>(
    topic: &'a str,
    properties: &mut Properties,
) -> Result<SenderOptions<'a>, Failure> {
    fn named<T: ValueEnum>(key: &str, text: Option<String>, default: T) -> Result<T, Failure> {
        text.map_or(Ok(default), |text| {
            T::from_str(text.trim(), true).map_err(|_| invalid(key, &text))
        })
    }
    // Lines are sent as soon as they are read, which satisfies any limit on their delay.
    properties.take_millis("linger.ms")?;
    let acks = properties.take("acks").filter(|acks| acks.trim() != "-1");
    let batch_bytes_max = properties.take_parsed("batch.size")?;
    Ok(SenderOptions {
        topic,
        partition: None,
        headers: &[],
        codec: named("compression.type", properties.take("compression.type"), CodecName::None)?,
        acks: named("acks", acks, AcksName::All)?,
        batch_bytes_max,
        sticky_bytes: batch_bytes_max.unwrap_or(DEFAULT_BATCH_BYTES),
    })
}

/// The lines before an invalid one are still sent. If `partitions` is empty, the sender chooses.
async fn send_input(
    format: &LineFormat,
    sender: &mut Sender<'_>,
    lines_per_request: usize,
    mut partitions: impl Iterator<Item = PartitionIndex>,
    out: &mut dyn Write,
) -> Result<(), Failure> {
    let is_interactive = io::stdin().is_terminal() && io::stdout().is_terminal();
    let unreadable = |error| Failure::Message(format!("failed to read the input: {error}"));
    prompt(is_interactive, out)?;
    let input = BufReader::with_capacity(INPUT_BYTES, io::stdin().lock());
    let (mut input, mode) = line_reader::decode(input).map_err(unreadable)?;
    let mut reader = LineReader::new(mode);
    loop {
        let read = input.fill_buf().map_err(unreadable)?;
        let length = read.len();
        let fed = reader.feed(read);
        input.consume(length);
        let mut records = Vec::new();
        let parsed = reader.lines().try_for_each(|(number, line)| {
            format.parse(number, line).map(|fields| records.push((number, fields)))
        });
        let lines = records.iter().map(|(number, fields)| Line {
            number: *number,
            key: fields.key,
            value: fields.value,
            headers: &fields.headers,
            timestamp: None,
            partition: partitions.next(),
        });
        for lines in lines.collect::<Vec<_>>().chunks(lines_per_request) {
            sender.send(lines).await?;
        }
        parsed.and(fed.map_err(|error| error.to_string())).map_err(|message| {
            Failure::Thrown(Exception::new("org.apache.kafka.common.KafkaException", &message))
        })?;
        if length == 0 {
            return Ok(());
        }
        prompt(is_interactive, out)?;
    }
}

fn prompt(is_interactive: bool, out: &mut dyn Write) -> io::Result<()> {
    if is_interactive {
        write!(out, ">")?;
    }
    out.flush()
}

fn report(exception: &Exception, _: &[String], _: &mut dyn Write) -> io::Result<ExitCode> {
    to_stderr(exception);
    Ok(ExitCode::FAILURE)
}

#[derive(Debug)]
struct LineFormat {
    /// `None` if lines have no key.
    key_separator: Option<String>,
    /// `None` if lines have no headers.
    headers_delimiter: Option<String>,
    headers_separator: String,
    headers_key_separator: String,
    null_marker: Option<String>,
    /// Whether a field whose separator is missing counts as absent.
    ignores_errors: bool,
}

/// The fields of a line. `None` is null.
#[derive(Debug)]
struct Fields<'a> {
    headers: Vec<Header>,
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
}

impl LineFormat {
    fn new(mut properties: Properties) -> Result<Self, Failure> {
        let mut is_set = |key| properties.take_bool(key).unwrap_or(false);
        let has_key = is_set("parse.key");
        let has_headers = is_set("parse.headers");
        let ignores_errors = is_set("ignore.error");
        let mut separator = |key, default: &str| match properties.take(key) {
            Some(text) if text.is_empty() => Err(invalid(key, "\"\"")),
            text => Ok(text.unwrap_or_else(|| default.to_owned())),
        };
        let format = Self {
            key_separator: has_key.then_some(separator("key.separator", "\t")?),
            headers_delimiter: has_headers.then_some(separator("headers.delimiter", "\t")?),
            headers_separator: separator("headers.separator", ",")?,
            headers_key_separator: separator("headers.key.separator", ":")?,
            null_marker: properties.take("null.marker"),
            ignores_errors,
        };
        properties.finish()?;
        Ok(format)
    }

    /// The error is the message of Kafka's exception.
    fn parse<'a>(&self, number: u64, line: &'a [u8]) -> Result<Fields<'a>, String> {
        let missing = |what: &str, text: &[u8]| {
            format!("No {what} on line number {number}: '{}'", String::from_utf8_lossy(text))
        };
        let mut rest = line;
        let mut field = |separator: &Option<String>, what| {
            let Some(separator) = separator else { return Ok(None) };
            match split_once(rest, separator) {
                Some((field, after)) => {
                    rest = after;
                    Ok(self.unless_null(field))
                }
                None if self.ignores_errors => Ok(None),
                None => Err(missing(what, line)),
            }
        };
        let headers = field(&self.headers_delimiter, "headers delimiter found")?;
        let key = field(&self.key_separator, "key separator found")?;
        let headers = headers.map(|text| self.headers(text)).transpose();
        let headers =
            headers.map_err(|pair| missing("header key separator found in a pair", pair))?;
        Ok(Fields { headers: headers.unwrap_or_default(), key, value: self.unless_null(rest) })
    }

    /// The error is the pair that has no separator.
    fn headers<'a>(&self, text: &'a [u8]) -> Result<Vec<Header>, &'a [u8]> {
        let mut headers = Vec::new();
        let mut rest = text;
        while !rest.is_empty() {
            let pair;
            (pair, rest) = split_once(rest, &self.headers_separator).unwrap_or((rest, &[]));
            let (name, value) = match split_once(pair, &self.headers_key_separator) {
                Some((name, value)) => (name, self.unless_null(value)),
                None if self.ignores_errors => (pair, None),
                None => return Err(pair),
            };
            headers.push((String::from_utf8_lossy(name).into_owned(), value.map(<[u8]>::to_vec)));
        }
        Ok(headers)
    }

    fn unless_null<'a>(&self, field: &'a [u8]) -> Option<&'a [u8]> {
        Some(field).filter(|field| Some(*field) != self.null_marker.as_deref().map(str::as_bytes))
    }
}

/// `separator` is not empty.
fn split_once<'a>(text: &'a [u8], separator: &str) -> Option<(&'a [u8], &'a [u8])> {
    let at = text.windows(separator.len()).position(|window| window == separator.as_bytes())?;
    Some((&text[..at], &text[at + separator.len()..]))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn with_ignore_error_every_line_has_a_value(line in "[ab\t,:é]{0,16}") {
            let set = ["parse.key", "parse.headers", "ignore.error"];
            let set = set.map(|key| (key.into(), "true".into()));
            let format = LineFormat::new(Properties(set.into())).unwrap();
            let fields = format.parse(1, line.as_bytes()).unwrap();
            prop_assert!(line.as_bytes().ends_with(fields.value.unwrap()));
        }
    }
}
