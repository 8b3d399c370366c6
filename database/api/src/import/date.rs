//! Reads one date as spreadsheets write it: `31/01/2030`, `1/31/2030 2:05 PM`, `31-Jan-2030` or `2030/01/31`.

use jiff::civil::{Date, DateTime, Time};
use schemars::JsonSchema;
use serde::Deserialize;
use stead_database::Type;

pub const CHOOSE_ORDER: &str = "pass --dates dmy or --dates mdy";
const MAX_BYTES: usize = 48;
const TIME_FORMATS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// The order of the day and the month in a date such as `01/02/2030`.
#[derive(Clone, Copy, PartialEq, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(inline)]
pub enum Order {
    Dmy,
    Mdy,
}

impl Order {
    pub const BOTH: [Self; 2] = [Self::Dmy, Self::Mdy];

    pub fn name(self) -> &'static str {
        match self {
            Self::Dmy => "day first",
            Self::Mdy => "month first",
        }
    }
}

/// Outside this range, four digits are more likely part of a code.
pub fn is_year(text: &str) -> bool {
    text.len() == 4 && text.parse().is_ok_and(|year: u16| (1500..2500).contains(&year))
}

/// Whether the text is in ISO 8601, which needs no conversion.
pub fn is_iso(text: &str) -> bool {
    Type::Timestamp.parse_datetime(text.trim(), false).is_some()
}

/// Splits a date into its three parts and the time after them.
fn split(text: &str) -> Option<([&str; 3], &str)> {
    let text = Some(text.trim()).filter(|text| text.len() <= MAX_BYTES)?;
    let end = text.find(':').map_or(Some(text.len()), |colon| text[..colon].rfind(' '))?;
    let (date, time) = text.split_at(end);
    let parts = Vec::from_iter(date.split(['/', '.', '-', ',', ' ']).filter(|part| !part.is_empty()));
    let parts: [&str; 3] = parts.try_into().ok()?;

    // A version such as `2030.1.5` and a list such as `1, 2, 2030` are not dates.
    let separators: &[char] = if parts[0].len() == 4 { &['/'] } else { &['/', '.', '-'] };
    let is_date = date.contains(char::is_alphabetic)
        || separators.iter().any(|separator| date.matches(*separator).count() >= 2);
    is_date.then_some((parts, time.trim()))
}

/// Whether it would be a date with a year of four digits, as `31/01/30` would.
pub fn lacks_century(text: &str) -> bool {
    split(text).is_some_and(|([first, second, year], _)| {
        year.len() == 2
            && !text.contains('.')
            && Moment::parse(&format!("{first}/{second}/20{year}")).is_some()
    })
}

pub struct Moment {
    /// By [`Order`], if the text is valid in that order.
    readings: [Option<DateTime>; 2],
    pub has_time: bool,
}

impl Moment {
    pub fn parse(text: &str) -> Option<Self> {
        let (parts, time) = split(text)?;
        let date = parts.join(" ");
        let read = |format: &str| Date::strptime(format, &date).ok();
        let dates = match parts {
            [year, ..] if is_year(year) => [read("%Y %m %d"); 2],
            [.., year] if !is_year(year) => return None,
            _ if date.contains(char::is_alphabetic) => {
                [["%d %b %Y", "%d %B %Y", "%b %d %Y", "%B %d %Y"].into_iter().find_map(read); 2]
            }
            _ => [read("%d %m %Y"), read("%m %d %Y")],
        };

        let has_time = !time.is_empty();
        let time = match has_time {
            true => TIME_FORMATS.iter().find_map(|format| Time::strptime(format, time).ok())?,
            false => Time::midnight(),
        };
        let readings = dates.map(|date| date.map(|date| date.to_datetime(time)));
        readings.iter().any(Option::is_some).then_some(Self { readings, has_time })
    }

    /// The only order in which the text is a date.
    pub fn evidence(&self) -> Option<Order> {
        match self.readings {
            [Some(_), None] => Some(Order::Dmy),
            [None, Some(_)] => Some(Order::Mdy),
            _ => None,
        }
    }

    /// Whether its meaning or validity depends on the order.
    pub fn needs_order(&self) -> bool {
        self.readings[0] != self.readings[1]
    }

    /// The value and its text in ISO 8601, or the reason why it has none.
    pub fn resolve(&self, order: Option<Order>) -> Result<(DateTime, String), String> {
        let reading = match order {
            Some(order) => self.readings[order as usize]
                .ok_or_else(|| format!("is not a date with the {}", order.name())),
            None => self.readings[0]
                .filter(|_| !self.needs_order())
                .ok_or_else(|| format!("is ambiguous; {CHOOSE_ORDER}")),
        };

        let of = if self.has_time { Type::Timestamp } else { Type::Date };
        reading.map(|moment| (moment, of.format_datetime(moment)))
    }
}
