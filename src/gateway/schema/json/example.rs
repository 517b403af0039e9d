//! Makes up a document that shows the structure of a schema. It follows types, enumerations,
//! formats and lower bounds, but need not satisfy the other keywords.

use std::collections::BTreeMap;

use serde_json::Value;

use super::super::document::{Json, Member};
use super::super::error::InvalidRecord;
use super::super::example::{Example, TEXT};
use super::super::logical::{EXAMPLE_UUID, Temporal, Unit};
use super::graph::{Graph, NEVER, Node, NodeId, Type, weight};
use super::keywords::names;
use super::literals::digit_weight;
use super::number_example::number;

pub(super) fn example(graph: &Graph, example: Example<NodeId>) -> Result<String, InvalidRecord> {
    Ok(Writer { graph, example }.value(graph.root)?.to_string())
}

struct Writer<'a> {
    graph: &'a Graph,
    example: Example<NodeId>,
}

impl Writer<'_> {
    fn value(&mut self, id: NodeId) -> Result<Json<'static>, InvalidRecord> {
        let node = &self.graph[id];
        self.example.enter(id)?;
        let mut value = self.own(node)?;
        let choices = [node.list("oneOf"), node.list("anyOf")].map(|ids| self.choose(ids));
        let parts = node.list("allOf").iter().copied().chain(node.one("$ref"));
        for part in parts.chain(choices.into_iter().flatten()) {
            match (&mut value, self.value(part)?) {
                (Json::Object(members), Json::Object(more)) => {
                    let merged = BTreeMap::from_iter(members.drain(..).chain(more));
                    members.extend(merged);
                }
                (Json::Null, other) => value = other,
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
    fn own(&mut self, node: &Node) -> Result<Json<'static>, InvalidRecord> {
        let first = node.assertions.get("enum").and_then(|values| values.get(0));
        let first_literal = node.literal("enum").and_then(|values| values.as_array()?.first());
        let fixed = node.assertions.get("const").or(first);
        if let Some((value, literal)) = fixed.zip(node.literal("const").or(first_literal)) {
            self.example.add_bytes(16 * (weight(value) + digit_weight(literal)))?;
            return Ok(literal.clone());
        }
        let implied = (!node.named("properties").is_empty()).then_some(Type::Object);
        Ok(match node.types.iter().copied().find(|of| *of != Type::Null).or(implied) {
            None | Some(Type::Null) => Json::Null,
            Some(Type::Boolean) => Json::Bool(false),
            Some(Type::Integer | Type::Number) => {
                Json::Number(number(node, &mut self.example)?.into())
            }
            Some(Type::String) => Json::String(self.string(node)?.into()),
            Some(Type::Array) => Json::Array(self.items(node)?),
            Some(Type::Object) => Json::Object(self.members(node)?),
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

    fn items(&mut self, node: &Node) -> Result<Vec<Json<'static>>, InvalidRecord> {
        let prefix = node.list("prefixItems");
        let rest = node.one("items");
        let shown = usize::from(rest.is_some_and(|id| self.may_expand(id)));
        let len = count(node, "minItems").unwrap_or(0).max(prefix.len()).max(shown);
        let ids = prefix.iter().copied().chain(rest.into_iter().cycle());
        ids.take(len).map(|id| self.value(id)).collect()
    }

    fn members(&mut self, node: &Node) -> Result<Vec<Member<'static>>, InvalidRecord> {
        self.example.add_bytes(node.weight)?;
        let required = names(node.assertions.get("required"));
        let mut members = Vec::new();
        for (name, id) in node.named("properties") {
            self.example.add_bytes(name.len())?;
            if required.contains(name.as_str()) || self.may_expand(*id) {
                members.push((name.clone().into(), self.value(*id)?));
            }
        }
        Ok(members)
    }
}

fn count(node: &Node, keyword: &str) -> Option<usize> {
    node.assertions.get(keyword)?.as_u64()?.try_into().ok()
}
