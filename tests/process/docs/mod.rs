//! Runs the examples in `README.md` and `docs/` against the built binary.
//!
//! Each page runs from top to bottom in its own temporary directory.
//!
//! | In the page | Effect |
//! |---|---|
//! | A `console` block | Each `$ ` line runs, and the lines after it are its expected output |
//! | An `sh` block | Each line runs, and its output is ignored |
//! | A `properties` block | Is saved as `server.properties`, and must pass `config check` |
//! | A `text` block | Nothing |
//! | A `rust` block | Nothing here; include the page in the library as a doc test |
//! | `<!-- not tested: REASON -->` | Skips the next block |
//! | `<!-- test setup: COMMAND -->` | Runs a command that the reader does not see |
//! | `<!-- test: ACTION -->` | Runs one of the actions of [`page::Step`] |
//!
//! A backslash continues a command on the next line. A command must exit with 0 unless `$ echo $?`
//! follows it. In expected output, `...` matches any text within a line, or any number of lines if
//! it stands alone. `highwater` without a subcommand replaces the page's broker, or a second broker
//! if it begins with `--listen 127.0.0.1:9192`. Brokers listen on free ports, which are substituted
//! for the ports in the examples, and change with each start. `DOCS_PAGE=rest.md` runs one page.

mod page;
mod pattern;
mod terminal;

use std::path::{Path, PathBuf};
use std::{fs, thread};

use page::Page;
use terminal::Terminal;

/// Reference pages that are generated from the code, and checked by the tests of that code.
const GENERATED: [&str; 4] = ["apis.md", "cli.md", "configs.md", "metrics.md"];

#[test]
fn examples_run_and_print_the_documented_output() {
    let mut paths = files(&root().join("docs"), "md");
    paths.retain(|path| !GENERATED.iter().any(|name| path.ends_with(name)));
    paths.push(root().join("README.md"));
    // Every example of this page depends on the certificate that its first one creates.
    if !terminal::is_installed("openssl") {
        println!("skipping docs/security/security.md: openssl is not installed");
        paths.retain(|path| !path.ends_with("security.md"));
    }
    let mut pages: Vec<Page> = paths.iter().map(|path| Page::read(path)).collect();
    let steps: usize = pages.iter().map(|page| page.steps.len()).sum();
    assert!(steps > 50, "only {steps} examples were found");
    if let Some(name) = std::env::var_os("DOCS_PAGE") {
        pages.retain(|page| page.path.ends_with(&name));
        assert!(!pages.is_empty(), "DOCS_PAGE names no page");
    }

    thread::scope(|scope| {
        for page in &pages {
            scope.spawn(|| {
                let mut terminal = Terminal::new();
                for (line, step) in &page.steps {
                    if let Err(problem) = terminal.run(step) {
                        panic!("{}:{line}: {problem}", page.path.display());
                    }
                }
            });
        }
    });
}

/// A code span in the first column of the troubleshooting tables quotes a message, with `...` for
/// its variable parts. Single words are Kafka's error codes.
#[test]
fn messages_quoted_in_troubleshooting_exist_in_the_source() {
    let source = product_source();
    let page = fs::read_to_string(root().join("docs/operations/troubleshooting.md")).unwrap();
    let fragments: Vec<&str> = page
        .lines()
        .filter_map(|row| row.strip_prefix("| ")?.split(" | ").next())
        .flat_map(|cell| cell.split('`').skip(1).step_by(2))
        .filter(|span| span.contains(' '))
        .flat_map(|message| message.split("..."))
        .map(str::trim)
        .collect();
    assert!(fragments.len() > 20, "only {} messages were found", fragments.len());
    let missing: Vec<_> = fragments.iter().filter(|text| !source.contains(**text)).collect();
    assert!(
        missing.is_empty(),
        "quoted in docs/operations/troubleshooting.md but not in src: {missing:#?}"
    );
}

/// Returns the code in `src` without comments and test files, and with continued strings joined.
fn product_source() -> String {
    let mut source = String::new();
    for path in files(&root().join("src"), "rs") {
        let relative = path.strip_prefix(root()).unwrap();
        if relative.iter().any(|part| part == "tests" || part == "tests.rs") {
            continue;
        }
        let text = fs::read_to_string(&path).unwrap();
        for line in text.lines().map(str::trim_start).filter(|line| !line.starts_with("//")) {
            match line.strip_suffix('\\') {
                Some(continued) => source.push_str(continued),
                None => source.extend([line, "\n"]),
            }
        }
    }
    source
}

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// Lists the files with the given extension in `directory` and its subdirectories.
fn files(directory: &Path, extension: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            found.extend(files(&path, extension));
        } else if path.extension().is_some_and(|actual| actual == extension) {
            found.push(path);
        }
    }
    found
}
