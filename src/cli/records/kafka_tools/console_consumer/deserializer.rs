//! Prints a key or value as Java does after one of Kafka's deserializers.

use std::borrow::Cow;
use std::fmt::{Display, UpperExp};

use highwater_cli_base::kafka_tools::{Exception, Failure};

const PACKAGE: &str = "org.apache.kafka.common.serialization.";

#[derive(Clone, Copy, Debug)]
pub(super) enum Deserializer {
    String,
    Short,
    Integer,
    Long,
    Float,
    Double,
}

impl Deserializer {
    /// `key` is the property that has named the class.
    pub(super) fn named(key: &str, class: Option<&str>) -> Result<Self, Failure> {
        let Some(class) = class else { return Ok(Self::String) };
        match class.strip_prefix(PACKAGE) {
            // A UUID is stored as text.
            Some("StringDeserializer" | "UUIDDeserializer") => Ok(Self::String),
            Some("ShortDeserializer") => Ok(Self::Short),
            Some("IntegerDeserializer") => Ok(Self::Integer),
            Some("LongDeserializer") => Ok(Self::Long),
            Some("FloatDeserializer") => Ok(Self::Float),
            Some("DoubleDeserializer") => Ok(Self::Double),
            _ => Err(Failure::unsupported(&format!("{key}={class}"))),
        }
    }

    pub(super) fn text(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, Failure> {
        let text = match self {
            Self::String => return Ok(bytes.into()),
            Self::Short => i16::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Integer => i32::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Long => i64::from_be_bytes(self.exactly(bytes)?).to_string(),
            Self::Float => as_in_java(f32::from_be_bytes(self.exactly(bytes)?)),
            Self::Double => as_in_java(f64::from_be_bytes(self.exactly(bytes)?)),
        };
        Ok(text.into_bytes().into())
    }

    fn exactly<const N: usize>(self, bytes: &[u8]) -> Result<[u8; N], Failure> {
        bytes.try_into().map_err(|_| {
            let message = format!("Size of data received by {self:?}Deserializer is not {N}");
            Failure::Thrown(Exception::kafka("Serialization", &message))
        })
    }
}

/// `Double.toString`: a fraction is always shown, and an exponent outside 0.001 to 10,000,000.
fn as_in_java<T: Copy + Display + UpperExp + Into<f64>>(number: T) -> String {
    let magnitude = number.into().abs();
    if !magnitude.is_finite() {
        return number.to_string().replace("inf", "Infinity");
    }
    let is_plain = magnitude == 0.0 || (1e-3..1e7).contains(&magnitude);
    let mut text = if is_plain { number.to_string() } else { format!("{number:E}") };
    if !text.contains('.') {
        text.insert_str(text.find('E').unwrap_or(text.len()), ".0");
    }
    text
}

/// The expected texts follow the documentation of `Double.toString`.
#[test]
fn floating_point_numbers_are_printed_as_in_java() {
    let numbers = [1.0, -0.0, 0.001, 9.9e-4, 1e7, 9_999_999.5, -1.25e300, f64::NAN, -f64::INFINITY];
    assert_eq!(
        numbers.map(as_in_java),
        ["1.0", "-0.0", "0.001", "9.9E-4", "1.0E7", "9999999.5", "-1.25E300", "NaN", "-Infinity"]
    );
    assert_eq!(as_in_java(0.1_f32), "0.1");
}
