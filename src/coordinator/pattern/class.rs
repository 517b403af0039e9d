//! Character classes. Nothing is expanded or folded in advance: a character is tested against the
//! parts of its class, so `(?i)\p{Any}` costs no more to compile than a letter.

use std::sync::OnceLock;

use regex_syntax::hir::{Class as HirClass, ClassUnicode, ClassUnicodeRange, HirKind};

/// Inclusive ranges of code points, sorted and disjoint.
pub(super) type Ranges = &'static [(u32, u32)];

#[derive(Debug, Default)]
pub(super) struct Class {
    pub(super) parts: Vec<Part>,
    pub(super) is_negated: bool,
    pub(super) ignores_case: bool,
}

/// One item between the brackets of a class.
#[derive(Clone, Copy, Debug)]
pub(super) enum Part {
    Range(u32, u32),
    /// Such as `\d` or `\P{Greek}`. Case is folded before the negation.
    Named {
        ranges: Ranges,
        is_negated: bool,
    },
    /// `\p{Ll}` or its negation. RE2/J folds only those of its letters that have more than two
    /// cases, such as k, K and the Kelvin sign.
    Lowercase {
        ranges: Ranges,
        is_negated: bool,
    },
}

/// A character of a name, and the characters that equal it if case is ignored.
pub(super) struct Folded {
    character: u32,
    variants: Vec<u32>,
}

impl Folded {
    pub(super) fn of(character: char) -> Self {
        let mut class = ClassUnicode::new([ClassUnicodeRange::new(character, character)]);
        class.case_fold_simple();
        let variants = class.iter().flat_map(|range| range.start()..=range.end()).map(u32::from);
        Self { character: character.into(), variants: variants.collect() }
    }

    pub(super) fn variants(&self, ignores_case: bool) -> &[u32] {
        if ignores_case { &self.variants } else { std::slice::from_ref(&self.character) }
    }
}

impl Class {
    pub(super) fn contains(&self, character: &Folded) -> bool {
        let variants = character.variants(self.ignores_case);
        let has = |part: &Part| match *part {
            Part::Range(low, high) => variants.iter().any(|variant| (low..=high).contains(variant)),
            Part::Named { ranges, is_negated } => {
                variants.iter().any(|variant| is_in(ranges, *variant)) != is_negated
            }
            Part::Lowercase { ranges, is_negated } => {
                let variants = character.variants(variants.len() > 2);
                variants.iter().any(|variant| is_in(ranges, *variant)) != is_negated
            }
        };
        self.parts.iter().any(has) != self.is_negated
    }
}

fn is_in(ranges: Ranges, character: u32) -> bool {
    let at = ranges.partition_point(|(_, high)| *high < character);
    ranges.get(at).is_some_and(|(low, _)| *low <= character)
}

const DIGIT: Ranges = &[(0x30, 0x39)];
const WORD: Ranges = &[(0x30, 0x39), (0x41, 0x5a), (0x5f, 0x5f), (0x61, 0x7a)];

/// `\d`, `\s`, `\w` and their negations, which are ASCII only.
pub(super) fn perl(letter: char) -> Option<Part> {
    let ranges = match letter.to_ascii_lowercase() {
        'd' => DIGIT,
        's' => &[(0x09, 0x0a), (0x0c, 0x0d), (0x20, 0x20)],
        'w' => WORD,
        _ => return None,
    };
    Some(Part::Named { ranges, is_negated: letter.is_ascii_uppercase() })
}

