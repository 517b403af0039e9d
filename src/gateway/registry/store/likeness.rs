//! Decides whether two texts are the same schema, whoever has printed them. Contracts are ignored.
//! A text is parsed when it is first compared, so this must not run on an async thread.

use highwater_gateway_schema::{Format, Schema};

use super::contract::StoredContract;
use super::model::{Definition, SchemaReference, content_digest};
use super::{ParseError, Registry, Retention, TextError};

/// Which differences between two texts are ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Spelling {
    /// Those of layout.
    Canonical,
    /// Also those of order and qualification (`normalize=true`).
    Normalized,
}

/// How closely a stored schema matches one that was sent, in ascending order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Likeness {
    /// A look-up finds it, but a registration adds the other spelling as a version.
    SameTypes,
    /// The two differ in what the client's language or another registry has changed.
    Equivalent,
    Same,
}

/// Half of a digest, since the state has three for each schema.
type Fingerprint = [u8; 16];

/// The fingerprints of a definition's comparable texts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spellings {
    canonical: Fingerprint,
    normalized: Fingerprint,
    /// The normalized text of an Avro schema with its references inlined, or of what Confluent's
    /// registry stores of a Protobuf descriptor.
    alternative: Option<Fingerprint>,
}

impl Registry {
    pub(crate) fn are_same(
        &self,
        a: &Definition,
        b: &Definition,
        spelling: Spelling,
    ) -> Result<bool, TextError> {
        if a.digest == b.digest {
            return Ok(true);
        }
        let both = self.spellings(a)?.zip(self.spellings(b)?);
        Ok(both.is_some_and(|(a, b)| a.get(spelling) == b.get(spelling)))
    }

    /// Returns `None` for different schemas.
    pub(crate) fn likeness(
        &self,
        stored: &Definition,
        sent: &Definition,
        spelling: Spelling,
    ) -> Result<Option<Likeness>, TextError> {
        if stored.format != sent.format {
            return Ok(None);
        }
        if self.are_same(stored, sent, spelling)? {
            return Ok(Some(Likeness::Same));
        }
        let format = sent.format;
        let both = self.spellings(stored)?.zip(self.spellings(sent)?);
        Ok(both.and_then(|(stored, sent)| stored.resemblance(sent, format)))
    }

    /// Returns `None` for a schema that is invalid or gone.
    fn spellings(&self, definition: &Definition) -> Result<Option<Spellings>, TextError> {
        if let Some(spellings) = definition.spellings.get() {
            return Ok(Some(*spellings));
        }
        match self.parse_stored(definition, Retention::Discard) {
            Ok(parsed) => {
                Ok(Some(*definition.spellings.get_or_init(|| Spellings::of(definition, &parsed))))
            }
            Err(ParseError::Text(error @ TextError::Read(_))) => Err(error),
            Err(_) => Ok(None),
        }
    }
}

impl Spellings {
    fn of(definition: &Definition, parsed: &Schema) -> Self {
        let fingerprint = |text: &str, references: &[SchemaReference]| -> Fingerprint {
            let digest =
                content_digest(definition.format, text, references, &StoredContract::default());
            std::array::from_fn(|index| digest[index])
        };
        let sorted = definition.references_in(Spelling::Normalized);
        let inlined = parsed.inlined().map(|text| fingerprint(text, &[]));
        let plain = parsed.without_custom_options().map(|text| fingerprint(text, &sorted));
        Self {
            canonical: fingerprint(&parsed.comparable(), &definition.references),
            normalized: fingerprint(&parsed.comparable_normalized(), &sorted),
            alternative: inlined.or(plain),
        }
    }

    fn get(self, spelling: Spelling) -> Fingerprint {
        match spelling {
            Spelling::Canonical => self.canonical,
            Spelling::Normalized => self.normalized,
        }
    }

    /// Compares a stored schema with one that was sent in another spelling.
    fn resemblance(self, sent: Self, format: Format) -> Option<Likeness> {
        let has_same_types = self.normalized == sent.normalized;
        match (format, sent.alternative) {
            // Confluent's registry compares parsed Avro schemas.
            (Format::Avro, _) => (has_same_types || self.alternative == Some(sent.normalized))
                .then_some(Likeness::Equivalent),
            // Nobody has written the text of a descriptor, so its spelling means nothing.
            (Format::Protobuf, Some(_)) if has_same_types => Some(Likeness::Same),
            (Format::Protobuf, Some(plain)) => {
                (self.normalized == plain).then_some(Likeness::Equivalent)
            }
            (Format::Protobuf, None) => has_same_types.then_some(Likeness::SameTypes),
            (Format::Json, _) => None,
        }
    }
}

impl Definition {
    /// This definition in the form in which it is stored. `parsed` is its text.
    pub(crate) fn respelled(
        &self,
        parsed: &Schema,
        spelling: Spelling,
        contract: StoredContract,
    ) -> Self {
        let text = match spelling {
            Spelling::Canonical => parsed.canonical(),
            Spelling::Normalized => parsed.normalized(),
        };
        Self::new(&self.context, self.format, text, self.references_in(spelling), contract)
    }

    fn references_in(&self, spelling: Spelling) -> Vec<SchemaReference> {
        let mut references = self.references.clone();
        if spelling == Spelling::Normalized {
            references.sort();
            references.dedup();
        }
        references
    }
}
