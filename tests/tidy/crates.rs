//! The layering: which crate of the workspace may depend on which.
//!
//! The compiler rejects an import of a crate that the manifest does not name, so this rule reads
//! only the manifests. Tests may depend on any crate.

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::source::Tree;

/// The folder below `src` of the root package, which is `src` itself.
pub(crate) const ROOT: &str = "";

const BASE: &[&str] = &["types", "env", "config", "observe"];
const ENGINE: &[&str] = &["security", "storage", "records", "log", "metadata", "coordinator"];
const PARTITIONS: &[&str] = &["broker/peers", "broker/partitions"];
const COMPONENTS: &[&str] =
    &["broker/operations", "broker/queues", "broker/schedules", "broker/cluster"];
/// What every front end may depend on, besides the base. It does not include `storage`.
const CORE: &[&str] = &["security", "records", "log", "metadata", "coordinator", "broker"];
const BELOW_ROUTES: &[&str] = &["monitoring", "gateway/schema", "gateway/service"];
const ROUTES: &[&str] = &["gateway/registry", "gateway/rest", "gateway/admin", "gateway/grpc"];

/// The folder of each crate below `src`, and the groups of crates that it may depend on.
const LAYERS: &[(&str, &[&[&str]])] = &[
    ("types", &[]),
    ("env", &[&["types"]]),
    ("config", &[&["types", "env"]]),
    ("observe", &[&["types", "env", "config"]]),
    ("security", &[BASE]),
    ("storage", &[BASE, &["security"]]),
    ("records", &[BASE, &["storage"]]),
    ("log", &[BASE, &["storage", "records"]]),
    // The metadata log uses Kafka's batch format, but is not a partition of the log engine.
    ("metadata", &[BASE, &["security", "storage", "records"]]),
    ("coordinator", &[BASE, &["metadata"]]),
    ("layouts", &[BASE, &["coordinator"]]),
    ("broker/peers", &[BASE, ENGINE]),
    ("broker/partitions", &[BASE, ENGINE, &["broker/peers"]]),
    ("broker/operations", &[BASE, ENGINE, PARTITIONS]),
    ("broker/queues", &[BASE, ENGINE, PARTITIONS, &["broker/operations"]]),
    ("broker/schedules", &[BASE, ENGINE, PARTITIONS]),
    ("broker/cluster", &[BASE, ENGINE, PARTITIONS]),
    ("broker", &[BASE, ENGINE, PARTITIONS, COMPONENTS]),
    ("kafka", &[BASE, CORE]),
    ("kafka/client", &[BASE, CORE, &["kafka"]]),
    ("mirror", &[BASE, CORE, &["kafka/client"]]),
    ("monitoring", &[BASE, CORE]),
    ("gateway/schema", &[BASE, &["log"]]),
    ("gateway/service", &[BASE, CORE, &["monitoring", "gateway/schema"]]),
    ("gateway/registry", &[BASE, CORE, BELOW_ROUTES]),
    ("gateway/rest", &[BASE, CORE, BELOW_ROUTES, &["layouts", "gateway/registry"]]),
    ("gateway/admin", &[BASE, CORE, BELOW_ROUTES, &["gateway/registry", "gateway/rest"]]),
    ("gateway/grpc", &[BASE, CORE, BELOW_ROUTES, &["gateway/registry"]]),
    ("gateway", &[BASE, CORE, BELOW_ROUTES, ROUTES]),
];

/// These wire the layers together. Each may depend on all layers, and on those before it here.
const COMPOSITION: &[&str] =
    &["app", "testing", "cli/base", "cli/records", "cli/files", "cli/admin", "cli", ROOT];

/// A package of the workspace.
pub(crate) struct Member {
    name: String,
    folder: String,
    is_default: bool,
    /// The folders of the members that it needs outside tests.
    dependencies: Vec<String>,
}

/// The folder of the crate that contains a file. `path` is relative to `src`.
pub(crate) fn containing(path: &str) -> &'static str {
    let containing = folders().filter(|folder| Path::new(path).starts_with(folder));
    containing.max_by_key(|folder| folder.len()).unwrap_or(ROOT)
}

fn folders() -> impl Iterator<Item = &'static str> {
    LAYERS.iter().map(|(folder, _)| *folder).chain(COMPOSITION.iter().copied())
}

/// Reports forbidden dependencies, and members that are misnamed, unknown or not built by default.
pub(crate) fn check(member: &Member) -> Vec<String> {
    let name = &member.name;
    let Some(allowed) = allowed_dependencies(&member.folder) else {
        return vec![format!("{name} has no row in the table of layers")];
    };
    let forbidden = member.dependencies.iter().filter(|folder| !allowed.contains(&folder.as_str()));
    let mut violations: Vec<String> = forbidden
        .map(|folder| format!("{name} must not depend on {}", package_name(folder)))
        .collect();
    if *name != package_name(&member.folder) {
        violations.push(format!("{name} must be named {}", package_name(&member.folder)));
    }
    if !member.is_default {
        violations.push(format!("{name} is not a default member, so `cargo test` skips it"));
    }
    violations
}

