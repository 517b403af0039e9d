//! Walks a request body along its layout.

use bytes::Bytes;
use highwater_types::wire::{Malformed, Reader, TEXT_BYTES_MAX, Writer};

use super::generated::responses::RESPONSES;
use super::schema::{Field, Kind};

/// The maximum number of array elements and tagged fields that [`check`] accepts. The broker limits
/// requests by memory instead, which allows about as many at the default budget.
pub const ELEMENTS_MAX: usize = 262_144;

/// Validates the lengths and counts in `body`, a request of `version` with the layout `fields`, and
/// returns the number of array elements. As in Kafka, bytes after the last field are ignored.
pub fn check(
    fields: &[Field],
    version: i16,
    flexible: bool,
    body: &[u8],
) -> Result<usize, Malformed> {
    let footprint = measure(fields, version, flexible, body, Weights::COUNT, ELEMENTS_MAX)?;
    Ok(footprint.elements)
}

/// Like [`check`], but also measures the body. Fails with [`Malformed::TooManyElements`] as soon as
/// the estimate exceeds `bytes_max`.
pub(crate) fn measure(
    fields: &[Field],
    version: i16,
    flexible: bool,
    body: &[u8],
    weights: Weights,
    bytes_max: usize,
) -> Result<Footprint, Malformed> {
    let mut walk = Walk { weights, bytes_max, ..Walk::new(body, version, flexible) };
    walk.fields(fields)?;
    Ok(walk.footprint)
}

/// Validates the body of a response, and returns an estimate of the memory that it needs once it is
/// decoded and converted. Fails above `bytes_max`. Returns `None` for an API that no mirror uses.
pub fn check_response(
    key: i16,
    version: i16,
    flexible: bool,
    body: &[u8],
    bytes_max: usize,
) -> Option<Result<usize, Malformed>> {
    const WEIGHTS: Weights = Weights { element: 256, number: 8, text_byte: 1 };
    let layout = RESPONSES.iter().find(|layout| layout.key == key && layout.is_guarded)?;
    let measured = measure(layout.fields, version, flexible, body, WEIGHTS, bytes_max);
    Some(measured.map(|footprint| footprint.bytes))
}

/// Returns `None` for an API that Kafka does not have.
pub fn response_layout(key: i16) -> Option<&'static [Field]> {
    RESPONSES.iter().find(|layout| layout.key == key).map(|layout| layout.fields)
}

/// Returns a copy of `body` with invalid UTF-8 in strings replaced by U+FFFD.
pub(crate) fn with_valid_text(
    fields: &[Field],
    version: i16,
    flexible: bool,
    body: &[u8],
) -> Result<Bytes, Malformed> {
    let mut walk = Walk::new(body, version, flexible);
    walk.repair = Some(Utf8Repair { copy: Writer::new(body.len(), flexible), copied_to: 0 });
    walk.fields(fields)?;
    let Utf8Repair { mut copy, copied_to } = walk.repair.expect("set above");
    copy.raw(&body[copied_to..]);
    Ok(copy.into_inner().freeze())
}

struct Walk<'a> {
    reader: Reader<'a>,
    body: &'a [u8],
    version: i16,
    weights: Weights,
    bytes_max: usize,
    footprint: Footprint,
    repair: Option<Utf8Repair>,
}

/// The state of copying a body with repaired strings.
struct Utf8Repair {
    copy: Writer,
    /// The body has been copied up to this position.
    copied_to: usize,
}

impl<'a> Walk<'a> {
    fn new(body: &'a [u8], version: i16, flexible: bool) -> Self {
        Self {
            reader: Reader::new(body, flexible),
            body,
            version,
            weights: Weights::COUNT,
            bytes_max: usize::MAX,
            footprint: Footprint::EMPTY,
            repair: None,
        }
    }

    fn fields(&mut self, fields: &[Field]) -> Result<(), Malformed> {
        let version = self.version;
        for field in fields.iter().filter(|field| field.is_in(version)) {
            match field.kind {
                // Most fields are numbers. `value` is recursive, so it is never inlined.
                Kind::Fixed(len) => self.skip(len)?,
                _ => self.value(&field.kind)?,
            }
        }
        self.tags()
    }

