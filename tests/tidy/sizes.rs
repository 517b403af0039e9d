//! Size limits for files, parameter lists and comment lines. Clippy limits the length of functions.
//!
//! Generated code is exempt, and tables do not count towards the length of a file.

use proc_macro2::extra::DelimSpan;
use syn::visit::Visit;

use crate::source::{Source, is_generated};

const FILE_LINES_MAX: usize = 600;
/// Without `self`, which Clippy's `too_many_arguments` would count.
const PARAMETERS_MAX: usize = 6;
/// The width of rustfmt, which does not wrap comments itself.
const COLUMNS_MAX: usize = 100;

/// Reports an oversized file and its functions with too many parameters.
pub(crate) fn check(source: &Source) -> Vec<String> {
    if is_generated(&source.path) {
        return Vec::new();
    }
    let mut functions = Functions { path: &source.path, violations: Vec::new() };
    functions.visit_file(&source.file);
    let mut violations = functions.violations;
    let lines = source.lines - source.file.items.iter().map(table_lines).sum::<usize>();
    if lines > FILE_LINES_MAX {
        let path = &source.path;
        violations.push(format!("{path}: {lines} lines without tests and tables, at most 600"));
    }
    violations
}

/// The lines between the brackets of a constant or static array, or of a call of a macro that is
/// named `…_table`.
fn table_lines(item: &syn::Item) -> usize {
    let is_table = |name: &syn::Ident| name.to_string().ends_with("_table");
    let mut value = match item {
        syn::Item::Macro(item) if item.mac.path.get_ident().is_some_and(is_table) => {
            return lines_between(*item.mac.delimiter.span()).saturating_sub(2);
        }
        syn::Item::Const(item) => &*item.expr,
        syn::Item::Static(item) => &*item.expr,
        _ => return 0,
    };
    if let syn::Expr::Reference(reference) = value {
        value = &reference.expr;
    }
    let syn::Expr::Array(array) = value else { return 0 };
    lines_between(array.bracket_token.span).saturating_sub(2)
}

/// Lines from the opening to the closing delimiter.
fn lines_between(delimiters: DelimSpan) -> usize {
    delimiters.close().end().line + 1 - delimiters.open().start().line
}

/// Reports comment lines that are too long. Table rows and URLs cannot be wrapped and are exempt.
pub(crate) fn check_comment_width(path: &str, text: &str) -> Vec<String> {
    let is_too_long = |line: &str| {
        let is_wrappable = || !line.ends_with('|') && !line.contains("://");
        line.chars().count() > COLUMNS_MAX && line.trim_start().starts_with("//") && is_wrappable()
    };
    let lines = (1..).zip(text.lines()).filter(|(_, line)| is_too_long(line));
    lines.map(|(number, _)| format!("{path}:{number}: comment exceeds 100 columns")).collect()
}

struct Functions<'a> {
    path: &'a str,
    violations: Vec<String>,
}

impl<'ast> Visit<'ast> for Functions<'_> {
    fn visit_signature(&mut self, signature: &'ast syn::Signature) {
        let parameters = signature.inputs.len() - usize::from(signature.receiver().is_some());
        if parameters > PARAMETERS_MAX {
            let at = format!("{}:{}", self.path, signature.fn_token.span.start().line);
            let name = &signature.ident;
            self.violations.push(format!("{at}: `{name}` has {parameters} parameters, at most 6"));
        }
    }
}

#[cfg(test)]
fn violations(text: &str) -> usize {
    check(&Source::parse("src/log/x.rs", text)).len()
}

#[test]
fn many_parameters_are_reported() {
    assert_eq!(violations("fn f(a: u8, b: u8, c: u8, d: u8, e: u8, g: u8) {}"), 0);
    assert_eq!(violations("fn f(a: u8, b: u8, c: u8, d: u8, e: u8, g: u8, h: u8) {}"), 1);
    assert_eq!(
        violations("impl X { fn f(&self, a: u8, b: u8, c: u8, d: u8, e: u8, g: u8) {} }"),
        0
    );
}

#[test]
fn long_files_are_reported() {
    assert_eq!(violations(&"use a as b;\n".repeat(600)), 0);
    assert_eq!(violations(&"use a as b;\n".repeat(601)), 1);
    let tests = format!("#[cfg(test)]\nmod tests {{\n{}}}\n", "use a as b;\n".repeat(700));
    assert_eq!(violations(&tests), 0);
}

#[test]
fn tables_and_generated_code_may_be_long() {
    let table = format!("const ROWS: &[u8] = &[\n{}];\n", "    1,\n".repeat(700));
    let code = |lines: usize| "use a as b;\n".repeat(lines);
    assert_eq!(violations(&(code(598) + &table)), 0);
    assert_eq!(violations(&(code(599) + &table)), 1);
    let call = |name: &str| format!("{name}! {{\n{}}}\n", "    1,\n".repeat(700));
    assert_eq!(violations(&call("api_table")), 0);
    assert_eq!(violations(&call("other")), 1);
    assert!(check(&Source::parse("src/gateway/grpc/generated/x.rs", &code(700))).is_empty());
}

#[test]
fn long_comment_lines_are_reported() {
    let comment = |columns: usize| format!("    // {}", "é".repeat(columns - 7));
    assert_eq!(check_comment_width("x.rs", &comment(100)).len(), 0);
    assert_eq!(check_comment_width("x.rs", &comment(101)).len(), 1);
}
