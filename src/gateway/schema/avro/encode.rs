//! From JSON to Avro's binary encoding.

use std::collections::HashMap;

use super::super::Notation;
use super::super::document::{Json, Member};
use super::super::error::InvalidRecord;
use super::super::limits::TreeSize;
use super::super::scalar::{base64, float, integer};
use super::super::varint::{read_bytes, write_bytes, write_size, write_zigzag};
use super::branch::{BRANCHES_MAX, Union};
use super::model::{Field, Model, Table, Type, TypeId};

pub(crate) fn encode(
    model: &Model,
    json: &str,
    notation: Notation,
) -> Result<Vec<u8>, InvalidRecord> {
    let json = Json::parse(json, &mut TreeSize::default())?;
    let mut encoder = Encoder { model, notation, output: Vec::new(), work: TreeSize::default() };
    encoder.value(model.root, &json)?;
    into_payload(model, encoder.output)
}

/// Confluent's serializers write a schema of bytes without the length.
pub(super) fn into_payload(model: &Model, encoded: Vec<u8>) -> Result<Vec<u8>, InvalidRecord> {
    match model.types[model.root] {
        Type::Bytes => read_bytes(&mut encoded.as_slice()).map(<[u8]>::to_vec),
        _ => Ok(encoded),
    }
}

/// Recurses along the JSON, whose depth is limited.
struct Encoder<'a> {
    model: &'a Model,
    notation: Notation,
    output: Vec<u8>,
    /// Counts what the size of the JSON does not bound: defaults, and the search for branches.
    work: TreeSize,
}

impl Encoder<'_> {
    fn value(&mut self, id: TypeId, json: &Json<'_>) -> Result<(), InvalidRecord> {
        if self.notation == Notation::Readable
            && let Some(logical) = self.model.logical_types.get(&id)
        {
            let start = self.output.len();
            logical.write(json, &mut self.output)?;
            // A decimal can be much longer than its text.
            return Ok(self.work.add_values((self.output.len() - start) / 16)?);
        }
        match (&self.model.types[id], json) {
            (Type::Array(of), Json::Array(items)) => self.block(items, |encoder, index, item| {
                encoder.value(*of, item).map_err(|error| error.within(index))
            }),
            (Type::Map(of), Json::Object(entries)) => self.block(entries, |encoder, _, entry| {
                write_bytes(entry.0.as_bytes(), &mut encoder.output);
                encoder.value(*of, &entry.1).map_err(|error| error.within(&entry.0))
            }),
            (Type::Record(_, fields), Json::Object(members)) => self.record(fields, members),
            (Type::Union(branches), _) => self.union(Union { model: self.model, branches }, json),
            (other, _) => scalar(other, json, self.notation, &mut self.output),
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
        // As in Java's decoder, a member that is no field may be an alias of one. Java ignores any
        // other, whose data is then lost.
        let mut others = HashMap::new();
        for (name, value) in members {
            match fields.find(name) {
                Some((position, _)) => values[position] = Some(value),
                None if self.notation == Notation::Readable => {
                    return Err(InvalidRecord::new(format_args!("unknown field '{name}'")));
                }
                None => _ = others.insert(name.as_ref(), value),
            }
        }
        for ((name, field), value) in fields.entries.iter().zip(values) {
            let value = value
                .or_else(|| field.aliases.iter().find_map(|alias| others.remove(alias.as_str())));
            match (value, &field.simple_default) {
                (Some(value), _) => {
                    self.value(field.type_id, value).map_err(|error| error.within(name))?;
                }
                (None, Some(default)) if self.notation == Notation::Readable => {
                    self.work.add_values(1 + default.len() / 16)?;
                    self.output.extend(default);
                }
                (None, _) => {
                    return Err(InvalidRecord::new(format_args!("missing field '{name}'")));
                }
            }
        }
        match others.keys().min() {
            Some(name) => Err(InvalidRecord::new(format_args!("unknown field '{name}'"))),
            None => Ok(()),
        }
    }

    fn union(&mut self, union: Union<'_>, json: &Json<'_>) -> Result<(), InvalidRecord> {
        let (index, value) = match self.notation {
            Notation::Standard => union.labelled(json).ok_or_else(|| union.expected_label())?,
            Notation::Readable => union.select(json, &mut self.work)?,
        };
        let (label, id) = &union.branches.entries[index];
        write_size(index, &mut self.output);
        let is_labelled = !std::ptr::eq(value, json);
        self.value(*id, value)
            .map_err(|error| if is_labelled { error.within(label) } else { error })
    }
}

pub(super) fn scalar(
    of: &Type,
    json: &Json<'_>,
    notation: Notation,
    output: &mut Vec<u8>,
) -> Result<(), InvalidRecord> {
    match (of, json) {
        (Type::Null, Json::Null) => {}
        (Type::Boolean, Json::Bool(value)) => output.push(u8::from(*value)),
        (Type::Int, Json::Number(digits)) => {
            write_zigzag(integer::<i32>(digits, "int")?.into(), output)
        }
        (Type::Long, Json::Number(digits)) => write_zigzag(integer(digits, "long")?, output),
        (Type::Float, _) => output.extend(float::<f32>(json, "float")?.to_le_bytes()),
        (Type::Double, _) => output.extend(float::<f64>(json, "double")?.to_le_bytes()),
        (Type::String, Json::String(text)) => write_bytes(text.as_bytes(), output),
        (Type::Bytes, Json::String(_)) => write_bytes(&bytes(json, notation)?, output),
        (Type::Fixed(_, size), Json::String(_)) => match bytes(json, notation)? {
            bytes if bytes.len() == *size => output.extend(bytes),
            bytes => {
                return Err(InvalidRecord::expected(format_args!("{size} bytes"), bytes.len()));
            }
        },
        (Type::Enum { name, symbols, .. }, Json::String(symbol)) => match symbols.find(symbol) {
            Some((index, ())) => write_size(index, output),
            None => {
                return Err(InvalidRecord::expected(
                    format_args!("a symbol of {}", name.full),
                    json,
                ));
            }
        },
        _ => return Err(InvalidRecord::expected(of.label(), json.kind())),
    }
    Ok(())
}

/// Encodes the default of a field. A union's default belongs to the first branch that it fits.
pub(super) fn simple_default(types: &[Type], id: TypeId, json: &Json<'_>) -> Option<Box<[u8]>> {
    let write = |id: TypeId, mut output: Vec<u8>| {
        match (&types[id], json) {
            (Type::Array(_), Json::Array(items)) if items.is_empty() => output.push(0),
            (Type::Map(_), Json::Object(entries)) if entries.is_empty() => output.push(0),
            (of, _) => scalar(of, json, Notation::Standard, &mut output).ok()?,
        }
        Some(output.into())
    };
    let Type::Union(branches) = &types[id] else { return write(id, Vec::new()) };
    let mut branches = branches.entries.iter().take(BRANCHES_MAX).enumerate();
    branches.find_map(|(index, (_, id))| {
        let mut output = Vec::new();
        write_size(index, &mut output);
        write(*id, output)
    })
}

fn bytes(json: &Json<'_>, notation: Notation) -> Result<Vec<u8>, InvalidRecord> {
    let byte = |c: char| {
        u8::try_from(c).map_err(|_| InvalidRecord::expected("bytes as U+0000 to U+00FF", c))
    };
    match notation {
        Notation::Standard => json.as_str().unwrap_or_default().chars().map(byte).collect(),
        Notation::Readable => base64(json),
    }
}
