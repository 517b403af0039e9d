//! Writes entries as text or JSON lines, and counts problems.

use std::io::{self, Write};

use highwater_cli_base::output::format_count;
use highwater_cli_base::output::progress::note;
use highwater_cli_base::output::table::printable;
use highwater_cli_base::{CommandError, failed};

use super::DumpArguments;
use super::entry::Entry;
use super::paths::DumpFile;

/// The maximum number of problems listed per file. Further ones are only counted.
const LISTED_MAX: u64 = 20;

pub(super) struct Output<'a> {
    out: &'a mut dyn Write,
    json: bool,
    only_problems: bool,
    file: String,
    header: Option<Entry>,
    problems: u64,
    file_problems: u64,
}

impl<'a> Output<'a> {
    pub fn new(out: &'a mut dyn Write, arguments: &DumpArguments) -> Self {
        Self {
            out,
            json: arguments.json,
            only_problems: arguments.verify,
            file: String::new(),
            header: None,
            problems: 0,
            file_problems: 0,
        }
    }

    pub fn begin_file(&mut self, found: &DumpFile) {
        self.file = found.path.display().to_string();
        self.header = None;
        self.file_problems = 0;
    }

    pub fn end_file(&mut self) -> io::Result<()> {
        let more @ 1.. = self.file_problems.saturating_sub(LISTED_MAX) else { return Ok(()) };
        self.write(
            &Entry::new("problem").with("text", format!("and {more} more problems in this file")),
        )
    }

    /// Writes the header line of the current file. With `--verify` it is deferred until the first
    /// problem.
    pub fn header(&mut self, header: Entry) -> io::Result<()> {
        if self.only_problems {
            self.header = Some(header);
            return Ok(());
        }
        self.write_header(&header)
    }

    fn write_header(&mut self, header: &Entry) -> io::Result<()> {
        if self.json {
            writeln!(self.out, "{}", header.json(&self.file))
        } else {
            let text = header.text();
            let fields = text.trim_start_matches(' ').trim_start_matches(header.kind);
            writeln!(self.out, "{}:{fields}", printable(&self.file))
        }
    }

    pub fn entry(&mut self, entry: &Entry) -> io::Result<()> {
        if self.only_problems {
            return Ok(());
        }
        self.write(entry)
    }

    /// Writes an informational message, which does not count as a problem.
    pub fn note(&mut self, text: &str) -> io::Result<()> {
        self.entry(&Entry::new("note").with("text", text))
    }

    /// Reports corruption, with its byte position if known.
    pub fn problem(&mut self, position: Option<u64>, text: &str) -> io::Result<()> {
        self.problems += 1;
        self.file_problems += 1;
        if self.file_problems > LISTED_MAX {
            return Ok(());
        }
        if let Some(header) = self.header.take() {
            self.write_header(&header)?;
        }
        let entry = Entry::new("problem");
        let entry = match position {
            Some(position) => entry.with("position", position),
            None => entry,
        };
        self.write(&entry.with("text", text))
    }

    fn write(&mut self, entry: &Entry) -> io::Result<()> {
        let line = if self.json { entry.json(&self.file) } else { entry.text() };
        writeln!(self.out, "{line}")
    }

    /// Returns an error if any problem was reported, so that the exit code is 1.
    pub fn finish(self, files: usize) -> Result<(), CommandError> {
        if self.problems > 0 {
            let problems = format_count(self.problems, "problem");
            return Err(failed(format!("{problems} in {files} files")));
        }
        if self.only_problems {
            note(&format!("no problems in {}", format_count(files as u64, "file")));
        }
        Ok(())
    }
}
