//! PostgreSQL types, and their conversion to and from SQLite's storage classes.

mod datetime;
mod decode;
mod encode;
mod numeric;

pub use decode::{cast, decode, utf8};
pub use encode::encode;

use pgwire::api::Type as Postgres;
use stead_database::{Column, Error};

#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum Type {
    Bool,
    /// Only casts have this type. Any integer column can hold 64 bits.
    Int4,
    Int8,
    Float8,
    /// With the minimum number of decimal places to show.
    Numeric(u8),
    Text,
    Bytea,
    Json,
    Jsonb,
    Uuid,
    Date,
    Time,
    Timestamp,
    Timestamptz,
}

const MAX_NAME_BYTES: usize = 64;

/// Each type, its identity on the wire, and its names in SQL.
static TYPES: [(Type, Postgres, &str); 14] = [
    (Type::Int8, Postgres::INT8, "int8 bigint"),
    (
        Type::Text,
        Postgres::TEXT,
        "text varchar char character bpchar name",
    ),
    (Type::Int4, Postgres::INT4, "integer int int4 int2 smallint"),
    (Type::Float8, Postgres::FLOAT8, "real double float float4 float8"),
    (Type::Bool, Postgres::BOOL, "boolean bool"),
    (Type::Numeric(0), Postgres::NUMERIC, "numeric decimal"),
    (Type::Bytea, Postgres::BYTEA, "blob bytea"),
    (Type::Json, Postgres::JSON, "json"),
    (Type::Jsonb, Postgres::JSONB, "jsonb"),
    (Type::Uuid, Postgres::UUID, "uuid"),
    (Type::Date, Postgres::DATE, "date"),
    (Type::Time, Postgres::TIME, "time"),
    (Type::Timestamp, Postgres::TIMESTAMP, "timestamp datetime"),
    (Type::Timestamptz, Postgres::TIMESTAMPTZ, "timestamptz"),
];

impl Type {
    /// The type that a cast names, such as `numeric(10, 2)`.
    pub fn of_cast(name: &str) -> Option<Self> {
        let name = (name.len() <= MAX_NAME_BYTES).then(|| name.to_ascii_lowercase())?;
        let first = name.split([' ', '(']).next().filter(|_| !name.ends_with(']'))?;
        let (found, ..) = TYPES
            .iter()
            .find(|(.., names)| names.split(' ').any(|known| known == first))?;
        Some(match found {
            Self::Timestamp if name.ends_with("with time zone") => Self::Timestamptz,
            Self::Numeric(_) => {
                let scale = name
                    .split([',', ')'])
                    .nth(1)
                    .and_then(|scale| scale.trim().parse().ok());
                Self::Numeric(scale.unwrap_or(0))
            }
            found => *found,
        })
    }

    /// The type of a declared column. Unknown names follow SQLite's rules for affinity.
    pub fn of_column(declared: &str) -> Option<Self> {
        let contains = |parts: &[&str]| {
            parts
                .iter()
                .any(|part| declared.to_ascii_lowercase().contains(part))
        };
        match Self::of_cast(declared) {
            Some(Self::Int4) => Some(Self::Int8),
            Some(known) => Some(known),
            None if contains(&["interval", "point", "["]) => None,
            None if contains(&["int"]) => Some(Self::Int8),
            None => contains(&["char", "clob", "text"]).then_some(Self::Text),
        }
    }

    /// The type of a parameter that the client declared.
    pub fn of_oid(oid: u32) -> Option<Self> {
        Self::of_cast(Postgres::from_oid(oid)?.name())
    }

    /// The type for a column without a declared type: `hint`, if it suits the storage classes in `kinds`.
    pub fn of_values(kinds: u8, hint: Option<Self>) -> Option<Self> {
        const NUMBERS: u8 = Column::INTEGER | Column::REAL;
        let suitable = |hint: &Self| {
            let accepted = match hint {
                Self::Bool | Self::Int4 | Self::Int8 => Column::INTEGER,
                Self::Float8 | Self::Numeric(_) => NUMBERS,
                Self::Bytea => Column::BLOB,
                Self::Json | Self::Jsonb => NUMBERS | Column::TEXT,
                _ => Column::TEXT,
            };
            kinds & !accepted == 0
        };
        hint.filter(suitable).or(match kinds {
            0 => None,
            Column::INTEGER => Some(Self::Int8),
            Column::BLOB => Some(Self::Bytea),
            kinds if kinds & !NUMBERS == 0 => Some(Self::Float8),
            _ => Some(Self::Text),
        })
    }

    /// The type of an arithmetic result.
    pub fn widen(self, other: Self) -> Option<Self> {
        let rank = |operand| match operand {
            Self::Bool | Self::Int4 | Self::Int8 => Some((0, Self::Int8)),
            Self::Numeric(scale) => Some((1 + u16::from(scale), operand)),
            Self::Float8 => Some((u16::MAX, operand)),
            _ => None,
        };
        let (left, right) = (rank(self)?, rank(other)?);
        Some(if self == Self::Bool && other == self {
            self
        } else if left.0 < right.0 {
            right.1
        } else {
            left.1
        })
    }

    /// Whether SQLite's `CAST` knows the type.
    pub fn is_native(self) -> bool {
        matches!(
            self,
            Self::Int4 | Self::Int8 | Self::Float8 | Self::Numeric(_) | Self::Text
        )
    }

    pub fn postgres(self) -> &'static Postgres {
        let same = |other| std::mem::discriminant(other) == std::mem::discriminant(&self);
        TYPES
            .iter()
            .find(|(other, ..)| same(other))
            .map_or(&Postgres::TEXT, |(_, postgres, _)| postgres)
    }

    /// The size of the binary form, or -1 if it varies.
    pub fn size(self) -> i16 {
        match self {
            Self::Bool => 1,
            Self::Int4 | Self::Date => 4,
            Self::Int8 | Self::Float8 | Self::Time | Self::Timestamp | Self::Timestamptz => 8,
            Self::Uuid => 16,
            _ => -1,
        }
    }

    fn invalid(self, input: &str) -> Error {
        Error::new(
            "22P02",
            format!("invalid input for type {}: \"{input:.60}\"", self.postgres()),
        )
    }
}
