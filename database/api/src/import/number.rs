//! Reads one number as spreadsheets and people write it: `1,234.50`, `1.234,50`, `1 234`, `(€12)`, `15%` or
//! `1e-05`.

use schemars::JsonSchema;
use serde::Deserialize;

/// A longer unit precedes those that it starts or ends with.
const UNITS: [&str; 25] = [
    "%", "US$", "R$", "$", "€", "£", "¥", "₹", "₩", "₽", "₺", "₪", "₫", "₴", "kr.", "kr", "zł", "Kč", "Ft",
    "CHF", "EUR", "USD", "GBP", "JPY", "INR",
];
const MINUS: [char; 3] = ['-', '\u{2212}', '\u{2013}'];
const SPACES: [char; 4] = [' ', '\u{a0}', '\u{2009}', '\u{202f}'];
/// The ways in which statistics programs and spreadsheets mark a missing value, in lower case.
const MISSING: &str = "n/a na n.a. #n/a <na> null #null! (null) \\n none nil nan - -- – — ? . .. ... : \
    #div/0! #value! #ref! #num! #name?";
/// A `numeric` column stores any fraction with this many digits exactly.
const MAX_EXACT_DIGITS: usize = 15;

/// The character between a number's whole part and its fraction.
#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Mark {
    Point,
    Comma,
}

impl Mark {
    pub fn character(self) -> char {
        match self {
            Self::Point => '.',
            Self::Comma => ',',
        }
    }

    pub fn other(self) -> Self {
        match self {
            Self::Point => Self::Comma,
            Self::Comma => Self::Point,
        }
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Point => "point",
            Self::Comma => "comma",
        }
    }
}

pub fn is_missing(text: &str) -> bool {
    let text = text.trim();
    text.len() <= 8
        && !text.starts_with(|first: char| first.is_ascii_digit())
        && MISSING.split(' ').any(|marker| marker.eq_ignore_ascii_case(text))
}

pub struct Number<'a> {
    /// The text without its sign and unit.
    body: &'a str,
    /// The number in SQL's syntax, by [`Mark`], if it is valid with that mark.
    readings: [Option<String>; 2],
    /// A currency or percent sign.
    pub unit: Option<&'static str>,
    pub is_negative: bool,
    pub has_plus: bool,
    /// Whether it is only digits and a minus, as the grade `1-` and the open range `65-` are.
    pub has_doubtful_minus: bool,
}

pub fn is_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether the groups have three digits, or two before the last as in India.
fn is_grouped(whole: &str, separator: char) -> bool {
    let groups: Vec<_> = whole.split(separator).collect();
    let [first, middle @ .., last] = &groups[..] else {
        return false;
    };
    let has_width =
        |width| (1..=width).contains(&first.len()) && middle.iter().all(|group| group.len() == width);
    groups.iter().all(|group| is_digits(group))
        && !first.starts_with('0')
        && last.len() == 3
        && (has_width(3) || separator == ',' && has_width(2))
}

fn read(body: &str, mark: Mark, sign: &str) -> Option<String> {
    if ["inf", "infinity"].iter().any(|name| name.eq_ignore_ascii_case(body)) {
        return Some(format!("{sign}inf"));
    }
    let (mantissa, exponent) = body.split_at(body.find(['e', 'E']).unwrap_or(body.len()));
    let (whole, fraction) = mantissa.split_once(mark.character()).unwrap_or((mantissa, ""));
    let has_mark = whole.len() < mantissa.len();
    if !is_digits(fraction) || has_mark && mark == Mark::Comma && fraction.is_empty() {
        return None;
    }
    let mut plain = sign.to_owned();
    if let Some(separator) = whole.chars().find(|character| !character.is_ascii_digit()) {
        let is_separator =
            SPACES.contains(&separator) || [mark.other().character(), '\'', '’'].contains(&separator);
        if !is_separator || !exponent.is_empty() || !is_grouped(whole, separator) {
            return None;
        }
    }
    plain.extend(whole.chars().filter(char::is_ascii_digit));
    plain.extend([if has_mark { "." } else { "" }, fraction, exponent]);
    plain.parse::<f64>().is_ok().then_some(plain)
}

