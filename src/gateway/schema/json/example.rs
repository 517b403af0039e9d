//! Makes up a document that shows the structure of a schema. It follows types, enumerations,
//! formats and lower bounds, but need not satisfy the other keywords.

use std::collections::BTreeMap;

use num_bigint::{BigInt, Sign};
use serde_json::Value;

use super::assertions::decimal_of;
use super::graph::{Graph, NEVER, Node, NodeId, Type, digit_weight, weight};
use super::keywords::names;
use crate::document::{Json, Member};
use crate::error::InvalidRecord;
use crate::example::{Example, TEXT};
use crate::logical::{EXAMPLE_UUID, Temporal, Unit};
use crate::scalar::Decimal;

const BOUNDS: [&str; 4] = ["minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum"];

/// The most digits on either side of the decimal point.
const DIGITS_MAX: i64 = 1_000;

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

/// Makes up a number that satisfies the bounds and the `multipleOf` of a schema. All arithmetic is
/// on integers, in a unit that is a tenth of the smallest digit of those keywords.
///
/// The valid integer that is nearest to zero, or else the valid multiple that is. If there is
/// neither, the middle of the bounds.
fn number(node: &Node, example: &mut Example<NodeId>) -> Result<String, InvalidRecord> {
    let bounds = BOUNDS.map(|keyword| Decimal::parse(node.literal(keyword)?.as_number_or_str()?));
    let divisor = node.assertions.get("multipleOf").and_then(decimal_of);
    let numbers = || bounds.iter().chain([&divisor]).flatten();
    let scale = 1 + numbers().map(|number| -number.exponent).fold(0, i64::max);
    let whole_digits = |number: &Decimal| number.digits.len() as i64 + number.exponent;
    let size = numbers().map(whole_digits).fold(0, i64::max);
    if scale.max(size) > DIGITS_MAX {
        return Err(InvalidRecord::new("a bound has too many digits for an example"));
    }
    example.add_bytes((scale + size) as usize)?;

    let in_units = |number: Option<Decimal>| number.map(|number| units(&number, scale));
    let [minimum, above, maximum, below] = bounds.map(in_units);
    let lowest = minimum.into_iter().chain(above.map(|bound| bound + 1)).max();
    let highest = maximum.into_iter().chain(below.map(|bound| bound - 1)).min();
    let one = BigInt::from(10).pow(scale as u32);
    let divisor = in_units(divisor).unwrap_or_else(|| one.clone());
    let steps = [least_common_multiple(&one, &divisor), divisor];
    let found = steps.iter().find_map(|step| nearest_to_zero(step, &lowest, &highest));
    let middle = || (lowest.unwrap_or_default() + highest.unwrap_or_default()) / 2;
    Ok(print(&found.unwrap_or_else(middle), scale as usize))
}

fn units(number: &Decimal, scale: i64) -> BigInt {
    let digits: BigInt = number.digits.parse().unwrap_or_default();
    let magnitude = digits * BigInt::from(10).pow((number.exponent + scale) as u32);
    if number.is_negative { -magnitude } else { magnitude }
}

/// Both are positive.
fn least_common_multiple(first: &BigInt, second: &BigInt) -> BigInt {
    let mut divisor = first.clone();
    let mut remainder = second.clone();
    while remainder.sign() != Sign::NoSign {
        divisor %= &remainder;
        std::mem::swap(&mut divisor, &mut remainder);
    }
    first / divisor * second
}

/// A multiple of `step` within the inclusive bounds.
fn nearest_to_zero(
    step: &BigInt,
    lowest: &Option<BigInt>,
    highest: &Option<BigInt>,
) -> Option<BigInt> {
    // Division rounds towards zero.
    let nearest = match (lowest, highest) {
        (Some(lowest), _) if lowest.sign() == Sign::Plus => (lowest + step - 1) / step * step,
        (_, Some(highest)) if highest.sign() == Sign::Minus => (highest - step + 1) / step * step,
        _ => BigInt::ZERO,
    };
    let is_within = lowest.as_ref().is_none_or(|lowest| *lowest <= nearest)
        && highest.as_ref().is_none_or(|highest| nearest <= *highest);
    is_within.then_some(nearest)
}

fn print(units: &BigInt, scale: usize) -> String {
    let sign = if units.sign() == Sign::Minus { "-" } else { "" };
    let digits = format!("{:0>width$}", units.magnitude().to_string(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    match fraction.trim_end_matches('0') {
        "" => format!("{sign}{whole}"),
        fraction => format!("{sign}{whole}.{fraction}"),
    }
}
