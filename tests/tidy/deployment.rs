//! Only the modules that make up a cluster may ask whether there is one. The others go through
//! `router`, `persistence` and `deployment`.

use proc_macro2::{TokenStream, TokenTree};

use crate::source::Source;

/// The folders that serve requests.
const CHECKED: &[&str] = &["src/broker/", "src/kafka/", "src/monitoring/", "src/gateway/"];

/// The seams, what wires them together, and what exists only in a cluster.
const CLUSTER_CODE: &[&str] = &[
    "src/broker/cluster/",
    "src/broker/lifecycle/startup.rs",
    "src/broker/partitions/deployment.rs",
    "src/broker/peers/",
];

const NAMES: &[&str] = &["is_in_cluster", "is_of_cluster", "Incarnation", "Peers", "Wal"];

pub(crate) fn check(source: &Source) -> Vec<String> {
    let is_in = |paths: &[&str]| paths.iter().any(|path| source.path.starts_with(path));
    let mut violations = Vec::new();
    if is_in(CHECKED) && !is_in(CLUSTER_CODE) {
        find_names(source.tokens.clone(), &source.path, &mut violations);
    }
    violations
}

fn find_names(tokens: TokenStream, path: &str, violations: &mut Vec<String>) {
    for tree in tokens {
        match tree {
            TokenTree::Group(group) => find_names(group.stream(), path, violations),
            TokenTree::Ident(name) if NAMES.iter().any(|listed| name == listed) => {
                let line = name.span().start().line;
                violations.push(format!(
                    "{path}:{line}: {name}: use `Router`, `Persistence` or `Deployment`"
                ));
            }
            _ => {}
        }
    }
}

#[test]
fn only_cluster_code_asks_for_a_cluster() {
    let violations = |path, text| check(&Source::parse(path, text)).len();
    let question = "fn f(session: &Session) -> bool { session.is_in_cluster() }";
    assert_eq!(violations("src/kafka/apis/x.rs", question), 1);
    assert_eq!(violations("src/broker/operations/data/x.rs", "struct S(Option<Arc<Peers>>);"), 1);
    assert_eq!(violations("src/broker/peers/x.rs", question), 0);
}
