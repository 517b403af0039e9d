//! Parses JAAS configuration, as Java's `ConfigFile` and Kafka's `JaasConfig` do.
//!
//! ```text
//! file    NAME { entry... }; ...
//! entry   MODULE FLAG KEY=VALUE... ;
//! ```
//!
//! Words are bare, or quoted with backslash escapes. Comments are Java's.

use std::iter::Peekable;
use std::str::Chars;

use crate::Secret;

const FLAGS: [&str; 4] = ["required", "requisite", "sufficient", "optional"];

/// The configuration of one login module.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) module: String,
    /// In order. Of two options with the same key, the last applies.
    pub(super) options: Vec<(String, Secret)>,
}

impl Entry {
    /// Returns `None` for an option that is missing or empty.
    pub(super) fn option(&self, name: &str) -> Option<String> {
        let (_, value) = self.options.iter().rfind(|(key, _)| key == name)?;
        Some(String::from_utf8_lossy(value.expose()).into_owned()).filter(|text| !text.is_empty())
    }
}

/// It does not quote the text, which has passwords.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid JAAS syntax in line {line}: expected {expected}")]
pub(super) struct SyntaxError {
    line: usize,
    expected: &'static str,
}

/// Parses the value of `sasl.jaas.config`, which has exactly one entry.
pub(super) fn parse_entry(text: &str) -> Result<Entry, SyntaxError> {
    let mut parser = Parser { rest: text.chars().peekable(), line: 1 };
    let entry = parser.entry()?;
    match parser.peek()? {
        None => Ok(entry),
        Some(_) => Err(parser.expected("only one login module")),
    }
}

/// Parses a file into its named sections.
pub(super) fn parse_file(text: &str) -> Result<Vec<(String, Vec<Entry>)>, SyntaxError> {
    let mut parser =
        Parser { rest: text.trim_start_matches('\u{feff}').chars().peekable(), line: 1 };
    let mut sections: Vec<(String, Vec<Entry>)> = Vec::new();
    while parser.peek()?.is_some() {
        let name = parser.word("a section name")?;
        if sections.iter().any(|(other, _)| *other == name) {
            return Err(parser.expected("each section only once"));
        }
        parser.require('{', "'{'")?;
        let mut entries = Vec::new();
        while !parser.accept('}')? {
            entries.push(parser.entry()?);
        }
        parser.require(';', "';' after '}'")?;
        sections.push((name, entries));
    }
    Ok(sections)
}

struct Parser<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
}

