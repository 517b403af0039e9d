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
mod syntax;
mod tokens;
mod walk;
mod wire;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost_reflect::FileDescriptor;

use super::error::InvalidSchema;
use super::source::{Reference, Texts};
pub(super) use codec::{decode, encode};
pub(super) use compatibility::compare;
use link::Linker;
use options::Form;

/// The file name that Confluent gives to every schema.
const FILE_NAME: &str = "default";

pub(super) struct Model {
    file: FileDescriptor,
    /// The encoded `FileDescriptorProto`.
    descriptor: Vec<u8>,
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
    let normalized = print::file(&normalize::file(source.clone(), &file), Form::Normalized);
    for text in [&canonical, &normalized] {
        tokens::check(text, &mut linker.tokens.clone())?;
    }
    let descriptor = link::encode(&file, &source);
    Ok((Model { file, descriptor }, Texts { canonical, normalized }))
}

impl Model {
    pub(super) fn record_name(&self) -> Option<String> {
        self.file.messages().next().map(|message| message.full_name().to_owned())
    }

    pub(super) fn serialized(&self) -> String {
        STANDARD.encode(&self.descriptor)
    }

    pub(super) fn memory_bytes(&self) -> usize {
        let pool = self.file.parent_pool();
        let fields = pool.all_messages().map(|message| 2 + message.fields().len());
        let values = pool.all_enums().map(|of| 2 + of.values().len());
        2048 * fields.chain(values).sum::<usize>() + self.descriptor.len()
    }
}
