//! Visits the parts of a file descriptor. protox limits the nesting of messages to 31 levels.

use prost_reflect::prost_types::{
    DescriptorProto, EnumDescriptorProto, FileDescriptorProto, UninterpretedOption,
};

/// Visits each message before those nested in it.
pub(super) fn messages(list: &mut [DescriptorProto], visit: &mut dyn FnMut(&mut DescriptorProto)) {
    for message in list {
        visit(message);
        messages(&mut message.nested_type, visit);
    }
}

pub(super) fn enums(
    file: &mut FileDescriptorProto,
    visit: &mut dyn FnMut(&mut EnumDescriptorProto),
) {
    file.enum_type.iter_mut().for_each(&mut *visit);
    messages(&mut file.message_type, &mut |of| of.enum_type.iter_mut().for_each(&mut *visit));
}

/// Visits the options of each element, as they were written.
pub(super) fn options(
    file: &mut FileDescriptorProto,
    visit: &mut dyn FnMut(&mut Vec<UninterpretedOption>),
) {
    // Each kind of element has its own type of options, and they share no trait.
    macro_rules! visit_all {
        ($($elements:expr),+) => {{
            $(for options in $elements.into_iter().filter_map(|of| of.options.as_mut()) {
                visit(&mut options.uninterpreted_option);
            })+
        }};
    }
    visit_all!([&mut *file], &mut file.extension, &mut file.service);
    file.service.iter_mut().for_each(|service| visit_all!(&mut service.method));
    enums(file, &mut |of| visit_all!([&mut *of], &mut of.value));
    messages(&mut file.message_type, &mut |of| {
        visit_all!([&mut *of], &mut of.field, &mut of.extension);
        visit_all!(&mut of.oneof_decl, &mut of.extension_range);
    });
}
