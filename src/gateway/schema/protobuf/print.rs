//! Prints a parsed file in the layout of Confluent's canonical text: no comments, and the
//! statements of each block grouped by kind.

use std::collections::{HashMap, HashSet};

use prost_reflect::prost_types::field_descriptor_proto::{Label, Type};
use prost_reflect::prost_types::uninterpreted_option::NamePart;
use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FieldDescriptorProto, FileDescriptorProto,
    MethodDescriptorProto, ServiceDescriptorProto, UninterpretedOption,
};

use super::options::{self, Form, bracket, indent};
use super::syntax::{camel_case, entry_name, is_generated_entry, simple_type_name};
use super::tokens::{is_word, quote, unescape};

const FIELD_NUMBER_MAX: i32 = (1 << 29) - 1;

/// The options of any element. Their types share no trait.
macro_rules! written {
    ($element:expr) => {
        $element.options.as_ref().map_or(&[][..], |options| &options.uninterpreted_option)
    };
}

pub(super) fn file(file: &FileDescriptorProto, form: Form) -> String {
    let printer = Printer { form, is_proto3: file.syntax() == "proto3" };
    let mut header = String::new();
    if !file.syntax().is_empty() {
        header += &format!("syntax = \"{}\";\n", file.syntax());
    }
    if !file.package().is_empty() {
        header += &format!("package {};\n", file.package());
    }
    let mut scope = Scope::new(&file.message_type);
    let extends = printer.extends(&file.extension, &mut scope);
    let types = printer.types(&scope, &file.enum_type);
    let services = file.service.iter().map(|service| printer.service(service)).collect();
    let sections = [imports(file), printer.statements(written!(file)), types, extends, services];
    let sections = sections.iter().filter(|section| !section.is_empty());
    sections.fold(header, |text, section| text + "\n" + section)
}

fn imports(file: &FileDescriptorProto) -> String {
    let public: HashSet<&i32> = file.public_dependency.iter().collect();
    let weak: HashSet<&i32> = file.weak_dependency.iter().collect();
    let mut lines = [String::new(), String::new()];
    for (index, name) in (0..).zip(&file.dependency) {
        let (section, kind) = match index {
            _ if public.contains(&index) => (1, "public "),
            _ if weak.contains(&index) => (0, "weak "),
            _ => (0, ""),
        };
        lines[section] += &format!("import {kind}{};\n", quote(name));
    }
    lines.concat()
}

/// The messages of a block. Those of maps and groups are printed with their fields.
struct Scope<'a> {
    messages: &'a [DescriptorProto],
    unprinted: HashMap<&'a str, &'a DescriptorProto>,
}

impl<'a> Scope<'a> {
    fn new(messages: &'a [DescriptorProto]) -> Self {
        Scope { messages, unprinted: messages.iter().map(|of| (of.name(), of)).collect() }
    }

    fn take_map_entry(&mut self, field: &FieldDescriptorProto) -> Option<&'a DescriptorProto> {
        let name = simple_type_name(field);
        let is_map = field.label() == Label::Repeated
            && self.unprinted.get(name).is_some_and(|entry| is_generated_entry(entry))
            && name == entry_name(field);
        if is_map { self.unprinted.remove(name) } else { None }
    }

    fn take_group(&mut self, field: &FieldDescriptorProto) -> Option<&'a DescriptorProto> {
        let is_group = field.r#type() == Type::Group;
        if is_group { self.unprinted.remove(simple_type_name(field)) } else { None }
    }
}

struct Printer {
    form: Form,
    is_proto3: bool,
}

impl Printer {
    fn types(&self, scope: &Scope<'_>, enums: &[EnumDescriptorProto]) -> String {
        let messages = scope.messages.iter().filter(|of| scope.unprinted.contains_key(of.name()));
        let messages = messages.map(|of| format!("message {} {}", of.name(), self.body(of)));
        messages.chain(enums.iter().map(|of| self.enumeration(of))).collect()
    }

    fn body(&self, message: &DescriptorProto) -> String {
        let mut scope = Scope::new(&message.nested_type);
        let mut plain = String::new();
        let mut members = vec![String::new(); message.oneof_decl.len()];
        for field in &message.field {
            let oneof = if field.proto3_optional() { None } else { field.oneof_index };
            match oneof.and_then(|index| members.get_mut(usize::try_from(index).ok()?)) {
                Some(members) => *members += &self.field("", field, &mut scope),
                None => plain += &self.field(self.label(field), field, &mut scope),
            }
        }
        let oneofs = message.oneof_decl.iter().zip(members).filter(|(_, of)| !of.is_empty());
        let oneofs = oneofs.map(|(oneof, members)| {
            format!("oneof {} {}", oneof.name(), block([self.statements(written!(oneof)), members]))
        });
        let ranges = message.reserved_range.iter().map(|of| field_range(of.start(), of.end()));
        let extensions = message.extension_range.iter().map(|of| {
            let range = field_range(of.start(), of.end());
            format!("extensions {range}{};\n", self.suffix(written!(of)))
        });
        let extends = self.extends(&message.extension, &mut scope);
        block([
            reserved(ranges, &message.reserved_name),
            self.statements(written!(message)),
            plain,
            oneofs.collect(),
            extensions.collect(),
            extends,
            self.types(&scope, &message.enum_type),
        ])
    }

