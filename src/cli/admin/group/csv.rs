//! Parses offsets in the CSV format of `kafka-consumer-groups.sh`: `topic,partition,offset`,
//! optionally with the group as the first column.
//!
//! Files saved by a spreadsheet or an editor are accepted too: semicolons or tabs, a header row,
//! empty rows and columns, and `#` comments.

use std::collections::HashSet;
use std::str::FromStr;

use csv::{Reader, ReaderBuilder, StringRecord, Trim};
use highwater_cli_base::output::table::printable;
use highwater_cli_base::parse_digits;
use highwater_config::{EncodingError, UNDECODED, decode_text_lossy};
use highwater_types::PartitionIndex;

const DELIMITERS: [u8; 4] = *b",;\t|";

const EXPECTED: &str = "expected topic,partition,offset";

/// One row of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    pub(super) topic: String,
    pub(super) partition: PartitionIndex,
    pub(super) offset: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Columns {
    count: usize,
    group: Option<usize>,
    /// The indexes of the topic, partition and offset columns.
    entry: [usize; 3],
}

/// Parses the rows for `group`, or all rows if the file has no group column. An error names the
/// invalid line.
pub(super) fn read(bytes: &[u8], group: &str) -> Result<Vec<Entry>, String> {
    let text = without_comments(&decode_text_lossy(bytes), group);
    let mut reader = reader(&text, delimiter_of(&text));
    let mut record = StringRecord::new();
    let mut entries = Vec::new();
    let mut seen = HashSet::new();
    let mut columns = None;
    let mut header: Option<Columns> = None;
    while reader.read_record(&mut record).map_err(|error| error.to_string())? {
        // The record's own position is before the blank lines that precede it.
        let line = reader.position().line() as usize - 1;
        let at = |what: &str| format!("line {line}: {}", printable(what));
        let mut fields: Vec<&str> = record.iter().collect();
        let width = header.map_or(3, |header| header.count);
        while fields.len() > width && fields.last().is_some_and(|field| field.is_empty()) {
            fields.pop();
        }
        if fields.iter().all(|field| field.is_empty()) {
            continue;
        }
        if let Some(named) = Columns::from_header(&fields) {
            header = Some(named);
            columns = header;
            continue;
        }
        if header.is_none() && fields.len() > 3 {
            fields.retain(|field| !field.is_empty());
        }
        // All rows must have the same layout, so that `t,0,1,000` is not mistaken for a row of
        // another group.
        columns = columns.or_else(|| Columns::from_count(fields.len()));
        let columns = columns.filter(|columns| columns.count == fields.len());
        if has_undecoded(&fields, columns) {
            return Err(EncodingError { line }.to_string());
        }
        let columns = columns.ok_or_else(|| at(EXPECTED))?;
        let entry = columns.entry(&fields).map_err(|what| at(&what))?;
        if columns.group.is_some_and(|column| fields[column] != group) {
            continue;
        }
        if !seen.insert((entry.topic.clone(), entry.partition)) {
            return Err(at(&format!("{}-{} appears twice", entry.topic, entry.partition)));
        }
        entries.push(entry);
    }
    Ok(entries)
}

impl Columns {
    fn from_count(count: usize) -> Option<Self> {
        match count {
            3 => Some(Self { count, group: None, entry: [0, 1, 2] }),
            4 => Some(Self { count, group: Some(0), entry: [1, 2, 3] }),
            _ => None,
        }
    }

    fn from_header(fields: &[&str]) -> Option<Self> {
        let column = |name: &str| fields.iter().position(|field| field.eq_ignore_ascii_case(name));
        let entry = [column("topic")?, column("partition")?, column("offset")?];
        Some(Self { count: fields.len(), group: column("group"), entry })
    }

    fn entry(self, fields: &[&str]) -> Result<Entry, String> {
        let [topic, partition, offset] = self.entry.map(|column| fields[column]);
        let partition = PartitionIndex::new(number("partition", partition)?);
        Ok(Entry { topic: topic.to_owned(), partition, offset: number("offset", offset)? })
    }
}

/// Parses digits, allowing the `.0` that data frames append. `1.000` is rejected because it may
/// mean one thousand.
fn number<T: FromStr>(column: &str, text: &str) -> Result<T, String> {
    let digits = text.strip_suffix(".0").unwrap_or(text);
    parse_digits(digits)
        .ok_or_else(|| format!("'{text:.40}' is not a valid {column}; write plain digits"))
}

/// Leaves comments and Excel's `sep=;` as empty lines, so that the others keep their numbers.
fn without_comments(text: &str, group: &str) -> String {
    let mut kept = String::with_capacity(text.len());
    for (index, line) in text.lines().enumerate() {
        // Concatenated files have a byte order mark at the start of each.
        let line = line.trim_start_matches('\u{feff}');
        let is_comment = line.trim_start().starts_with('#') && !line.starts_with(group);
        let is_hint = index == 0 && line.starts_with("sep=") && line.len() == "sep=;".len();
        if !is_comment && !is_hint {
            kept.push_str(line);
        }
        kept.push('\n');
    }
    kept
}

