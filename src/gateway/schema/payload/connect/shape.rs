//! A schema of Kafka Connect, as `JsonConverter` writes it.

use std::collections::HashMap;

use crate::document::Json;
use crate::logical::scaled::Bounds;
use crate::logical::{
    CONNECT_DECIMAL, DEBEZIUM_UUID, Temporal, VARIABLE_SCALE_DECIMAL, ZONED_TIMESTAMP,
};

pub(super) struct Shape<'a> {
    pub(super) kind: Kind<'a>,
    /// It is not optional, and has no default.
    pub(super) is_required: bool,
}

pub(super) enum Kind<'a> {
    Struct {
        fields: HashMap<&'a str, Shape<'a>>,
        required: Vec<&'a str>,
    },
    Array(Box<Shape<'a>>),
    /// The shapes of its keys and values. With keys that are no strings, it is an array of pairs.
    Map(Box<[Shape<'a>; 2]>),
    Integer {
        bits: u32,
    },
    Float,
    Boolean,
    String,
    Uuid,
    ZonedTimestamp,
    Bytes,
    Temporal(Temporal),
    Decimal(Bounds),
    VariableScaleDecimal,
}

impl<'a> Shape<'a> {
    /// Returns `None` if `schema` is malformed.
    pub(super) fn of(schema: &'a Json<'a>) -> Option<Self> {
        let is_optional = schema.get("optional") == Some(&Json::Bool(true));
        let is_required = !is_optional && schema.get("default").is_none();
        Some(Self { kind: logical(schema).or_else(|| plain(schema))?, is_required })
    }
}

impl Kind<'_> {
    pub(super) fn is_string(&self) -> bool {
        matches!(self, Self::String | Self::Uuid | Self::ZonedTimestamp)
    }
}

fn logical<'a>(schema: &Json<'_>) -> Option<Kind<'a>> {
    match schema.get("name")?.as_str()? {
        CONNECT_DECIMAL => Bounds::of_connect(schema.get("parameters")?).map(Kind::Decimal),
        DEBEZIUM_UUID => Some(Kind::Uuid),
        ZONED_TIMESTAMP => Some(Kind::ZonedTimestamp),
        VARIABLE_SCALE_DECIMAL => Some(Kind::VariableScaleDecimal),
        name => Temporal::of_connect(name).map(Kind::Temporal),
    }
}

fn plain<'a>(schema: &'a Json<'a>) -> Option<Kind<'a>> {
    let inner = |key| Shape::of(schema.get(key)?);
    Some(match schema.get("type")?.as_str()? {
        "struct" => structure(schema.get("fields")?.as_array()?)?,
        "array" => Kind::Array(inner("items")?.into()),
        "map" => Kind::Map([inner("keys")?, inner("values")?].into()),
        "int8" => Kind::Integer { bits: 8 },
        "int16" => Kind::Integer { bits: 16 },
        "int32" => Kind::Integer { bits: 32 },
        "int64" => Kind::Integer { bits: 64 },
        "float" | "double" => Kind::Float,
        "boolean" => Kind::Boolean,
        "string" => Kind::String,
        "bytes" => Kind::Bytes,
        _ => return None,
    })
}

fn structure<'a>(definitions: &'a [Json<'a>]) -> Option<Kind<'a>> {
    let mut fields = HashMap::new();
    let mut required = Vec::new();
    for definition in definitions {
        let name = definition.get("field")?.as_str()?;
        let shape = Shape::of(definition)?;
        required.extend(shape.is_required.then_some(name));
        if fields.insert(name, shape).is_some() {
            return None;
        }
    }
    Some(Kind::Struct { fields, required })
}
