//! Enforces the structure that `ARCHITECTURE.md` describes: layers, fences, import cycles, sizes of
//! files, links, and the completeness of every API. A rule that Clippy or cargo-deny can express
//! belongs in `clippy.toml`, the workspace's lints or `deny.toml` instead.
//!
//! Each rule is a function from sources to violations, with unit tests on small inputs.

#![allow(clippy::disallowed_methods, reason = "reads the sources, and runs cargo")]

mod apis;
mod bindings;
mod crates;
mod cycles;
mod deployment;
mod fences;
mod front_ends;
mod links;
mod monitoring;
mod paths;
mod sizes;
mod source;
mod top_level;
mod words;

use std::sync::OnceLock;

use source::{Source, Tree};

/// The violations in product code, by rule. Parsing is slow, so all tests share one pass.
struct Findings {
    files: usize,
    bindings: Vec<String>,
    front_ends: Vec<String>,
    cycles: Vec<String>,
    deployment: Vec<String>,
    fences: Vec<String>,
    sizes: Vec<String>,
}

fn findings() -> &'static Findings {
    static FINDINGS: OnceLock<Findings> = OnceLock::new();
    FINDINGS.get_or_init(|| {
        let sources = Tree::of_project().product();
        let each = |rule: fn(&Source) -> Vec<String>| sources.iter().flat_map(rule).collect();
        Findings {
            files: sources.len(),
            bindings: each(bindings::check),
            front_ends: each(front_ends::check),
            cycles: cycles::check(&sources),
            deployment: each(deployment::check),
            fences: each(fences::check),
            sizes: each(sizes::check),
        }
    })
}

/// Fails with all violations at once.
#[track_caller]
fn expect_none(violations: &[String]) {
    assert!(violations.is_empty(), "\n{}\n", violations.join("\n"));
}

#[test]
fn the_product_sources_are_found() {
    assert!(findings().files > 100);
}

#[test]
fn the_manifests_follow_the_table_of_layers() {
    let members = crates::members(&Tree::of_project());
    expect_none(&crates::check_rows(&members));
    let mut violations: Vec<String> = members.iter().flat_map(crates::check).collect();
    // It is not a layer, so no crate may depend on it outside tests.
    violations.retain(|text| !text.starts_with("highwater-test-support has no row"));
    expect_none(&violations);
}

#[test]
fn front_ends_use_only_sessions_and_the_engines_re_exports() {
    expect_none(&findings().front_ends);
}

#[test]
fn no_import_cycle_passes_through_a_folder() {
    expect_none(&findings().cycles);
}

#[test]
fn the_top_level_has_only_the_known_folders() {
    expect_none(&top_level::check(&Tree::of_project().all_files()));
}

#[test]
fn external_crates_stay_behind_their_fences() {
    expect_none(&findings().fences);
}

#[test]
fn a_single_node_and_a_cluster_share_their_operations() {
    expect_none(&findings().deployment);
}

#[test]
fn files_and_parameter_lists_stay_small() {
    expect_none(&findings().sizes);
}

#[test]
fn each_value_has_its_own_binding() {
    expect_none(&findings().bindings);
}

#[test]
fn every_crate_has_the_workspaces_lints() {
    let tree = Tree::of_project();
    let mut manifests = tree.files(&["toml"]);
    manifests.retain(|path| path.ends_with("Cargo.toml"));
    assert!(manifests.len() > 10, "the manifests were not found");
    manifests.retain(|path| !tree.read(path).contains("[lints]\nworkspace = true\n"));
    expect_none(&manifests);
}

#[test]
fn no_file_names_a_machine_or_leaves_work_without_an_issue() {
    let texts = Tree::of_project().texts();
    assert!(texts.len() > 100, "the texts were not found");
    let violations: Vec<String> =
        texts.iter().flat_map(|(path, text)| words::check_text(path, text)).collect();
    expect_none(&violations);
}

#[test]
fn comments_wrap_at_the_width_of_the_code() {
    let tree = Tree::of_project();
    let check = |path: &String| sizes::check_comment_width(path, &tree.read(path));
    let files = tree.files(&["rs"]);
    let written = files.iter().filter(|path| !source::is_generated(path));
    expect_none(&written.flat_map(check).collect::<Vec<_>>());
}

#[test]
fn links_in_the_documents_resolve() {
    expect_none(&links::check(&Tree::of_project()));
}

#[test]
fn the_tests_named_in_the_faults_page_exist() {
    let tree = Tree::of_project();
    let sources: String = tree.files(&["rs"]).iter().map(|path| tree.read(path)).collect();
    expect_none(&links::check_test_names(&tree.read("docs/internals/faults.md"), &sources));
}

#[test]
fn every_api_has_one_row_one_handler_and_one_wire_test() {
    expect_none(&apis::check(&Tree::of_project()));
}
