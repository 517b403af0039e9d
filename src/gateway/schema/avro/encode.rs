//! From Avro's JSON encoding to its binary encoding.

use std::collections::HashMap;
use std::str::FromStr;

use super::super::decimal::Decimal;
use super::super::document::{Json, Member};
use super::super::error::InvalidRecord;
use super::super::limits::TreeSize;
use super::super::varint::{write_size, write_zigzag};
use super::model::{Field, Model, Table, Type, TypeId};

pub(crate) fn encode(model: &Model, json: &str) -> Result<Vec<u8>, InvalidRecord> {
    let json = Json::parse(json, &mut TreeSize::default())?;
    // Confluent's serializers write a schema of plain bytes without the length.
    if let (Type::Bytes, Json::String(text)) = (&model.types[model.root], &json) {
        return latin1(text);
    }
    let mut encoder = Encoder { model, output: Vec::new() };
    encoder.value(model.root, &json)?;
    Ok(encoder.output)
}

/// Recurses along the JSON, whose depth is limited.
struct Encoder<'a> {
    model: &'a Model,
    output: Vec<u8>,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, json: &Json<'_>) -> Result<(), InvalidRecord> {
        match (&self.model.types[id], json) {
            (Type::Array(of), Json::Array(items)) => self.block(items, |encoder, index, item| {
                encoder.value(*of, item).map_err(|error| error.within(index))
            }),
            (Type::Map(of), Json::Object(entries)) => self.block(entries, |encoder, _, entry| {
                write_bytes(entry.0.as_bytes(), &mut encoder.output);
                encoder.value(*of, &entry.1).map_err(|error| error.within(&entry.0))
            }),
            (Type::Record(_, fields), Json::Object(members)) => self.record(fields, members),
            (Type::Union(branches), _) => self.union(branches, json),
            (other, _) => scalar(other, json, &mut self.output),
        }
    }

    fn block<T>(
        &mut self,
        items: &[T],
        write: impl Fn(&mut Self, usize, &T) -> Result<(), InvalidRecord>,
    ) -> Result<(), InvalidRecord> {
        if !items.is_empty() {
            write_size(items.len(), &mut self.output);
            items.iter().enumerate().try_for_each(|(index, item)| write(self, index, item))?;
        }
        write_size(0, &mut self.output);
        Ok(())
    }

    fn record(
        &mut self,
        fields: &Table<Field>,
        members: &[Member<'_>],
    ) -> Result<(), InvalidRecord> {
        let mut values = vec![None; fields.entries.len()];
        // As in Java's decoder, a member that is no field is an alias of one, or is ignored.
        let mut others = HashMap::new();
        for (name, value) in members {
            match fields.find(name) {
                Some((position, _)) => values[position] = Some(value),
                None => _ = others.insert(name.as_ref(), value),
            }
        }
        for ((name, field), value) in fields.entries.iter().zip(values) {
            let value = value
                .or_else(|| field.aliases.iter().find_map(|alias| others.remove(alias.as_str())));
            let Some(value) = value else {
                return Err(InvalidRecord::new(format_args!("missing field '{name}'")));
            };
            self.value(field.type_id, value).map_err(|error| error.within(name))?;
        }
        Ok(())
    }

    fn union(&mut self, branches: &Table<TypeId>, json: &Json<'_>) -> Result<(), InvalidRecord> {
        let branch = match (json, json.members()) {
            (Json::Null, _) => Some(("null", json)),
            (_, [(label, value)]) => Some((label.as_ref(), value)),
            _ => None,
        };
        if let Some((label, value)) = branch
            && let Some((index, &id)) = branches.find(label)
        {
            write_size(index, &mut self.output);
            return self.value(id, value).map_err(|error| error.within(label));
        }
        let notation = |(label, _): &(String, TypeId)| match label.as_str() {
            "null" => "null".to_owned(),
            _ => format!("{{\"{label}\": ...}}"),
        };
        let expected: Vec<String> = branches.entries.iter().map(notation).collect();
        Err(InvalidRecord::new(format_args!("expected a union: {}", expected.join(" or "))))
    }
}

fn scalar(of: &Type, json: &Json<'_>, output: &mut Vec<u8>) -> Result<(), InvalidRecord> {
    match (of, json) {
        (Type::Null, Json::Null) => {}
        (Type::Boolean, Json::Bool(value)) => output.push(u8::from(*value)),
        (Type::Int, Json::Number(digits)) => {
            write_zigzag(integer::<i32>(digits, of)?.into(), output)
        }
        (Type::Long, Json::Number(digits)) => write_zigzag(integer(digits, of)?, output),
        (Type::Float, _) => output.extend(float(json, of, f32::is_finite)?.to_le_bytes()),
        (Type::Double, _) => output.extend(float(json, of, f64::is_finite)?.to_le_bytes()),
        (Type::String, Json::String(text)) => write_bytes(text.as_bytes(), output),
        (Type::Bytes, Json::String(text)) => write_bytes(&latin1(text)?, output),
        (Type::Fixed(_, size), Json::String(text)) => match latin1(text)? {
            bytes if bytes.len() == *size => output.extend(bytes),
            bytes => return Err(expected(format_args!("{size} bytes"), bytes.len())),
        },
        (Type::Enum { name, symbols, .. }, Json::String(symbol)) => match symbols.find(symbol) {
            Some((index, ())) => write_size(index, output),
            None => return Err(expected(format_args!("a symbol of {}", name.full), json)),
        },
        _ => return Err(expected(of.label(), json.kind())),
    }
    Ok(())
}

/// Accepts any notation of a whole number, such as `1.0` and `1e+16`.
fn integer<T: FromStr + TryFrom<i128>>(digits: &str, of: &Type) -> Result<T, InvalidRecord> {
    let other_notation = || Decimal::parse(digits)?.to_integer()?.try_into().ok();
    digits.parse().ok().or_else(other_notation).ok_or_else(|| expected(of.label(), digits))
}

fn float<T: FromStr + Copy>(
    json: &Json<'_>,
    of: &Type,
    is_finite: fn(T) -> bool,
) -> Result<T, InvalidRecord> {
    let value = match json {
        Json::Number(digits) => digits.parse().ok().filter(|&value| is_finite(value)),
        Json::String(name) if ["NaN", "Infinity", "-Infinity"].contains(&name.as_ref()) => {
            name.parse().ok()
        }
        _ => return Err(expected(of.label(), json.kind())),
    };
    value.ok_or_else(|| expected(of.label(), json))
}

/// Each character is one byte.
fn latin1(text: &str) -> Result<Vec<u8>, InvalidRecord> {
    let byte = |c: char| u8::try_from(c).map_err(|_| expected("bytes as U+0000 to U+00FF", c));
    text.chars().map(byte).collect()
}

fn write_bytes(bytes: &[u8], output: &mut Vec<u8>) {
    write_size(bytes.len(), output);
    output.extend_from_slice(bytes);
}

fn expected(expected: impl std::fmt::Display, found: impl std::fmt::Display) -> InvalidRecord {
    InvalidRecord::new(format_args!("expected {expected}, found {found}"))
}