    fn value(&mut self, kind: &Kind) -> Result<(), Malformed> {
        match kind {
            Kind::Tags => self.tags(),
            Kind::Fixed(len) => self.skip(*len),
            Kind::Text => self.text(),
            Kind::Blob => self.reader.nullable_bytes().map(|_| ()),
            Kind::Structs(fields) => {
                let count = self.elements(self.min_struct_size(fields), self.weights.element)?;
                (0..count).try_for_each(|_| self.fields(fields))
            }
            Kind::List(element) => {
                let is_number = matches!(element, Kind::Fixed(_));
                let weight = if is_number { self.weights.number } else { self.weights.element };
                let count = self.elements(self.min_size(element), weight)?;
                match element {
                    // Cannot overflow: `elements` compared the product with the remaining bytes.
                    Kind::Fixed(len) => self.skip(count * len),
                    _ => (0..count).try_for_each(|_| self.value(element)),
                }
            }
            Kind::Optional(fields) => match self.reader.byte()? {
                0x80.. => Ok(()),
                _ => self.fields(fields),
            },
        }
    }

    fn text(&mut self) -> Result<(), Malformed> {
        /// A replacement character takes three bytes.
        const REPLACEMENT_GROWTH: usize = 3;
        let at = self.reader.position();
        let len = self.reader.text_len()?.unwrap_or(0);
        let text = self.reader.take(len)?;
        self.footprint.longest_text = self.footprint.longest_text.max(len);
        if str::from_utf8(text).is_ok() {
            return self.weigh(len, self.weights.text_byte);
        }
        if let Some(repair) = &mut self.repair {
            let text = String::from_utf8_lossy(text);
            if text.len() > TEXT_BYTES_MAX {
                return Err(Malformed::TextTooLong { len: text.len(), at });
            }
            repair.copy.raw(&self.body[repair.copied_to..at]);
            repair.copy.text(Some(&text));
            repair.copied_to = self.reader.position();
        }
        if std::mem::take(&mut self.footprint.is_utf8) && self.weights.text_byte > 0 {
            // Account for the repaired copy of the body, whose buffer may double once.
            self.weigh(self.body.len(), 2)?;
        }
        self.weigh(len * REPLACEMENT_GROWTH, self.weights.text_byte)
    }

    /// Reads the count of an array whose elements take at least `least` bytes each.
    fn elements(&mut self, least: usize, weight: usize) -> Result<usize, Malformed> {
        let count = self.reader.elements(least)?;
        self.footprint.elements += count;
        self.weigh(count, weight)?;
        Ok(count)
    }

    fn tags(&mut self) -> Result<(), Malformed> {
        let count = self.reader.tag_count()?;
        self.footprint.elements += count;
        self.weigh(count, self.weights.element)?;
        (0..count).try_for_each(|_| self.reader.skip_tag())
    }

    fn weigh(&mut self, count: usize, weight: usize) -> Result<(), Malformed> {
        self.footprint.bytes = self.footprint.bytes.saturating_add(count.saturating_mul(weight));
        if self.footprint.bytes > self.bytes_max {
            return Err(Malformed::TooManyElements {
                limit: self.bytes_max / self.weights.element,
            });
        }
        Ok(())
    }

    fn skip(&mut self, len: usize) -> Result<(), Malformed> {
        self.reader.take(len).map(|_| ())
    }

    /// Returns the minimum encoded size of a value.
    fn min_size(&self, kind: &Kind) -> usize {
        match kind {
            Kind::Tags | Kind::Optional(_) => 1,
            Kind::Fixed(len) => *len,
            Kind::Text | Kind::Blob | Kind::Structs(_) | Kind::List(_)
                if self.reader.is_flexible() =>
            {
                1
            }
            Kind::Text => 2,
            Kind::Blob | Kind::Structs(_) | Kind::List(_) => 4,
        }
    }

    fn min_struct_size(&self, fields: &[Field]) -> usize {
        let present = fields.iter().filter(|field| field.is_in(self.version));
        let tags = usize::from(self.reader.is_flexible());
        present.map(|field| self.min_size(&field.kind)).sum::<usize>() + tags
    }
}

/// The estimated bytes for each part of a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Weights {
    /// Per struct or string in an array, and per tagged field.
    pub(crate) element: usize,
    /// Per number in an array.
    pub(crate) number: usize,
    /// Per byte of a string.
    pub(crate) text_byte: usize,
}

/// The guard's measurements of a body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Footprint {
    /// The sum of the weights of its parts.
    pub(crate) bytes: usize,
    /// The number of array elements and tagged fields.
    pub(crate) elements: usize,
    /// The length of the longest string.
    pub(crate) longest_text: usize,
    /// False if one of its strings is not valid UTF-8.
    pub(crate) is_utf8: bool,
}

impl Weights {
    /// Counts elements and ignores strings.
    pub(super) const COUNT: Self = Self { element: 1, number: 1, text_byte: 0 };
}

impl Footprint {
    pub(super) const EMPTY: Self = Self { bytes: 0, elements: 0, longest_text: 0, is_utf8: true };
}