/// Reports rows of the table without a member. The compiler would not enforce such a layer.
pub(crate) fn check_rows(members: &[Member]) -> Vec<String> {
    let missing = folders().filter(|folder| members.iter().all(|member| member.folder != *folder));
    missing.map(|folder| format!("src/{folder} is not a member of the workspace")).collect()
}

fn allowed_dependencies(folder: &str) -> Option<Vec<&'static str>> {
    if COMPOSITION.contains(&folder) {
        return Some(folders().take_while(|lower| *lower != folder).collect());
    }
    LAYERS.iter().find(|(name, _)| *name == folder).map(|(_, groups)| groups.concat())
}

fn package_name(folder: &str) -> String {
    match folder {
        ROOT => "highwater".to_owned(),
        _ => format!("highwater-{}", folder.replace('/', "-")),
    }
}

/// Runs `cargo metadata` in a directory.
fn read_manifests(directory: &Path) -> Value {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version=1", "--no-deps", "--offline"])
        .current_dir(directory)
        .output()
        .expect("cargo runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

pub(crate) fn members(tree: &Tree) -> Vec<Member> {
    let metadata = read_manifests(&tree.root);
    let root = Path::new(text(&metadata["workspace_root"]));
    let member = |package: &Value| {
        let directory = Path::new(text(&package["manifest_path"])).parent().expect("a folder");
        let dependencies = list(&package["dependencies"])
            .iter()
            .filter(|dependency| dependency["kind"] != "dev")
            .filter_map(|dependency| dependency["path"].as_str());
        Member {
            name: text(&package["name"]).to_owned(),
            folder: folder_below(root, directory),
            is_default: list(&metadata["workspace_default_members"]).contains(&package["id"]),
            dependencies: dependencies.map(|path| folder_below(root, Path::new(path))).collect(),
        }
    };
    list(&metadata["packages"]).iter().map(member).collect()
}

/// A directory outside `src` keeps its absolute path, which matches no row.
fn folder_below(root: &Path, directory: &Path) -> String {
    if directory == root {
        return ROOT.to_owned();
    }
    directory.strip_prefix(root.join("src")).unwrap_or(directory).display().to_string()
}

fn list(value: &Value) -> &[Value] {
    value.as_array().expect("an array")
}

fn text(value: &Value) -> &str {
    value.as_str().expect("a string")
}

#[cfg(test)]
fn member(folder: &str, dependencies: &[&str]) -> Member {
    Member {
        name: package_name(folder),
        folder: folder.to_owned(),
        is_default: true,
        dependencies: dependencies.iter().map(|folder| (*folder).to_owned()).collect(),
    }
}

#[test]
fn a_dependency_against_the_table_is_reported() {
    let forbidden = [
        ("types", "env"),
        ("log", "broker"),
        ("metadata", "log"),
        ("coordinator", "security"),
        ("coordinator", "storage"),
        ("coordinator", "records"),
        ("coordinator", "log"),
        ("kafka", "storage"),
        ("kafka", "monitoring"),
        ("gateway/rest", "storage"),
        ("gateway", "kafka/client"),
        ("app", "cli"),
    ];
    for (from, to) in forbidden {
        assert_eq!(check(&member(from, &[to])).len(), 1, "{from} on {to}");
    }
}

#[test]
fn dependencies_of_the_table_pass() {
    assert!(check(&member("metadata", &["types", "records", "security"])).is_empty());
    assert!(check(&member("cli", &["storage", "kafka/client", "app"])).is_empty());
    assert!(check(&member(ROOT, &["cli"])).is_empty());
}

#[test]
fn a_new_crate_needs_a_row_its_folders_name_and_a_place_among_the_default_members() {
    assert_eq!(check(&member("util", &[])).len(), 1);
    assert_eq!(check(&Member { name: "log".to_owned(), ..member("log", &[]) }).len(), 1);
    assert_eq!(check(&Member { is_default: false, ..member("log", &[]) }).len(), 1);
}

#[test]
fn a_row_needs_a_member() {
    let members: Vec<Member> = folders().skip(1).map(|folder| member(folder, &[])).collect();
    assert_eq!(check_rows(&members), ["src/types is not a member of the workspace"]);
}

#[test]
fn a_file_belongs_to_the_innermost_crate() {
    assert_eq!(containing("kafka/client/lib.rs"), "kafka/client");
    assert_eq!(containing("kafka/client_quotas.rs"), "kafka");
    assert_eq!(containing("main.rs"), ROOT);
}

/// The compatibility suites build other projects' crates there.
#[test]
fn a_package_in_the_target_directory_is_not_part_of_the_workspace() {
    let package = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).expect("a directory");
    let manifest = "[package]\nname = \"other\"\nedition = \"2024\"\n[lib]\npath = \"lib.rs\"\n";
    std::fs::write(package.path().join("Cargo.toml"), manifest).expect("it is writable");
    let metadata = read_manifests(package.path());
    assert_eq!(list(&metadata["workspace_members"]).len(), 1);
}
