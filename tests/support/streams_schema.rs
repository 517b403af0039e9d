//! Encodes and decodes the streams group APIs as JSON, by the fields of Kafka's own schemas. It
//! shares no code with the broker's codec for them.

use std::sync::LazyLock;

use bytes::BufMut;
use highwater_types::wire::{Malformed, Reader, Writer};
use serde_json::{Map, Value, json};

static SCHEMAS: LazyLock<Value> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../golden/streams-groups/schemas.json")).unwrap()
});

/// The key under which a struct keeps the bytes of its tagged fields, if it has any.
const TAGS: &str = "tags";

/// One version of a request or response.
#[derive(Clone, Copy)]
pub struct Schema {
    root: &'static Value,
    version: i64,
}

impl Schema {
    pub fn request(key: i16, version: i16) -> Self {
        Self { root: &SCHEMAS[key.to_string()]["request"], version: version.into() }
    }

    pub fn response(key: i16, version: i16) -> Self {
        Self { root: &SCHEMAS[key.to_string()]["response"], version: version.into() }
    }

    /// Returns the message and the number of bytes after it.
    pub fn decode(self, body: &[u8]) -> Result<(Value, usize), Malformed> {
        let mut reader = Reader::new(body, true);
        Ok((self.read_element(self.root, &mut reader)?, reader.remaining()))
    }

    /// Fields that are left out have their defaults.
    pub fn encode(self, message: &Value) -> Vec<u8> {
        let mut writer = Writer::new(0, true);
        self.write_element(self.root, message, &mut writer);
        writer.into_inner().into()
    }

    fn fields(self, of: &Value) -> impl Iterator<Item = (&str, &Value)> {
        let bound = |field: &Value, index: usize| field["versions"][index].as_i64().unwrap();
        let fields = of["fields"].as_array().unwrap().iter();
        let present =
            fields.filter(move |field| (bound(field, 0)..=bound(field, 1)).contains(&self.version));
        present.map(|field| (field["name"].as_str().unwrap(), field))
    }

    fn read(self, field: &Value, r: &mut Reader<'_>) -> Result<Value, Malformed> {
        if field["array"] == true {
            let Some(len) = r.len()? else { return Ok(Value::Null) };
            return (0..len).map(|_| self.read_element(field, r)).collect();
        }
        let is_null = field["type"] == "struct" && field["nullable"] == true && r.byte()? >= 0x80;
        if is_null { Ok(Value::Null) } else { self.read_element(field, r) }
    }

    fn read_element(self, field: &Value, r: &mut Reader<'_>) -> Result<Value, Malformed> {
        Ok(match field["type"].as_str().unwrap() {
            "bool" => json!(r.byte()? != 0),
            "int8" => json!(r.byte()?.cast_signed()),
            "int16" => json!(r.int16()?),
            "uint16" => json!(r.int16()?.cast_unsigned()),
            "int32" => json!(r.int32()?),
            "int64" => json!(r.int64()?),
            "string" => json!(r.nullable_text()?),
            _ => {
                let mut all = Map::new();
                for (name, field) in self.fields(field) {
                    all.insert(name.to_owned(), self.read(field, r)?);
                }
                let mut before = *r;
                r.skip_tags()?;
                let tags = before.take(before.remaining() - r.remaining())?;
                all.extend((tags != [0]).then(|| (TAGS.to_owned(), json!(tags))));
                all.into()
            }
        })
    }

    fn write(self, field: &Value, value: &Value, w: &mut Writer) {
        if field["array"] == true {
            w.len(value.as_array().map(Vec::len));
            value
                .as_array()
                .into_iter()
                .flatten()
                .for_each(|element| self.write_element(field, element, w));
        } else if field["type"] != "struct" || field["nullable"] == false {
            self.write_element(field, value, w);
        } else if value.is_null() {
            w.raw(&[0xff]);
        } else {
            w.raw(&[1]);
            self.write_element(field, value, w);
        }
    }

    fn write_element(self, field: &Value, value: &Value, w: &mut Writer) {
        let width = match field["type"].as_str().unwrap() {
            "bool" => return w.raw(&[u8::from(value == true)]),
            "string" => return w.text(value.as_str()),
            "int8" => 1,
            "int16" | "uint16" => 2,
            "int32" => 4,
            "int64" => 8,
            _ => {
                for (name, field) in self.fields(field) {
                    self.write(field, value.get(name).unwrap_or(&field["default"]), w);
                }
                let tags = value.get(TAGS).cloned().unwrap_or(json!([0]));
                return w.raw(&serde_json::from_value::<Vec<u8>>(tags).unwrap());
            }
        };
        let mut bytes = Vec::new();
        bytes.put_int(value.as_i64().unwrap(), width);
        w.raw(&bytes);
    }
}
