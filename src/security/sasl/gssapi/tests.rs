use std::collections::HashMap;

use proptest::prelude::*;

use super::exchange::{Accepted, Acceptor, GssapiExchange, SecurityContext, ServiceName};
use super::identity;
use super::names::{NameRules, Unmapped};
use crate::Principal;
use crate::sasl::step::{Rejection, Step};

/// Stands in for the library. A ticket is `mutual NAME` or `one-way NAME`, `more` asks for another
/// round, and wrapping prepends a `w`.
#[derive(Debug)]
struct Scripted;

impl Acceptor for Scripted {
    fn default_realm(&self) -> Option<String> {
        Some("EXAMPLE.COM".to_owned())
    }

    fn new_context(&self) -> Box<dyn SecurityContext> {
        Box::new(Self)
    }
}

impl SecurityContext for Scripted {
    fn accept(&mut self, token: &[u8]) -> Result<Accepted, String> {
        let (token, client) = match str::from_utf8(token).unwrap_or_default().split_once(' ') {
            None if token == b"more" => ("continue", None),
            Some(("mutual", client)) => ("proof", Some(client)),
            Some(("one-way", client)) => ("", Some(client)),
            _ => return Err("defective token".to_owned()),
        };
        Ok(Accepted { token: token.into(), client: client.map(str::to_owned) })
    }

    fn wrap(&mut self, message: &[u8]) -> Result<Vec<u8>, String> {
        Ok([b"w", message].concat())
    }

    fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, String> {
        token.strip_prefix(b"w").map(Vec::from).ok_or_else(|| "bad signature".to_owned())
    }
}

const MUTUAL: &str = "mutual alice@EXAMPLE.COM";
const ONE_WAY: &str = "one-way alice@EXAMPLE.COM";
const NO_LAYER: &str = "w\x01\0\0\0";

fn rules(text: &str) -> Option<NameRules> {
    let rules: Vec<String> = text.split(',').map(str::to_owned).collect();
    NameRules::parse(&rules, Scripted.default_realm()).ok()
}

fn exchange() -> GssapiExchange {
    GssapiExchange::new(Box::new(Scripted), rules("DEFAULT").unwrap())
}

fn run(tokens: &[&str]) -> Result<Vec<Step>, Rejection> {
    let mut exchange = exchange();
    tokens.iter().map(|token| exchange.step(token.as_bytes())).collect()
}

fn as_alice() -> Step {
    let principal = Principal::user("alice".to_owned());
    Step::Authenticated { token: Vec::new(), principal, valid_for: None }
}

#[test]
fn the_steps_are_those_of_rfc_4752() {
    let challenge = |text: &str| Step::Challenge(text.into());
    assert_eq!(run(&[ONE_WAY, NO_LAYER]).unwrap(), [challenge(NO_LAYER), as_alice()]);
    assert_eq!(
        run(&["more", MUTUAL, "", NO_LAYER]).unwrap(),
        [challenge("continue"), challenge("proof"), challenge(NO_LAYER), as_alice()]
    );
}

/// CVE-2017-12610.
#[test]
fn the_authorization_id_does_not_change_the_principal() {
    assert_eq!(run(&[ONE_WAY, "w\x01\0\x10\0admin"]).unwrap()[1], as_alice());
}

#[test]
fn other_layers_unsigned_choices_and_unmapped_principals_are_rejected() {
    for (tokens, reason) in [
        (&["garbage"][..], "defective token"),
        (&[MUTUAL, NO_LAYER], "expected an empty message"),
        (&[ONE_WAY, "\x01\0\0\0"], "bad signature"),
        (&[ONE_WAY, "w\x04\0\x10\0"], "no security layer"),
        (&[ONE_WAY, "w\x01\0\0"], "no security layer"),
        (&["one-way alice@OTHER.COM", NO_LAYER], "no rule"),
        (&[ONE_WAY, NO_LAYER, NO_LAYER], "over"),
        (&[&format!("one-way {}", "a".repeat(70_000))], "too long"),
    ] {
        let cause = run(tokens).unwrap_err().cause.to_string();
        assert!(cause.contains(reason), "{cause}");
    }
}

