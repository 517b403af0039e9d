//! Extracts the examples from a Markdown page.

use std::path::{Path, PathBuf};

pub(super) struct Page {
    pub path: PathBuf,
    /// The steps in page order, each with its line number.
    pub steps: Vec<(usize, Step)>,
}

#[derive(Debug, PartialEq)]
pub(super) enum Step {
    Command(Example),
    Properties(String),
    /// The action `stop the broker`: a clean shutdown.
    StopBroker,
    /// The action `open a transaction`: `shipping-3` writes to `orders` and does not commit.
    OpenTransaction,
    /// The action `copy a Kafka data directory`, which also writes its `server.properties`.
    CopyKafkaDirectory,
}

#[derive(Debug, PartialEq)]
pub(super) struct Example {
    pub command: String,
    /// The expected output, or `None` if any output is accepted.
    pub output: Option<String>,
    pub exit_code: i32,
}

impl Example {
    pub(super) fn ignoring_output(command: &str) -> Self {
        Self { command: command.to_owned(), output: None, exit_code: 0 }
    }
}

type Line<'a> = (usize, &'a str);

impl Page {
    pub(super) fn read(path: &Path) -> Self {
        let text = std::fs::read_to_string(path).unwrap();
        let steps = parse(&text).unwrap_or_else(|problem| panic!("{}:{problem}", path.display()));
        Self { path: path.to_owned(), steps }
    }
}

fn parse(text: &str) -> Result<Vec<(usize, Step)>, String> {
    let mut steps = Vec::new();
    let mut lines = (1..).zip(text.lines());
    let mut previous = "";
    while let Some((number, line)) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let block: Vec<Line<'_>> =
                lines.by_ref().take_while(|(_, line)| line.trim() != "```").collect();
            if directive(previous, "not tested").is_none() {
                steps.extend(parse_block(number, language, &block)?);
            }
        } else if let Some(command) = directive(line, "test setup") {
            steps.push((number, Step::Command(Example::ignoring_output(command))));
        } else if let Some(action) = directive(line, "test") {
            let step = match action {
                "stop the broker" => Step::StopBroker,
                "open a transaction" => Step::OpenTransaction,
                "copy a Kafka data directory" => Step::CopyKafkaDirectory,
                _ => return Err(format!("{number}: unknown action `{action}`")),
            };
            steps.push((number, step));
        }
        previous = line;
    }
    Ok(steps)
}

/// Returns the argument of `<!-- name: argument -->`.
fn directive<'a>(line: &'a str, name: &str) -> Option<&'a str> {
    line.strip_prefix("<!-- ")?.strip_prefix(name)?.strip_prefix(": ")?.strip_suffix(" -->")
}

fn parse_block(
    number: usize,
    language: &str,
    block: &[Line<'_>],
) -> Result<Vec<(usize, Step)>, String> {
    let joined = join_continued_lines(block);
    let commands: Vec<Line<'_>> = joined.iter().map(|(number, line)| (*number, &**line)).collect();
    match language {
        // The library includes the pages that have Rust examples as doc tests.
        "text" | "rust" => Ok(Vec::new()),
        "properties" => Ok(vec![(number, Step::Properties(join(block)))]),
        "sh" => Ok(commands
            .iter()
            .map(|&(number, line)| (number, Step::Command(Example::ignoring_output(line))))
            .collect()),
        "console" => parse_console(&commands),
        _ => Err(format!("{number}: cannot run a `{language}` block; mark it as not tested")),
    }
}

/// Joins each line that ends in a backslash with the next one.
fn join_continued_lines(block: &[Line<'_>]) -> Vec<(usize, String)> {
    let commands = block.chunk_by(|(_, line), _| line.ends_with('\\'));
    let text = |lines: &[Line<'_>]| lines.iter().map(|line| line.1).collect::<Vec<_>>().join("\n");
    commands.map(|lines| (lines[0].0, text(lines))).collect()
}

fn parse_console(block: &[Line<'_>]) -> Result<Vec<(usize, Step)>, String> {
    let mut steps = Vec::new();
    for lines in block.chunk_by(|_, (_, next)| !next.starts_with("$ ")) {
        let (number, prompt) = lines[0];
        let command = prompt.strip_prefix("$ ").ok_or(format!("{number}: expected a command"))?;
        let output = join(&lines[1..]);
        if let ("echo $?", Some((_, Step::Command(previous)))) = (command, steps.last_mut()) {
            previous.exit_code =
                output.trim().parse().map_err(|_| format!("{number}: expected an exit code"))?;
        } else {
            let example = Example { output: Some(output), ..Example::ignoring_output(command) };
            steps.push((number, Step::Command(example)));
        }
    }
    Ok(steps)
}

fn join(lines: &[Line<'_>]) -> String {
    lines.iter().flat_map(|&(_, line)| [line, "\n"]).collect()
}

#[test]
fn console_block_yields_commands_with_output_and_exit_code() {
    let steps = parse("```console\n$ false\noutput\n$ echo $?\n1\n```\n").unwrap();
    let example =
        Example { command: "false".to_owned(), output: Some("output\n".to_owned()), exit_code: 1 };
    assert_eq!(steps, [(2, Step::Command(example))]);
}

#[test]
fn block_that_cannot_run_must_be_marked_as_not_tested() {
    assert!(parse("```ini\n[Unit]\n```\n").is_err());
    assert_eq!(parse("<!-- not tested: needs systemd -->\n```ini\n[Unit]\n```\n"), Ok(Vec::new()));
}
