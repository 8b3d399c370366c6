//! The types of expressions and columns. They refine [`Type`] with widths, lengths and intervals.

use super::runtime::convert::{self, Purpose};
use crate::{Error, Type, Value};
use std::fmt;

/// The type of an expression.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[non_exhaustive]
#[allow(missing_docs)]
pub enum Kind {
    /// Each value has its own type, as in a column without a declared type.
    #[default]
    Any,
    /// A string literal, a parameter or NULL, which takes its type from the context.
    Unknown,
    Bool,
    /// Its sum is an integer, and a cast to it checks the range. A column without a range holds 64 bits.
    Int4,
    Int8,
    /// With the minimum number of decimal places.
    Numeric(u8),
    Float,
    Text,
    Bytea,
    Json,
    Jsonb,
    Uuid,
    Date,
    Time,
    Timestamp,
    Timestamptz,
    Interval,
}

const NAMES: [(Kind, &str, Option<Type>); 16] = [
    (Kind::Any, "any", None),
    (Kind::Int8, "int8", Some(Type::Int8)),
    (Kind::Int4, "int4", Some(Type::Int4)),
    (Kind::Text, "text", Some(Type::Text)),
    (Kind::Numeric(0), "numeric", Some(Type::Numeric(0))),
    (Kind::Float, "float8", Some(Type::Float8)),
    (Kind::Bool, "bool", Some(Type::Bool)),
    (Kind::Timestamptz, "timestamptz", Some(Type::Timestamptz)),
    (Kind::Timestamp, "timestamp", Some(Type::Timestamp)),
    (Kind::Date, "date", Some(Type::Date)),
    (Kind::Time, "time", Some(Type::Time)),
    (Kind::Interval, "interval", None),
    (Kind::Uuid, "uuid", Some(Type::Uuid)),
    (Kind::Json, "json", Some(Type::Json)),
    (Kind::Jsonb, "jsonb", Some(Type::Jsonb)),
    (Kind::Bytea, "bytea", Some(Type::Bytea)),
];

impl From<Type> for Kind {
    fn from(of: Type) -> Self {
        match of {
            Type::Numeric(scale) => Self::Numeric(scale),
            _ => (NAMES.iter().find(|entry| entry.2 == Some(of))).map_or(Self::Any, |entry| entry.0),
        }
    }
}

impl Kind {
    /// The type that protocols convert its values with. Intervals and untyped values have none.
    pub fn stored(self) -> Option<Type> {
        match self {
            Self::Numeric(scale) => Some(Type::Numeric(scale)),
            _ => NAMES.iter().find(|entry| entry.0 == self)?.2,
        }
    }

    /// The name without a scale.
    pub fn name(self) -> &'static str {
        let found = NAMES.iter().find(|entry| entry.0.same(self));
        found.map_or("any", |entry| entry.1)
    }

    /// Equality that ignores the scale.
    pub(super) fn same(self, other: Self) -> bool {
        std::mem::discriminant(&self) == std::mem::discriminant(&other)
    }

    pub(super) fn scale(self) -> u8 {
        match self {
            Self::Numeric(scale) => scale,
            _ => 0,
        }
    }

    pub(super) fn is_open(self) -> bool {
        matches!(self, Self::Any | Self::Unknown)
    }

    pub(super) fn is_integer(self) -> bool {
        matches!(self, Self::Int4 | Self::Int8)
    }

    pub(super) fn is_numeric(self) -> bool {
        matches!(self, Self::Numeric(_))
    }

    pub(super) fn is_number(self) -> bool {
        self.is_integer() || self.is_numeric() || self == Self::Float
    }

    pub(super) fn is_timestamp(self) -> bool {
        matches!(self, Self::Timestamp | Self::Timestamptz)
    }

    pub(super) fn has_date(self) -> bool {
        self.is_timestamp() || self == Self::Date
    }

    pub(super) fn is_temporal(self) -> bool {
        self.has_date() || matches!(self, Self::Time | Self::Interval)
    }

    pub(super) fn is_json(self) -> bool {
        matches!(self, Self::Json | Self::Jsonb)
    }

    /// The type that both convert to implicitly. A boolean counts as a number, as in SQLite.
    pub(super) fn common(self, other: Self) -> Option<Self> {
        let rank = |kind| match kind {
            Self::Bool => Some((0, 0)),
            Self::Int4 => Some((0, 1)),
            Self::Int8 => Some((0, 2)),
            Self::Numeric(scale) => Some((0, 3 + u16::from(scale))),
            Self::Float => Some((0, u16::MAX)),
            Self::Date => Some((1, 0)),
            Self::Timestamp => Some((1, 1)),
            Self::Timestamptz => Some((1, 2)),
            Self::Json => Some((2, 0)),
            Self::Jsonb => Some((2, 1)),
            _ => None,
        };
        match (rank(self), rank(other)) {
            _ if self == other => Some(self),
            (Some(left), Some(right)) if left.0 == right.0 => Some(if left < right { other } else { self }),
            _ => None,
        }
    }
}

