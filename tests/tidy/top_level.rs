//! The folders at the top of the repository, and the files of the root package in `src`.

use std::collections::BTreeSet;

use crate::crates;

pub(crate) const FOLDERS: &[&str] =
    &["benches", "compat", "docker", "docs", "examples", "packaging", "src", "tests"];

/// The root package has only the library's list of items and the binary.
const ROOT_PACKAGE: &[&str] = &["lib.rs", "main.rs"];

/// Reports other folders, and Rust files in `src` that belong to no layer.
pub(crate) fn check(paths: &[String]) -> Vec<String> {
    let mut violations = BTreeSet::new();
    for (folder, inside) in paths.iter().filter_map(|path| path.split_once('/')) {
        if !FOLDERS.contains(&folder) {
            violations.insert(format!("{folder}/: move it into one of {FOLDERS:?}"));
        } else if folder == "src" && inside.ends_with(".rs") && is_outside_the_layers(inside) {
            violations.insert(format!("src/{inside}: move it into the crate of its layer"));
        }
    }
    violations.into_iter().collect()
}

fn is_outside_the_layers(path: &str) -> bool {
    crates::containing(path) == crates::ROOT
        && !ROOT_PACKAGE.iter().any(|prefix| path.starts_with(prefix))
}

#[test]
fn a_new_folder_or_root_module_is_reported() {
    let violations = |path: &str| check(&[path.to_owned()]).len();
    for path in ["proto/a.proto", "src/util/mod.rs", "src/util.rs"] {
        assert_eq!(violations(path), 1, "{path}");
    }
    for path in ["README.md", "docs/a.md", "src/main.rs", "src/log/a.rs"] {
        assert_eq!(violations(path), 0, "{path}");
    }
}