/// Each line has rules, a principal, and the result of Kafka's `KerberosShortNamer`.
#[test]
fn names_are_mapped_as_by_kafka() {
    let recorded = include_str!("../../../../tests/golden/sasl/kerberos-names.tsv");
    assert!(recorded.lines().count() > 30);
    for line in recorded.lines() {
        let [text, principal, expected] = line.split('\t').collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let mapped =
            rules(text).map(|rules| rules.apply(principal).unwrap_or("(no match)".to_owned()));
        assert_eq!(mapped.as_deref().unwrap_or("(invalid)"), expected, "{line}");
    }
}

#[test]
fn an_escaped_separator_an_empty_name_and_a_missing_component_are_rejected() {
    let second = rules("RULE:[2:$2]").unwrap();
    assert_eq!(second.apply(r"alice\/admin@EXAMPLE.COM"), Err(Unmapped::Malformed));
    assert_eq!(second.apply("alice/@EXAMPLE.COM"), Err(Unmapped::NotSimple));
    assert!(rules("RULE:[1:$2]").is_none() && rules("RULE:[1:$]").is_none());
}

#[test]
fn the_principal_selects_the_keys_or_else_the_service_name_does() {
    let select = |options: &[(&'static str, &str)], service: &str| {
        let options: HashMap<_, _> = options.iter().map(|(k, v)| (*k, (*v).to_owned())).collect();
        let mut settings = HashMap::from([("sasl.kerberos.service.name", service.to_owned())]);
        settings.retain(|_, name| !name.is_empty());
        let mut warnings = Vec::new();
        let selected = identity(&settings, &options, &mut warnings).map_err(|error| error.key);
        (selected, warnings.len())
    };
    let keytab = ("keyTab", "file:/keys");
    let principal = ("principal", "kafka/host@REALM");
    let named = || Ok(("/keys".to_owned(), ServiceName::Principal(principal.1.to_owned())));
    assert_eq!(select(&[keytab, principal], "kafka"), (named(), 0));
    assert_eq!(select(&[keytab, principal], "other"), (named(), 1));
    let any_host = Ok(("/keys".to_owned(), ServiceName::Service("kafka".to_owned())));
    assert_eq!(select(&[keytab, ("principal", "*")], "kafka").0, any_host);
    assert_eq!(select(&[keytab], "").0, Err("principal".to_owned()));
    assert_eq!(select(&[principal], "kafka").0, Err("keyTab".to_owned()));
}

proptest! {
    #[test]
    fn a_login_needs_a_ticket_and_a_wrapped_choice_and_its_last_step_does_not_block(
        tokens in prop::collection::vec(
            "|more|(mutual|one-way) alice@EXAMPLE\\.COM|w\x01\0\0\0|w?[\0-\x04]{0,5}|\\PC{0,9}",
            0..6,
        ),
    ) {
        let mut exchange = exchange();
        for (index, token) in tokens.iter().enumerate() {
            let may_block = exchange.may_block(token.as_bytes());
            if let Ok(step @ Step::Authenticated { .. }) = exchange.step(token.as_bytes()) {
                prop_assert_eq!(step, as_alice());
                prop_assert!(!may_block && token.starts_with("w\x01"));
                prop_assert!(tokens[..index].iter().any(|token| token == MUTUAL || token == ONE_WAY));
            }
        }
    }

    #[test]
    fn no_rule_panics_or_gives_a_name_with_a_separator(
        rule in r"RULE:\[[0-3]?:(\$[0-3]?|[aé@/]){0,4}\](\([aé.*(|\\]{0,4}\)?)?(s/[aé.*()|]{0,4}/[é$01\\{}]{0,3}/?g?)?/?[LU]?",
        principal in r"[aé\\]{0,3}(/[aé/]{0,3})?@?[Aé@]{0,3}",
    ) {
        if let Some(Ok(name)) = rules(&rule).map(|rules| rules.apply(&principal)) {
            prop_assert!(!name.is_empty() && !name.contains(['/', '@']));
        }
    }
}
