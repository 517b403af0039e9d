//! Options as they were written, and their layout in printed text.

use std::collections::BTreeMap;
use std::iter::Peekable;

use prost_reflect::prost_types::UninterpretedOption;
use prost_reflect::prost_types::uninterpreted_option::NamePart;

use super::super::error::InvalidSchema;
use super::tokens::{Tokens, is_word, quote, unescape};

/// Of an option's name and of its value. prost-reflect recurses over both without a limit.
const NESTING_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Form {
    Canonical,
    /// Options and their fields are merged and sorted by name.
    Normalized,
}

/// The field that stands for an option whose value is a list.
const LIST: &str = "__list";

/// Confluent accepts `name = [a, b]`, and protox does not. This puts each such list into a message.
pub(super) fn wrap_lists(text: &str) -> String {
    let mut wrapped = String::new();
    let mut copied = 0;
    let mut tokens = Tokens(text);
    let mut previous = "";
    let mut open = 0;
    while let Some(token) = tokens.next() {
        let end = text.len() - tokens.0.len();
        match (token, open) {
            ("[", 0) if previous == "=" => {
                wrapped.extend([&text[copied..end - 1], "{", LIST, ":["]);
                copied = end;
                open = 1;
            }
            ("]", 1) => {
                wrapped.extend([&text[copied..end], "}"]);
                copied = end;
                open = 0;
            }
            ("[", 1..) => open += 1,
            ("]", 2..) => open -= 1,
            _ => {}
        }
        previous = token;
    }
    wrapped + &text[copied..]
}

pub(super) fn check(option: &UninterpretedOption) -> Result<(), InvalidSchema> {
    if option.name.len() <= NESTING_MAX && value(option).is_some() {
        return Ok(());
    }
    let cause = format_args!("malformed, or nesting exceeds the limit of {NESTING_MAX} levels");
    Err(InvalidSchema::new(cause).within("option", &name(&option.name)))
}

/// The value of the standard boolean option `wanted`.
pub(super) fn flag<'a>(
    options: impl IntoIterator<Item = &'a UninterpretedOption>,
    wanted: &str,
) -> Option<bool> {
    let option = options.into_iter().find(|option| name(&option.name) == wanted)?;
    option.identifier_value().parse().ok()
}

pub(super) fn take_flag(options: &mut Vec<UninterpretedOption>, wanted: &str) -> Option<bool> {
    let value = flag(&*options, wanted);
    options.retain(|option| name(&option.name) != wanted);
    value
}

/// Gives a message value its normalized layout. Returns whether the option has one.
pub(super) fn normalize_value(option: &mut UninterpretedOption) -> bool {
    let Some(message @ Value::Message(_)) = value(option) else { return false };
    let text = message.normalize().print();
    option.aggregate_value = Some(text[1..text.len() - 1].to_owned());
    true
}

/// True if Confluent's registry drops the option from a descriptor, because it has not compiled it.
pub(super) fn is_custom(option: &UninterpretedOption) -> bool {
    let is_confluents = |name: &str| name.trim_start_matches('.').starts_with("confluent.");
    option.name.first().is_some_and(|part| part.is_extension && !is_confluents(&part.name_part))
}

/// One `name = value` for each option.
pub(super) fn print(options: &[UninterpretedOption], form: Form) -> Vec<String> {
    let entries = options.iter().map(|option| {
        // The text is parsed afterwards if it comes from a descriptor, and `check` then refuses it.
        let raw = || Value::Scalar(format!("{{{}}}", option.aggregate_value()));
        let value = value(option).unwrap_or_else(raw);
        match (form, option.name.split_first()) {
            (Form::Normalized, Some((first, path))) => {
                (name(std::slice::from_ref(first)), path.iter().rfold(value, nest))
            }
            _ => (name(&option.name), value),
        }
    });
    let entries =
        if form == Form::Normalized { merge(options, entries) } else { entries.collect() };
    let print = |(name, value): &(String, Value)| match value {
        Value::List(items) => {
            format!("{name} = {}", bracket(&items.iter().map(Value::print).collect::<Vec<_>>()))
        }
        _ => format!("{name} = {}", value.print()),
    };
    entries.iter().map(print).collect()
}

/// `[a]`, or one item on each line.
pub(super) fn bracket(items: &[String]) -> String {
    match items {
        [item] => format!("[{item}]"),
        _ => format!("[\n{}]", indent(&items.join(",\n"))),
    }
}

pub(super) fn indent(text: &str) -> String {
    text.lines().flat_map(|line| ["  ", line, "\n"]).collect()
}

fn name(parts: &[NamePart]) -> String {
    let part = |of: &NamePart| match of.is_extension {
        true => format!("({})", of.name_part),
        false => of.name_part.clone(),
    };
    parts.iter().map(part).collect::<Vec<_>>().join(".")
}

type Fields = Vec<(String, Value)>;

enum Value {
    Scalar(String),
    Message(Fields),
    List(Vec<Value>),
}

impl Value {
    fn print(&self) -> String {
        match self {
            Value::Scalar(text) => text.clone(),
            Value::Message(fields) => {
                let field = |(name, value): &(String, Value)| format!("{name}: {}", value.print());
                let fields: Vec<String> = fields.iter().map(field).collect();
                format!("{{\n{}}}", indent(&fields.join(",\n")))
            }
            Value::List(items) => {
                let items: Vec<String> = items.iter().map(Value::print).collect();
                format!("[\n{}]", indent(&items.join(",\n")))
            }
        }
    }

