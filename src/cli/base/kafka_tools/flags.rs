//! Parses a command line as Kafka's tools do with joptsimple.
//!
//! An option starts with one or two dashes. Its value follows `=` or is the next argument, even if
//! that starts with a dash. Any option may be repeated, and reading a single value from a repeated
//! one is an error.

use std::io::{self, Write};
use std::str::FromStr;

use super::failure::Failure;

#[derive(Debug)]
pub struct Flag {
    /// The name, followed by any other spellings, separated by `|`.
    names: &'static str,
    /// The value as the help shows it: empty, `<required>` or `[optional]`.
    value: &'static str,
    /// `None` if Kafka has the option and we do not support it.
    help: Option<&'static str>,
}

pub const fn flag(names: &'static str, value: &'static str, help: &'static str) -> Flag {
    Flag { names, value, help: Some(help) }
}

/// Options of Kafka's tool that are refused by name.
pub const fn unsupported(names: &'static str) -> Flag {
    Flag { names, value: "", help: None }
}

/// The options of every tool.
const COMMON: &[Flag] =
    &[flag("help|h", "", "Print this help."), flag("version", "", "Print the version.")];

impl Flag {
    fn spellings(&self) -> impl Iterator<Item = &'static str> {
        self.names.split('|')
    }

    fn name(&self) -> &'static str {
        self.names.split_once('|').map_or(self.names, |(name, _)| name)
    }
}

#[derive(Debug)]
struct Given {
    name: &'static str,
    spelling: &'static str,
    value: Option<String>,
}

/// A parsed command line. Options are looked up by their first name.
#[derive(Debug, Default)]
pub struct Flags {
    given: Vec<Given>,
    /// The arguments that are neither options nor their values.
    pub operands: Vec<String>,
}

impl Flags {
    pub fn parse(table: &'static [Flag], arguments: &[String]) -> Result<Self, Failure> {
        let mut parsed = Self::default();
        let mut arguments = arguments.iter().peekable();
        while let Some(argument) = arguments.next() {
            if argument == "--" {
                parsed.operands.extend(arguments.by_ref().cloned());
                break;
            }
            let Some(option) = without_dashes(argument) else {
                parsed.operands.push(argument.clone());
                continue;
            };
            let (name, attached) =
                option.split_once('=').map_or((option, None), |(name, value)| (name, Some(value)));
            let (flag, spelling) = find(table, name)?;
            let value = match (flag.value.chars().next(), attached) {
                (None, None) => None,
                (None, Some(_)) => return Err(Failure::usage(format!("--{name} takes no value"))),
                (Some(_), Some(value)) => Some(value.to_owned()),
                (Some('['), None) => arguments.next_if(|next| !next.starts_with('-')).cloned(),
                (Some(_), None) => Some(arguments.next().cloned().ok_or_else(|| {
                    Failure::usage(format!("Option {name} requires an argument"))
                })?),
            };
            parsed.given.push(Given { name: flag.name(), spelling, value });
        }
        Ok(parsed)
    }

    pub fn has(&self, name: &str) -> bool {
        self.given.iter().any(|given| given.name == name)
    }

    pub fn has_spelling(&self, spelling: &str) -> bool {
        self.given.iter().any(|given| given.spelling == spelling)
    }

