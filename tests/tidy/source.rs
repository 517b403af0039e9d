//! Reads the project's files and separates product code from test code.

use std::fs;
use std::path::{Path, PathBuf};

use proc_macro2::TokenStream;
use quote::ToTokens;
use syn::spanned::Spanned;

use crate::crates;
use crate::paths::{Mention, mentions};

/// The project's folder.
pub(crate) struct Tree {
    pub(crate) root: PathBuf,
}

/// A parsed Rust file of product code.
pub(crate) struct Source {
    /// Relative to the project's folder, with `/` as the separator.
    pub(crate) path: String,
    /// The folder of its crate, below `src`.
    pub(crate) crate_folder: &'static str,
    /// Its module, below the crate: `src/log/read/mod.rs` is `[read]`.
    pub(crate) module: Vec<String>,
    /// Lines, not counting those of test modules inside.
    pub(crate) lines: usize,
    /// Without items under `#[cfg(test)]`.
    pub(crate) file: syn::File,
    /// The tokens of `file`.
    pub(crate) tokens: TokenStream,
    /// The paths among those tokens.
    pub(crate) mentions: Vec<Mention>,
    /// Its submodules that are test files.
    test_modules: Vec<String>,
}

impl Tree {
    /// The package under test.
    pub(crate) fn of_project() -> Self {
        Self { root: PathBuf::from(env!("CARGO_MANIFEST_DIR")) }
    }

    /// The product code: `src` without the files that a parent declares under `#[cfg(test)]`.
    pub(crate) fn product(&self) -> Vec<Source> {
        let mut paths = self.files(&["rs"]);
        paths.retain(|path| path.starts_with("src/"));
        // Parents come first, so that test files need not be parsed.
        paths.sort_by_cached_key(|path| module_path(path));
        let mut test_modules: Vec<PathBuf> = Vec::new();
        let mut sources = Vec::new();
        for path in paths {
            let module = module_path(&path);
            if !test_modules.iter().any(|test_module| module.starts_with(test_module)) {
                let source = Source::parse(&path, &self.read(&path));
                test_modules.extend(source.test_modules.iter().map(|name| module.join(name)));
                sources.push(source);
            }
        }
        sources
    }

    /// Path and text of every file that people read: code, scripts, documents, settings.
    pub(crate) fn texts(&self) -> Vec<(String, String)> {
        let kinds = ["rs", "md", "toml", "sh", "py", "go", "js", "mjs", "yml", "yaml", "xml"];
        self.files(&kinds).into_iter().map(|path| (path.clone(), self.read(&path))).collect()
    }

    /// Those of [`Tree::all_files`] with one of these extensions.
    pub(crate) fn files(&self, extensions: &[&str]) -> Vec<String> {
        let mut paths = self.all_files();
        paths
            .retain(|path| path.rsplit_once('.').is_some_and(|(_, end)| extensions.contains(&end)));
        paths
    }

    /// The sorted relative paths of all files, without hidden folders and build output.
    pub(crate) fn all_files(&self) -> Vec<String> {
        let mut found = Vec::new();
        self.walk(Path::new(""), &mut found);
        found.sort();
        found
    }

    /// The text of a file that is known to be there.
    pub(crate) fn read(&self, path: &str) -> String {
        fs::read_to_string(self.root.join(path)).unwrap_or_else(|e| panic!("{path}: {e}"))
    }

    /// True for a folder such as a data directory, which a user has created in the clone.
    fn is_users_folder(&self, path: &Path) -> bool {
        let is_known = crate::top_level::FOLDERS.iter().any(|known| path.starts_with(known));
        let is_tracked = || {
            let mut git = std::process::Command::new("git");
            let listed = git.arg("ls-files").arg(path).current_dir(&self.root).output();
            listed.is_ok_and(|listed| !listed.stdout.is_empty())
        };
        !is_known && !is_tracked()
    }

    fn walk(&self, folder: &Path, found: &mut Vec<String>) {
        let entries = fs::read_dir(self.root.join(folder)).expect("a folder of the project");
        for entry in entries.map(|e| e.expect("an entry of the project")) {
            let name = entry.file_name().into_string().expect("names are plain text");
            let path = folder.join(&name);
            if entry.file_type().expect("a type").is_dir() {
                if !is_excluded(&name) && !self.is_users_folder(&path) {
                    self.walk(&path, found);
                }
            } else {
                found.push(path.to_str().expect("plain text").replace('\\', "/"));
            }
        }
    }
}

fn is_excluded(folder: &str) -> bool {
    let built = ["target", "node_modules", "highwater-data", "__pycache__"];
    folder.starts_with('.') || built.contains(&folder)
}

/// Whether a file is the checked-in output of a code generator.
pub(crate) fn is_generated(path: &str) -> bool {
    path.contains("/generated/")
}

