//! The fields of an X.509 certificate (RFC 5280) that principals, reloads and metrics need, and its
//! conversion to a form that `webpki` accepts.

use highwater_types::Timestamp;
use jiff::civil::DateTime;

use super::der::{self, Malformed, Reader};
use crate::der::Element;

const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;

/// A certificate that has been parsed but not verified.
#[derive(Clone, Copy, Debug)]
pub(super) struct Certificate<'a> {
    /// The encoded `TBSCertificate`, which the issuer has signed.
    pub(super) signed: &'a [u8],
    pub(super) issuer: Name<'a>,
    pub(super) subject: Name<'a>,
    not_before: Timestamp,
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

const KEY_USAGE: &str = "2.5.29.15";
const SUBJECT_ALTERNATIVE_NAME: &str = "2.5.29.17";
const CERTIFICATE_POLICIES: &str = "2.5.29.32";
const EXTENDED_KEY_USAGE: &str = "2.5.29.37";
const ANY_EXTENDED_KEY_USAGE: &str = "2.5.29.37.0";

const BOOLEAN: u8 = 0x01;
const BIT_STRING: u8 = 0x03;
const DIGITAL_SIGNATURE_BIT: u8 = 0x80;

struct Extension<'a> {
    id: String,
    is_critical: bool,
    value: Reader<'a>,
    encoded: &'a [u8],
}

impl<'a> Certificate<'a> {
    /// Returns the encoded subject alternative names.
    pub(crate) fn alternative_names(&self) -> Result<Vec<&'a [u8]>, Malformed> {
        let mut names = Vec::new();
        for mut extension in self.extensions()? {
            if extension.id == SUBJECT_ALTERNATIVE_NAME {
                let mut list = extension.value.sequence()?;
                while !list.is_empty() {
                    names.push(list.element()?.encoded);
                }
            }
        }
        Ok(names)
    }

    /// False if the certificate has a key usage without `digitalSignature`.
    pub(crate) fn may_sign(&self) -> Result<bool, Malformed> {
        let mut extensions = self.extensions()?.into_iter();
        let Some(mut usage) = extensions.find(|extension| extension.id == KEY_USAGE) else {
            return Ok(true);
        };
        // The first byte counts the unused bits.
        let bits = usage.value.read(BIT_STRING)?;
        Ok(bits.get(1).is_some_and(|bits| bits & DIGITAL_SIGNATURE_BIT != 0))
    }

    /// Encodes an equivalent certificate that `webpki` accepts, or returns `None` if there is no
    /// need. Its signature is still that of [`Self::signed`].
    pub(crate) fn for_webpki(&self) -> Option<Vec<u8>> {
        const VERSION_3: [u8; 5] = [der::explicit(0), 3, der::INTEGER, 1, 2];
        let fields = Reader(self.signed).read(der::SEQUENCE).ok()?;
        let signed = if self.is_version_1 {
            der::encode(der::SEQUENCE, &[&VERSION_3, fields])
        } else {
            let extensions = self.extensions().ok()?;
            let kept = extensions.iter().filter(|extension| !extension.restricts_nothing());
            let kept: Vec<_> = kept.map(|extension| extension.encoded).collect();
            if kept.len() == extensions.len() {
                return None;
            }
            let before = &fields[..fields.len() - self.trailing_fields.0.len()];
            let kept = der::encode(der::explicit(3), &[&der::encode(der::SEQUENCE, &kept)]);
            der::encode(der::SEQUENCE, &[before, &kept])
        };
        Some(der::encode(der::SEQUENCE, &[&signed, self.signature]))
    }

    fn extensions(&self) -> Result<Vec<Extension<'a>>, Malformed> {
        let mut fields = self.trailing_fields;
        let mut extensions = Vec::new();
        let _unique_ids = (fields.optional(0x81)?, fields.optional(0x82)?);
        let Some(list) = fields.optional(der::explicit(3))? else { return Ok(extensions) };
        let mut list = Reader(list).sequence()?;
        while !list.is_empty() {
            let encoded = list.element()?.encoded;
            let (id, mut fields) = Reader(encoded).identified()?;
            let is_critical = fields.optional(BOOLEAN)?.is_some_and(|flag| flag != [0]);
            let value = fields.nested(der::OCTET_STRING)?;
            extensions.push(Extension { id, is_critical, value, encoded });
        }
        Ok(extensions)
    }
}