    /// Sorts fields by name, and writes the values of a repeated field as one list.
    fn normalize(self) -> Value {
        let Value::Message(fields) = self else { return self };
        let mut sorted: BTreeMap<String, Vec<Value>> = BTreeMap::new();
        for (name, value) in fields {
            let items = if let Value::List(items) = value { items } else { vec![value] };
            sorted.entry(name).or_default().extend(items.into_iter().map(Value::normalize));
        }
        let field = |(name, mut items): (String, Vec<Value>)| match items.len() {
            0 | 1 => Some((name, items.pop()?)),
            _ => Some((name, Value::List(items))),
        };
        Value::Message(sorted.into_iter().filter_map(field).collect())
    }
}

/// `(a).b = 1` as `(a) = { b: 1 }`.
fn nest(value: Value, part: &NamePart) -> Value {
    let name = &part.name_part;
    let key =
        if part.is_extension { format!("[{}]", name.trim_matches('.')) } else { name.clone() };
    Value::Message(vec![(key, value)])
}

/// Joins the options that set fields of one message by their paths, as `(a).b` and `(a).c` do.
fn merge(
    options: &[UninterpretedOption],
    entries: impl Iterator<Item = (String, Value)>,
) -> Fields {
    let mut entries: Vec<_> =
        entries.zip(options).map(|(of, at)| (of, at.name.len() - 1)).collect();
    entries.sort_by(|((a, _), _), ((b, _), _)| {
        a.trim_start_matches('(').cmp(b.trim_start_matches('('))
    });
    let mut merged: Fields = Vec::new();
    for ((name, value), path_len) in entries {
        match (merged.last_mut(), value) {
            (Some((last, Value::Message(fields))), Value::Message(more))
                if *last == name && path_len > 0 =>
            {
                insert(fields, more, path_len);
            }
            (_, value) => merged.push((name, value)),
        }
    }
    merged.into_iter().map(|(name, value)| (name, value.normalize())).collect()
}

/// `more` is a chain of `path_len` messages with one field each.
fn insert(fields: &mut Fields, more: Fields, path_len: usize) {
    for (name, value) in more {
        let existing = fields.iter_mut().rev().find(|(of, _)| path_len == 1 || *of == name);
        match (existing, value) {
            (Some((_, Value::Message(inner))), Value::Message(more)) if path_len > 1 => {
                insert(inner, more, path_len - 1);
            }
            (_, value) => fields.push((name, value)),
        }
    }
}

fn value(option: &UninterpretedOption) -> Option<Value> {
    if let Some(aggregate) = &option.aggregate_value {
        let depth = option.name.len();
        return match Aggregate(Tokens(aggregate).peekable()).message(None, depth)? {
            Value::Message(mut fields) if fields.len() == 1 && fields[0].0 == LIST => {
                fields.pop().map(|(_, list)| list)
            }
            message => Some(message),
        };
    }
    let scalar = (option.identifier_value.clone())
        .or(option.string_value.as_ref().map(quote))
        .or(option.positive_int_value.map(|int| int.to_string()))
        .or(option.negative_int_value.map(|int| int.to_string()))
        .or(option.double_value.map(|double| format!("{double:?}")));
    scalar.map(Value::Scalar)
}

/// Parses a message in Protobuf's text format.
struct Aggregate<'a>(Peekable<Tokens<'a>>);

impl Aggregate<'_> {
    fn message(&mut self, close: Option<&str>, depth: usize) -> Option<Value> {
        if depth > NESTING_MAX {
            return None;
        }
        let mut fields = Vec::new();
        loop {
            let name = match self.0.next() {
                token if token == close => return Some(Value::Message(fields)),
                Some("[") => {
                    let parts = self.0.by_ref().take_while(|&token| token != "]");
                    let name: String = parts.collect();
                    name.chars().all(|c| is_word(c) || c == '/').then(|| format!("[{name}]"))?
                }
                token => token.filter(|name| name.starts_with(is_word))?.to_owned(),
            };
            self.0.next_if_eq(&":");
            let is_list = self.0.next_if_eq(&"[").is_some();
            fields.push((name, if is_list { self.list(depth)? } else { self.single(depth)? }));
            self.0.next_if(|&token| token == "," || token == ";");
        }
    }

    fn list(&mut self, depth: usize) -> Option<Value> {
        let mut items = Vec::new();
        while self.0.next_if_eq(&"]").is_none() {
            items.push(self.single(depth)?);
            self.0.next_if_eq(&",");
        }
        Some(Value::List(items))
    }

    fn single(&mut self, depth: usize) -> Option<Value> {
        let is_literal = |token: &&str| token.starts_with('"') && token.len() > 1;
        if self.0.peek().is_some_and(is_literal) {
            let literals = std::iter::from_fn(|| self.0.next_if(is_literal));
            let bytes: Vec<u8> = literals.flat_map(|of| unescape(&of[1..of.len() - 1])).collect();
            return Some(Value::Scalar(quote(bytes)));
        }
        let sign = self.0.next_if_eq(&"-").unwrap_or_default();
        match self.0.next()? {
            "{" => self.message(Some("}"), depth + 1),
            "<" => self.message(Some(">"), depth + 1),
            word => match word.parse::<f64>() {
                Ok(double) if word.contains('.') => {
                    Some(Value::Scalar(format!("{sign}{double:?}")))
                }
                _ => word.starts_with(is_word).then(|| Value::Scalar(format!("{sign}{word}"))),
            },
        }
    }
}
