//! Declared types. Every protocol converts values through them, so equal values are stored identically.

mod datetime;
mod parse;

/// The type of a column or a cast. The names are PostgreSQL's.
#[derive(Clone, Copy, Debug, PartialEq, serde::Serialize, serde::Deserialize)]
#[allow(missing_docs)]
pub enum Type {
    Bool,
    /// Only casts have this type. Values for an integer column are converted with 64 bits.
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

/// Each type and its names in SQL.
const NAMES: [(Type, &str); 14] = [
    (Type::Int8, "int8 bigint"),
    (Type::Text, "text varchar char character bpchar name"),
    (Type::Int4, "int4 integer int int2 smallint"),
    (Type::Float8, "float8 real double float float4"),
    (Type::Bool, "bool boolean"),
    (Type::Numeric(0), "numeric decimal"),
    (Type::Bytea, "bytea blob"),
    (Type::Json, "json"),
    (Type::Jsonb, "jsonb"),
    (Type::Uuid, "uuid"),
    (Type::Date, "date"),
    (Type::Time, "time"),
    (Type::Timestamp, "timestamp datetime"),
    (Type::Timestamptz, "timestamptz"),
];

impl Type {
    /// The type that a cast names, such as `numeric(10, 2)`.
    pub fn of_cast(name: &str) -> Option<Self> {
        let name = (name.len() <= MAX_NAME_BYTES).then(|| name.to_ascii_lowercase())?;
        let first = name.split([' ', '(']).next().filter(|_| !name.ends_with(']'))?;
        let (found, _) = NAMES.iter().find(|(_, names)| names.split(' ').any(|known| known == first))?;
        Some(match found {
            Self::Timestamp if name.ends_with("with time zone") => Self::Timestamptz,
            Self::Numeric(_) => {
                let scale = name.split([',', ')']).nth(1).and_then(|scale| scale.trim().parse().ok());
                Self::Numeric(scale.unwrap_or(0))
            }
            found => *found,
        })
    }

    /// The type of a declared column. Unknown names follow SQLite's rules for affinity.
    pub fn of_column(declared: &str) -> Option<Self> {
        let contains = |parts: &[&str]| parts.iter().any(|part| declared.to_ascii_lowercase().contains(part));
        match Self::of_cast(declared) {
            Some(Self::Int4) => Some(Self::Int8),
            Some(known) => Some(known),
            None if contains(&["interval", "point", "["]) => None,
            None if contains(&["int"]) => Some(Self::Int8),
            None if contains(&["char", "clob", "text"]) => Some(Self::Text),
            None if contains(&["blob"]) => Some(Self::Bytea),
            None => contains(&["real", "floa", "doub"]).then_some(Self::Float8),
        }
    }
}
