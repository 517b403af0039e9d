//! The rules that Confluent applies only to new schemas: names are ASCII identifiers, namespaces
//! included, and a field's default value has the field's type.

use super::super::document::Json;
use super::super::error::InvalidSchema;
use super::model::{Type, TypeId, is_identifier};

/// A default value can match exponentially many branches of nested unions.
const STEPS_MAX: usize = 2_000_000;

pub(super) struct FieldDefault<'a> {
    pub(super) name: &'a str,
    pub(super) type_id: TypeId,
    pub(super) value: &'a Json<'a>,
}

/// The schema's own types start at `first`.
pub(super) fn check(
    types: &[Type],
    first: TypeId,
    defaults: &[FieldDefault<'_>],
) -> Result<(), InvalidSchema> {
    if let Some(name) = types[first..].iter().find_map(invalid_name) {
        return Err(InvalidSchema::new(format_args!("'{name}' is not a valid name")));
    }
    let mut defaults_check = Defaults { types, steps: 0 };
    let Some(field) = defaults.iter().find(|of| !defaults_check.matches(of.type_id, of.value))
    else {
        return Ok(());
    };
    let cause = match defaults_check.steps {
        ..=STEPS_MAX => {
            format!("{} is no default for {}", field.value, types[field.type_id].label())
        }
        _ => format!("checking the default exceeds the limit of {STEPS_MAX} steps"),
    };
    Err(InvalidSchema::new(cause).within("field", field.name))
}

fn invalid_name(of: &Type) -> Option<&str> {
    let is_valid = |name: &str| name.is_ascii() && is_identifier(name);
    let members = match of {
        Type::Record(_, fields) => fields.entries.iter().map(|(name, _)| name.as_str()).collect(),
        Type::Enum { symbols, .. } => {
            symbols.entries.iter().map(|(name, ())| name.as_str()).collect()
        }
        _ => Vec::new(),
    };
    let own = of.name().map(|name| name.full.as_str());
    own.filter(|full| !full.split('.').all(is_valid))
        .or_else(|| members.into_iter().find(|name| !is_valid(name)))
}

struct Defaults<'a> {
    types: &'a [Type],
    steps: usize,
}

impl Defaults<'_> {
    /// Recurses along the JSON, whose depth is limited. As in Java, any string is a symbol.
    fn matches(&mut self, id: TypeId, value: &Json<'_>) -> bool {
        self.steps += 1;
        match (&self.types[id], value) {
            _ if self.steps > STEPS_MAX => false,
            (Type::Null, Json::Null) | (Type::Boolean, Json::Bool(_)) => true,
            (Type::Int, Json::Number(digits)) => digits.parse::<i32>().is_ok(),
            (Type::Long, Json::Number(digits)) => digits.parse::<i64>().is_ok(),
            (Type::Float | Type::Double, Json::Number(_)) => true,
            (Type::Float | Type::Double, Json::String(text)) => {
                text.len() < 64 && text.parse::<f64>().is_ok()
            }
            (Type::String | Type::Bytes | Type::Enum { .. } | Type::Fixed(..), Json::String(_)) => {
                true
            }
            (Type::Array(of), Json::Array(items)) => {
                items.iter().all(|item| self.matches(*of, item))
            }
            (Type::Map(of), Json::Object(entries)) => {
                entries.iter().all(|(_, value)| self.matches(*of, value))
            }
            (Type::Union(branches), _) => {
                branches.entries.iter().any(|(_, branch)| self.matches(*branch, value))
            }
            (Type::Record(_, fields), Json::Object(members)) => {
                fields.entries.iter().all(|(name, field)| {
                    self.steps += 1 + members.len() / 16;
                    match value.get(name) {
                        Some(value) => self.matches(field.type_id, value),
                        None => field.has_default && self.steps <= STEPS_MAX,
                    }
                })
            }
            _ => false,
        }
    }
}