    fn label(&self, field: &FieldDescriptorProto) -> &'static str {
        match field.label() {
            Label::Optional if self.is_proto3 && !field.proto3_optional() => "",
            Label::Optional => "optional ",
            Label::Required => "required ",
            Label::Repeated => "repeated ",
        }
    }

    fn field(&self, label: &str, field: &FieldDescriptorProto, scope: &mut Scope<'_>) -> String {
        let name = field.name();
        let number = field.number();
        let options = self.suffix(&field_options(field));
        if let Some(group) = scope.take_group(field) {
            return format!(
                "{label}group {} = {number}{options} {}",
                group.name(),
                self.body(group)
            );
        }
        let of = match scope.take_map_entry(field).map(|entry| &entry.field[..]) {
            Some([key, value]) => format!("map<{}, {}>", type_name(key), type_name(value)),
            _ => format!("{label}{}", type_name(field)),
        };
        format!("{of} {name} = {number}{options};\n")
    }

    fn extends(&self, fields: &[FieldDescriptorProto], scope: &mut Scope<'_>) -> String {
        let extend = |fields: &[FieldDescriptorProto]| {
            let body = fields.iter().map(|field| self.field(self.label(field), field, scope));
            format!("extend {} {}", fields[0].extendee(), block([body.collect()]))
        };
        fields.chunk_by(|a, b| a.extendee == b.extendee).map(extend).collect()
    }

    fn enumeration(&self, of: &EnumDescriptorProto) -> String {
        let ranges = of.reserved_range.iter().map(|of| range(of.start(), of.end(), i32::MAX));
        let mut body = reserved(ranges, &of.reserved_name) + &self.statements(written!(of));
        for value in &of.value {
            body += &format!(
                "{} = {}{};\n",
                value.name(),
                value.number(),
                self.suffix(written!(value))
            );
        }
        format!("enum {} {}", of.name(), block([body]))
    }

    fn service(&self, service: &ServiceDescriptorProto) -> String {
        let methods = service.method.iter().map(|method| self.method(method)).collect();
        format!(
            "service {} {}",
            service.name(),
            block([self.statements(written!(service)), methods])
        )
    }

    fn method(&self, method: &MethodDescriptorProto) -> String {
        let stream = |is_stream| if is_stream { "stream " } else { "" };
        let input = format!("{}{}", stream(method.client_streaming()), method.input_type());
        let output = format!("{}{}", stream(method.server_streaming()), method.output_type());
        let options = match self.statements(written!(method)) {
            none if none.is_empty() => none,
            options => format!(" {{\n{}}}", indent(&options)),
        };
        format!("rpc {} ({input}) returns ({output}){options};\n", method.name())
    }

    fn statements(&self, written: &[UninterpretedOption]) -> String {
        options::print(written, self.form).iter().map(|of| format!("option {of};\n")).collect()
    }

    fn suffix(&self, written: &[UninterpretedOption]) -> String {
        match written {
            [] => String::new(),
            _ => format!(" {}", bracket(&options::print(written, self.form))),
        }
    }
}

/// Braces around sections, with an empty line between two of them.
fn block<const N: usize>(sections: [String; N]) -> String {
    let sections = sections.iter().filter(|section| !section.is_empty());
    sections.fold("{".to_owned(), |text, section| text + "\n" + &indent(section)) + "}\n"
}

fn reserved(ranges: impl Iterator<Item = String>, names: &[String]) -> String {
    ranges.chain(names.iter().map(quote)).map(|of| format!("reserved {of};\n")).collect()
}

/// A range of field numbers excludes its end.
fn field_range(start: i32, end: i32) -> String {
    range(start, end.saturating_sub(1), FIELD_NUMBER_MAX)
}

fn range(first: i32, last: i32, max: i32) -> String {
    match last {
        _ if last == first => first.to_string(),
        _ if last >= max => format!("{first} to max"),
        _ => format!("{first} to {last}"),
    }
}

fn type_name(field: &FieldDescriptorProto) -> String {
    let scalar = || field.r#type().as_str_name().trim_start_matches("TYPE_").to_lowercase();
    field.type_name.clone().unwrap_or_else(scalar)
}

/// With `default` and `json_name`, which are options only in the text. A JSON name that equals the
/// default one is omitted, because only some compilers put it into descriptors.
fn field_options(field: &FieldDescriptorProto) -> Vec<UninterpretedOption> {
    let default = field.default_value.as_ref().map(|value| match field.r#type() {
        Type::Bytes => quote(unescape(value)),
        Type::String => quote(value),
        _ if value.chars().all(|c| is_word(c) || c == '-' || c == '+') => value.clone(),
        _ => quote(value),
    });
    let json_name = field.json_name.as_ref().filter(|&name| *name != camel_case(field.name()));
    let option = |(name, literal): (&str, Option<String>)| {
        let name = vec![NamePart { name_part: name.to_owned(), is_extension: false }];
        Some(UninterpretedOption { name, identifier_value: Some(literal?), ..Default::default() })
    };
    let special = [("default", default), ("json_name", json_name.map(quote))];
    written!(field).iter().cloned().chain(special.into_iter().filter_map(option)).collect()
}
