//! Tables with the column widths of Kafka's tool, which scripts cut by position or white space.

use std::io::{self, Write};

use highwater_cli_base::output::table::printable;

#[derive(Clone, Copy, Debug)]
pub(super) enum Width {
    /// A longer cell shifts the rest of its row.
    Fixed(usize),
    /// As wide as the longest cell.
    AtLeast(usize),
}

/// The width of most columns of names.
pub(super) const NAME: Width = Width::AtLeast(15);
pub(super) const NUMBER: Width = Width::Fixed(15);
pub(super) const PARTITION: Width = Width::Fixed(10);
pub(super) const UNPADDED: Width = Width::Fixed(0);

/// A table that is built column by column.
#[derive(Debug)]
pub(super) struct Table<'a, Row> {
    rows: &'a [Row],
    /// The padded cells of the heading and of each row.
    lines: Vec<Vec<String>>,
}

impl<'a, Row> Table<'a, Row> {
    pub(super) fn new(rows: &'a [Row]) -> Self {
        Self { rows, lines: vec![Vec::new(); rows.len() + 1] }
    }

    pub(super) fn column(&mut self, title: &str, width: Width, cell: impl Fn(&Row) -> String) {
        let cells: Vec<String> =
            self.rows.iter().map(|row| printable(&cell(row)).into_owned()).collect();
        let width = match width {
            Width::Fixed(width) => width,
            Width::AtLeast(least) => {
                cells.iter().map(|cell| cell.chars().count()).fold(least, usize::max)
            }
        };
        let texts = std::iter::once(title).chain(cells.iter().map(String::as_str));
        for (line, text) in self.lines.iter_mut().zip(texts) {
            line.push(text.to_owned() + &" ".repeat(width.saturating_sub(text.chars().count())));
        }
    }

    /// Writes the table after `lead`.
    pub(super) fn write(&self, lead: &str, out: &mut dyn Write) -> io::Result<()> {
        write!(out, "{lead}")?;
        self.lines.iter().try_for_each(|line| writeln!(out, "{}", line.join(" ")))
    }
}

pub(super) fn or_dash(value: Option<impl ToString>) -> String {
    value
        .map(|value| value.to_string())
        .filter(|text| !text.is_empty())
        .unwrap_or_else(|| "-".to_owned())
}
