//! Makes users' JSON part of other JSON.

use std::fmt;

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess};
use serde_json::value::RawValue;

/// Deeper JSON is shown as text, because a client's parser could reject the whole response.
const DEPTH_MAX: usize = 64;

/// Prepares `text` to be part of a response, with its numbers and its order of members unchanged.
pub fn embed(text: &str) -> Option<Box<RawValue>> {
    Validate { depth: 0 }.deserialize(&mut serde_json::Deserializer::from_str(text)).ok()?;
    // In valid JSON, a line break can only be white space.
    RawValue::from_string(text.replace(['\n', '\r'], " ")).ok()
}

/// Rejects what a `RawValue` accepts and a parser may not: deep nesting, unpaired surrogates, and
/// numbers out of range.
#[derive(Clone, Copy)]
struct Validate {
    depth: usize,
}

impl<'de> DeserializeSeed<'de> for Validate {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        if self.depth > DEPTH_MAX {
            return Err(de::Error::custom("nested too deeply"));
        }
        parser.deserialize_any(Self { depth: self.depth + 1 })
    }
}

macro_rules! scalars {
    ($($visit:ident($($value:ty)?)),*) => {
        $(fn $visit<E>(self $(, _: $value)?) -> Result<(), E> {
            Ok(())
        })*
    };
}

impl<'de> de::Visitor<'de> for Validate {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<(), A::Error> {
        while members.next_entry_seed(self, self)?.is_some() {}
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<(), A::Error> {
        while elements.next_element_seed(self)?.is_some() {}
        Ok(())
    }

    scalars!(visit_unit(), visit_bool(bool), visit_i64(i64), visit_u64(u64));
    scalars!(visit_f64(f64), visit_str(&str));
}
