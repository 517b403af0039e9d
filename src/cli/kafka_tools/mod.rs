//! Kafka's command-line tools. Called through a link with one of their names, the binary takes that
//! tool's options and prints its output.
//!
//! These modules only parse options and format results. The requests are those of
//! `kafka::client`, and the logic is that of `highwater group`, `produce` and `consume`.

mod acls;
mod api_versions;
mod client_config;
mod cluster;
mod configs;
mod console_consumer;
mod console_producer;
mod consumer_groups;
mod failure;
mod flags;
mod get_offsets;
mod metadata_quorum;
mod producer_perf_test;
mod storage;
mod topics;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

use regex::Regex;

use self::failure::{Exception, Failure, to_stderr, warn};
use self::flags::{Flag, Flags, write_help};

const TOOLS: &[Tool] = &[
    acls::TOOL,
    api_versions::TOOL,
    cluster::TOOL,
    configs::TOOL,
    console_consumer::TOOL,
    console_producer::TOOL,
    consumer_groups::TOOL,
    get_offsets::TOOL,
    metadata_quorum::TOOL,
    producer_perf_test::TOOL,
    storage::TOOL,
    topics::TOOL,
];

type Run = fn(&Flags, &mut dyn Write) -> Result<(), Failure>;

/// Prints an exception, given the tool's arguments, and returns the exit code.
type Report = fn(&Exception, &[String], &mut dyn Write) -> io::Result<ExitCode>;

/// One of Kafka's tools.
#[derive(Debug)]
struct Tool {
    name: &'static str,
    /// The first line of the help.
    about: &'static str,
    flags: &'static [Flag],
    /// Kafka parses its arguments with argparse4j, which has operands and abbreviated options.
    uses_argparse: bool,
    run: Run,
    report: Report,
}

/// Runs the tool that the process was called as, with or without `.sh`. Returns `None` for any
/// other name.
pub(super) fn run_if_called_as_tool() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    let program = arguments.next()?;
    let name = Path::new(&program).file_name()?.to_str()?;
    let name = name.strip_suffix(".sh").unwrap_or(name);
    let tool = TOOLS.iter().find(|tool| tool.name == name)?;
    let Ok(arguments) = arguments.map(OsString::into_string).collect::<Result<Vec<_>, _>>() else {
        to_stderr("an argument is not valid UTF-8");
        return Some(ExitCode::FAILURE);
    };
    let mut out = io::BufWriter::new(io::stdout().lock());
    Some(match tool.main(&arguments, &mut out) {
        Ok(code) => code,
        // `kafka-topics --list | grep -q orders` is not a failure.
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            to_stderr(format_args!("failed to write the output: {error}"));
            ExitCode::FAILURE
        }
    })
}

impl Tool {
    const fn new(
        name: &'static str,
        about: &'static str,
        flags: &'static [Flag],
        run: Run,
    ) -> Self {
        Self { name, about, flags, uses_argparse: false, run, report: report_uncaught }
    }

    fn main(&self, arguments: &[String], out: &mut dyn Write) -> io::Result<ExitCode> {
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

/// Runs the asynchronous part of a tool on a new single-threaded runtime.
fn block_on(tool: impl Future<Output = Result<(), Failure>>) -> Result<(), Failure> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(tool)
}

/// Compiles an expression that must match a whole topic name, like Java's `Matcher.matches`.
fn topic_pattern(text: &str) -> Result<Regex, Failure> {
    // The first check rejects `a)|(b`, which would escape the anchors.
    let compiled = Regex::new(text).and_then(|_| Regex::new(&format!("^(?:{text})$")));
    compiled.map_err(|_| Failure::illegal_argument(format!("{text} is an invalid regex.")))
}