fn reader(text: &str, delimiter: u8) -> Reader<&[u8]> {
    let mut builder = ReaderBuilder::new();
    builder.delimiter(delimiter).has_headers(false).flexible(true).trim(Trim::All);
    builder.from_reader(text.as_bytes())
}

/// The first one that gives the first row enough columns.
fn delimiter_of(text: &str) -> u8 {
    let fitting = DELIMITERS.into_iter().find(|delimiter| {
        let first = reader(text.trim_start(), *delimiter).into_records().next();
        matches!(first, Some(Ok(row)) if row.len() >= 3)
    });
    fitting.unwrap_or(b',')
}

/// A column that is not used may hold any bytes.
fn has_undecoded(fields: &[&str], columns: Option<Columns>) -> bool {
    let Some(Columns { group, entry, .. }) = columns else {
        return fields.iter().any(|field| field.contains(UNDECODED));
    };
    entry.into_iter().chain(group).any(|column| fields[column].contains(UNDECODED))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(topic: &str, partition: i32, offset: i64) -> Entry {
        Entry { topic: topic.to_owned(), partition: PartitionIndex::new(partition), offset }
    }

    #[test]
    fn both_kafka_csv_layouts_are_parsed() {
        let plain = "t,0,5\n\nu,12,0\r\n";
        assert_eq!(read(plain.as_bytes(), "g"), Ok(vec![entry("t", 0, 5), entry("u", 12, 0)]));
        let with_groups = "g,t,0,5\nother,t,0,6\n\"g\",\"t\",1,7\n";
        assert_eq!(read(with_groups.as_bytes(), "g"), Ok(vec![entry("t", 0, 5), entry("t", 1, 7)]));
        let strange_group = "\"a,\"\"b\"\"\",t,0,5\n";
        assert_eq!(read(strange_group.as_bytes(), "a,\"b\""), Ok(vec![entry("t", 0, 5)]));
        assert_eq!(read(b"", "g"), Ok(Vec::new()));
    }

    #[test]
    fn files_saved_by_spreadsheets_and_editors_are_parsed() {
        let utf_16 = "\u{feff}t\t0\t5\r\nu\t1\t7".encode_utf16().flat_map(u16::to_le_bytes);
        for bytes in [
            &utf_16.collect::<Vec<u8>>()[..],
            b"\xef\xbb\xbft,0,5\ru,1,7\r",
            b"t,,0.0,5.0\nu,,1.0,7.0\n",
            b"sep=;\nt;0;5\n;;\nu;1;7\n",
            b"# before the r\xe9lease, \"b\n t , 0 , 5 ,,\n,u,1,7",
            b"Id,Topic,Partition,Offset,Note\n,t,0,5,\n2,u,1,7,caf\xe9\n",
            b"Offset,Topic,Partition,Group\n5,t,0,g\n6,t,0,other\n7,u,1,g\n",
        ] {
            let entries = read(bytes, "g");
            assert_eq!(entries, Ok(vec![entry("t", 0, 5), entry("u", 1, 7)]), "{bytes:?}");
        }
    }

    #[test]
    fn arbitrary_text_yields_entries_or_an_error_with_a_line_number() {
        use highwater_env::{Random, SeededRandom};
        let pieces =
            [",", ",", ";", "\"", "\n", "1", "é", "g", "#", "topic,partition,offset", "t,0,"];
        let random = SeededRandom::new(19);
        for _ in 0..10_000 {
            let piece = |_| pieces[random.next_u64() as usize % pieces.len()];
            let text: String = (0..random.next_u64() % 12).map(piece).collect();
            match read(text.as_bytes(), "g") {
                Ok(entries) => assert!(entries.len() <= text.lines().count()),
                Err(error) => assert!(error.starts_with("line "), "{text:?}"),
            }
        }
    }

    #[test]
    fn errors_name_the_invalid_line() {
        for (text, error) in [
            ("t,0\n", "line 1: expected topic,partition,offset"),
            ("t,0,1\ng,t,0,1,5\n", "line 2: expected topic,partition,offset"),
            ("t,0,1\nt,1,1,000\n", "line 2: expected topic,partition,offset"),
            ("t,x,1\n", "line 1: 'x' is not a valid partition; write plain digits"),
            ("t,-1,1\n", "line 1: '-1' is not a valid partition; write plain digits"),
            (
                "t,99999999999,1\n",
                "line 1: '99999999999' is not a valid partition; write plain digits",
            ),
            ("t,0,\n", "line 1: '' is not a valid offset; write plain digits"),
            ("t,0,-5\n", "line 1: '-5' is not a valid offset; write plain digits"),
            ("t;0;1.000\n", "line 1: '1.000' is not a valid offset; write plain digits"),
            ("t,0,1\nt,0,2\n", "line 2: t-0 appears twice"),
            ("\"t,0,1\n", "line 1: expected topic,partition,offset"),
            ("\n# a\n\nt,0\n\n", "line 4: expected topic,partition,offset"),
            ("t,0,1\nt\0,1,1\n", "line 2 is not UTF-8; save the file as UTF-8"),
        ] {
            assert_eq!(read(text.as_bytes(), "g"), Err(error.to_owned()), "{text}");
        }
    }
}
