//! Reads and writes the tag-length-value elements of ASN.1 DER (X.690).
//!
//! The reader borrows from its input and does not recurse. It only locates fields; whether a
//! certificate or key is acceptable is decided by `webpki` and `ring`.

pub(super) const INTEGER: u8 = 0x02;
pub(super) const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;

/// The tag `[number]` of a constructed element.
pub(super) const fn explicit(number: u8) -> u8 {
    0xa0 | number
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Malformed;

#[derive(Clone, Copy, Debug)]
pub(super) struct Element<'a> {
    pub(super) tag: u8,
    pub(super) content: &'a [u8],
    /// The tag, the length and the content.
    pub(super) encoded: &'a [u8],
}

/// Reads consecutive elements.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a>(pub(super) &'a [u8]);

impl<'a> Reader<'a> {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn element(&mut self) -> Result<Element<'a>, Malformed> {
        let (&[tag, first], rest) = self.0.split_first_chunk().ok_or(Malformed)?;
        let (len, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (len, rest) = rest.split_at_checked((first & 0x7f).into()).ok_or(Malformed)?;
                (len.iter().fold(0, |len, byte| len << 8 | usize::from(*byte)), rest)
            }
            0x80 | 0x85.. => return Err(Malformed),
        };
        let (content, rest) = rest.split_at_checked(len).ok_or(Malformed)?;
        let encoded = &self.0[..self.0.len() - rest.len()];
        self.0 = rest;
        Ok(Element { tag, content, encoded })
    }

    /// Returns the content of the next element, which must have `tag`.
    pub(super) fn read(&mut self, tag: u8) -> Result<&'a [u8], Malformed> {
        let element = self.element()?;
        if element.tag == tag { Ok(element.content) } else { Err(Malformed) }
    }

    /// Returns the content of the next element if it has `tag`.
    pub(super) fn optional(&mut self, tag: u8) -> Result<Option<&'a [u8]>, Malformed> {
        (self.0.first() == Some(&tag)).then(|| self.read(tag)).transpose()
    }

    pub(super) fn nested(&mut self, tag: u8) -> Result<Self, Malformed> {
        self.read(tag).map(Reader)
    }

    pub(super) fn sequence(&mut self) -> Result<Self, Malformed> {
        self.nested(SEQUENCE)
    }

    pub(super) fn u32(&mut self) -> Result<u32, Malformed> {
        let push = |sum: u32, byte: &u8| Some(sum.checked_mul(256)? + u32::from(*byte));
        self.read(INTEGER)?.iter().try_fold(0, push).ok_or(Malformed)
    }

    /// Reads an object identifier in dotted form.
    pub(super) fn oid(&mut self) -> Result<String, Malformed> {
        let mut text = String::new();
        for digits in self.read(OBJECT_IDENTIFIER)?.split_inclusive(|byte| byte & 0x80 == 0) {
            let push = |sum: u128, byte: &u8| Some(sum.checked_mul(128)? + u128::from(byte & 0x7f));
            let arc = digits.iter().try_fold(0, push).ok_or(Malformed)?;
            if digits.last().is_some_and(|last| last & 0x80 != 0) {
                return Err(Malformed);
            } else if text.is_empty() {
                // The first number holds two arcs.
                let first = (arc / 40).min(2);
                text = format!("{first}.{}", arc - 40 * first);
            } else {
                text.push_str(&format!(".{arc}"));
            }
        }
        if text.is_empty() { Err(Malformed) } else { Ok(text) }
    }

    /// Reads a sequence that starts with an object identifier, such as an `AlgorithmIdentifier`.
    /// Returns the identifier and the remaining fields.
    pub(super) fn identified(&mut self) -> Result<(String, Self), Malformed> {
        let mut fields = self.sequence()?;
        Ok((fields.oid()?, fields))
    }
}

/// Encodes an element whose content is the concatenation of `parts`.
pub(super) fn encode(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let len: usize = parts.iter().map(|part| part.len()).sum();
    let digits = len.to_be_bytes();
    let digits = &digits[len.leading_zeros() as usize / 8..];
    let mut encoded = Vec::with_capacity(2 + digits.len() + len);
    match u8::try_from(len) {
        Ok(short @ 0..0x80) => encoded.extend([tag, short]),
        _ => encoded.extend([tag, 0x80 | digits.len() as u8].iter().chain(digits)),
    }
    parts.iter().for_each(|part| encoded.extend_from_slice(part));
    encoded
}
