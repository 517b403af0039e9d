//! Protocol Buffers, proto2 and proto3. protox parses the text, and prost-reflect links it and
//! converts records.
//!
//! The text is the only source of a model: a descriptor is printed first, and then parsed.

mod codec;
mod compatibility;
mod descriptor;
mod known;
mod link;
mod normalize;
mod options;
mod print;
mod readable;
mod syntax;
mod tokens;
mod walk;
mod wire;

use std::collections::HashSet;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::FileDescriptor;
use prost_reflect::prost_types::FileDescriptorProto;

pub(super) use self::codec::{decode, encode};
pub(super) use self::compatibility::compare;
use self::link::Linker;
use self::options::Form;
pub(super) use self::readable::{compose, example, render};
use super::error::InvalidSchema;
use super::{Reference, Texts};

/// The file name that Confluent gives to every schema.
const FILE_NAME: &str = "default";

pub(super) struct Model {
    file: FileDescriptor,
    /// The encoded `FileDescriptorProto`.
    descriptor: Vec<u8>,
    /// See [`Linker::ambiguous_name`].
    ambiguous_name: Option<String>,
    /// The canonical text with normalized values of options, if it has any message values.
    pub(super) comparable: Option<String>,
    /// Only of a descriptor.
    pub(super) without_custom_options: Option<String>,
}

pub(super) fn parse(text: &str, references: &[Reference]) -> Result<(Model, Texts), InvalidSchema> {
    let mut linker = Linker::default();
    for Reference { name, text } in references {
        // Some clients register the well-known files. The JSON mapping relies on their content.
        if known::standard(name).is_none() {
            let source = descriptor::read(name, text, &mut linker);
            let linked = source.and_then(|source| linker.add(&source));
            linked.map_err(|error| error.within("reference", name))?;
        }
    }
    let source = descriptor::read(FILE_NAME, text, &mut linker)?;
    let file = linker.add(&source)?;
    let canonical = print::file(&source, Form::Canonical);
    let mut sorted = normalize::file(source.clone(), &file);
    let normalized = print::file(&sorted, Form::Normalized);
    for text in [&canonical, &normalized] {
        tokens::check(text, &mut linker.tokens.clone())?;
    }
    let without_custom_options = descriptor::decode(text).map(|_| {
        walk::options(&mut sorted, &mut |written| {
            written.retain(|option| !options::is_custom(option))
        });
        print::file(&sorted, Form::Normalized)
    });
    let model = Model {
        descriptor: link::encode(&file, &source),
        file,
        ambiguous_name: linker.ambiguous_name,
        comparable: with_normalized_options(source),
        without_custom_options,
    };
    Ok((model, Texts { canonical, normalized }))
}

fn with_normalized_options(mut source: FileDescriptorProto) -> Option<String> {
    let mut has_messages = false;
    walk::options(&mut source, &mut |written| {
        written.iter_mut().for_each(|option| has_messages |= options::normalize_value(option));
    });
    has_messages.then(|| print::file(&source, Form::Canonical))
}

impl Model {
    pub(super) fn record_name(&self) -> Option<String> {
        self.file.messages().next().map(|message| message.full_name().to_owned())
    }

    #[cfg(test)]
    pub(super) fn first_message(&self) -> prost_reflect::MessageDescriptor {
        codec::first_message(&self.file).expect("the schema has a message")
    }

    pub(super) fn top_level_fields(&self) -> HashSet<String> {
        let fields = self.file.file_descriptor_proto().message_type.iter().flat_map(|of| &of.field);
        fields.map(|field| link::original_name(field.name()).to_owned()).collect()
    }

    pub(super) fn serialized(&self) -> String {
        STANDARD.encode(&self.descriptor)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let pool = self.file.parent_pool();
        let fields = pool.all_messages().map(|message| 2 + message.fields().len());
        let values = pool.all_enums().map(|of| 2 + of.values().len());
        let texts = self.comparable.iter().chain(&self.without_custom_options).map(String::len);
        2048 * fields.chain(values).sum::<usize>() + self.descriptor.len() + texts.sum::<usize>()
    }
}
