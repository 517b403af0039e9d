//! Checks a value against the keywords that have no subschemas. `parse` has checked their form, and
//! boon checks `format`.

use std::cmp::Ordering;
use std::collections::HashMap;
use std::sync::LazyLock;

use boon::{Compiler, Draft, SchemaIndex, Schemas};
use serde_json::{Value, json};

use super::graph::{Node, Type, compare_literals};
use super::validator::{Outcome, Work, mismatch};
use crate::document::{Json, Member, with_plain_numbers};
use crate::error::InvalidRecord;
use crate::scalar::Decimal;

/// The formats that Confluent validates, except `regex`, which takes quadratic time in boon.
pub(super) const FORMATS: [&str; 12] = [
    "date-time",
    "date",
    "time",
    "email",
    "hostname",
    "ipv4",
    "ipv6",
    "uri",
    "uri-reference",
    "uri-template",
    "json-pointer",
    "relative-json-pointer",
];

pub(super) fn check<'a>(node: &'a Node, value: &'a Json<'a>, work: &mut Work) -> Outcome<'a> {
    if let Json::Number(digits) = value {
        // Each keyword may convert the number.
        work.charge(digits.len() / 16 * (1 + node.assertions.len()))?;
    }
    if !node.types.is_empty() && !node.types.iter().any(|of| has_type(value, *of)) {
        return mismatch(move || {
            let names: Vec<_> = node.types.iter().map(|of| of.name()).collect();
            format!("want {}, but got {}", names.join(" or "), type_of(value).name())
        });
    }
    work.charge(node.weight)?;
    for (keyword, literal) in &node.literals {
        match (*keyword, value) {
            ("const", _) if !equals(value, literal, work)? => {
                return mismatch(move || format!("value must be {literal}"));
            }
            ("enum", _) => check_enum(literal, value, work)?,
            (_, Json::Number(digits)) => check_bound(keyword, literal, digits)?,
            _ => {}
        }
    }
    for (keyword, argument) in &node.assertions {
        match (keyword.as_str(), value) {
            ("multipleOf", Json::Number(digits)) => check_multiple(argument, digits)?,
            (_, Json::String(text)) => check_string(node, keyword, argument, text, work)?,
            (_, Json::Array(items)) => check_array(keyword, argument, items, work)?,
            (_, Json::Object(members)) => check_object(keyword, argument, members)?,
            _ => {}
        }
    }
    Ok(())
}

/// `count` items match the subschema of `contains`.
pub(super) fn check_contained(node: &Node, count: usize) -> Outcome<'_> {
    if count == 0 && !node.assertions.contains_key("minContains") {
        return mismatch(|| "no items match contains schema".to_owned());
    }
    let mut bounds = node.assertions.iter().filter(|(keyword, _)| keyword.ends_with("Contains"));
    bounds.try_for_each(|(keyword, bound)| {
        check_size("the number of items that match contains", keyword, bound, count)
    })
}

/// Decides `multipleOf` in decimal arithmetic, in which 1.15 is a multiple of 0.05.
pub(super) fn is_multiple(number: &Decimal, divisor: &Decimal) -> bool {
    let Ok(modulus @ 1..) = divisor.digits.parse::<u64>().map(u128::from) else { return false };
    // The digits have no trailing zero, so a larger power of ten does not divide them.
    let Ok(shift) = usize::try_from(number.exponent - divisor.exponent) else {
        return number.digits.is_empty();
    };
    // More zeros add no factor 2 or 5 that the modulus has.
    let zeros = std::iter::repeat_n(b'0', shift.min(64));
    let digits = number.digits.bytes().chain(zeros).map(|digit| u128::from(digit - b'0'));
    digits.fold(0, |remainder, digit| (10 * remainder + digit) % modulus) == 0
}

/// A number of a schema. A float is taken to have the 15 digits that it is sure to keep.
pub(super) fn decimal_of(number: &Value) -> Option<Decimal> {
    let text =
        if number.is_f64() { format!("{:.14e}", number.as_f64()?) } else { number.to_string() };
    Decimal::parse(&text)
}

