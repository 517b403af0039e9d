//! Lists the commands of `highwater --help` in groups, which clap cannot do.

use clap::Command;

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