/// PostgreSQL's rules for a type, where its usual name has another meaning in stored schemas.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) enum Variant {
    #[default]
    Plain,
    Real,
    Char,
    Name,
    Int2,
    /// A parameter that the client declared with 32 bits. An inferred one may have 64.
    Int4,
    /// Normalizes `jsonb`, and refuses input that PostgreSQL reads differently.
    Strict,
}

/// The last word of each variant's name. SQLite goes by the first word.
const VARIANTS: [(Variant, &str); 5] = [
    (Variant::Real, " pg_real"),
    (Variant::Char, " pg_char"),
    (Variant::Name, " pg_name"),
    (Variant::Int2, " pg_int2"),
    (Variant::Strict, " pg_strict"),
];

/// The type of a column or a cast.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Declared {
    /// The type without its size.
    pub kind: Kind,
    /// The precision of a numeric, the length of a text, or the fractional digits of a time.
    pub(super) size: Option<u32>,
    pub(super) variant: Variant,
}

impl From<Kind> for Declared {
    fn from(kind: Kind) -> Self {
        Self { kind, ..Self::default() }
    }
}

fn has_zone(name: &str) -> bool {
    name.to_ascii_lowercase().ends_with("with time zone")
}

impl Declared {
    /// PostgreSQL's single-precision `real`.
    pub const REAL: Self = Self { kind: Kind::Float, size: None, variant: Variant::Real };
    /// A parameter of type `smallint`.
    pub const SMALLINT: Self = Self { kind: Kind::Int4, size: None, variant: Variant::Int2 };
    /// A parameter of type `integer`.
    pub const INTEGER: Self = Self { kind: Kind::Int4, size: None, variant: Variant::Int4 };

    /// Converts text to the value that a column of this type stores. An integer for a timestamp is a Unix
    /// time.
    pub fn parse(self, text: &str) -> Result<Value, Error> {
        if self.kind.is_timestamp()
            && let Ok(number) = text.trim_ascii().parse()
        {
            return Ok(Value::Integer(number));
        }
        convert::convert(Value::Text(text.into()), Kind::Unknown, self, Purpose::Assign)
    }

    /// The type that a cast names. It also parses the output of `Display`.
    pub fn of_cast(name: &str) -> Result<Self, Error> {
        if let Some(entry) = NAMES.iter().find(|entry| entry.1 == name) {
            return Ok(entry.0.into());
        }
        if let Some(scale) = name.strip_prefix("numeric/").and_then(|scale| scale.parse().ok()) {
            return Ok(Kind::Numeric(scale).into());
        }
        let kind = match Type::of_cast(name).filter(|of| *of != Type::Time || !has_zone(name)) {
            Some(of) => of.into(),
            None if name.eq_ignore_ascii_case("interval") || name == "interval pg_strict" => Kind::Interval,
            None => {
                return Err(Error::new("42704", format!("type \"{name:.40}\" is not supported")));
            }
        };
        let size = name.split(['(', ',', ')']).nth(1);
        let size = size.and_then(|size| size.trim().parse().ok()).filter(|&size| match kind {
            Kind::Numeric(_) | Kind::Text => size > 0,
            _ => kind.is_temporal() && size < 6,
        });
        let words = name.split('(').next().unwrap_or(name).trim_end();
        let variant = VARIANTS.iter().find(|entry| words.ends_with(entry.1));
        let variant = variant.map_or(Variant::Plain, |entry| entry.0);
        Ok(Self { kind, size, variant })
    }

    /// The type of a column. Unknown names follow SQLite's rules for affinity.
    pub fn of_column(name: &str) -> Self {
        let by_affinity =
            || Type::of_column(name).filter(|_| !has_zone(name)).map_or(Kind::Any, Kind::from).into();
        Self::of_cast(name).unwrap_or_else(|_| by_affinity())
    }
}

/// The form that translated statements pass to functions. `numeric/2` has a minimum scale and no precision.
impl fmt::Display for Declared {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some((_, word)) = VARIANTS.iter().find(|entry| entry.0 == self.variant) {
            let name = match self.variant {
                Variant::Real => "real",
                Variant::Char => "char",
                _ => self.kind.name(),
            };
            let size = self.size.map(|size| format!("({size})")).unwrap_or_default();
            return write!(formatter, "{name}{word}{size}");
        }
        match (self.kind, self.size) {
            (Kind::Numeric(scale), Some(size)) => write!(formatter, "numeric({size},{scale})"),
            (Kind::Numeric(scale @ 1..), None) => write!(formatter, "numeric/{scale}"),
            (Kind::Text, Some(size)) => write!(formatter, "varchar({size})"),
            (kind, Some(size)) => write!(formatter, "{}({size})", kind.name()),
            (kind, None) => formatter.write_str(kind.name()),
        }
    }
}
