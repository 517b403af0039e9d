//! The start position of a consumer, as given by `--from`.

use std::str::FromStr;
use std::time::Duration;

use highwater_cli_base::datetime::{ago, parse_duration, parse_timestamp};
use highwater_cli_base::parse_digits;
use highwater_env::{Clock, SystemClock};
use highwater_types::Timestamp;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartPosition {
    /// The log start offset.
    Beginning,
    /// The current end, so that only new records are read.
    End,
    Offset(i64),
    /// This many offsets before the end.
    Last(i64),
    /// The first record at or after this time.
    Time(Timestamp),
    /// The first record that is at most this old.
    Age(Duration),
}

const EXPECTED: &str = "expected beginning, end, an offset, -N, a time such as \
    2026-05-01T08:00:00Z or @MILLISECONDS, or an age such as 30s, 15m, 2h, 7d or PT15M";

impl StartPosition {
    /// The time of a position that is given as a time or an age.
    pub fn time(self) -> Option<Timestamp> {
        match self {
            Self::Time(time) => Some(time),
            Self::Age(age) => Some(ago(age)),
            Self::Beginning | Self::End | Self::Offset(_) | Self::Last(_) => None,
        }
    }

    /// False if the order depends on the records.
    pub(crate) fn is_before(self, other: Self) -> bool {
        match (self, other) {
            (Self::Offset(offset), Self::Offset(other)) => offset < other,
            (Self::Last(count), Self::Last(other)) => count > other,
            _ => self.time().zip(other.time()).is_some_and(|(time, other)| time < other),
        }
    }
}

impl FromStr for StartPosition {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "beginning" | "earliest" => return Ok(Self::Beginning),
            "end" | "latest" => return Ok(Self::End),
            _ => {}
        }
        let parsed = if let Some(time) = text.strip_prefix('@') {
            parse_digits(time)
                .map(|millis| Self::Time(Timestamp::new(millis)))
                .or_else(|| time_or_age(time))
        } else if let Some(count) = text.strip_prefix('-') {
            parse_digits(count).map(Self::Last)
        } else {
            parse_digits(text).map(Self::Offset).or_else(|| time_or_age(text))
        };
        let position = parsed.ok_or(EXPECTED)?;
        if let (Self::Time(time), Some(_)) =
            (position, text.strip_prefix('@').and_then(parse_digits::<i64>))
        {
            time.check_unit(SystemClock::default().wall()).map_err(|error| error.to_string())?;
        }
        Ok(position)
    }
}

fn time_or_age(text: &str) -> Option<StartPosition> {
    let time = parse_timestamp(text).map(StartPosition::Time);
    time.or_else(|_| parse_duration(text).map(StartPosition::Age)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_form_of_start_position_is_parsed() {
        let from = |text: &str| text.parse::<StartPosition>();
        assert_eq!(from("beginning"), Ok(StartPosition::Beginning));
        assert_eq!(from("end"), Ok(StartPosition::End));
        assert_eq!(from("4711"), Ok(StartPosition::Offset(4711)));
        assert_eq!(from("-10"), Ok(StartPosition::Last(10)));
        assert_eq!(
            from("@1700000000000"),
            Ok(StartPosition::Time(Timestamp::new(1_700_000_000_000)))
        );
        assert_eq!(from("@15m"), Ok(StartPosition::Age(Duration::from_secs(900))));
        assert_eq!(from("@7d"), Ok(StartPosition::Age(Duration::from_secs(604_800))));
        assert_eq!(
            (from("earliest"), from("latest")),
            (Ok(StartPosition::Beginning), Ok(StartPosition::End))
        );
        for text in ["15m", "PT15M", "@PT15M"] {
            assert_eq!(from(text), Ok(StartPosition::Age(Duration::from_secs(900))), "{text}");
        }
        for text in ["2023-11-14T22:13:20Z", "@2023-11-14T23:13:20+01:00"] {
            assert_eq!(from(text), from("@1700000000000"), "{text}");
        }
    }

    #[test]
    fn a_time_in_another_unit_is_refused() {
        for text in ["@1777622400", "@20260501", "@1777622400000000", "@1777622400000000000"] {
            let error = text.parse::<StartPosition>().unwrap_err();
            assert!(error.contains("give Unix milliseconds"), "{text}: {error}");
        }
        assert_eq!("@0".parse(), Ok(StartPosition::Time(Timestamp::new(0))));
    }

    #[test]
    fn arbitrary_input_does_not_panic() {
        use highwater_env::{Random, SeededRandom};
        let pieces =
            ["2026-05-01", "T", "10:00", "+", "-", "@", "é", "0", "9999999999", "P", "d", "S", "."];
        let random = SeededRandom::new(19);
        for _ in 0..20_000 {
            let piece = |_| pieces[random.next_u64() as usize % pieces.len()];
            let text: String = (0..random.next_u64() % 8).map(piece).collect();
            if let Ok(StartPosition::Time(time)) = text.parse() {
                assert!(time.get() >= 0, "{text}");
            }
        }
    }

    #[test]
    fn invalid_position_error_lists_the_valid_forms() {
        for text in ["", "-", "@", "@m", "@-5m", "--5", "+5", "@5y", "@99999999999999999999d"] {
            assert_eq!(text.parse::<StartPosition>(), Err(EXPECTED.to_owned()), "{text}");
        }
    }
}
