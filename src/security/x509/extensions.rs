//! The extensions of a certificate, and its conversion to a form that `webpki` accepts.

use super::Certificate;
use crate::der::{self, Malformed, Reader};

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
