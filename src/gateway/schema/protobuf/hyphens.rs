//! A package with hyphens. Confluent's registry accepts one, and protox does not, so they are
//! hidden from it.

use prost_reflect::prost_types::FileDescriptorProto;

use super::tokens::Tokens;
use super::walk;

const PLACEHOLDER: &str = "__hyphen_in_package__";

/// A text whose names have placeholders.
pub(super) struct Hidden {
    pub(super) text: String,
    count: usize,
}

impl Hidden {
    /// Returns `None` if no name has a hyphen.
    pub(super) fn of(text: &str) -> Option<Self> {
        let mut hidden = Self { text: String::new(), count: 0 };
        let mut copied = 0;
        let mut tokens = Tokens(text);
        while let Some(token) = tokens.next() {
            let is_name = token.starts_with(|first: char| {
                first.is_ascii_alphabetic() || first == '_' || first == '.'
            });
            if is_name
                && let Some(next) = tokens.0.strip_prefix('-')
                && next.starts_with(|first: char| first.is_ascii_alphabetic())
            {
                let end = text.len() - tokens.0.len();
                hidden.text.extend([&text[copied..end], PLACEHOLDER]);
                hidden.count += 1;
                copied = end + 1;
            }
        }
        (hidden.count > 0).then(|| Self { text: hidden.text + &text[copied..], ..hidden })
    }

    /// Returns false if a hyphen was neither in the package nor in the use of a type.
    pub(super) fn restore(&self, file: &mut FileDescriptorProto) -> bool {
        let mut count = 0;
        let mut restore = |name: &mut Option<String>| {
            if let Some(name) = name {
                count += name.matches(PLACEHOLDER).count();
                *name = name.replace(PLACEHOLDER, "-");
            }
        };
        restore(&mut file.package);
        for method in file.service.iter_mut().flat_map(|service| &mut service.method) {
            restore(&mut method.input_type);
            restore(&mut method.output_type);
        }
        walk::messages(&mut file.message_type, &mut |message| {
            message.field.iter_mut().for_each(|field| restore(&mut field.type_name));
        });
        count == self.count
    }
}
