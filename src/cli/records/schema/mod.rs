//! Keys and values by their schemas and formats, and the client of the schema registry.

pub mod client;
mod decoder;
mod encoder;
mod schemas;

use clap::{Args, ValueEnum};
use highwater_gateway_schema::payload::PayloadFormat;
use highwater_records::schema_id::RecordPart;

pub(super) use self::decoder::{DecodeArguments, RecordDecoder};
pub(super) use self::encoder::{EncodeArguments, RecordEncoder};

#[derive(Clone, Debug, Args)]
#[group(skip)]
pub(crate) struct FormatArguments {
    /// Short for --key-format readable and --value-format readable
    #[arg(long)]
    readable: bool,
    /// Format of the keys; by default their bytes are unchanged
    #[arg(long, value_enum, value_name = "FORMAT")]
    key_format: Option<FormatName>,
    /// Format of the values, as for --key-format
    #[arg(long, value_enum, value_name = "FORMAT", hide_possible_values = true)]
    value_format: Option<FormatName>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum FormatName {
    /// JSON by the schema, with decimals, dates and unions as people write them
    Readable,
    /// The bytes unchanged
    Text,
    /// The bytes in base64
    Base64,
    /// Kafka's ShortSerializer
    Short,
    /// Kafka's IntegerSerializer
    Int,
    /// Kafka's LongSerializer
    Long,
    /// Kafka's FloatSerializer
    Float,
    /// Kafka's DoubleSerializer
    Double,
    /// Kafka's UUIDSerializer, which writes text
    Uuid,
    /// A UUID in 16 bytes
    UuidBinary,
}

impl FormatArguments {
    pub(crate) fn is_given(&self) -> bool {
        self.readable || self.key_format.is_some() || self.value_format.is_some()
    }

    fn of(&self, part: RecordPart) -> Option<PayloadFormat> {
        let name = match part {
            RecordPart::Key => self.key_format,
            RecordPart::Value => self.value_format,
        };
        Some(match name.or(self.readable.then_some(FormatName::Readable))? {
            FormatName::Readable => PayloadFormat::Readable,
            FormatName::Text => PayloadFormat::Text,
            FormatName::Base64 => PayloadFormat::Base64,
            FormatName::Short => PayloadFormat::Short,
            FormatName::Int => PayloadFormat::Int,
            FormatName::Long => PayloadFormat::Long,
            FormatName::Float => PayloadFormat::Float,
            FormatName::Double => PayloadFormat::Double,
            FormatName::Uuid => PayloadFormat::Uuid,
            FormatName::UuidBinary => PayloadFormat::UuidBinary,
        })
    }
}
