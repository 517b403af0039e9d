//! Replaces the parser's suggestion where the user has typed what another tool would accept.

use clap::builder::StyledStr;
use clap::error::{ContextKind, ContextValue, ErrorKind};

/// `words` are the arguments after the program's name.
pub(super) fn improve(mut error: clap::Error, words: &[&str]) -> clap::Error {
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