impl Extension<'_> {
    /// True for the extensions that `webpki` rejects although they allow any use. As in Java, every
    /// policy is acceptable.
    fn restricts_nothing(&self) -> bool {
        match self.id.as_str() {
            CERTIFICATE_POLICIES => self.is_critical,
            EXTENDED_KEY_USAGE => {
                let mut value = self.value;
                let Ok(mut usages) = value.sequence() else { return false };
                std::iter::from_fn(|| usages.oid().ok()).any(|id| id == ANY_EXTENDED_KEY_USAGE)
            }
            _ => false,
        }
    }
}

const COMMON_NAME: &str = "2.5.4.3";

/// The attribute types that have a keyword in RFC 2253.
const KEYWORDS: [(&str, &str); 9] = [
    (COMMON_NAME, "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// The content of an encoded `Name`: a list of sets of attributes.
///
/// It is formatted as Java's `X500Principal.getName()` does. Kafka's ACLs and mapping rules contain
/// these strings, so every character counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Name<'a>(pub(super) &'a [u8]);

impl Name<'_> {
    /// Formats the name with its last component first.
    pub(crate) fn to_rfc2253(self) -> Result<String, Malformed> {
        let mut sets = Reader(self.0);
        let mut components = Vec::new();
        while !sets.is_empty() {
            let mut set = sets.nested(der::SET)?;
            let mut attributes = Vec::new();
            while !set.is_empty() {
                let (oid, mut value) = set.identified()?;
                attributes.push(format_attribute(&oid, value.element()?));
            }
            components.push(attributes.join("+"));
        }
        components.reverse();
        Ok(components.join(","))
    }

    /// Returns the most specific common name, which is the last.
    pub(crate) fn common_name(self) -> Option<String> {
        let mut sets = Reader(self.0);
        let mut found = None;
        while !sets.is_empty() {
            let mut set = sets.nested(der::SET).ok()?;
            while !set.is_empty() {
                let (oid, mut value) = set.identified().ok()?;
                if oid == COMMON_NAME {
                    found = decode_string(value.element().ok()?);
                }
            }
        }
        found
    }

    /// Formats the name for a message, without control characters and at a bounded length.
    pub(crate) fn for_log(self) -> String {
        const CHARS_MAX: usize = 200;
        let name = self.to_rfc2253().unwrap_or_else(|Malformed| "a malformed name".to_owned());
        let printable = |c: char| if c.is_control() { char::REPLACEMENT_CHARACTER } else { c };
        format!("'{}'", name.chars().take(CHARS_MAX).map(printable).collect::<String>())
    }
}

fn format_attribute(oid: &str, value: Element<'_>) -> String {
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    if let Some((keyword, text)) = keyword.zip(decode_string(value)) {
        return format!("{keyword}={}", escape(&text));
    }
    let hex: String = value.encoded.iter().map(|byte| format!("{byte:02x}")).collect();
    format!("{}=#{hex}", keyword.unwrap_or(oid))
}

/// Returns `None` for a value that is not a valid string. Replacing its invalid bytes instead would
/// give different names the same principal.
fn decode_string(value: Element<'_>) -> Option<String> {
    const UTF8: u8 = 0x0c;
    const PRINTABLE: u8 = 0x13;
    const TELETEX: u8 = 0x14;
    const IA5: u8 = 0x16;
    const GENERAL: u8 = 0x1b;
    const BMP: u8 = 0x1e;
    match value.tag {
        UTF8 | PRINTABLE | IA5 | GENERAL => String::from_utf8(value.content.to_vec()).ok(),
        TELETEX => Some(value.content.iter().copied().map(char::from).collect()),
        BMP => {
            let (units, []) = value.content.as_chunks() else { return None };
            char::decode_utf16(units.iter().copied().map(u16::from_be_bytes))
                .collect::<Result<_, _>>()
                .ok()
        }
        _ => None,
    }
}

fn escape(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let inner =
        text.len() - text.trim_start_matches(BLANKS).len()..text.trim_end_matches(BLANKS).len();
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        match c {
            '\0' => escaped.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(c) || !inner.contains(&at) => escaped.extend(['\\', c]),
            _ => escaped.push(c),
        }
    }
    escaped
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
