//! Makes up a document that shows the structure of a schema. It follows types, enumerations,
//! formats and lower bounds, but need not satisfy the other keywords.

use serde_json::{Map, Value, json};

use super::super::error::InvalidRecord;
use super::super::example::{Example, TEXT};
use super::super::logical::{EXAMPLE_UUID, Temporal, Unit};
use super::graph::{Graph, NEVER, Node, NodeId, Type, weight};
use super::keywords::names;

pub(super) fn example(graph: &Graph, example: Example<NodeId>) -> Result<String, InvalidRecord> {
    Ok(Writer { graph, example }.value(graph.root)?.to_string())
}

struct Writer<'a> {
    graph: &'a Graph,
    example: Example<NodeId>,
}

impl Writer<'_> {
    fn value(&mut self, id: NodeId) -> Result<Value, InvalidRecord> {
        let node = &self.graph[id];
        self.example.enter(id)?;
        let mut value = self.own(node)?;
        let choices = [node.list("oneOf"), node.list("anyOf")].map(|ids| self.choose(ids));
        let parts = node.list("allOf").iter().copied().chain(node.one("$ref"));
        for part in parts.chain(choices.into_iter().flatten()) {
            match (&mut value, self.value(part)?) {
                (Value::Object(members), Value::Object(more)) => members.extend(more),
                (Value::Null, other) => value = other,
                _ => {}
            }
        }
        self.example.leave();
        Ok(value)
    }

    /// Prefers an alternative that shows more than null.
    fn choose(&self, alternatives: &[NodeId]) -> Option<NodeId> {
        let rank = |id: &NodeId| match (self.graph[*id].types == [Type::Null], self.may_expand(*id))
        {
            (false, true) => 0,
            (true, _) => 1,
            (false, false) => 2,
        };
        alternatives.iter().copied().min_by_key(rank)
    }

    fn may_expand(&self, id: NodeId) -> bool {
        let target = self.graph[id].one("$ref").unwrap_or(id);
        target != NEVER && self.example.may_expand(&id) && self.example.may_expand(&target)
    }

    /// The value that the node's own keywords describe; null if they describe none.
    fn own(&mut self, node: &Node) -> Result<Value, InvalidRecord> {
        let listed = node.assertions.get("enum").and_then(|values| values.get(0));
        if let Some(value) = node.assertions.get("const").or(listed) {
            self.example.add_bytes(16 * weight(value))?;
            return Ok(value.clone());
        }
        let implied = (!node.named("properties").is_empty()).then_some(Type::Object);
        Ok(match node.types.iter().copied().find(|of| *of != Type::Null).or(implied) {
            None | Some(Type::Null) => Value::Null,
            Some(Type::Boolean) => false.into(),
            Some(Type::Integer | Type::Number) => number(node),
            Some(Type::String) => self.string(node)?.into(),
            Some(Type::Array) => self.items(node)?.into(),
            Some(Type::Object) => self.members(node)?.into(),
        })
    }

    fn string(&mut self, node: &Node) -> Result<String, InvalidRecord> {
        let now = |temporal: Temporal| temporal.show(temporal.at(self.example.now));
        Ok(match node.assertions.get("format").and_then(Value::as_str) {
            Some("date-time") => now(Temporal::Instant(Unit::Milli)),
            Some("date") => now(Temporal::Date),
            Some("time") => now(Temporal::Time(Unit::Milli)) + "Z",
            Some("uuid") => EXAMPLE_UUID.to_owned(),
            Some("email") => "name@example.com".to_owned(),
            Some("uri") => "https://example.com/".to_owned(),
            _ => {
                let len = TEXT.len().max(count(node, "minLength").unwrap_or(0));
                let len = len.min(count(node, "maxLength").unwrap_or(len));
                self.example.add_bytes(len)?;
                TEXT.chars().cycle().take(len).collect()
            }
        })
    }

    fn items(&mut self, node: &Node) -> Result<Vec<Value>, InvalidRecord> {
        let prefix = node.list("prefixItems");
        let rest = node.one("items");
        let shown = usize::from(rest.is_some_and(|id| self.may_expand(id)));
        let len = count(node, "minItems").unwrap_or(0).max(prefix.len()).max(shown);
        let ids = prefix.iter().copied().chain(rest.into_iter().cycle());
        ids.take(len).map(|id| self.value(id)).collect()
    }

    fn members(&mut self, node: &Node) -> Result<Map<String, Value>, InvalidRecord> {
        self.example.add_bytes(node.weight)?;
        let required = names(node.assertions.get("required"));
        let mut members = Map::new();
        for (name, id) in node.named("properties") {
            self.example.add_bytes(name.len())?;
            if required.contains(name.as_str()) || self.may_expand(*id) {
                members.insert(name.clone(), self.value(*id)?);
            }
        }
        Ok(members)
    }
}

/// The multiple of `multipleOf`, or else the integer, that is nearest to zero within the bounds. If
/// there is none, the middle of the bounds.
fn number(node: &Node) -> Value {
    let bound = |keyword| node.assertions.get(keyword).and_then(Value::as_f64);
    let step = bound("multipleOf").filter(|step| step.fract() == 0.0).unwrap_or(1.0);
    let lowest = bound("minimum").map(|bound| (bound / step).ceil());
    let lowest = lowest.or(bound("exclusiveMinimum").map(|bound| (bound / step).floor() + 1.0));
    let highest = bound("maximum").map(|bound| (bound / step).floor());
    let highest = highest.or(bound("exclusiveMaximum").map(|bound| (bound / step).ceil() - 1.0));
    if lowest.zip(highest).is_some_and(|(lowest, highest)| lowest > highest) {
        let bounds = ["minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum"].map(bound);
        return json!(
            bounds.iter().flatten().sum::<f64>() / bounds.iter().flatten().count() as f64
        );
    }
    json!((lowest.unwrap_or(0.0).max(0.0).min(highest.unwrap_or(f64::MAX)) * step) as i64)
}

fn count(node: &Node, keyword: &str) -> Option<usize> {
    node.assertions.get(keyword)?.as_u64()?.try_into().ok()
}