impl Source {
    /// Parses a file and takes its test items out.
    pub(crate) fn parse(path: &str, text: &str) -> Self {
        let mut file = syn::parse_file(text).unwrap_or_else(|e| panic!("{path}: {e}"));
        let crate_folder = crates::containing(path.trim_start_matches("src/"));
        let module: Vec<String> = module_path(path)
            .iter()
            .skip(Path::new("src").join(crate_folder).iter().count())
            .map(|name| name.to_string_lossy().into_owned())
            .collect();
        let test_modules = test_files(&file.items).collect();
        let mut test_lines = 0;
        strip_items(&mut file.items, &mut test_lines);
        let tokens = file.to_token_stream();
        Self {
            path: path.to_owned(),
            crate_folder,
            lines: text.lines().count() - test_lines,
            mentions: mentions(&module, tokens.clone()),
            module,
            file,
            tokens,
            test_modules,
        }
    }
}

/// The folder in which the submodules of a file are: `src/log/read` for `src/log/read/mod.rs`.
fn module_path(path: &str) -> PathBuf {
    let folder = path.strip_suffix("/mod.rs").or_else(|| path.strip_suffix("/lib.rs"));
    PathBuf::from(folder.unwrap_or(path.trim_end_matches(".rs")))
}

/// Names in `#[cfg(test)] mod name;`.
fn test_files(items: &[syn::Item]) -> impl Iterator<Item = String> {
    items.iter().filter_map(|item| match item {
        syn::Item::Mod(module)
            if module.content.is_none() && module.attrs.iter().any(is_test_attribute) =>
        {
            Some(module.ident.to_string())
        }
        _ => None,
    })
}

fn strip_items(items: &mut Vec<syn::Item>, test_lines: &mut usize) {
    items.retain(|item| {
        let test = item_attributes(item).iter().any(is_test_attribute);
        if test {
            *test_lines += lines_of(item);
        }
        !test
    });
    for item in items {
        match item {
            syn::Item::Mod(module) => {
                if let Some((_, inner)) = &mut module.content {
                    strip_items(inner, test_lines);
                }
            }
            syn::Item::Impl(block) => block.items.retain(|item| match item {
                syn::ImplItem::Fn(function) => !function.attrs.iter().any(is_test_attribute),
                _ => true,
            }),
            _ => {}
        }
    }
}

/// Lines from the first to the last token.
fn lines_of(item: &impl Spanned) -> usize {
    let span = item.span();
    span.end().line + 1 - span.start().line
}

fn is_test_attribute(attribute: &syn::Attribute) -> bool {
    attribute.path().is_ident("test")
        || attribute.path().is_ident("cfg")
            && attribute.meta.require_list().is_ok_and(|list| list.tokens.to_string() == "test")
}

fn item_attributes(item: &syn::Item) -> &[syn::Attribute] {
    match item {
        syn::Item::Const(i) => &i.attrs,
        syn::Item::Enum(i) => &i.attrs,
        syn::Item::Fn(i) => &i.attrs,
        syn::Item::Impl(i) => &i.attrs,
        syn::Item::Macro(i) => &i.attrs,
        syn::Item::Mod(i) => &i.attrs,
        syn::Item::Static(i) => &i.attrs,
        syn::Item::Struct(i) => &i.attrs,
        syn::Item::Trait(i) => &i.attrs,
        syn::Item::Type(i) => &i.attrs,
        syn::Item::Use(i) => &i.attrs,
        _ => &[],
    }
}

#[test]
fn test_code_does_not_count() {
    let text = "fn a() {}\n#[cfg(test)]\nmod tests {\n    use crate::app;\n}\n";
    let source = Source::parse("src/log/x.rs", text);
    assert_eq!(source.lines, 1);
    assert!(!source.tokens.to_string().contains("app"));
}

#[test]
fn files_of_tests_are_left_out() {
    let folder = tempfile::tempdir().expect("a folder");
    let write = |path: &str, text: &str| {
        let path = folder.path().join("src").join(path);
        fs::create_dir_all(path.parent().expect("a parent")).expect("a folder");
        fs::write(path, text).expect("a file");
    };
    write(
        "log/lib.rs",
        "mod batch;\n#[cfg(test)]\nmod tests;\n#[cfg(test)]\npub(crate) mod bytes;",
    );
    write("log/batch.rs", "");
    write("log/tests.rs", "");
    write("log/tests/deep.rs", "");
    write("log/bytes.rs", "");
    let found = Tree { root: folder.path().to_owned() }.product();
    let paths: Vec<&str> = found.iter().map(|source| source.path.as_str()).collect();
    assert_eq!(paths, ["src/log/lib.rs", "src/log/batch.rs"]);
}

#[test]
fn a_file_knows_its_module() {
    let module = |path| Source::parse(path, "").module.join("::");
    assert_eq!(module("src/log/read/mod.rs"), "read");
    assert_eq!(module("src/kafka/client/connection/sasl.rs"), "connection::sasl");
    assert_eq!(module("src/log/lib.rs"), "");
    assert_eq!(module("src/lib.rs"), "");
}