/// The class `[:name:]`.
pub(super) fn posix(name: &str) -> Option<Ranges> {
    Some(match name {
        "alnum" => &[(0x30, 0x39), (0x41, 0x5a), (0x61, 0x7a)],
        "alpha" => &[(0x41, 0x5a), (0x61, 0x7a)],
        "ascii" => &[(0x00, 0x7f)],
        "blank" => &[(0x09, 0x09), (0x20, 0x20)],
        "cntrl" => &[(0x00, 0x1f), (0x7f, 0x7f)],
        "digit" => DIGIT,
        "graph" => &[(0x21, 0x7e)],
        "lower" => &[(0x61, 0x7a)],
        "print" => &[(0x20, 0x7e)],
        "punct" => &[(0x21, 0x2f), (0x3a, 0x40), (0x5b, 0x60), (0x7b, 0x7e)],
        "space" => &[(0x09, 0x0d), (0x20, 0x20)],
        "upper" => &[(0x41, 0x5a)],
        "word" => WORD,
        "xdigit" => &[(0x30, 0x39), (0x41, 0x46), (0x61, 0x66)],
        _ => return None,
    })
}

/// The general categories and scripts of Unicode 6.0: the only names that RE2/J accepts.
pub(super) const UNICODE_NAMES: &str = "Any C Cc Cf Co Cs L Ll Lm Lo Lt Lu M Mc Me Mn N Nd Nl No P \
    Pc Pd Pe Pf Pi Po Ps S Sc Sk Sm So Z Zl Zp Zs Arabic Armenian Avestan Balinese Bamum Batak \
    Bengali Bopomofo Brahmi Braille Buginese Buhid Canadian_Aboriginal Carian Cham Cherokee Common \
    Coptic Cuneiform Cypriot Cyrillic Deseret Devanagari Egyptian_Hieroglyphs Ethiopic Georgian \
    Glagolitic Gothic Greek Gujarati Gurmukhi Han Hangul Hanunoo Hebrew Hiragana Imperial_Aramaic \
    Inherited Inscriptional_Pahlavi Inscriptional_Parthian Javanese Kaithi Kannada Katakana \
    Kayah_Li Kharoshthi Khmer Lao Latin Lepcha Limbu Linear_B Lisu Lycian Lydian Malayalam Mandaic \
    Meetei_Mayek Mongolian Myanmar New_Tai_Lue Nko Ogham Ol_Chiki Old_Italic Old_Persian \
    Old_South_Arabian Old_Turkic Oriya Osmanya Phags_Pa Phoenician Rejang Runic Samaritan \
    Saurashtra Shavian Sinhala Sundanese Syloti_Nagri Syriac Tagalog Tagbanwa Tai_Le Tai_Tham \
    Tai_Viet Tamil Telugu Thaana Thai Tibetan Tifinagh Ugaritic Unknown Vai Yi";

/// The class `\p{name}`. The tables, about 60 KB, are built when the first one is used.
pub(super) fn unicode(name: &str) -> Option<Ranges> {
    type Table = (&'static str, Vec<(u32, u32)>);
    static TABLES: OnceLock<Vec<Table>> = OnceLock::new();
    let build = || UNICODE_NAMES.split(' ').map(|name| (name, unicode_table(name))).collect();
    let (_, ranges) = TABLES.get_or_init(build).iter().find(|(known, _)| *known == name)?;
    Some(ranges)
}

fn unicode_table(name: &str) -> Vec<(u32, u32)> {
    let class = match name {
        // A Rust string cannot contain surrogates.
        "Cs" => return Vec::new(),
        // In RE2/J this does not include unassigned code points.
        "C" => r"[\p{Cc}\p{Cf}\p{Co}]".to_owned(),
        "Unknown" => r"\p{Co}".to_owned(),
        "Any" => r"\p{Any}".to_owned(),
        _ if name.len() <= 2 && name != "Yi" => format!(r"\p{{gc={name}}}"),
        _ => format!(r"\p{{sc={name}}}"),
    };
    match regex_syntax::parse(&class).expect("a class that Unicode defines").into_kind() {
        HirKind::Class(HirClass::Unicode(class)) => {
            class.iter().map(|range| (range.start().into(), range.end().into())).collect()
        }
        HirKind::Literal(only) => String::from_utf8_lossy(&only.0)
            .chars()
            .map(|character| (character.into(), character.into()))
            .collect(),
        other => unreachable!("a class is parsed as a class or a character: {other:?}"),
    }
}
