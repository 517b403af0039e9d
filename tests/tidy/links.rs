//! Links and test names in the Markdown documents must exist.

use crate::source::Tree;

/// Reports links to missing files.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let mut violations = Vec::new();
    for document in tree.files(&["md"]) {
        let folder = document.rsplit_once('/').map_or("", |(folder, _)| folder);
        for target in targets(&tree.read(&document)) {
            if !tree.root.join(folder).join(&target).exists() {
                violations.push(format!("{document}: {target} does not exist"));
            }
        }
    }
    violations
}

/// The file targets of `[text](target)`, without URLs, anchors and code blocks.
fn targets(text: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut in_code = false;
    for line in text.lines() {
        if line.trim_start().starts_with("```") {
            in_code = !in_code;
        }
        if in_code {
            continue;
        }
        for after in line.split("](").skip(1) {
            let Some((target, _)) = after.split_once(')') else { continue };
            let file = target.split('#').next().unwrap_or_default();
            let address = target.contains("://") || target.starts_with("mailto:");
            if !file.is_empty() && !address {
                found.push(file.to_owned());
            }
        }
    }
    found
}

#[test]
fn links_to_files_are_found_and_others_are_not() {
    let text = "a [b](c.md#part) [d](#here) [e](https://x.y/z) `f`\n```\n[g](h.md)\n```\n[i](../j)";
    assert_eq!(targets(text), ["c.md", "../j"]);
}

#[test]
fn a_missing_file_is_reported() {
    let folder = tempfile::tempdir().expect("a folder");
    std::fs::create_dir(folder.path().join("docs")).expect("docs");
    std::fs::write(folder.path().join("docs/a.md"), "[there](../b.md) [gone](c.md)").expect("a.md");
    std::fs::write(folder.path().join("b.md"), "").expect("b.md");
    let violations = check(&Tree { root: folder.path().to_owned() });
    assert_eq!(violations, ["docs/a.md: c.md does not exist"]);
}

/// Reports tests that a document names but that do not exist. A snake-case name of six or more
/// words counts as a test name.
pub(crate) fn check_test_names(document: &str, sources: &str) -> Vec<String> {
    let words = document.split(|c: char| !(c.is_ascii_alphanumeric() || c == '_'));
    words
        .filter(|word| word.matches('_').count() >= 5 && !word.starts_with("highwater_"))
        .filter(|name| !sources.contains(&format!("fn {name}(")))
        .map(|name| format!("there is no test {name}"))
        .collect()
}

#[test]
fn a_test_that_is_gone_is_reported() {
    let document = "| `log`: a_b_c_d_e_f, g_h_i_j_k_l | not_a_test |";
    let violations = check_test_names(document, "fn a_b_c_d_e_f() {} fn g_h_i_j_k_l_m() {}");
    assert_eq!(violations, ["there is no test g_h_i_j_k_l"]);
}
