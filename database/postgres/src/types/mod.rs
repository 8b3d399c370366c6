//! PostgreSQL types, and their conversion to and from SQLite's storage classes.

mod datetime;
mod decode;
mod encode;
mod numeric;
mod refusal;
mod scale;

pub use decode::{decode, decode_interval, utf8};
pub use encode::{encode, encode_interval};
pub use refusal::refusal;
pub use scale::{declare_scales, decode_digits};
pub use stead_database::Type;

use pgwire::api::Type as Postgres;
use stead_database::Column;

pub const INTERVAL_OID: u32 = 1186;

/// The properties of a type that only this protocol needs.
pub trait PostgresType: Copy {
    /// The type of a parameter that the client declared.
    fn of_oid(oid: u32) -> Option<Self>;
    /// The type for a column without a declared type: `hint`, if it suits the storage classes in `kinds`.
    fn of_values(kinds: u8, hint: Option<Self>) -> Option<Self>;
    fn postgres(self) -> &'static Postgres;
    /// The size of the binary form, or -1 if it varies.
    fn size(self) -> i16;
}

impl PostgresType for Type {
    fn of_oid(oid: u32) -> Option<Self> {
        Self::of_cast(Postgres::from_oid(oid)?.name())
    }

    fn of_values(kinds: u8, hint: Option<Self>) -> Option<Self> {
        const NUMBERS: u8 = Column::INTEGER | Column::REAL;
        let suitable = |hint: &Self| {
            let accepted = match hint {
                Self::Bool | Self::Int4 | Self::Int8 => Column::INTEGER,
                Self::Float8 => NUMBERS,
                Self::Numeric(_) => NUMBERS | Column::BLOB,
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

    fn postgres(self) -> &'static Postgres {
        match self {
            Self::Bool => &Postgres::BOOL,
            Self::Int4 => &Postgres::INT4,
            Self::Int8 => &Postgres::INT8,
            Self::Float8 => &Postgres::FLOAT8,
            Self::Numeric(_) => &Postgres::NUMERIC,
            Self::Text => &Postgres::TEXT,
            Self::Bytea => &Postgres::BYTEA,
            Self::Json => &Postgres::JSON,
            Self::Jsonb => &Postgres::JSONB,
            Self::Uuid => &Postgres::UUID,
            Self::Date => &Postgres::DATE,
            Self::Time => &Postgres::TIME,
            Self::Timestamp => &Postgres::TIMESTAMP,
            Self::Timestamptz => &Postgres::TIMESTAMPTZ,
        }
    }

    fn size(self) -> i16 {
        match self {
            Self::Bool => 1,
            Self::Int4 | Self::Date => 4,
            Self::Int8 | Self::Float8 | Self::Time | Self::Timestamp | Self::Timestamptz => 8,
            Self::Uuid => 16,
            _ => -1,
        }
    }
}
