//! Tests of argument parsing, help texts and the `config` command.

use super::command_line::parser;
use super::*;

fn run_line(words: &[&str]) -> Result<String, CommandError> {
    let arguments = CommandLine::try_parse_from(&[&["highwater"], words].concat())
        .map_err(|e| CommandError::Usage(e.to_string()))?;
    let mut out = Vec::new();
    arguments.command.expect("the test names a command").run(&mut out)?;
    Ok(String::from_utf8(out).unwrap())
}

fn built_parser() -> clap::Command {
    let mut root = parser();
    root.build();
    root
}

#[test]
fn the_arguments_are_well_formed() {
    parser().debug_assert();
}

#[test]
fn bootstrap_server_is_an_alias_of_broker() {
    let named = ["topic", "list", "--bootstrap-server", "127.0.0.1:1"];
    let refused = run_line(&named).expect_err("nothing listens on that port").to_string();
    assert!(refused.contains("127.0.0.1:1"), "{refused}");
    let mut commands = vec![built_parser()];
    let mut client_commands = 0;
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().cloned());
        let mut arguments = command.get_arguments();
        if let Some(broker) = arguments.find(|argument| argument.get_long() == Some("broker")) {
            let aliases = broker.get_all_aliases().unwrap_or_default();
            assert_eq!(aliases, ["bootstrap-server"], "{}", command.get_name());
            client_commands += 1;
        }
    }
    assert!(client_commands >= 15, "{client_commands} commands connect to a broker");
}

#[test]
fn no_example_is_wrapped_on_a_terminal_of_80_columns() {
    let mut commands = vec![built_parser()];
    while let Some(command) = commands.pop() {
        commands.extend(command.get_subcommands().cloned());
        let help = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        for line in help.lines().skip_while(|line| !line.starts_with("Example")) {
            assert!(line.chars().count() < 80, "{}: {line}", command.get_name());
        }
    }
}

#[test]
fn broker_options_parse_without_a_subcommand() {
    let line =
        ["highwater", "--listen", ":9092", "--data-dir", "d", "--set", "a.b=c=d", "--http", ":1"];
    let arguments = CommandLine::try_parse_from(&line).unwrap();
    assert!(arguments.command.is_none());
    assert_eq!(arguments.broker.listen.as_deref(), Some(":9092"));
    assert_eq!(arguments.broker.set, [("a.b".to_owned(), "c=d".to_owned())]);
    assert!(CommandLine::try_parse_from(&["highwater", "--set", "novalue"]).is_err());
}

#[test]
fn config_list_shows_values_and_sources() {
    let text =
        run_line(&["config", "list", "replica.lag", "--set", "replica.lag.time.max.ms=7"]).unwrap();
    assert_eq!(text, "replica.lag.time.max.ms  7  command line\n");
    let text = run_line(&["config", "list", "retention.minutes"]).unwrap();
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(text.contains("(not set)") && text.ends_with("default\n"), "{text}");
}

#[test]
fn config_list_of_topic_settings_shows_the_source_of_the_synonym() {
    let text =
        run_line(&["config", "list", "--topic", "retention.ms", "-s", "log.retention.hours=1"])
            .unwrap();
    assert!(
        text.contains("\nretention.ms")
            && text.contains("3600000")
            && text.contains("command line"),
        "{text}"
    );
}

#[test]
fn config_explain_shows_valid_default_and_effective_values() {
    let text = run_line(&["config", "explain", "num.partitions"]).unwrap();
    for part in [
        "accepts   an integer, 1 or more",
        "default   1",
        "support   supported",
        "effective 1 (default)",
    ] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let both = run_line(&["config", "explain", "compression.type"]).unwrap();
    assert_eq!(both.matches("set on").count(), 2, "{both}");
}

#[test]
fn explain_of_a_misspelt_key_suggests_the_right_one() {
    let error = run_line(&["config", "explain", "num.partition"]).unwrap_err();
    assert_eq!(error.to_string(), "unknown setting num.partition; did you mean num.partitions?");
    assert_eq!(error.exit_code(), 2);
}

#[test]
fn config_check_rejects_an_invalid_setting() {
    let error = run_line(&["config", "check", "--set", "num.partitions=x"]).unwrap_err();
    assert!(
        error.to_string().starts_with("command line: num.partitions: Invalid value x"),
        "{error}"
    );
    let accepted = run_line(&["config", "check"]).unwrap();
    assert_eq!(accepted, "the configuration is valid\n");
}