    /// Those of `names` that were given.
    pub fn among<'n>(&self, names: &[&'n str]) -> Vec<&'n str> {
        names.iter().copied().filter(|name| self.has(name)).collect()
    }

    pub fn values(&self, name: &str) -> Vec<&str> {
        let given = self.given.iter().filter(|given| given.name == name);
        given.filter_map(|given| given.value.as_deref()).collect()
    }

    /// The value of each use of any of `names`, in the order of the command line.
    pub fn in_order(&self, names: &[&str]) -> impl Iterator<Item = Option<&str>> + use<'_> {
        let given = self.given.iter().filter(|given| names.contains(&given.name));
        given.map(|given| given.value.as_deref()).collect::<Vec<_>>().into_iter()
    }

    pub fn value(&self, name: &str) -> Result<Option<&str>, Failure> {
        match self.values(name)[..] {
            [] => Ok(None),
            [only] => Ok(Some(only)),
            _ => Err(Failure::usage(format!(
                "Found multiple arguments for option {name}, but you asked for only one"
            ))),
        }
    }

    pub fn required(&self, name: &str) -> Result<&str, Failure> {
        self.value(name)?
            .ok_or_else(|| Failure::usage(format!("Missing required argument \"[{name}]\"")))
    }

    pub fn parsed<T: FromStr>(&self, name: &str) -> Result<Option<T>, Failure> {
        let invalid =
            |text| Failure::usage(format!("Cannot parse argument '{text}' of option {name}"));
        self.value(name)?.map(|text| text.parse().map_err(|_| invalid(text))).transpose()
    }

    /// Like [`Flags::parsed`], with a parser whose error says what it expects.
    pub fn converted<T>(
        &self,
        name: &str,
        parse: fn(&str) -> Result<T, String>,
    ) -> Result<Option<T>, Failure> {
        let invalid =
            |cause| Failure::usage(format!("Cannot parse the argument of option {name}: {cause}"));
        self.value(name)?.map(parse).transpose().map_err(invalid)
    }

    /// Fails for an option that `action` does not take. Each rule lists options, and the actions
    /// that take them.
    pub fn check_actions(&self, action: &str, rules: &[(&[&str], &[&str])]) -> Result<(), Failure> {
        let others = rules.iter().filter(|(_, actions)| !actions.contains(&action));
        others
            .flat_map(|(options, _)| *options)
            .try_for_each(|option| self.exclude(option, &[action]))
    }

    /// Prints Kafka's notice for each old spelling that was used, given with its replacement.
    pub fn write_deprecations(
        &self,
        lead: &str,
        renamed: &[(&str, &str)],
        out: &mut dyn Write,
    ) -> io::Result<()> {
        for (old, new) in renamed {
            if self.has_spelling(old) {
                writeln!(
                    out,
                    "{lead} --{old} is deprecated and will be removed in a future version. Use --{new} instead."
                )?;
            }
        }
        out.flush()
    }

    /// Fails if `name` is given together with any of `others`.
    pub fn exclude(&self, name: &str, others: &[&str]) -> Result<(), Failure> {
        match self.among(others).first() {
            Some(other) if self.has(name) => Err(Failure::usage(format!(
                "Option \"[{name}]\" can't be used with option \"[{other}]\""
            ))),
            _ => Ok(()),
        }
    }
}

fn without_dashes(argument: &str) -> Option<&str> {
    argument.strip_prefix("--").or(argument.strip_prefix('-')).filter(|name| !name.is_empty())
}

/// Completes the abbreviation of a long option, if only one begins with it.
pub(super) fn expand(table: &'static [Flag], argument: &str) -> String {
    let Some(option) = argument.strip_prefix("--") else { return argument.to_owned() };
    let (name, value) = option.split_at(option.find('=').unwrap_or(option.len()));
    let all = table.iter().chain(COMMON).flat_map(Flag::spellings);
    match Vec::from_iter(all.filter(|known| known.starts_with(name)))[..] {
        [only] => format!("--{only}{value}"),
        _ => argument.to_owned(),
    }
}

fn find(table: &'static [Flag], name: &str) -> Result<(&'static Flag, &'static str), Failure> {
    let mut all = table.iter().chain(COMMON);
    match all.find_map(|flag| Some((flag, flag.spellings().find(|known| *known == name)?))) {
        Some((Flag { help: None, .. }, _)) => Err(Failure::unsupported(&format!("--{name}"))),
        Some(found) => Ok(found),
        None => Err(Failure::usage(format!("{name} is not a recognized option"))),
    }
}

/// Lists the supported options.
pub(super) fn write_help(table: &[Flag], out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "{:<40} Description\n{:<40} -----------", "Option", "------")?;
    for flag in table.iter().chain(COMMON) {
        let Some(help) = flag.help else { continue };
        let names: Vec<String> = flag.spellings().map(with_dashes).collect();
        writeln!(out, "{:<40} {help}", format!("{} {}", names.join(", "), flag.value))?;
    }
    Ok(())
}

fn with_dashes(name: &str) -> String {
    format!("{}{name}", if name.len() == 1 { "-" } else { "--" })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const TABLE: &[Flag] = &[
        flag("by|b", "<n>", ""),
        flag("state", "[states]", ""),
        flag("list", "", ""),
        unsupported("old|older"),
    ];

    fn parse(line: &str) -> Result<Flags, Failure> {
        Flags::parse(TABLE, &line.split(' ').map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn only_a_required_value_may_start_with_a_dash() {
        let flags = parse("--by -2 -by=3 -b 4 --state --list --state a rest -- --by").unwrap();
        assert_eq!(flags.values("by"), ["-2", "3", "4"]);
        assert_eq!(flags.values("state"), ["a"]);
        assert_eq!(flags.operands, ["rest", "--by"]);
        assert!(flags.has("list") && flags.value("by").is_err());
    }

    proptest! {
        #[test]
        fn no_command_line_panics(line in "(-|--|=| |by|state|list|old|\\PC){0,24}") {
            let _ = parse(&line).and_then(|flags| flags.parsed::<i32>("by"));
        }
    }
}
