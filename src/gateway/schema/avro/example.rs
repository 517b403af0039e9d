//! Makes up a record that shows the structure of a schema.

use super::super::document::Json;
use super::super::error::InvalidRecord;
use super::super::example::{Example, TEXT};
use super::super::logical::{EXAMPLE_UUID, Temporal, Unit};
use super::super::varint::{write_bytes, write_size, write_zigzag};
use super::encode::into_payload;
use super::logical::Logical;
use super::model::{Model, Type, TypeId};

pub(crate) fn example(model: &Model, example: Example<TypeId>) -> Result<Vec<u8>, InvalidRecord> {
    let mut writer = Writer { model, example, output: Vec::new() };
    writer.value(model.root)?;
    into_payload(model, writer.output)
}

struct Writer<'a> {
    model: &'a Model,
    example: Example<TypeId>,
    output: Vec<u8>,
}

impl Writer<'_> {
    fn value(&mut self, id: TypeId) -> Result<(), InvalidRecord> {
        self.example.enter(id)?;
        match self.model.logical_types.get(&id) {
            Some(logical) => self.logical(*logical)?,
            None => self.plain(&self.model.types[id])?,
        }
        self.example.leave();
        Ok(())
    }

    fn plain(&mut self, of: &Type) -> Result<(), InvalidRecord> {
        match of {
            Type::Null => {}
            Type::Boolean | Type::Int | Type::Long | Type::Bytes | Type::Enum { .. } => {
                self.output.push(0);
            }
            Type::Float => self.zeros(4)?,
            Type::Double => self.zeros(8)?,
            Type::Fixed(_, size) => self.zeros(*size)?,
            Type::String => write_bytes(TEXT.as_bytes(), &mut self.output),
            Type::Array(item) | Type::Map(item) => {
                if self.example.may_expand(item) {
                    write_size(1, &mut self.output);
                    if let Type::Map(_) = of {
                        write_bytes(TEXT.as_bytes(), &mut self.output);
                    }
                    self.value(*item)?;
                }
                write_size(0, &mut self.output);
            }
            Type::Record(_, fields) => {
                fields.entries.iter().try_for_each(|(_, field)| self.value(field.type_id))?;
            }
            Type::Union(branches) => {
                let ids = || branches.entries.iter().map(|(_, id)| *id).enumerate();
                let is_null = |id: TypeId| matches!(self.model.types[id], Type::Null);
                let is_record = |id: TypeId| matches!(self.model.types[id], Type::Record(..));
                let chosen = ids().find(|(_, id)| !is_null(*id) && self.example.may_expand(id));
                let chosen = chosen.or_else(|| ids().min_by_key(|(_, id)| is_record(*id)));
                let (index, id) = chosen.ok_or_else(|| InvalidRecord::new("a union is empty"))?;
                write_size(index, &mut self.output);
                self.value(id)?;
            }
        }
        Ok(())
    }

    fn logical(&mut self, logical: Logical) -> Result<(), InvalidRecord> {
        let instant = Temporal::Instant(Unit::Milli);
        let json = match logical {
            Logical::Temporal(temporal) => {
                write_zigzag(temporal.at(self.example.now), &mut self.output);
                return Ok(());
            }
            Logical::ZonedTimestamp => &instant.show(instant.at(self.example.now)),
            Logical::TextUuid | Logical::BinaryUuid => EXAMPLE_UUID,
            Logical::Decimal { .. } | Logical::BigDecimal | Logical::VariableScaleDecimal => "0.00",
        };
        logical.write(&Json::String(json.into()), &mut self.output)
    }

    fn zeros(&mut self, len: usize) -> Result<(), InvalidRecord> {
        self.example.add_bytes(len)?;
        self.output.resize(self.output.len() + len, 0);
        Ok(())
    }
}
