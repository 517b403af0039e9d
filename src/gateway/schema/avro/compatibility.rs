//! Avro's schema resolution, with the kinds and paths of Java's `SchemaCompatibility`.

use std::mem::discriminant;

use super::super::compatibility::{
    Condition, Conditions, Incompatibility, Rules, Strictness, explain,
};
use super::logical::Logical;
use super::model::{Field, Model, Name, Table, Type, TypeId, split};

type Pair = (TypeId, TypeId);

pub(crate) fn compare(
    reader: &Model,
    writer: &Model,
    strictness: Strictness,
) -> Vec<Incompatibility> {
    explain(&Resolution { reader, writer, strictness }, (reader.root, writer.root))
}

struct Resolution<'a> {
    reader: &'a Model,
    writer: &'a Model,
    strictness: Strictness,
}

impl Rules for Resolution<'_> {
    type Pair = Pair;
    const PATH_PREFIX: &'static str = "";

    fn conditions(&self, (reader_id, writer_id): Pair, out: &mut Conditions<Pair>) {
        let reader = &self.reader.types[reader_id];
        let writer = &self.writer.types[writer_id];
        if discriminant(reader) == discriminant(writer) {
            names(reader, writer, out);
        }
        if self.strictness == Strictness::Strict && kinds_match(reader, writer) {
            self.logical_types((reader_id, writer_id), out);
        }
        match (reader, writer) {
            (_, Type::Union(written)) => self.writer_union(reader_id, written, out),
            (Type::Union(branches), _) => {
                let condition = self.reader_union(branches, writer_id, out);
                out.add(condition);
            }
            (Type::Array(a), Type::Array(b)) => out.add(Condition::requires((*a, *b)).at("items")),
            (Type::Map(a), Type::Map(b)) => out.add(Condition::requires((*a, *b)).at("values")),
            (Type::Record(_, read), Type::Record(_, written)) => fields(read, written, out),
            (
                Type::Enum { symbols, has_default: false, .. },
                Type::Enum { symbols: written, .. },
            ) => {
                missing_symbols(symbols, written, out);
            }
            (Type::Fixed(_, read), Type::Fixed(_, written)) if read != written => {
                let problem = format!("has size {read} in the reader and {written} in the writer");
                out.add(Condition::violated("FIXED_SIZE_MISMATCH", problem).at("size"));
            }
            _ if kinds_match(reader, writer) => {}
            _ => {
                let reader = reader.label();
                let writer = writer.label();
                let problem = format!("is {reader} in the reader, which cannot read {writer}");
                out.add(Condition::violated("TYPE_MISMATCH", problem));
            }
        }
    }
}

impl Resolution<'_> {
    /// A reader applies its own logical type to the writer's value.
    fn logical_types(&self, (reader, writer): Pair, out: &mut Conditions<Pair>) {
        let read = self.reader.logical_types.get(&reader).copied();
        let written = self.writer.logical_types.get(&writer).copied();
        if !Logical::can_read(read, written) {
            let read = read.map_or("none".to_owned(), |logical| logical.to_string());
            let written = written.map_or("none".to_owned(), |logical| logical.to_string());
            let problem =
                format!("has the logical type {read} in the reader and {written} in the writer");
            out.add(Condition::violated("TYPE_MISMATCH", problem).at("logicalType"));
        }
    }

    /// The reader must read every branch.
    fn writer_union(&self, reader: TypeId, written: &Table<TypeId>, out: &mut Conditions<Pair>) {
        for (index, &(_, branch)) in written.entries.iter().enumerate() {
            if out.is_exhausted() {
                return;
            }
            let condition = match &self.reader.types[reader] {
                Type::Union(branches) => self.reader_union(branches, branch, out),
                _ => Condition::requires((reader, branch)),
            };
            out.add(condition.at(index));
        }
    }

    /// Some branch must read the writer's type.
    fn reader_union(
        &self,
        branches: &Table<TypeId>,
        writer_id: TypeId,
        out: &mut Conditions<Pair>,
    ) -> Condition<Pair> {
        let writer = &self.writer.types[writer_id];
        let mut candidates = Vec::new();
        for &(_, branch) in &branches.entries {
            let reader = &self.reader.types[branch];
            out.charge(1 + reader.name().map_or(0, |name| name.aliases.len()));
            if kinds_match(reader, writer) && names_match(reader.name(), writer.name()) {
                candidates.push((branch, writer_id));
            }
        }
        // A reader takes the writer's own type if it has that, even if a promotion would do better.
        if writer.name().is_none()
            && let Some((_, &branch)) = branches.find(writer.label())
            && candidates.contains(&(branch, writer_id))
        {
            candidates = vec![(branch, writer_id)];
        }
        let problem = format!("has no branch in the reader's union that reads {}", writer.label());
        Condition::any_of(candidates, "MISSING_UNION_BRANCH", problem)
    }
}

/// The same kind of type, or a promotion.
fn kinds_match(reader: &Type, writer: &Type) -> bool {
    discriminant(reader) == discriminant(writer)
        || matches!(
            (reader, writer),
            (Type::Long, Type::Int)
                | (Type::Float, Type::Int | Type::Long)
                | (Type::Double, Type::Int | Type::Long | Type::Float)
                | (Type::Bytes, Type::String)
                | (Type::String, Type::Bytes)
        )
}

fn names_match(reader: Option<&Name>, writer: Option<&Name>) -> bool {
    reader.zip(writer).is_none_or(|(reader, writer)| {
        split(&reader.full).1 == split(&writer.full).1 || reader.aliases.contains(&writer.full)
    })
}

fn names(reader: &Type, writer: &Type, out: &mut Conditions<Pair>) {
    out.charge(reader.name().map_or(0, |name| name.aliases.len()));
    if !names_match(reader.name(), writer.name()) {
        let reader = reader.label();
        let writer = writer.label();
        let problem = format!("has the type name {reader} in the reader, with no alias {writer}");
        out.add(Condition::violated("NAME_MISMATCH", problem).at("name"));
    }
}

fn fields(read: &Table<Field>, written: &Table<Field>, out: &mut Conditions<Pair>) {
    for (index, (name, field)) in read.entries.iter().enumerate() {
        out.charge(1 + field.aliases.len());
        let names = std::iter::once(name).chain(&field.aliases);
        let mut matches = names.filter_map(|name| written.find(name));
        let condition = match matches.next() {
            Some((first, _)) if matches.any(|(other, _)| other != first) => {
                let problem = "matches several of the writer's fields through its aliases";
                Condition::violated("NAME_MISMATCH", problem).at(format!("fields/{index}/aliases"))
            }
            Some((_, written)) => Condition::requires((field.type_id, written.type_id))
                .at(format!("fields/{index}/type")),
            None if field.has_default => continue,
            None => {
                let problem = "has no default value in the reader and is missing in the writer";
                Condition::violated("READER_FIELD_MISSING_DEFAULT_VALUE", problem)
                    .at(format!("fields/{index}"))
            }
        };
        out.add(condition.of_field(name));
    }
}

fn missing_symbols(read: &Table<()>, written: &Table<()>, out: &mut Conditions<Pair>) {
    out.charge(written.entries.len());
    let symbols = written.entries.iter().map(|(symbol, ())| symbol.as_str());
    let missing: Vec<&str> = symbols.filter(|symbol| read.find(symbol).is_none()).collect();
    if !missing.is_empty() {
        let missing = missing.join(", ");
        let problem = format!("lacks the writer's symbols [{missing}] and has no default symbol");
        out.add(Condition::violated("MISSING_ENUM_SYMBOLS", problem).at("symbols"));
    }
}
