//! Clients that were generated from the last release's `.proto` files keep working. The server is
//! generated from today's files, which must therefore contain every released declaration.

use std::collections::BTreeSet;
use std::path::Path;

use protox::prost_reflect::{DescriptorPool, FieldDescriptor};

use crate::{LAST_RELEASE, fixture, in_repository};

#[test]
fn methods_fields_and_enum_values_remain() {
    let released = declarations(&compile(&fixture(LAST_RELEASE, "proto")));
    let current = declarations(&compile(&in_repository("src/gateway/grpc/proto")));
    assert!(!released.is_empty());
    let lost: Vec<_> = released.difference(&current).collect();
    assert!(lost.is_empty(), "{lost:#?}");
}

fn compile(root: &Path) -> DescriptorPool {
    let entries = std::fs::read_dir(root.join("highwater/v1")).expect("a directory");
    let files = entries.map(|entry| entry.expect("an entry").path());
    let mut compiler = protox::Compiler::new([root]).expect("a directory");
    compiler.open_files(files).expect("valid files").descriptor_pool()
}

fn declarations(pool: &DescriptorPool) -> BTreeSet<String> {
    let mut all = BTreeSet::new();
    for service in pool.services() {
        for method in service.methods() {
            all.insert(format!("{}: {:?}", method.full_name(), method.method_descriptor_proto()));
        }
    }
    for message in pool.all_messages() {
        all.extend(message.fields().map(|field| describe(&field)));
    }
    for enumeration in pool.all_enums() {
        for value in enumeration.values() {
            all.insert(format!("{} = {}", value.full_name(), value.number()));
        }
    }
    all
}

fn describe(field: &FieldDescriptor) -> String {
    let oneof = field.containing_oneof().map(|oneof| oneof.name().to_owned());
    let name = field.full_name();
    format!("{:?} {:?} {name} = {} in {oneof:?}", field.cardinality(), field.kind(), field.number())
}
