//! Confluent's compatibility rules for JSON Schema, with its kinds and paths. The specification has
//! none. In outline, the reader must accept every value that the writer accepts.

use super::super::compatibility::{
    Condition, Conditions, Incompatibility, Rules, Strictness, explain,
};
use super::graph::{Node, Type};
use super::shape::{Shape, Term, Terms};
use super::{Model, content, keywords, strict};

pub(crate) fn compare(
    reader: &Model,
    writer: &Model,
    strictness: Strictness,
) -> Vec<Incompatibility> {
    let schemas = [Terms::new(&reader.graph, strictness), Terms::new(&writer.graph, strictness)];
    let read = schemas[0].of(reader.graph.root);
    let written = schemas[1].of(writer.graph.root);
    explain(&Subsumption(schemas), Pair { reader: read, writer: written, is_negated: false })
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Pair {
    reader: Term,
    writer: Term,
    /// Under `not`, the two schemas exchange their roles.
    is_negated: bool,
}

/// The reader's terms, and the writer's.
struct Subsumption<'a>([Terms<'a>; 2]);

impl Rules for Subsumption<'_> {
    type Pair = Pair;
    const PATH_PREFIX: &'static str = "#";

    fn conditions(&self, pair: Pair, out: &mut Conditions<Pair>) {
        let side = usize::from(pair.is_negated);
        let read = &self.0[side];
        let written = &self.0[1 - side];
        let reader = &read.graph[pair.reader.node];
        let writer = &written.graph[pair.writer.node];
        out.charge(reader.weight + writer.weight);
        Comparison { pair, read, written, reader, writer }.conditions(out);
    }
}

impl Pair {
    pub(super) fn with(self, reader: Term, writer: Term) -> Pair {
        Pair { reader, writer, ..self }
    }

    /// The pair in which the writer's term must accept all that the reader's does.
    pub(super) fn reversed(self, reader: Term, writer: Term) -> Pair {
        Pair { reader: writer, writer: reader, is_negated: !self.is_negated }
    }
}

/// One pair, with the graphs and nodes that it points into.
pub(super) struct Comparison<'a> {
    pub(super) pair: Pair,
    pub(super) read: &'a Terms<'a>,
    pub(super) written: &'a Terms<'a>,
    pub(super) reader: &'a Node,
    pub(super) writer: &'a Node,
}

