//! From Avro's binary encoding to JSON, without a tree in between.

use std::collections::HashMap;

use serde::Serialize;

use super::super::error::InvalidRecord;
use super::super::limits::{Output, descend};
use super::super::scalar::{show_base64, show_float};
use super::super::varint::{read_bytes, read_int, read_size, read_slice, read_zigzag, write_bytes};
use super::super::{LABEL_MARK, Labels, Notation, Style};
use super::branch::Union;
use super::model::{Field, Model, Table, Type, TypeId};

pub(crate) fn decode(
    model: &Model,
    payload: &[u8],
    Style { notation, labels }: Style,
) -> Result<String, InvalidRecord> {
    let output = Output::for_payload(payload);
    let mut input = payload;
    let mut with_length = Vec::new();
    // Confluent's serializers write a schema of bytes without the length.
    if let Type::Bytes = model.types[model.root] {
        write_bytes(payload, &mut with_length);
        input = &with_length;
    }
    let mut decoder =
        Decoder { model, notation, labels, input, output, plain_records: HashMap::new() };
    decoder.value(model.root, 0)?;
    match decoder.input.len() {
        0 => Ok(decoder.output.finish()),
        left => Err(InvalidRecord::new(format_args!("{left} bytes follow the end of the record"))),
    }
}

struct Decoder<'a> {
    model: &'a Model,
    notation: Notation,
    labels: Labels,
    input: &'a [u8],
    output: Output,
    /// Whether a record needs no label, by the types of the union and of the record.
    plain_records: HashMap<(TypeId, TypeId), bool>,
}