fn check_enum<'a>(allowed: &'a Json<'a>, value: &Json<'_>, work: &mut Work) -> Outcome<'a> {
    for candidate in allowed.as_array().into_iter().flatten() {
        if equals(value, candidate, work)? {
            return Ok(());
        }
    }
    mismatch(move || format!("value must be one of {allowed}"))
}

fn check_bound<'a>(keyword: &str, bound: &'a Json<'a>, digits: &'a str) -> Outcome<'a> {
    let (holds, relation): (fn(Ordering) -> bool, _) = match keyword {
        "minimum" => (Ordering::is_ge, ">="),
        "maximum" => (Ordering::is_le, "<="),
        "exclusiveMinimum" => (Ordering::is_gt, ">"),
        "exclusiveMaximum" => (Ordering::is_lt, "<"),
        _ => return Ok(()),
    };
    if bound.as_number_or_str().and_then(|bound| compare_literals(digits, bound)).is_some_and(holds)
    {
        return Ok(());
    }
    mismatch(move || format!("must be {relation}{bound}, but got {digits}"))
}

fn check_multiple<'a>(divisor: &'a Value, digits: &'a str) -> Outcome<'a> {
    // The parser of schemas may miss a float's last digit, so both readings count.
    let divisors = [Decimal::parse(&divisor.to_string()), decimal_of(divisor)];
    let divides = |number| divisors.iter().flatten().any(|of| is_multiple(&number, of));
    if Decimal::parse(digits).is_some_and(divides) {
        return Ok(());
    }
    mismatch(move || format!("{digits} is not multipleOf {divisor}"))
}

fn check_string<'a>(
    node: &Node,
    keyword: &str,
    argument: &'a Value,
    text: &'a str,
    work: &mut Work,
) -> Outcome<'a> {
    match (keyword, &node.pattern) {
        ("minLength" | "maxLength", _) => {
            work.charge(text.len() / 128)?;
            check_size("length", keyword, argument, text.chars().count())
        }
        ("pattern", Some(pattern)) if !work.matches(node, pattern, text)? => {
            mismatch(move || format!("{text:?} does not match pattern {argument}"))
        }
        ("format", _) => {
            work.charge(text.len())?;
            let problem = format_problem(argument.as_str().unwrap_or_default(), text);
            problem.map_or(Ok(()), |problem| mismatch(|| problem))
        }
        _ => Ok(()),
    }
}

fn check_array<'a>(
    keyword: &str,
    argument: &'a Value,
    items: &[Json<'_>],
    work: &mut Work,
) -> Outcome<'a> {
    match keyword {
        "minItems" | "maxItems" => {
            check_size("the number of items", keyword, argument, items.len())
        }
        "uniqueItems" if argument == true => {
            let mut seen = HashMap::new();
            for (index, item) in items.iter().enumerate() {
                let plain = with_plain_numbers(&item.to_string());
                work.charge(8 + plain.len())?;
                if let Some(first) = seen.insert(plain, index) {
                    return mismatch(move || format!("items at {first} and {index} are equal"));
                }
            }
            Ok(())
        }
        _ => Ok(()),
    }
}

fn check_object<'a>(keyword: &str, argument: &'a Value, members: &'a [Member<'a>]) -> Outcome<'a> {
    let require = |names: &'a Value| {
        let names = names.as_array().into_iter().flatten().filter_map(Value::as_str);
        let mut missing = names.filter(move |name| find(members, name).is_none()).peekable();
        if missing.peek().is_none() {
            return Ok(());
        }
        mismatch(move || format!("missing properties '{}'", Vec::from_iter(missing).join("', '")))
    };
    match keyword {
        "minProperties" | "maxProperties" => {
            check_size("the number of properties", keyword, argument, members.len())
        }
        "required" => require(argument),
        "dependentRequired" => {
            let dependencies = argument.as_object().into_iter().flatten();
            let mut present = dependencies.filter(|(name, _)| find(members, name).is_some());
            present.try_for_each(|(_, names)| require(names))
        }
        _ => Ok(()),
    }
}

