//! Text tables whose columns are as wide as their contents.

use std::borrow::Cow;
use std::fmt::Display;
use std::io::{self, Write};

/// Makes untrusted text safe to print on one terminal line: control characters, line separators and
/// bidirectional overrides become escapes such as `\n` and `\u{1b}`.
pub fn printable(text: &str) -> Cow<'_, str> {
    if !text.contains(needs_escape) {
        return Cow::Borrowed(text);
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match needs_escape(character) {
            true => escaped.extend(character.escape_default()),
            false => escaped.push(character),
        }
    }
    Cow::Owned(escaped)
}

fn needs_escape(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// The field for a value that may be unknown.
pub fn optional(value: Option<impl ToString>) -> String {
    value.map(|value| value.to_string()).unwrap_or_default()
}

/// A table with a header row and `N` columns.
#[derive(Debug)]
pub struct Table<const N: usize> {
    /// Row by row.
    fields: Vec<String>,
}

impl<const N: usize> Table<N> {
    pub fn new(heading: [&str; N]) -> Self {
        Self { fields: heading.map(str::to_owned).into() }
    }

    /// Adds a row. An empty field is shown as `-`, and control characters are escaped.
    pub fn push(&mut self, row: [&dyn Display; N]) {
        self.fields.extend(row.into_iter().map(shown));
    }

    /// Writes the table with two spaces between columns and no trailing whitespace.
    pub fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        write_aligned(&self.fields, N, out)
    }
}

fn write_aligned(fields: &[String], columns: usize, out: &mut dyn Write) -> io::Result<()> {
    let mut widths = vec![0; columns];
    for (index, field) in fields.iter().enumerate() {
        widths[index % columns] = field.chars().count().max(widths[index % columns]);
    }
    for row in fields.chunks(columns) {
        let mut line = String::new();
        for (field, width) in row.iter().zip(&widths) {
            // `{field:width$}` would panic for a width above 65,535.
            line.push_str(field);
            line.extend(std::iter::repeat_n(' ', width - field.chars().count() + 2));
        }
        writeln!(out, "{}", line.trim_end())?;
    }
    Ok(())
}

fn shown(field: &dyn Display) -> String {
    let field = field.to_string();
    if field.is_empty() { "-".to_owned() } else { printable(&field).into_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_aligned() {
        let mut table = Table::new(["name", "n"]);
        table.push([&"a-long-name", &"1"]);
        table.push([&"ä", &""]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        let expected = "name         n\na-long-name  1\nä            -\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }

    #[test]
    fn a_name_cannot_forge_a_row_or_control_the_terminal() {
        let mut table = Table::new(["name"]);
        table.push([&"a\nb\t\x1b[2J\u{9b}\u{202e}ä"]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        let expected = "name\na\\nb\\t\\u{1b}[2J\\u{9b}\\u{202e}ä\n";
        assert_eq!(String::from_utf8(out).unwrap(), expected);
    }

    #[test]
    fn a_field_may_be_of_any_width() {
        let mut table = Table::new(["name", "n"]);
        table.push([&"x".repeat(70_000), &"1"]);
        let mut out = Vec::new();
        table.write(&mut out).unwrap();
        assert_eq!(out.len(), 2 * 70_004);
    }
}
