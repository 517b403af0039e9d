//! Validates records with boon, against a flat draft 2020-12 document generated from the graph.

use std::collections::BTreeSet;
use std::error::Error;

use boon::{
    CompileError, Compiler, Draft, Format, SchemaIndex, Schemas, SchemeUrlLoader, ValidationError,
};
use serde_json::{Map, Value, json};

use super::super::error::{InvalidRecord, InvalidSchema};
use super::graph::{ANY, Graph, NEVER, Node, NodeId, Subschemas};

const DOCUMENT: &str = "urn:schema";

/// boon tests `multipleOf` by dividing floats, by which 19.99 is no multiple of 0.01. The powers of
/// ten are therefore formats that count digits.
const DECIMAL_PLACES: [(f64, Format); 6] = [
    (1e-1, Format { name: "multiple of 0.1", func: has_places::<1> }),
    (1e-2, Format { name: "multiple of 0.01", func: has_places::<2> }),
    (1e-3, Format { name: "multiple of 0.001", func: has_places::<3> }),
    (1e-4, Format { name: "multiple of 0.0001", func: has_places::<4> }),
    (1e-5, Format { name: "multiple of 0.00001", func: has_places::<5> }),
    (1e-6, Format { name: "multiple of 0.000001", func: has_places::<6> }),
];

pub(super) struct Validator {
    schemas: Schemas,
    root: SchemaIndex,
}

impl Validator {
    pub(super) fn compile(graph: &Graph) -> Result<Validator, InvalidSchema> {
        let mut compiler = Compiler::new();
        // The default loader reads files. This one has no scheme, so it loads nothing.
        compiler.use_loader(Box::new(SchemeUrlLoader::new()));
        compiler.set_default_draft(Draft::V2020_12);
        compiler.enable_format_assertions();
        DECIMAL_PLACES.into_iter().for_each(|(_, format)| compiler.register_format(format));
        let mut schemas = Schemas::new();
        let invalid = |error: CompileError| invalid_keyword(graph, &error);
        compiler.add_resource(DOCUMENT, Document::generate(graph)).map_err(invalid)?;
        let root = compiler.compile(DOCUMENT, &mut schemas).map_err(invalid)?;
        Ok(Validator { schemas, root })
    }

    pub(super) fn validate(&self, record: &Value) -> Result<(), InvalidRecord> {
        self.schemas.validate(record, self.root).map_err(|error| {
            let cause = deepest_cause(&error);
            let location = cause.instance_location.to_string();
            let error = InvalidRecord::new(&cause.kind);
            location.strip_prefix('/').into_iter().fold(error, InvalidRecord::within)
        })
    }
}

/// Of several alternatives, the one that matched furthest is probably the intended one.
fn deepest_cause<'e, 's, 'v>(error: &'e ValidationError<'s, 'v>) -> &'e ValidationError<'s, 'v> {
    let causes = error.causes.iter().rev().map(deepest_cause);
    causes.max_by_key(|cause| cause.instance_location.tokens.len()).unwrap_or(error)
}

/// Translates a location in the generated document, `/$defs/7/minimum`, back to the user's.
fn invalid_keyword(graph: &Graph, error: &CompileError) -> InvalidSchema {
    let CompileError::ValidationError { src, .. } = error else { return InvalidSchema::new(error) };
    let cause = deepest_cause(src);
    let location = cause.instance_location.to_string();
    let original = location.strip_prefix("/$defs/").and_then(|rest| {
        let (id, keyword) = rest.split_once('/')?;
        Some(format!("{}/{keyword}", graph.nodes.get(id.parse::<NodeId>().ok()?)?.location))
    });
    InvalidSchema::new(&cause.kind).within("keyword", &original.unwrap_or(location))
}

/// Each subschema is a definition named by its id, or is inlined if it is a leaf.
struct Document<'a> {
    graph: &'a Graph,
}

impl Document<'_> {
    fn generate(graph: &Graph) -> Value {
        let inner = (0..graph.nodes.len()).filter(|&id| !graph[id].is_leaf());
        let targets = graph.nodes.iter().filter_map(|node| node.one("$ref"));
        let defined: BTreeSet<NodeId> = inner.chain(targets).chain([graph.root]).collect();
        let definition = |id: NodeId| (id.to_string(), Document { graph }.body(id));
        let definitions: Value = defined.into_iter().map(definition).collect();
        json!({ "$ref": pointer(graph.root), "$defs": definitions })
    }

    fn subschema(&self, id: NodeId) -> Value {
        if self.graph[id].is_leaf() { self.body(id) } else { json!({ "$ref": pointer(id) }) }
    }

    fn body(&self, id: NodeId) -> Value {
        if id == ANY || id == NEVER {
            return Value::Bool(id == ANY);
        }
        let node = &self.graph[id];
        let mut keywords = assertions(node);
        for (keyword, subschemas) in &node.applicators {
            let value = match subschemas {
                Subschemas::One(id) if *keyword == "$ref" => pointer(*id),
                Subschemas::One(id) => self.subschema(*id),
                Subschemas::List(ids) => ids.iter().map(|id| self.subschema(*id)).collect(),
                Subschemas::Named(ids) => {
                    ids.iter().map(|(key, id)| (key, self.subschema(*id))).collect()
                }
            };
            keywords.insert((*keyword).to_owned(), value);
        }
        let mut patterns = Map::new();
        for (pattern, id) in &node.pattern_properties {
            let Some(regex) = &pattern.regex else { continue };
            let mut key = regex.to_string();
            // `\d` and `[0-9]` have the same translation.
            while patterns.contains_key(&key) {
                key.push_str("()");
            }
            patterns.insert(key, self.subschema(*id));
        }
        if !patterns.is_empty() {
            keywords.insert("patternProperties".into(), patterns.into());
        }
        keywords.into()
    }
}

fn assertions(node: &Node) -> Map<String, Value> {
    let mut keywords = node.assertions.clone();
    if !node.types.is_empty() {
        keywords.insert("type".into(), node.types.iter().map(|of| of.name()).collect());
    }
    match node.pattern.as_ref().map(|pattern| &pattern.regex) {
        Some(Some(regex)) => _ = keywords.insert("pattern".into(), regex.as_str().into()),
        // `cost` refuses the records that such a pattern applies to.
        Some(None) => _ = keywords.remove("pattern"),
        None => {}
    }
    let divisor = keywords.get("multipleOf").and_then(Value::as_f64);
    if let Some((_, format)) = DECIMAL_PLACES.iter().find(|(of, _)| divisor == Some(*of))
        && !keywords.contains_key("format")
    {
        keywords.remove("multipleOf");
        keywords.insert("format".into(), format.name.into());
    }
    keywords
}

fn pointer(id: NodeId) -> Value {
    format!("#/$defs/{id}").into()
}

fn has_places<const N: usize>(value: &Value) -> Result<(), Box<dyn Error>> {
    let digits = value.as_f64().unwrap_or_default().to_string();
    match digits.split_once('.') {
        Some((_, fraction)) if fraction.len() > N => Err("too many decimal places".into()),
        _ => Ok(()),
    }
}
