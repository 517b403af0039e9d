//! What Kafka's command-line tools share: options, client properties and the reports of failures.

mod client_config;
mod failure;
mod flags;

use std::io::{self, Write};
use std::process::ExitCode;

use regex::Regex;

pub use self::client_config::{
    BOOTSTRAP_SERVER, COMMAND_CONFIG, ClientConfig, Properties, invalid,
};
pub use self::failure::{Exception, Failure, log, to_stderr, warn};
use self::flags::write_help;
pub use self::flags::{Flag, Flags, flag, unsupported};
use crate::whole_name_pattern;

pub type Run = fn(&Flags, &mut dyn Write) -> Result<(), Failure>;

/// Prints an exception, given the tool's arguments, and returns the exit code.
pub type Report = fn(&Exception, &[String], &mut dyn Write) -> io::Result<ExitCode>;

#[derive(Debug)]
pub struct Tool {
    pub name: &'static str,
    /// The first line of the help.
    pub about: &'static str,
    pub flags: &'static [Flag],
    /// Kafka parses its arguments with argparse4j, which has operands and abbreviated options.
    pub uses_argparse: bool,
    pub run: Run,
    pub report: Report,
}

impl Tool {
    pub const fn new(
        name: &'static str,
        about: &'static str,
        flags: &'static [Flag],
        run: Run,
    ) -> Self {
        Self { name, about, flags, uses_argparse: false, run, report: report_uncaught }
    }

    pub fn main(&self, arguments: &[String], out: &mut dyn Write) -> io::Result<ExitCode> {
        let result = self.parse_and_run(arguments, out);
        let flushed = out.flush();
        match result {
            Ok(()) => return flushed.map(|()| ExitCode::SUCCESS),
            Err(Failure::Output(error)) => return Err(error),
            Err(Failure::Thrown(exception)) => {
                let reported = (self.report)(&exception, arguments, out);
                return Ok(out.flush().and(reported).unwrap_or(ExitCode::FAILURE));
            }
            Err(Failure::Usage(message)) => {
                to_stderr(message);
                // A closed standard error must not change the exit code.
                let _ = write_help(self.flags, &mut io::stderr());
            }
            Err(Failure::Message(message)) => to_stderr(message),
            Err(Failure::Reported) => {}
        }
        Ok(ExitCode::FAILURE)
    }

    fn parse_and_run(&self, arguments: &[String], out: &mut dyn Write) -> Result<(), Failure> {
        let expand = |argument: &String| match self.uses_argparse {
            true => flags::expand(self.flags, argument),
            false => argument.clone(),
        };
        let flags = Flags::parse(self.flags, &Vec::from_iter(arguments.iter().map(expand)))?;
        if arguments.is_empty() || flags.has("help") {
            return Err(Failure::usage(self.about));
        }
        if flags.has("version") {
            return Ok(writeln!(out, "{} (Highwater)", env!("CARGO_PKG_VERSION"))?);
        }
        if !self.uses_argparse && !flags.operands.is_empty() {
            // Kafka's tools accept them, so scripts have them.
            warn(&format!("Ignoring arguments without an option: {}", flags.operands.join(" ")));
        }
        (self.run)(&flags, out)
    }
}

/// What the JVM does with an exception that the tool does not catch.
fn report_uncaught(exception: &Exception, _: &[String], _: &mut dyn Write) -> io::Result<ExitCode> {
    to_stderr(format_args!("Exception in thread \"main\" {exception}"));
    Ok(ExitCode::FAILURE)
}

pub fn topic_pattern(text: &str) -> Result<Regex, Failure> {
    whole_name_pattern(text)
        .map_err(|_| Failure::illegal_argument(format!("{text} is an invalid regex.")))
}