impl Decoder<'_> {
    /// `depth` is the nesting of the JSON around the value.
    fn value(&mut self, id: TypeId, depth: usize) -> Result<(), InvalidRecord> {
        if self.notation == Notation::Readable
            && let Some(logical) = self.model.logical_types.get(&id)
        {
            return Ok(self.output.push(logical.read(&mut self.input)?)?);
        }
        match &self.model.types[id] {
            Type::Null => self.write(&()),
            Type::Boolean => match self.array()? {
                [byte @ (0 | 1)] => self.write(&(byte == 1)),
                [byte] => Err(InvalidRecord::new(format_args!("invalid boolean {byte}"))),
            },
            Type::Int => read_int(&mut self.input).and_then(|value| self.write(&value)),
            Type::Long => read_zigzag(&mut self.input).and_then(|value| self.write(&value)),
            Type::Float => self.array().and_then(|bytes| self.float(f32::from_le_bytes(bytes))),
            Type::Double => self.array().and_then(|bytes| self.float(f64::from_le_bytes(bytes))),
            Type::Bytes => read_size(&mut self.input).and_then(|len| self.bytes(len)),
            Type::Fixed(_, size) => self.bytes(*size),
            Type::String => self.string(),
            Type::Enum { symbols, .. } => {
                let (symbol, ()) = read_entry(&mut self.input, symbols)?;
                self.write(symbol)
            }
            Type::Array(of) => self.items(*of, descend(depth)?),
            Type::Map(of) => self.entries(*of, descend(depth)?),
            Type::Record(_, fields) => self.record(fields, descend(depth)?),
            Type::Union(branches) => self.union(id, branches, depth),
        }
    }

    fn items(&mut self, of: TypeId, depth: usize) -> Result<(), InvalidRecord> {
        self.output.push("[")?;
        self.blocks(|decoder| decoder.value(of, depth))?;
        Ok(self.output.push("]")?)
    }

    fn entries(&mut self, of: TypeId, depth: usize) -> Result<(), InvalidRecord> {
        self.output.push("{")?;
        self.blocks(|decoder| {
            decoder.string()?;
            decoder.output.push(":")?;
            decoder.value(of, depth)
        })?;
        Ok(self.output.push("}")?)
    }

    /// Nothing is allocated by a block's count: a false one ends at the input's or output's limit.
    fn blocks(
        &mut self,
        item: impl Fn(&mut Self) -> Result<(), InvalidRecord>,
    ) -> Result<(), InvalidRecord> {
        let mut index = 0_usize;
        loop {
            let count = read_zigzag(&mut self.input)?;
            match count {
                0 => return Ok(()),
                // The block's size in bytes follows a negative count.
                ..0 => _ = read_size(&mut self.input)?,
                1.. => {}
            }
            for _ in 0..count.unsigned_abs() {
                self.output.push(if index == 0 { "" } else { "," })?;
                item(self).map_err(|error| error.within(index))?;
                index += 1;
            }
        }
    }

    fn record(&mut self, fields: &Table<Field>, depth: usize) -> Result<(), InvalidRecord> {
        self.output.push("{")?;
        for (index, (name, field)) in fields.entries.iter().enumerate() {
            self.output.push(if index == 0 { "" } else { "," })?;
            self.member(name, field.type_id, depth)?;
        }
        Ok(self.output.push("}")?)
    }

    fn union(
        &mut self,
        union_id: TypeId,
        branches: &Table<TypeId>,
        depth: usize,
    ) -> Result<(), InvalidRecord> {
        let (label, id) = read_entry(&mut self.input, branches)?;
        if matches!(self.model.types[*id], Type::Null) {
            return self.write(&());
        }
        let union = Union { model: self.model, branches };
        if self.notation == Notation::Readable && self.try_plain(union_id, union, *id, depth)? {
            return Ok(());
        }
        self.output.push("{")?;
        let marked = (self.labels == Labels::Marked).then(|| format!("{LABEL_MARK}{label}"));
        self.member(marked.as_deref().unwrap_or(label), *id, descend(depth)?)?;
        Ok(self.output.push("}")?)
    }

    /// Writes the value of a branch without its label, unless that would be ambiguous.
    fn try_plain(
        &mut self,
        union_id: TypeId,
        union: Union<'_>,
        id: TypeId,
        depth: usize,
    ) -> Result<bool, InvalidRecord> {
        let is_plain = match &self.model.types[id] {
            Type::Record(_, fields) if !self.model.logical_types.contains_key(&id) => *self
                .plain_records
                .entry((union_id, id))
                .or_insert_with(|| union.identifies_record(id, fields)),
            Type::Map(_) => union.identifies_map(id, only_key(self.input)),
            Type::Array(_) => union.identifies(id, "[]"),
            _ => return self.try_plain_scalar(union, id),
        };
        if is_plain {
            self.value(id, depth)?;
        }
        Ok(is_plain)
    }

    fn try_plain_scalar(&mut self, union: Union<'_>, id: TypeId) -> Result<bool, InvalidRecord> {
        let input = self.input;
        let start = self.output.len();
        self.value(id, 0)?;
        if union.identifies(id, self.output.since(start)) {
            return Ok(true);
        }
        self.input = input;
        self.output.truncate(start);
        Ok(false)
    }

    fn member(&mut self, key: &str, id: TypeId, depth: usize) -> Result<(), InvalidRecord> {
        self.write(&key)?;
        self.output.push(":")?;
        self.value(id, depth).map_err(|error| error.within(key))
    }

    /// Invalid UTF-8 is replaced, as in Java: a writer's bytes may be a reader's string.
    fn string(&mut self) -> Result<(), InvalidRecord> {
        let bytes = read_bytes(&mut self.input)?;
        self.write(&String::from_utf8_lossy(bytes))
    }

    fn bytes(&mut self, len: usize) -> Result<(), InvalidRecord> {
        let bytes = read_slice(&mut self.input, len)?;
        match self.notation {
            Notation::Standard => {
                self.write(&bytes.iter().copied().map(char::from).collect::<String>())
            }
            Notation::Readable => Ok(self.output.push(show_base64(bytes))?),
        }
    }

    fn float(&mut self, value: impl Serialize + Into<f64> + Copy) -> Result<(), InvalidRecord> {
        Ok(self.output.push(show_float(value))?)
    }

    fn array<const N: usize>(&mut self) -> Result<[u8; N], InvalidRecord> {
        Ok(read_slice(&mut self.input, N)?.try_into().expect("the slice has N bytes"))
    }

    fn write(&mut self, value: &impl Serialize) -> Result<(), InvalidRecord> {
        serde_json::to_writer(&mut self.output, value).map_err(InvalidRecord::new)
    }
}

/// The key of the map at the start of `input`, if its first block has one entry.
fn only_key(mut input: &[u8]) -> Option<&str> {
    match read_zigzag(&mut input).ok()? {
        1 => {}
        -1 => _ = read_size(&mut input).ok()?,
        _ => return None,
    }
    str::from_utf8(read_bytes(&mut input).ok()?).ok()
}

fn read_entry<'t, T>(
    input: &mut &[u8],
    table: &'t Table<T>,
) -> Result<&'t (String, T), InvalidRecord> {
    let index = read_size(input)?;
    let unknown = || InvalidRecord::new(format_args!("no symbol or branch has the index {index}"));
    table.entries.get(index).ok_or_else(unknown)
}
