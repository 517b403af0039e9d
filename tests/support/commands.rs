//! Runs the commands of `highwater` inside the test process.

use highwater_cli::{CommandError, CommandLine};

/// Runs `highwater` with these arguments, and returns its output. A command creates its own
/// runtime, so this must not be called in a task.
pub fn run(words: &[&str]) -> Result<String, CommandError> {
    let parsed = CommandLine::try_parse_from(&[&["highwater"], words].concat());
    let parsed = parsed.map_err(|error| CommandError::Usage(error.to_string()))?;
    let mut out = Vec::new();
    parsed.command.expect("a command").run(&mut out)?;
    Ok(String::from_utf8(out).expect("UTF-8"))
}

/// Like [`run`], with arguments that are separated by whitespace.
pub fn run_line(line: &str) -> Result<String, CommandError> {
    run(&Vec::from_iter(line.split_whitespace()))
}

/// Like [`run_line`], for a task.
pub async fn run_line_async(line: String) -> Result<String, CommandError> {
    tokio::task::spawn_blocking(move || run_line(&line)).await.expect("it does not panic")
}