impl Parser<'_> {
    fn entry(&mut self) -> Result<Entry, SyntaxError> {
        const FLAG: &str = "required, requisite, sufficient or optional";
        let module = self.word("a login module")?;
        if !FLAGS.contains(&&*self.word(FLAG)?.to_ascii_lowercase()) {
            return Err(self.expected(FLAG));
        }
        let mut options = Vec::new();
        while !self.accept(';')? {
            let key = self.word("an option or ';'")?;
            self.require('=', "'=' (a value with special characters needs quotes)")?;
            options.push((key, self.word("a value")?.into()));
        }
        Ok(Entry { module, options })
    }

    fn word(&mut self, expected: &'static str) -> Result<String, SyntaxError> {
        let is_bare =
            |c: &char| c.is_ascii_alphanumeric() || "-_$.*".contains(*c) || *c >= '\u{a0}';
        match self.peek()? {
            Some(quote @ ('"' | '\'')) => self.quoted(quote),
            Some(first) if is_bare(&first) => {
                Ok(std::iter::from_fn(|| self.rest.next_if(is_bare)).collect())
            }
            _ => Err(self.expected(expected)),
        }
    }

    fn quoted(&mut self, quote: char) -> Result<String, SyntaxError> {
        self.rest.next();
        let mut word = String::new();
        loop {
            match self.rest.next() {
                None | Some('\n' | '\r') => return Err(self.expected("a closing quote")),
                Some('\\') => word.extend(self.escaped()),
                Some(c) if c == quote => return Ok(word),
                Some(c) => word.push(c),
            }
        }
    }

    /// The escapes of Java's `StreamTokenizer`.
    fn escaped(&mut self) -> Option<char> {
        Some(match self.next()? {
            'a' => '\x07',
            'b' => '\x08',
            'f' => '\x0c',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\x0b',
            first @ '0'..='7' => {
                let more = std::iter::from_fn(|| self.rest.next_if(|c| c.is_digit(8)));
                let digits =
                    std::iter::once(first).chain(more.take(if first <= '3' { 2 } else { 1 }));
                char::from(u8::from_str_radix(&digits.collect::<String>(), 8).ok()?)
            }
            other => other,
        })
    }

    fn accept(&mut self, symbol: char) -> Result<bool, SyntaxError> {
        self.peek()?;
        Ok(self.rest.next_if_eq(&symbol).is_some())
    }

    fn require(&mut self, symbol: char, expected: &'static str) -> Result<(), SyntaxError> {
        if self.accept(symbol)? { Ok(()) } else { Err(self.expected(expected)) }
    }

    /// Skips white space and comments, and returns the next character without consuming it.
    fn peek(&mut self) -> Result<Option<char>, SyntaxError> {
        loop {
            match self.rest.peek().copied() {
                Some('/') => self.skip_comment()?,
                Some('\0'..=' ') => _ = self.next(),
                other => return Ok(other),
            }
        }
    }

    fn skip_comment(&mut self) -> Result<(), SyntaxError> {
        self.rest.next();
        match self.next() {
            Some('/') => while self.next().is_some_and(|c| !matches!(c, '\n' | '\r')) {},
            Some('*') => loop {
                let c = self.next().ok_or_else(|| self.expected("the end of a comment"))?;
                if c == '*' && self.rest.next_if_eq(&'/').is_some() {
                    break;
                }
            },
            _ => return Err(self.expected("quotes around a value with '/'")),
        }
        Ok(())
    }

    fn next(&mut self) -> Option<char> {
        self.rest.next().inspect(|c| self.line += usize::from(*c == '\n'))
    }

    fn expected(&self, expected: &'static str) -> SyntaxError {
        SyntaxError { line: self.line, expected }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(module: &str, options: &[(&str, &str)]) -> Entry {
        let owned = |&(key, value): &(&str, &str)| (key.to_owned(), value.to_owned().into());
        Entry { module: module.to_owned(), options: options.iter().map(owned).collect() }
    }

    #[test]
    fn sections_comments_quotes_and_escapes_are_read_as_by_java() {
        let file = r#"
            // KafkaServer { commented required; };
            sasl_ssl.KafkaServer {
                a.B$C REQUIRED /* x="y" **/ user_a-b=bare.1 "user_c@d" = 'say "hi"'
                    url="http://host/*" escapes="\"\\\t\101\477\q";
                other optional;
            };
            Client{};"#;
        let options = [
            ("user_a-b", "bare.1"),
            ("user_c@d", "say \"hi\""),
            ("url", "http://host/*"),
            ("escapes", "\"\\\tA'7q"),
        ];
        let server = vec![entry("a.B$C", &options), entry("other", &[])];
        let expected = vec![("sasl_ssl.KafkaServer".into(), server), ("Client".into(), Vec::new())];
        assert_eq!(parse_file(file), Ok(expected));
    }

    #[test]
    fn errors_name_the_line_and_never_a_password() {
        for (text, line) in [
            ("m required a=hunter2", 1),
            ("m hunter2;", 1),
            ("m required\na=\"hunter2\n\";", 2),
            ("m required\n\na=hunter2!;", 3),
            ("m required a=hunter2/x;", 1),
            ("m required a=b; hunter2 required;", 1),
            ("m required /* hunter2;", 1),
        ] {
            let error = parse_entry(text).unwrap_err();
            assert!(
                error.line == line && !error.to_string().contains("hunter2"),
                "{text}: {error}"
            );
        }
        assert!(parse_file("A {}; A {};").is_err());
    }

    proptest! {
        #[test]
        fn no_text_panics(text in r#"(A \{|m required |k=|[{};="'\\/* \n0-7]|\PC){0,30}"#) {
            let _ = (parse_file(&text), parse_entry(&text));
        }

        #[test]
        fn any_quoted_value_is_read_back(value in r#"(["'\\/*;]|\PC){0,20}"#) {
            let quoted = value.replace('\\', r"\\").replace('"', "\\\"");
            let parsed = parse_entry(&format!("m required k=\"{quoted}\";"));
            prop_assert_eq!(parsed, Ok(entry("m", &[("k", &value)])));
        }
    }
}