impl Comparison<'_> {
    pub(super) fn is_strict(&self) -> bool {
        self.read.strictness == Strictness::Strict
    }

    fn conditions(&self, out: &mut Conditions<Pair>) {
        match (self.pair.reader.shape, self.pair.writer.shape) {
            (Shape::Conditional, Shape::Conditional) if self.is_strict() => {
                strict::conditionals(self, out);
            }
            (Shape::Any, _) | (_, Shape::Never) | (Shape::Conditional, Shape::Conditional) => {}
            (Shape::Format, Shape::Format) => strict::formats(self, out),
            (reader, _) if reader.is_product() => self.reader_product(out),
            (_, writer) if writer.is_sum() => self.writer_sum(out),
            (reader, writer) if reader.is_sum() || writer.is_product() => self.alternatives(out),
            (Shape::Typed(reader), Shape::Typed(writer)) if reader.family() == writer.family() => {
                self.typed(reader, writer, out);
            }
            (Shape::Values, Shape::Values) => {
                keywords::compare_values(self.reader, self.writer, out)
            }
            (Shape::Not, Shape::Not) => {
                let reader = self.read.or_any(self.reader.one("not"));
                let pair = self.pair.reversed(reader, self.written.or_any(self.writer.one("not")));
                let problem = "excludes values in the reader that the writer allows";
                // Listed twice, the candidate is not explained, which would confuse the roles.
                out.add(Condition::any_of(vec![pair; 2], "NOT_TYPE_EXTENDED", problem).at("not"));
            }
            // Kafka Connect once changed the JSON type of its decimals.
            _ if self.reader.is_connect_bytes && self.writer.is_connect_bytes => {}
            _ => out.add(Condition::violated("TYPE_CHANGED", self.mismatch())),
        }
    }

    fn typed(&self, reader: Type, writer: Type, out: &mut Conditions<Pair>) {
        match (reader, writer) {
            (Type::Object, _) => content::objects(self, out),
            (Type::Array, _) => content::arrays(self, out),
            (Type::Integer, Type::Number) => {
                out.add(Condition::violated("TYPE_NARROWED", self.mismatch()));
            }
            _ => {}
        }
        keywords::compare(reader, self.reader, self.writer, out);
        if self.is_strict() {
            strict::typed(reader, self, out);
        }
    }

    /// Each of the reader's constraints must follow from the writer.
    fn reader_product(&self, out: &mut Conditions<Pair>) {
        let read = self.read.members(self.pair.reader);
        let written = self.written.members(self.pair.writer);
        let is_product = self.pair.writer.shape.is_product();
        let kind = match is_product {
            true if read.len() > written.len() => "PRODUCT_TYPE_EXTENDED",
            true => "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            false if self.pair.writer.shape.is_sum() => "COMBINED_TYPE_CHANGED",
            false => "TYPE_CHANGED",
        };
        let written = if is_product { written } else { vec![self.pair.writer] };
        for (index, &reader) in read.iter().enumerate() {
            if out.is_exhausted() {
                return;
            }
            out.charge(written.len() / 4);
            let mut pairs =
                self.plausible(nearest(&written, index).map(|of| self.pair.with(reader, of)));
            // A nested product can follow from several of the writer's constraints together.
            if is_product
                && (reader.shape.is_product() || reader.shape.is_sum())
                && pairs.len() != 1
            {
                pairs.push(self.pair.with(reader, self.pair.writer));
            }
            let name = reader.shape.name();
            let problem =
                format!("has a constraint ({name}) in the reader that the writer may violate");
            let condition = Condition::any_of(pairs, kind, problem);
            out.add(match self.pair.reader.shape {
                Shape::AllOf => condition.at(format_args!("allOf/{index}")),
                _ => condition,
            });
        }
    }

    /// The reader must accept each of the writer's alternatives.
    fn writer_sum(&self, out: &mut Conditions<Pair>) {
        let reader = self.pair.reader.shape;
        let writer = self.pair.writer.shape;
        let read = self.read.members(self.pair.reader);
        let written = self.written.members(self.pair.writer);
        // A value that matches two alternatives is valid for anyOf, but not for oneOf.
        if reader == Shape::OneOf && writer != Shape::OneOf && written.len() > 1 {
            return out.add(Condition::violated("COMBINED_TYPE_CHANGED", self.mismatch()));
        }
        let kind = match reader.is_sum() {
            true if read.len() < written.len() => "SUM_TYPE_NARROWED",
            true => "COMBINED_TYPE_SUBSCHEMAS_CHANGED",
            false => "TYPE_CHANGED",
        };
        for (index, &alternative) in written.iter().enumerate() {
            if out.is_exhausted() {
                return;
            }
            out.charge(read.len() / 4);
            let mut pairs =
                self.plausible(nearest(&read, index).map(|of| self.pair.with(of, alternative)));
            // A nested sum can be spread over several of the reader's alternatives.
            if reader.is_sum() && alternative.shape.is_sum() {
                pairs.push(self.pair.with(self.pair.reader, alternative));
            }
            let name = alternative.shape.name();
            let problem =
                format!("is an alternative ({name}) of the writer that the reader cannot read");
            let condition = Condition::any_of(pairs, kind, problem);
            out.add(condition.at(format_args!("{}/{index}", writer.name())));
        }
    }

    /// One of the reader's alternatives, or one of the writer's constraints, is enough.
    fn alternatives(&self, out: &mut Conditions<Pair>) {
        let Pair { reader, writer, .. } = self.pair;
        let read = self.read.members(reader).into_iter().map(|of| self.pair.with(of, writer));
        let written = self.written.members(writer).into_iter().map(|of| self.pair.with(reader, of));
        let pairs = self.plausible(read.chain(written).filter(|&pair| pair != self.pair));
        out.add(Condition::any_of(pairs, "TYPE_CHANGED", self.mismatch()));
    }

    fn mismatch(&self) -> String {
        let reader = self.pair.reader.shape.name();
        let writer = self.pair.writer.shape.name();
        format!("is {reader} in the reader, which cannot read the writer's {writer}")
    }

    /// Omits the pairs that differ at first sight, so that a sole remaining one is explained.
    fn plausible(&self, pairs: impl Iterator<Item = Pair>) -> Vec<Pair> {
        let is_combined = |shape: Shape| shape.is_sum() || shape.is_product();
        let keep = |pair: &Pair| match (pair.reader.shape, pair.writer.shape) {
            (Shape::Any, _) | (_, Shape::Never) => true,
            _ if self.read.graph[pair.reader.node].is_connect_bytes => true,
            (Shape::Typed(reader), Shape::Typed(writer)) => reader.family() == writer.family(),
            (reader, writer) => reader == writer || is_combined(reader) || is_combined(writer),
        };
        pairs.filter(keep).collect()
    }
}

/// The terms by their distance from `index`. Most changes leave a member at or near its position.
fn nearest(terms: &[Term], index: usize) -> impl Iterator<Item = Term> {
    let (before, after) = terms.split_at(index.min(terms.len()));
    let at = move |distance: usize| [after.get(distance), before.iter().nth_back(distance)];
    (0..before.len().max(after.len())).flat_map(at).flatten().copied()
}
