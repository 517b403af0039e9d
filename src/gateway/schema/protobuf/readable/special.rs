//! The messages of Google and Confluent that stand for one date, time, duration or number.

use jiff::{Timestamp as Instant, civil};
use prost::Message;
use prost_reflect::MessageDescriptor;
use prost_reflect::prost_types::{Duration, FieldMask, Timestamp};

use crate::document::Json;
use crate::error::InvalidRecord;
use crate::logical::{Bounds, Temporal, Unit, nanos_of, parse_decimal, show_decimal};
use crate::scalar::quote;

const SECOND_NANOS: i128 = 1_000_000_000;
const INSTANT: Temporal = Temporal::Instant(Unit::Nano);
const TIME: Temporal = Temporal::Time(Unit::Nano);

#[derive(Clone, Copy)]
pub(super) enum Special {
    Timestamp,
    Duration,
    FieldMask,
    Date,
    TimeOfDay,
    Decimal,
}

#[derive(Message)]
struct Date {
    #[prost(int32, tag = "1")]
    year: i32,
    #[prost(int32, tag = "2")]
    month: i32,
    #[prost(int32, tag = "3")]
    day: i32,
}

#[derive(Message)]
struct TimeOfDay {
    #[prost(int32, tag = "1")]
    hours: i32,
    #[prost(int32, tag = "2")]
    minutes: i32,
    #[prost(int32, tag = "3")]
    seconds: i32,
    #[prost(int32, tag = "4")]
    nanos: i32,
}

#[derive(Message)]
struct Decimal {
    #[prost(bytes = "vec", tag = "1")]
    value: Vec<u8>,
    #[prost(uint32, tag = "2")]
    precision: u32,
    #[prost(int32, tag = "3")]
    scale: i32,
}

impl Special {
    pub(super) fn of(message: &MessageDescriptor) -> Option<Self> {
        Some(match message.full_name() {
            "google.protobuf.Timestamp" => Self::Timestamp,
            "google.protobuf.Duration" => Self::Duration,
            "google.protobuf.FieldMask" => Self::FieldMask,
            "google.type.Date" => Self::Date,
            "google.type.TimeOfDay" => Self::TimeOfDay,
            "confluent.type.Decimal" => Self::Decimal,
            _ => return None,
        })
    }

    /// Returns `None` if the message is not valid, such as a date without a day.
    pub(super) fn show(self, bytes: &[u8]) -> Option<String> {
        let text = match self {
            Self::Timestamp => {
                let Timestamp { seconds, nanos } = Timestamp::decode(bytes).ok()?;
                let nanos = Some(nanos.into()).filter(|nanos| (0..SECOND_NANOS).contains(nanos))?;
                INSTANT.show_nanos(i128::from(seconds) * SECOND_NANOS + nanos)?
            }
            Self::Duration => {
                let duration = Duration::decode(bytes).ok().filter(is_in_range)?;
                Some(duration.to_string()).filter(|text| text.parse().ok() == Some(duration))?
            }
            Self::FieldMask => {
                let FieldMask { paths } = FieldMask::decode(bytes).ok()?;
                let is_valid = |path: &String| !path.is_empty() && !path.contains(',');
                paths.iter().all(is_valid).then(|| paths.join(","))?
            }
            Self::Date => {
                let Date { year, month, day } = Date::decode(bytes).ok()?;
                let year = year.try_into().ok().filter(|year| *year > 0)?;
                let date = civil::Date::new(year, month.try_into().ok()?, day.try_into().ok()?);
                date.ok()?.to_string()
            }
            Self::TimeOfDay => {
                let TimeOfDay { hours, minutes, seconds, nanos } = TimeOfDay::decode(bytes).ok()?;
                let [hours, minutes, seconds] = [hours, minutes, seconds].map(i8::try_from);
                civil::Time::new(hours.ok()?, minutes.ok()?, seconds.ok()?, nanos).ok()?.to_string()
            }
            Self::Decimal => {
                let Decimal { value, scale, .. } = Decimal::decode(bytes).ok()?;
                return show_decimal(&value, scale).ok();
            }
        };
        Some(quote(&text))
    }

    pub(super) fn parse(self, json: &Json<'_>) -> Result<Vec<u8>, InvalidRecord> {
        let expected = |what| InvalidRecord::expected(what, json);
        Ok(match self {
            Self::Timestamp => {
                let nanos = nanos_of(INSTANT.parse_civil(json)?);
                let seconds = nanos.div_euclid(SECOND_NANOS) as i64;
                Timestamp { seconds, nanos: nanos.rem_euclid(SECOND_NANOS) as i32 }.encode_to_vec()
            }
            Self::Duration => {
                let is_exact =
                    |text: &&str| text.split_once('.').is_none_or(|(_, rest)| rest.len() <= 10);
                let duration = json
                    .as_str()
                    .filter(is_exact)
                    .and_then(|text| text.parse().ok())
                    .filter(is_in_range);
                duration.ok_or_else(|| expected(r#"a duration such as "1.5s""#))?.encode_to_vec()
            }
            Self::FieldMask => {
                let text = json.as_str().ok_or_else(|| expected(r#"paths such as "a,b.c""#))?;
                FieldMask { paths: text.split_terminator(',').map(Into::into).collect() }
                    .encode_to_vec()
            }
            Self::Date => {
                let date = Temporal::Date.parse_civil(json)?;
                let year = date.year().into();
                Date { year, month: date.month().into(), day: date.day().into() }.encode_to_vec()
            }
            Self::TimeOfDay => {
                let time = TIME.parse_civil(json)?;
                let [hours, minutes, seconds] =
                    [time.hour(), time.minute(), time.second()].map(i32::from);
                TimeOfDay { hours, minutes, seconds, nanos: time.subsec_nanosecond() }
                    .encode_to_vec()
            }
            Self::Decimal => {
                let decimal = parse_decimal(json, Bounds::default())?;
                let precision = decimal.precision as u32;
                Decimal { value: decimal.unscaled, precision, scale: decimal.scale }.encode_to_vec()
            }
        })
    }

    pub(super) fn example(self, now: Instant) -> String {
        let now = |temporal: Temporal| temporal.show(temporal.at(now));
        match self {
            Self::Timestamp => now(INSTANT),
            Self::Duration => "1s".to_owned(),
            Self::FieldMask => String::new(),
            Self::Date => now(Temporal::Date),
            Self::TimeOfDay => now(TIME),
            Self::Decimal => "0.00".to_owned(),
        }
    }
}

/// From duration.proto.
fn is_in_range(duration: &Duration) -> bool {
    duration.seconds.unsigned_abs() <= 315_576_000_000
        && i128::from(duration.nanos).abs() < SECOND_NANOS
}
