//! The fields of an X.509 certificate (RFC 5280) that principals, reloads and metrics need.

mod extensions;
mod name;

use highwater_types::Timestamp;
use jiff::civil::DateTime;

pub(super) use self::name::Name;
use super::der::{self, Malformed, Reader};

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// A certificate that has been parsed but not verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct Certificate<'a> {
    /// The encoded `TBSCertificate`, which the issuer has signed.
    pub(super) signed: &'a [u8],
    pub(super) issuer: Name<'a>,
    pub(super) subject: Name<'a>,
    pub(super) not_before: Timestamp,
    pub(super) not_after: Timestamp,
    /// The encoded `SubjectPublicKeyInfo`.
    pub(super) public_key: &'a [u8],
    is_version_1: bool,
    /// The optional fields after the public key.
    trailing_fields: Reader<'a>,
    /// The encoded signature algorithm and signature.
    signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub(super) fn parse(encoded: &'a [u8]) -> Result<Self, Malformed> {
        let mut outer = Reader(encoded).sequence()?;
        let signed = outer.element()?.encoded;
        let mut fields = Reader(signed).sequence()?;
        let has_version = fields.optional(der::explicit(0))?.is_some();
        let _serial_number = fields.read(der::INTEGER)?;
        let _signature_algorithm = fields.sequence()?;
        let issuer = Name(fields.read(der::SEQUENCE)?);
        let mut validity = fields.sequence()?;
        let subject = Name(fields.read(der::SEQUENCE)?);
        let public_key = fields.element()?.encoded;
        Ok(Self {
            signed,
            issuer,
            subject,
            not_before: read_time(&mut validity)?,
            not_after: read_time(&mut validity)?,
            public_key,
            is_version_1: !has_version && fields.is_empty(),
            trailing_fields: fields,
            signature: outer.0,
        })
    }

    /// Describes why the certificate is not valid at `now`, if it is not.
    pub(super) fn validity_problem(&self, now: Timestamp) -> Option<String> {
        if now > self.not_after {
            Some(format!("expired at {}", self.expiry()))
        } else if now < self.not_before {
            Some(format!("is not valid before {}", format_time(self.not_before)))
        } else {
            None
        }
    }

    /// Formats the end of the validity period.
    pub(super) fn expiry(&self) -> String {
        format_time(self.not_after)
    }
}

/// Reads `YYMMDDhhmmssZ` or `YYYYMMDDhhmmssZ`.
fn read_time(reader: &mut Reader<'_>) -> Result<Timestamp, Malformed> {
    let element = reader.element()?;
    let text = str::from_utf8(element.content).map_err(|_| Malformed)?;
    let century = match element.tag {
        UTC_TIME if text < "50" => "20",
        UTC_TIME => "19",
        GENERALIZED_TIME => "",
        _ => return Err(Malformed),
    };
    let time = DateTime::strptime("%Y%m%d%H%M%SZ", format!("{century}{text}"));
    // Not through `jiff::Timestamp`, which ends before 99991231235959Z, the value for "never".
    let since_epoch =
        time.map_err(|_| Malformed)?.duration_since(jiff::civil::date(1970, 1, 1).into());
    Ok(Timestamp::new(since_epoch.as_secs() * 1000))
}

fn format_time(time: Timestamp) -> String {
    jiff::Timestamp::from_millisecond(time.get()).unwrap_or(jiff::Timestamp::MAX).to_string()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_fixtures::{certificate, read};

    #[test]
    fn version_expiry_and_subject_are_those_that_java_reports() {
        let recorded = String::from_utf8(read("subjects.tsv")).unwrap();
        assert!(recorded.lines().count() > 20);
        for line in recorded.lines() {
            let (file, expected) = line.split_once('\t').unwrap();
            let encoded = certificate(file);
            let parsed = Certificate::parse(&encoded).unwrap();
            let version = if parsed.is_version_1 { 1 } else { 3 };
            let subject = parsed.subject.to_rfc2253().unwrap();
            assert_eq!(format!("{version}\t{}\t{subject}", parsed.not_after.get()), expected);
        }
    }

    #[test]
    fn times_follow_rfc_5280() {
        let time = |tag, text: &str| {
            read_time(&mut Reader(&der::encode(tag, &[text.as_bytes()]))).map(|t| t.get() / 1000)
        };
        assert_eq!(time(UTC_TIME, "491231235959Z"), Ok(2_524_607_999));
        assert_eq!(time(UTC_TIME, "500101000000Z"), Ok(-631_152_000));
        assert_eq!(time(GENERALIZED_TIME, "99991231235959Z"), Ok(253_402_300_799));
        assert_eq!(time(GENERALIZED_TIME, "20260230000000Z"), Err(Malformed));
    }
}