impl<'a> Number<'a> {
    pub fn parse(text: &'a str) -> Option<Self> {
        let (mut body, mut unit, mut sign) = (text.trim(), None, None);
        // A sign and a unit may come in either order, and on either side.
        while !body.bytes().next()?.is_ascii_digit() || !body.bytes().next_back()?.is_ascii_digit() {
            let negative = || {
                let enclosed = body.strip_prefix('(').and_then(|rest| rest.strip_suffix(')'));
                enclosed.or(body.strip_prefix(MINUS)).or(body.strip_suffix('-'))
            };
            let strip = |unit: &&'static str| {
                let prefixed = body.strip_prefix(*unit).filter(|_| *unit != "%");
                Some((*unit, prefixed.or(body.strip_suffix(*unit))?))
            };
            body = if let Some(rest) = negative().filter(|_| sign.is_none()) {
                sign = Some("-");
                rest
            } else if let Some(rest) = body.strip_prefix('+').filter(|_| sign.is_none()) {
                sign = Some("");
                rest
            } else if let Some((found, rest)) = UNITS.iter().find_map(strip).filter(|_| unit.is_none()) {
                unit = Some(found);
                rest
            } else {
                break;
            }
            .trim();
        }
        let readings = [Mark::Point, Mark::Comma].map(|mark| read(body, mark, sign.unwrap_or_default()));
        readings.iter().any(Option::is_some).then_some(Self {
            body,
            readings,
            unit,
            is_negative: sign == Some("-"),
            has_plus: sign == Some(""),
            has_doubtful_minus: text.trim().strip_suffix('-').is_some_and(|rest| is_digits(rest.trim_end())),
        })
    }

    pub fn reading(&self, mark: Mark) -> Option<&str> {
        self.readings[mark as usize].as_deref()
    }

    /// The only decimal mark with which the text is a number.
    pub fn evidence(&self) -> Option<Mark> {
        match self.readings {
            [Some(_), None] => Some(Mark::Point),
            [None, Some(_)] => Some(Mark::Comma),
            _ => None,
        }
    }

    /// The separator in a number such as `1,234`, whose value depends on the decimal mark.
    pub fn ambiguous_separator(&self) -> Option<Mark> {
        match &self.readings {
            [Some(point), Some(comma)] if point != comma => match self.body.contains('.') {
                true => Some(Mark::Point),
                false => Some(Mark::Comma),
            },
            _ => None,
        }
    }

    /// The number in SQL's syntax. `mark` decides only if the text is ambiguous.
    pub fn plain(&self, mark: Option<Mark>) -> Option<&str> {
        match self.ambiguous_separator() {
            Some(_) => self.reading(mark?),
            None => self.reading(Mark::Point).or(self.reading(Mark::Comma)),
        }
    }

    /// Whether it is more likely a code than a quantity: `007`, `12E3`, or an IP address. Programs print an
    /// exponent with a sign, or after a fraction.
    pub fn is_identifier(&self) -> bool {
        let is_address = || self.body.len() >= 13 && self.body.parse::<std::net::Ipv4Addr>().is_ok();
        let exponent = self.body.split_once(['e', 'E']);
        matches!(self.body.as_bytes(), [b'0', b'0'..=b'9', ..])
            || exponent.is_some_and(|(before, after)| is_digits(before) && is_digits(after))
            || is_address()
    }

    /// Whether it may be a telephone number or the like.
    pub fn has_spaces(&self) -> bool {
        self.body.contains(' ')
    }
}

/// The way in which a number can be stored.
#[derive(Clone, Copy, PartialEq)]
pub enum Storage {
    Integer,
    /// An integer that a float may round.
    LargeInteger,
    /// A fraction that `numeric` stores exactly.
    Decimal,
    /// A float as programs print it: with an exponent, or with more digits than `numeric` stores.
    Float,
    /// No type keeps its digits.
    Inexact,
}

/// The digits from the first to the last that is not zero, without the exponent.
fn significant_digits(number: &str) -> String {
    let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
    mantissa.trim_matches(['-', '0', '.']).chars().filter(char::is_ascii_digit).collect()
}

impl Storage {
    /// `plain` is a number in SQL's syntax.
    pub fn of(plain: &str) -> Self {
        let unsigned = plain.trim_start_matches('-');
        if is_digits(unsigned) {
            return match plain.parse::<i64>() {
                Ok(number) if number.unsigned_abs() <= 1 << 53 => Self::Integer,
                Ok(_) => Self::LargeInteger,
                Err(_) => Self::Inexact,
            };
        }

        let is_short = unsigned.len() <= MAX_EXACT_DIGITS;
        let is_fraction = !unsigned.contains(char::is_alphabetic);
        if is_fraction && is_short {
            return Self::Decimal;
        }

        let digits = significant_digits(plain);
        let real: f64 = plain.parse().unwrap_or(f64::NAN);
        let prints_alike = |printed: String| significant_digits(&printed) == digits;
        // No float has more significant digits than this, and formatting limits its precision.
        let precision = digits.len().clamp(1, 800) - 1;
        if !prints_alike(format!("{real:e}")) && !prints_alike(format!("{real:.precision$e}")) {
            Self::Inexact
        } else if is_fraction && digits.len() <= MAX_EXACT_DIGITS && plain.len() < 300 {
            Self::Decimal
        } else {
            Self::Float
        }
    }
}
