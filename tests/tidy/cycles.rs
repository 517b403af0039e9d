//! No import cycle passes through a folder of a crate. Cargo forbids cycles between crates.
//!
//! The rule holds among the children of every module. The parent module itself is not a node: it
//! composes its children. Re-exports are followed to the module that defines the item, so they
//! cannot hide an edge.

use std::collections::{BTreeMap, BTreeSet};

use crate::source::Source;

/// A path without the leading `crate`.
type Path = Vec<String>;

/// Re-exports of re-exports are followed this deep.
const ALIAS_DEPTH_MAX: usize = 8;

/// One violation for each import that is part of such a cycle.
pub(crate) fn check(sources: &[Source]) -> Vec<String> {
    let mut crates: BTreeMap<&str, Vec<&Source>> = BTreeMap::new();
    for source in sources {
        crates.entry(source.crate_folder).or_default().push(source);
    }
    crates.values().flat_map(|sources| check_crate(sources)).collect()
}

fn check_crate(sources: &[&Source]) -> Vec<String> {
    let names = Names::of(sources);
    let mut edges: BTreeMap<(Path, Path), String> = BTreeMap::new();
    for source in sources {
        for (target, line) in names.imports(source) {
            if let Some(edge) = names.siblings(&source.module, &names.definition(target)) {
                edges.entry(edge).or_insert_with(|| format!("{}:{line}", source.path));
            }
        }
    }
    let mut graph: BTreeMap<&Path, Vec<&Path>> = BTreeMap::new();
    edges.keys().for_each(|(from, to)| graph.entry(from).or_default().push(to));
    let reach: BTreeMap<_, _> = graph.keys().map(|from| (*from, reachable(&graph, from))).collect();
    let reaches = |from: &Path, to: &Path| reach.get(from).is_some_and(|all| all.contains(to));
    let in_cycle = edges.iter().filter(|((from, to), _)| {
        let closes_cycle = |folder: &Path| reaches(to, folder) && reaches(folder, from);
        reaches(to, from) && names.folders.iter().any(closes_cycle)
    });
    let violation = |((from, to), at): (&(Path, Path), &String)| {
        format!("{at}: `{}` imports `{}`, which closes a cycle", from.join("::"), to.join("::"))
    };
    in_cycle.map(violation).collect()
}

fn reachable<'a>(graph: &BTreeMap<&'a Path, Vec<&'a Path>>, from: &'a Path) -> BTreeSet<&'a Path> {
    let mut seen = BTreeSet::new();
    let mut pending = vec![from];
    while let Some(node) = pending.pop() {
        pending.extend(graph.get(node).into_iter().flatten().filter(|next| seen.insert(**next)));
    }
    seen
}

/// The modules of the crate, and the names that each one imports.
struct Names {
    modules: BTreeSet<Path>,
    folders: BTreeSet<Path>,
    aliases: BTreeMap<Path, Path>,
}

impl Names {
    fn of(sources: &[&Source]) -> Self {
        let modules: BTreeSet<Path> = sources.iter().map(|source| source.module.clone()).collect();
        let parents = modules.iter().filter_map(|module| Some(module.split_last()?.1.to_vec()));
        let mut names = Self { folders: parents.collect(), modules, aliases: BTreeMap::new() };
        for source in sources {
            for (target, _) in names.imports(source) {
                let alias = source.module.iter().chain(target.last()).cloned().collect();
                names.aliases.entry(alias).or_insert(target);
            }
        }
        names
    }

    /// The paths into this crate that a file names, with their lines.
    fn imports(&self, source: &Source) -> Vec<(Path, usize)> {
        let module = &source.module;
        let own = source.mentions.iter().filter_map(|mention| {
            let path = match mention.segments.split_first()? {
                (first, rest) if first == "crate" => rest.to_vec(),
                _ => [&module[..], &mention.segments].concat(),
            };
            let is_own =
                mention.segments[0] == "crate" || self.modules.contains(&path[..=module.len()]);
            is_own.then_some((path, mention.line))
        });
        own.collect()
    }

    fn definition(&self, mut path: Path) -> Path {
        for _ in 0..ALIAS_DEPTH_MAX {
            let item = (1..=path.len()).find(|len| !self.modules.contains(&path[..*len]));
            let alias = item.and_then(|len| Some((len, self.aliases.get(&path[..len])?)));
            let Some((len, target)) = alias else { break };
            path = [target, &path[len..]].concat();
        }
        path
    }

    /// The two children of the closest common parent, unless one path contains the other.
    fn siblings(&self, from: &[String], to: &[String]) -> Option<(Path, Path)> {
        let common = from.iter().zip(to).take_while(|(a, b)| a == b).count();
        let from = from.get(..=common)?;
        let to = to.get(..=common)?;
        self.modules.contains(to).then(|| (from.to_vec(), to.to_vec()))
    }
}

#[cfg(test)]
fn violations(files: &[(&str, &str)]) -> usize {
    let parse = |(path, text): &(&str, &str)| Source::parse(&format!("src/log/{path}.rs"), text);
    check(&files.iter().map(parse).collect::<Vec<_>>()).len()
}

#[test]
fn a_cycle_through_a_folder_is_reported() {
    let files = [("a/mod", ""), ("a/x", "use crate::b::B;"), ("b", "use super::a::x::X;")];
    assert_eq!(violations(&files), 2);
}

#[test]
fn a_re_export_does_not_hide_a_cycle() {
    let parent = ("lib", "pub use b::B;");
    let files = [parent, ("a/mod", "use super::B;"), ("a/x", ""), ("b", "use super::a::A;")];
    assert_eq!(violations(&files), 2);
}

#[test]
fn modules_of_the_same_name_in_two_crates_are_not_confused() {
    let sources = [
        Source::parse("src/log/a/mod.rs", "use crate::b::B;"),
        Source::parse("src/log/a/x.rs", ""),
        Source::parse("src/log/b.rs", ""),
        Source::parse("src/broker/a.rs", ""),
        Source::parse("src/broker/b.rs", "use crate::a::A;"),
    ];
    assert!(check(&sources).is_empty());
}

#[test]
fn layered_folders_and_imports_of_the_parent_pass() {
    let parent = ("lib", "use self::a::A; pub struct Log;");
    let files = [parent, ("a/mod", "use super::{Log, b::B};"), ("a/x", ""), ("b", "")];
    assert_eq!(violations(&files), 0);
}
