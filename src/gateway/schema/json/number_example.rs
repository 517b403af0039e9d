//! Makes up a number that satisfies the bounds and the `multipleOf` of a schema. All arithmetic is
//! on integers, in a unit that is a tenth of the smallest digit of those keywords.

use num_bigint::{BigInt, Sign};

use super::super::decimal::Decimal;
use super::super::error::InvalidRecord;
use super::super::example::Example;
use super::assertions::decimal_of;
use super::graph::{Node, NodeId};

const BOUNDS: [&str; 4] = ["minimum", "exclusiveMinimum", "maximum", "exclusiveMaximum"];

/// The most digits on either side of the decimal point.
const DIGITS_MAX: i64 = 1_000;

/// The valid integer that is nearest to zero, or else the valid multiple that is. If there is
/// neither, the middle of the bounds.
pub(super) fn number(node: &Node, example: &mut Example<NodeId>) -> Result<String, InvalidRecord> {
    let bounds = BOUNDS.map(|keyword| Decimal::parse(node.literal(keyword)?.as_number_or_str()?));
    let divisor = node.assertions.get("multipleOf").and_then(decimal_of);
    let numbers = || bounds.iter().chain([&divisor]).flatten();
    let scale = 1 + numbers().map(|number| -number.exponent).fold(0, i64::max);
    let whole_digits = |number: &Decimal| number.digits.len() as i64 + number.exponent;
    let size = numbers().map(whole_digits).fold(0, i64::max);
    if scale.max(size) > DIGITS_MAX {
        return Err(InvalidRecord::new("a bound has too many digits for an example"));
    }
    example.add_bytes((scale + size) as usize)?;

    let in_units = |number: Option<Decimal>| number.map(|number| units(&number, scale));
    let [minimum, above, maximum, below] = bounds.map(in_units);
    let lowest = minimum.into_iter().chain(above.map(|bound| bound + 1)).max();
    let highest = maximum.into_iter().chain(below.map(|bound| bound - 1)).min();
    let one = BigInt::from(10).pow(scale as u32);
    let divisor = in_units(divisor).unwrap_or_else(|| one.clone());
    let steps = [least_common_multiple(&one, &divisor), divisor];
    let found = steps.iter().find_map(|step| nearest_to_zero(step, &lowest, &highest));
    let middle = || (lowest.unwrap_or_default() + highest.unwrap_or_default()) / 2;
    Ok(print(&found.unwrap_or_else(middle), scale as usize))
}

fn units(number: &Decimal, scale: i64) -> BigInt {
    let digits: BigInt = number.digits.parse().unwrap_or_default();
    let magnitude = digits * BigInt::from(10).pow((number.exponent + scale) as u32);
    if number.is_negative { -magnitude } else { magnitude }
}

/// Both are positive.
fn least_common_multiple(first: &BigInt, second: &BigInt) -> BigInt {
    let mut divisor = first.clone();
    let mut remainder = second.clone();
    while remainder.sign() != Sign::NoSign {
        divisor %= &remainder;
        std::mem::swap(&mut divisor, &mut remainder);
    }
    first / divisor * second
}

/// A multiple of `step` within the inclusive bounds.
fn nearest_to_zero(
    step: &BigInt,
    lowest: &Option<BigInt>,
    highest: &Option<BigInt>,
) -> Option<BigInt> {
    // Division rounds towards zero.
    let nearest = match (lowest, highest) {
        (Some(lowest), _) if lowest.sign() == Sign::Plus => (lowest + step - 1) / step * step,
        (_, Some(highest)) if highest.sign() == Sign::Minus => (highest - step + 1) / step * step,
        _ => BigInt::ZERO,
    };
    let is_within = lowest.as_ref().is_none_or(|lowest| *lowest <= nearest)
        && highest.as_ref().is_none_or(|highest| nearest <= *highest);
    is_within.then_some(nearest)
}

fn print(units: &BigInt, scale: usize) -> String {
    let sign = if units.sign() == Sign::Minus { "-" } else { "" };
    let digits = format!("{:0>width$}", units.magnitude().to_string(), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    match fraction.trim_end_matches('0') {
        "" => format!("{sign}{whole}"),
        fraction => format!("{sign}{whole}.{fraction}"),
    }
}
