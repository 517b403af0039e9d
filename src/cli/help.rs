//! Help that clap cannot give: the commands of `highwater --help` in groups, and a tip where the
//! user has typed what another tool would accept.

use clap::Command;
use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

pub(super) fn with_grouped_commands(root: Command) -> Command {
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for command in root.get_subcommands() {
        let name = command.get_name();
        if let Some(subject) = group_that_starts_with(name) {
            template += &format!("\n{header}Commands {subject}:{header:#}\n");
        }
        let about = command.get_about().unwrap_or_default();
        template += &format!("  {literal}{name:<10}{literal:#}  {about}\n");
    }
    template += &format!("\n{header}Options:{header:#}\n{{options}}{{after-help}}");
    root.help_template(template)
}

fn group_that_starts_with(command: &str) -> Option<&'static str> {
    match command {
        "dev" => Some("to start with"),
        "topic" => Some("for topics, groups and queues"),
        "user" => Some("for security"),
        "config" => Some("for operations"),
        "completion" => Some("for the shell"),
        _ => None,
    }
}

/// `words` are the arguments after the program's name.
pub(super) fn with_tip(mut error: clap::Error, words: &[&str]) -> clap::Error {
    let kind = match error.kind() {
        ErrorKind::InvalidSubcommand => ContextKind::InvalidSubcommand,
        ErrorKind::UnknownArgument => ContextKind::InvalidArg,
        _ => return error,
    };
    let Some(tip) = error.get(kind).and_then(|word| tip(words, &word.to_string())) else {
        return error;
    };
    error.remove(ContextKind::SuggestedSubcommand);
    error.remove(ContextKind::SuggestedArg);
    error.insert(ContextKind::Suggested, ContextValue::StyledStrs(vec![StyledStr::from(tip)]));
    error
}

fn tip(words: &[&str], rejected: &str) -> Option<&'static str> {
    let is_first = words.first()?.split('=').next() == Some(rejected);
    Some(match (words[0], rejected) {
        (_, "start" | "serve" | "server" | "run") if is_first => {
            "to run a broker, give no command: 'highwater'"
        }
        (_, file) if is_first && file.ends_with(".properties") => {
            "to run a broker with this file, use 'highwater --config FILE'"
        }
        (_, "--broker" | "-b" | "--bootstrap-server") if is_first => {
            "this option follows the command, as in 'highwater topic list --broker ADDRESS'"
        }
        ("topic", "--config") => "to give a topic config, use '--set KEY=VALUE'",
        ("dev", program) if !program.starts_with('-') => {
            "to run a command with the broker, put '--' before it"
        }
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use crate::CommandLine;

    #[test]
    fn the_habits_of_other_tools_get_a_tip() {
        for (line, tip) in [
            ("start", "give no command"),
            ("server.properties", "--config FILE"),
            ("--broker=b:1 topic list", "follows the command"),
            ("topic create t --config retention.ms=1", "--set KEY=VALUE"),
            ("dev --tls pytest", "put '--' before it"),
        ] {
            let words = Vec::from_iter(["highwater"].into_iter().chain(line.split(' ')));
            let error = CommandLine::try_parse_from(&words).unwrap_err().to_string();
            assert!(error.contains(tip) && error.matches("tip:").count() == 1, "{error}");
        }
    }
}

#[test]
fn the_help_lists_every_command_in_a_group_and_every_option() {
    let mut root = super::command_line::parser();
    let commands = Vec::from_iter(root.get_subcommands().map(|one| one.get_name().to_owned()));
    let help = root.render_help().to_string();
    let groups = help.split("\n\n").filter(|section| section.starts_with("Commands "));
    let rows = groups.flat_map(|group| group.lines().skip(1));
    assert_eq!(Vec::from_iter(rows.filter_map(|row| row.split_whitespace().next())), commands);
    for option in root.get_arguments().filter_map(|argument| argument.get_long()) {
        assert!(help.contains(&format!("--{option} ")), "{option}: {help}");
    }
    assert!(help.lines().all(|line| line.len() <= 100), "{help}");
}
