//! Output templates in the syntax of kcat's `-f`.

use std::io::{self, Write};
use std::str::FromStr;

use highwater_types::PartitionIndex;

use crate::record::{self, Record};

/// The letters that may follow `%`.
const FIELDS: &[u8] = b"sSRkKtpoTh";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Literal(Vec<u8>),
    /// One of [`FIELDS`].
    Field(u8),
}

impl FromStr for Template {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut rest = text.as_bytes();
        while let Some(first) = rest.first() {
            let (byte, len) = match rest {
                [b'%', b'%', ..] => (b'%', 2),
                [b'%', field, ..] if FIELDS.contains(field) => {
                    parts.push(Part::Field(*field));
                    rest = &rest[2..];
                    continue;
                }
                [b'%', ..] => {
                    return Err("expected s, S, R, k, K, t, p, o, T, h or % after %".to_owned());
                }
                [b'\\', b'n', ..] => (b'\n', 2),
                [b'\\', b'r', ..] => (b'\r', 2),
                [b'\\', b't', ..] => (b'\t', 2),
                [b'\\', b'x', digits @ ..] => {
                    (hexadecimal(digits).ok_or("expected two hexadecimal digits after \\x")?, 4)
                }
                [b'\\', other, ..] => (*other, 2),
                _ => (*first, 1),
            };
            match parts.last_mut() {
                Some(Part::Literal(bytes)) => bytes.push(byte),
                _ => parts.push(Part::Literal(vec![byte])),
            }
            rest = &rest[len..];
        }
        Ok(Self(parts))
    }
}

fn hexadecimal(digits: &[u8]) -> Option<u8> {
    let digit = |at: usize| char::from(*digits.get(at)?).to_digit(16);
    Some((digit(0)? << 4 | digit(1)?) as u8)
}

impl Template {
    /// Writes a record. `null` replaces a null key or value.
    pub(super) fn write(
        &self,
        out: &mut dyn Write,
        topic: &str,
        partition: PartitionIndex,
        record: &Record,
        null: &[u8],
    ) -> io::Result<()> {
        let len = |bytes: &Option<Vec<u8>>| bytes.as_ref().map_or(-1, |bytes| bytes.len() as i32);
        self.0.iter().try_for_each(|part| match part {
            Part::Literal(bytes) => out.write_all(bytes),
            Part::Field(b's') => out.write_all(record.value.as_deref().unwrap_or(null)),
            Part::Field(b'S') => write!(out, "{}", len(&record.value)),
            Part::Field(b'R') => out.write_all(&len(&record.value).to_be_bytes()),
            Part::Field(b'k') => out.write_all(record.key.as_deref().unwrap_or(null)),
            Part::Field(b'K') => write!(out, "{}", len(&record.key)),
            Part::Field(b't') => out.write_all(topic.as_bytes()),
            Part::Field(b'p') => write!(out, "{partition}"),
            Part::Field(b'o') => write!(out, "{}", record.offset),
            Part::Field(b'T') => write!(out, "{}", record.timestamp),
            Part::Field(_) => record::write_headers(record, out, "=", b"NULL"),
        })
    }
}

#[cfg(test)]
mod tests {
    use highwater_types::{Offset, Timestamp};
    use proptest::prelude::*;

    use super::*;

    fn render(template: &str) -> Result<Vec<u8>, String> {
        let record = Record {
            offset: Offset::new(5),
            timestamp: Timestamp::new(9),
            key: None,
            value: Some(b"abc".to_vec()),
            headers: vec![("h".to_owned(), Some(b"1".to_vec())), ("n".to_owned(), None)],
        };
        let mut out = Vec::new();
        let template: Template = template.parse()?;
        template.write(&mut out, "t", PartitionIndex::new(2), &record, b"").unwrap();
        Ok(out)
    }

    /// `compat/cluster-cli` compares the same fields with kcat itself.
    #[test]
    fn fields_and_escapes_are_those_of_kcat() {
        let all = render(r"%t[%p]@%o %T %K:%k %S:%s %h %R 100%%\t\x41\\\n").unwrap();
        assert_eq!(all, b"t[2]@5 9 -1: 3:abc h=1,n=NULL \0\0\0\x03 100%\tA\\\n");
        for invalid in ["%", "%z", r"\x4", r"\xzz"] {
            assert!(render(invalid).is_err(), "{invalid}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_template_does_not_panic(template in r"[%\\xsRhn4é]{0,8}") {
            prop_assert!(render(&template).unwrap_or_default().len() <= 4 * "h=1,n=NULL".len());
        }
    }
}
