//! Decides whether two texts are the same schema, whoever has printed them. Contracts are ignored.
//! A text is parsed when it is first compared, so this must not run on an async thread.

use highwater_gateway_schema::{Format, Schema};

use super::Registry;
use super::contract::StoredContract;
use super::model::{Definition, Digest, SchemaReference, content_digest};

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

/// The digests of a definition's comparable texts.
#[derive(Clone, Copy, Debug)]
pub(super) struct Spellings {
    canonical: Digest,
    normalized: Digest,
    /// Of an Avro schema with references: the normalized text without them.
    inlined: Option<Digest>,
    /// Of a Protobuf descriptor: the normalized text of what Confluent's registry stores of it.
    without_custom_options: Option<Digest>,
}

impl Registry {
    pub(crate) fn are_same(&self, a: &Definition, b: &Definition, spelling: Spelling) -> bool {
        let digest = |definition| self.spellings(definition).map(|all| all.get(spelling));
        a.digest == b.digest || digest(a).is_some_and(|first| Some(first) == digest(b))
    }

    /// Returns `None` for different schemas.
    pub(crate) fn likeness(
        &self,
        stored: &Definition,
        sent: &Definition,
        spelling: Spelling,
    ) -> Option<Likeness> {
        let format = Some(stored.format).filter(|format| *format == sent.format)?;
        if self.are_same(stored, sent, spelling) {
            return Some(Likeness::Same);
        }
        let (stored, sent) = self.spellings(stored).zip(self.spellings(sent))?;
        let has_same_types = stored.normalized == sent.normalized;
        match (format, sent.without_custom_options) {
            // Confluent's registry compares parsed Avro schemas.
            (Format::Avro, _) => (has_same_types || stored.inlined == Some(sent.normalized))
                .then_some(Likeness::Equivalent),
            // Nobody has written the text of a descriptor, so its spelling means nothing.
            (Format::Protobuf, Some(_)) if has_same_types => Some(Likeness::Same),
            (Format::Protobuf, Some(plain)) => {
                (stored.normalized == plain).then_some(Likeness::Equivalent)
            }
            (Format::Protobuf, None) => has_same_types.then_some(Likeness::SameTypes),
            (Format::Json, _) => None,
        }
    }

    fn spellings(&self, definition: &Definition) -> Option<Spellings> {
        if let Some(spellings) = definition.spellings.get() {
            return Some(*spellings);
        }
        let parsed = self.parse(definition).ok()?;
        Some(*definition.spellings.get_or_init(|| Spellings::of(definition, &parsed)))
    }
}

impl Spellings {
    fn of(definition: &Definition, parsed: &Schema) -> Self {
        let digest = |text: &str, references: &[SchemaReference]| {
            content_digest(definition.format, text, references, &StoredContract::default())
        };
        let sorted = definition.references_in(Spelling::Normalized);
        Self {
            canonical: digest(&parsed.comparable(), &definition.references),
            normalized: digest(&parsed.comparable_normalized(), &sorted),
            inlined: parsed.inlined().map(|text| digest(text, &[])),
            without_custom_options: parsed
                .without_custom_options()
                .map(|text| digest(text, &sorted)),
        }
    }

    fn get(self, spelling: Spelling) -> Digest {
        match spelling {
            Spelling::Canonical => self.canonical,
            Spelling::Normalized => self.normalized,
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
