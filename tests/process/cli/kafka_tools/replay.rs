//! Replays command lines whose output was recorded from Apache Kafka's tools.

use std::collections::HashMap;
use std::fs::read_to_string;

use regex::Regex;

use super::{GOLDEN, Installation, Printed, TOOLS};
use crate::harness::free_address;

const COMPAT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/compat");

/// A line of a `steps.txt`.
struct Step<'a> {
    name: &'a str,
    shape: Vec<&'a str>,
    command: &'a str,
}

impl<'a> Step<'a> {
    fn all(text: &'a str) -> impl Iterator<Item = Self> {
        text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
            let (head, command) = line.split_once(" : ")?;
            let mut words = head.split(' ');
            Some(Self { name: words.next()?, shape: words.collect(), command })
        })
    }

    fn is_ours(&self) -> bool {
        TOOLS.contains(&self.command.split(' ').next().unwrap())
    }

    fn input(&self) -> String {
        let lines = self.shape.iter().find_map(|word| word.strip_prefix("in="));
        lines.map(|lines| lines.replace(';', "\n") + "\n").unwrap_or_default()
    }

    fn has(&self, shape: &str) -> bool {
        self.shape.contains(&shape)
    }
}

/// Replacements for what differs from run to run.
struct Rules(Vec<(Regex, &'static str)>);

impl Rules {
    fn new(rules: &[(&str, &'static str)]) -> Self {
        Self(rules.iter().map(|(pattern, new)| (Regex::new(pattern).unwrap(), *new)).collect())
    }

    fn apply(&self, text: &str) -> String {
        let replace = |text: String, (pattern, new): &(Regex, &str)| {
            pattern.replace_all(&text, *new).into_owned()
        };
        self.0.iter().fold(text.to_owned(), replace)
    }
}

/// The rules of `compat/suites/cli/__init__.py` that apply to these tools.
const SUITE_RULES: &[(&str, &str)] = &[
    (r"127\.0\.0\.1:[0-9]+", "BROKER"),
    (r#"/[^ "]*/([^/ "]+)?"#, "DIR/$1"),
    (r"console-consumer-[0-9]+", "console-consumer-N"),
    (r"\b[A-Za-z0-9_-]{22}\b", "UUID"),
    // An id that ends with a dash has no word boundary.
    (r"TopicId: \S+", "TopicId: UUID"),
    (r"[0-9]{4}-[0-9]{2}-[0-9]{2}[T ][0-9:.,]+Z?", "TIME"),
    (r"min\.insync\.replicas=1,?", ""),
    (r"file\.delete\.delay\.ms=1000,?", ""),
    (r"\s+", " "),
    (r" $", ""),
];

/// The output as the compatibility suite stores it.
fn as_in_suite(step: &Step<'_>, printed: &Printed, rules: &Rules) -> String {
    let is_logged = |line: &&str| line.starts_with('[') && line.contains("WARN");
    let lines =
        printed.stdout.lines().chain(printed.stderr.lines().filter(|line| !is_logged(line)));
    let mut lines: Vec<String> =
        lines.map(|line| rules.apply(line)).filter(|line| !line.is_empty()).collect();
    if step.has("loose") {
        let figures = Rules::new(&[("[0-9]+([.,][0-9]+)*", "N")]);
        lines = lines.iter().map(|line| figures.apply(line)).collect();
        lines.dedup();
    }
    if step.has("sort") {
        lines.sort();
    }
    lines.iter().fold(format!("rc={}\n", printed.code), |text, line| text + line + "\n")
}

#[test]
fn the_steps_of_the_compatibility_suite_print_what_kafkas_tools_print() {
    let tools = Installation::new();
    let _broker = tools.start_broker();
    let rules = Rules::new(SUITE_RULES);
    let mut differences = Vec::new();
    for step in Step::all(&read_to_string(format!("{COMPAT}/suites/cli/steps.txt")).unwrap()) {
        if let Some((_, rest)) = step.command.split_once("--group-id ") {
            // Later steps list the groups of Kafka's verifiable consumer.
            let group = rest.split(' ').next().unwrap();
            tools.succeed(&format!(
                "kafka-consumer-groups --bootstrap-server BROKER --reset-offsets --group {group} \
                 --topic t --to-latest --execute"
            ));
        }
        if !step.is_ours() {
            continue;
        }
        let printed = tools.run_with_input(step.command, &step.input());
        // Where the brokers differ, this is what Kafka's tool prints about Highwater.
        let read =
            |suffix| read_to_string(format!("{COMPAT}/expected/cli/{}{suffix}.txt", step.name));
        let expected = read(".highwater").or_else(|_| read("")).unwrap();
        let found = as_in_suite(&step, &printed, &rules);
        if found != expected {
            differences.push(format!("{}:\n{found}instead of\n{expected}", step.name));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// Unlike the suite's rules, these keep all white space.
const EXACT_RULES: &[(&str, &str)] = &[
    (r"127\.0\.0\.1:[0-9]+", "BROKER"),
    (r"(TopicId: |directory\.id=|(?m)^)[A-Za-z0-9_-]{22}(\t|,|\n)", "${1}UUID$2"),
    (r"\[[0-9-]{10} [0-9:,]{12}\]", "[TIME]"),
    (r"CreateTime:[0-9]{13}", "CreateTime:TIME"),
    (r"(?s)Option +Description\n.*", ""),
    (r"(?m)^.* WARN .*\(highwater\)\n", ""),
    // Kafka formats at its own feature levels, and so has a default for `min.insync.replicas`.
    (r"Bootstrap metadata: .*\n", ""),
    (r"4\.[0-9]-IV[0-9]", "RELEASE"),
    (r"  min\.insync\.replicas=1 .*\n|min\.insync\.replicas=1,", ""),
];

const SHAPE_RULES: &[(&str, &str)] =
    &[(r"[A-Za-z0-9_-]{22}", "UUID"), (r"[0-9]+ *", "N"), (r"CONTROLLER://[^\x22]*", "CONTROLLER")];

fn recorded(file: &str) -> HashMap<String, Printed> {
    let text = format!("\n{}", read_to_string(format!("{GOLDEN}/{file}")).unwrap());
    let parse = |section: &str| {
        let (name, code) = section.lines().next().unwrap().split_once(" rc=").unwrap();
        let stream = |prefix| {
            let lines = section.lines().filter_map(|line| line.strip_prefix(prefix));
            lines.fold(String::new(), |text, line| text + line + "\n")
        };
        let printed =
            Printed { code: code.parse().unwrap(), stdout: stream("1|"), stderr: stream("2|") };
        (name.to_owned(), printed)
    };
    text.split("\n## ").skip(1).map(parse).collect()
}

fn comparable(step: &Step<'_>, printed: &Printed, rules: &Rules) -> Printed {
    let shape = |text: &str| {
        let mut text = rules.apply(text);
        if step.has("shape") {
            text = Rules::new(SHAPE_RULES).apply(&text);
        }
        let mut lines: Vec<&str> = text.split_inclusive('\n').collect();
        if step.has("sort") {
            lines.sort_unstable();
        }
        if step.has("first") {
            lines.truncate(1);
        }
        if step.has("code") { lines.is_empty().to_string() } else { lines.concat() }
    };
    Printed { code: printed.code, stdout: shape(&printed.stdout), stderr: shape(&printed.stderr) }
}

#[test]
fn further_flags_print_the_same_bytes_to_the_same_streams_as_kafkas_tools() {
    let tools = Installation::new();
    let _broker = tools.start_broker();
    replay(&tools, "", &Rules::new(EXACT_RULES));
}

#[test]
fn the_tools_for_acls_offsets_and_the_cluster_print_what_kafkas_do() {
    let tools = Installation::new();
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let _broker = tools.start_broker_with(&[authorizer, "super.users=User:ANONYMOUS"]);
    // The space precedes whichever entry comes first.
    replay(&tools, "cluster-", &Rules::new(&[EXACT_RULES, &[(r"(?m)^ \t", "\t")]].concat()));
}

#[test]
fn formatters_partitioners_and_the_performance_test_print_what_kafkas_do() {
    let tools = Installation::new();
    let _broker = tools.start_broker();
    // The recording ends every stream with a line break.
    replay(&tools, "format-", &Rules::new(&[EXACT_RULES, &[(r"\}\z", "}\n")]].concat()));
}

fn replay(tools: &Installation, prefix: &str, rules: &Rules) {
    let recorded = recorded(&format!("{prefix}printed.txt"));
    let mut differences = Vec::new();
    let steps = read_to_string(format!("{GOLDEN}/{prefix}steps.txt")).unwrap();
    for step in Step::all(&steps) {
        let command = step.command.replace("NOBODY", &free_address()).replacen(' ', ".sh ", 1);
        let found = comparable(&step, &tools.run_with_input(&command, &step.input()), rules);
        let expected = comparable(&step, &recorded[step.name], rules);
        if found != expected {
            differences.push(format!("{}:\n{found:?}\ninstead of\n{expected:?}", step.name));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
