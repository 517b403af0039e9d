//! JSON Schema, drafts 4 to 2020-12. Without `$schema`, a schema is draft 7, as in Confluent.
//!
//! `parse` resolves every `$ref` among the schema and its references, and builds one graph in the
//! terms of draft 2020-12. Compatibility is decided on that graph, and `validator` applies it to
//! records, so no URI of the user's is ever fetched.

mod assertions;
mod backtrack;
mod compatibility;
mod content;
mod example;
mod graph;
mod keywords;
mod parse;
mod pattern;
mod resolve;
mod shape;
mod strict;
mod validator;

use std::collections::HashSet;

pub(super) use self::compatibility::compare;
use self::graph::{Digits, Graph};
use super::document::{self, Json};
use super::error::{InvalidRecord, InvalidSchema};
use super::example::Example;
use super::limits::TreeSize;
use super::{Reference, Texts};

pub(super) struct Model {
    graph: Graph,
    pub(super) title: Option<String>,
}

pub(super) fn parse(text: &str, references: &[Reference]) -> Result<(Model, Texts), InvalidSchema> {
    let mut size = TreeSize::default();
    let mut json = Json::parse(text, &mut size)?;
    let canonical = json.to_string();
    json.sort_members();
    let texts = Texts { canonical, normalized: json.to_string() };

    let root = serde_json::from_str(text).map_err(document::InvalidJson::from)?;
    let mut digits = Digits::default();
    digits.add(&root, &json);
    let mut documents = Vec::new();
    for Reference { name, text } in references {
        let trees = Json::parse(text, &mut size)
            .and_then(|written| Ok((serde_json::from_str(text)?, written)));
        let (value, written) =
            trees.map_err(|error| InvalidSchema::from(error).within("reference", name))?;
        // What is inside a document stays where it is when the document moves.
        digits.add(&value, &written);
        documents.push((name.as_str(), value));
    }
    let graph = parse::graph(&root, &documents, &digits)?;
    let title = json.get("title").and_then(Json::as_str).map(str::to_owned);
    Ok((Model { graph, title }, texts))
}

impl Model {
    /// The payload is the text itself, so no number is rounded and no member is moved.
    pub(super) fn encode(&self, json: &str) -> Result<Vec<u8>, InvalidRecord> {
        let mut record = Json::parse(json, &mut TreeSize::default())?;
        record.sort_members();
        validator::validate(&self.graph, &record)?;
        Ok(json.trim().into())
    }

    pub(super) fn example(&self, now_ms: i64) -> Result<String, InvalidRecord> {
        example::example(&self.graph, Example::new(now_ms))
    }

    pub(super) fn top_level_fields(&self) -> HashSet<String> {
        self.graph[self.graph.root].named("properties").keys().cloned().collect()
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let nodes = self.graph.nodes.iter().map(|node| 1024 + 256 * node.weight);
        nodes.sum::<usize>() + 2 * self.graph.pattern_bytes
    }
}

/// A stored record is not validated, as in Confluent's deserializer.
pub(super) fn decode(payload: &[u8]) -> Result<String, InvalidRecord> {
    let json = str::from_utf8(payload).map_err(InvalidRecord::new)?;
    document::check(json, &mut TreeSize::default())?;
    Ok(json.trim().to_owned())
}