fn check_size<'a>(what: &'static str, keyword: &str, bound: &'a Value, size: usize) -> Outcome<'a> {
    // A bound may be written as 2.0.
    let limit = bound.as_f64().unwrap_or_default();
    let relation = match keyword.starts_with("min") {
        true if (size as f64) < limit => ">=",
        false if size as f64 > limit => "<=",
        _ => return Ok(()),
    };
    mismatch(move || format!("{what} must be {relation}{bound}, but got {size}"))
}

/// The weight of the node covers all but the digits of the numbers inside `value`.
fn equals(value: &Json<'_>, wanted: &Json<'_>, work: &mut Work) -> Result<bool, InvalidRecord> {
    Ok(match (value, wanted) {
        (Json::Null, Json::Null) => true,
        (Json::Bool(value), Json::Bool(wanted)) => value == wanted,
        (Json::String(text), Json::String(wanted)) => text == wanted,
        (Json::Number(digits), Json::Number(wanted)) => {
            work.charge(digits.len() / 16)?;
            compare_literals(digits, wanted) == Some(Ordering::Equal)
        }
        (Json::Array(items), Json::Array(wanted)) if items.len() == wanted.len() => {
            let mut pairs = items.iter().zip(wanted);
            pairs.try_fold(true, |are_equal, (item, wanted)| {
                Ok::<_, InvalidRecord>(are_equal && equals(item, wanted, work)?)
            })?
        }
        (Json::Object(members), Json::Object(wanted)) if members.len() == wanted.len() => {
            wanted.iter().try_fold(true, |are_equal, (key, wanted)| match find(members, key) {
                Some(value) if are_equal => equals(value, wanted, work),
                _ => Ok(false),
            })?
        }
        _ => false,
    })
}

fn find<'m, 'a>(members: &'m [Member<'a>], key: &str) -> Option<&'m Json<'a>> {
    let index = members.binary_search_by(|(name, _)| (**name).cmp(key)).ok()?;
    Some(&members[index].1)
}

fn has_type(value: &Json<'_>, wanted: Type) -> bool {
    match (value, wanted) {
        (Json::Number(digits), Type::Integer) => {
            !digits.contains(['.', 'e', 'E'])
                || Decimal::parse(digits).is_some_and(|number| number.exponent >= 0)
        }
        _ => type_of(value) == wanted,
    }
}

fn type_of(value: &Json<'_>) -> Type {
    match value {
        Json::Null => Type::Null,
        Json::Bool(_) => Type::Boolean,
        Json::Number(_) => Type::Number,
        Json::String(_) => Type::String,
        Json::Array(_) => Type::Array,
        Json::Object(_) => Type::Object,
    }
}

/// boon has no other way to a format than a schema.
static FORMAT_SCHEMAS: LazyLock<(Schemas, [SchemaIndex; FORMATS.len()])> = LazyLock::new(|| {
    let mut compiler = Compiler::new();
    compiler.set_default_draft(Draft::V2020_12);
    compiler.enable_format_assertions();
    let mut schemas = Schemas::new();
    let indexes = FORMATS.map(|name| {
        let url = format!("urn:{name}");
        let added = compiler.add_resource(&url, json!({ "format": name }));
        added.expect("the URL is valid");
        compiler.compile(&url, &mut schemas).expect("the schema is valid")
    });
    (schemas, indexes)
});

/// Why `text` does not have the format `name`.
fn format_problem(name: &str, text: &str) -> Option<String> {
    let (schemas, indexes) = &*FORMAT_SCHEMAS;
    let index = indexes[FORMATS.iter().position(|format| *format == name)?];
    let value = Value::from(text);
    let error = schemas.validate(&value, index).err()?;
    Some(error.causes.first().unwrap_or(&error).kind.to_string())
}
