//! A binding that is short but hard to read: several values in one `let`.

use syn::visit::{self, Visit};

use crate::source::{Source, is_generated};

/// Reports such bindings in product code, outside of macro calls.
pub(crate) fn check(source: &Source) -> Vec<String> {
    let mut bindings = Bindings { path: &source.path, violations: Vec::new() };
    if !is_generated(&source.path) {
        bindings.visit_file(&source.file);
    }
    bindings.violations
}

struct Bindings<'a> {
    path: &'a str,
    violations: Vec<String>,
}

impl<'ast> Visit<'ast> for Bindings<'_> {
    fn visit_local(&mut self, local: &'ast syn::Local) {
        // With `else`, the tuple tests several patterns at once.
        if let (syn::Pat::Tuple(_), Some(init)) = (&local.pat, &local.init)
            && matches!(*init.expr, syn::Expr::Tuple(_))
            && init.diverge.is_none()
        {
            let line = local.let_token.span.start().line;
            self.violations.push(format!("{}:{line}: bind one value per `let`", self.path));
        }
        visit::visit_local(self, local);
    }
}

#[cfg(test)]
fn violations(body: &str) -> usize {
    check(&Source::parse("src/log/x.rs", &format!("fn f() {{ {body} }}"))).len()
}

#[test]
fn a_tuple_that_is_built_only_to_be_taken_apart_is_reported() {
    assert_eq!(violations("let (a, b) = (1, 2);"), 1);
    assert_eq!(violations("let (a, b) = pair();"), 0);
    assert_eq!(violations("let (Some(a), Some(b)) = (a, b) else { return };"), 0);
}
