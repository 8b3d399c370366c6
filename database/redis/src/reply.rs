//! Replies, errors, and their encoding in RESP2 and RESP3.

use crate::store::Watch;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::io::Write;
use stead_database::rusqlite;

pub type Result<T = Reply> = std::result::Result<T, Fault>;

/// The reason that a command failed.
#[derive(Debug)]
pub enum Fault {
    /// An error reply, starting with its code.
    Reply(String),
    Database(stead_database::Error),
}

pub fn fail<T>(message: impl AsRef<str>) -> Result<T> {
    Err(message.as_ref().into())
}

impl From<&str> for Fault {
    fn from(message: &str) -> Self {
        Self::Reply(format!("ERR {message}"))
    }
}

impl From<stead_database::Error> for Fault {
    fn from(error: stead_database::Error) -> Self {
        Self::Database(error)
    }
}

impl From<rusqlite::Error> for Fault {
    fn from(error: rusqlite::Error) -> Self {
        Self::Database(error.into())
    }
}

impl From<Fault> for stead_database::Error {
    fn from(fault: Fault) -> Self {
        match fault {
            Fault::Database(error) => error,
            Fault::Reply(message) => Self::invalid(message),
        }
    }
}

impl From<Fault> for Reply {
    fn from(fault: Fault) -> Self {
        let error = match fault {
            Fault::Reply(message) => return Self::Error(message),
            Fault::Database(error) => error,
        };
        let code = match error.sqlstate.as_str() {
            "08007" => "OUTCOMEUNKNOWN the command may or may not have been applied:",
            "28000" | "25006" | "42501" => "NOPERM",
            "57P03" | "55P03" | "40001" => "TRYAGAIN",
            "53100" => "OOM",
            _ => "ERR",
        };
        Self::Error(format!("{code} {}", error.message))
    }
}

/// `Map`, `Pairs` and `Streams` hold keys and values alternately.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Reply {
    Ok,
    Nil,
    NilArray,
    Status(String),
    Error(String),
    Integer(i64),
    Double(f64),
    Bulk(Bytes),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    Push(Vec<Reply>),
    /// A flat array in RESP2, and a map in RESP3.
    Map(Vec<Reply>),
    /// A flat array in RESP2, and an array of pairs in RESP3.
    Pairs(Vec<Reply>),
    /// An array of pairs in RESP2, and a map in RESP3.
    Streams(Vec<Reply>),
    /// A blocking command found nothing. It is nil where the client cannot wait.
    Blocked(Box<Blocked>),
    /// A double with its own formatting.
    Decimal(String),
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Blocked {
    /// The command is retried when one of these keys changes.
    pub keys: Vec<Watch>,
    /// Zero means no timeout.
    pub timeout_ms: u64,
    /// Replaces the command's last arguments in retries.
    pub resolved: Vec<Bytes>,
}

macro_rules! conversions {
    ($($source:ty => |$value:ident| $reply:expr,)*) => {
        $(impl From<$source> for Reply {
            fn from($value: $source) -> Self {
                $reply
            }
        })*
    };
}

conversions! {
    i64 => |number| Self::Integer(number),
    usize => |count| Self::Integer(count as i64),
    bool => |flag| Self::Integer(flag.into()),
    f64 => |number| Self::Double(number),
    Bytes => |bytes| Self::Bulk(bytes),
    &Bytes => |bytes| Self::Bulk(bytes.clone()),
    Vec<u8> => |bytes| Self::Bulk(bytes.into()),
    String => |text| Self::Bulk(text.into()),
    &'static str => |text| Self::Bulk(text.into()),
}

impl<T: Into<Reply>> From<Option<T>> for Reply {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Nil, Into::into)
    }
}

impl<T: Into<Reply>> FromIterator<T> for Reply {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Self::Array(items.into_iter().map(Into::into).collect())
    }
}

/// A vector of replies from values of different types.
macro_rules! replies {
    ($($item:expr),* $(,)?) => { vec![$($crate::reply::Reply::from($item)),*] };
}
pub(crate) use replies;

impl Reply {
    /// The overhead of each reply, which counts towards size limits.
    pub const OVERHEAD: usize = 20;

    pub fn size(&self) -> usize {
        Self::OVERHEAD
            + match self {
                Self::Status(text) | Self::Error(text) | Self::Decimal(text) => text.len(),
                Self::Bulk(bytes) => bytes.len(),
                Self::Array(items)
                | Self::Set(items)
                | Self::Push(items)
                | Self::Map(items)
                | Self::Pairs(items)
                | Self::Streams(items) => items.iter().map(Self::size).sum(),
                Self::Blocked(blocked) => Watch::size(&blocked.keys) + crate::parser::size(&blocked.resolved),
                _ => 0,
            }
    }

    pub fn encode(&self, out: &mut Vec<u8>, resp3: bool) {
        let mut sequence = |marker: char, count: usize, items: &[Self]| {
            _ = write!(out, "{}{count}\r\n", if resp3 { marker } else { '*' });
            items.iter().for_each(|item| item.encode(out, resp3));
        };
        match self {
            Self::Set(items) => sequence('~', items.len(), items),
            Self::Push(items) => sequence('>', items.len(), items),
            Self::Map(items) | Self::Streams(items) if resp3 => sequence('%', items.len() / 2, items),
            Self::Pairs(items) if !resp3 => sequence('*', items.len(), items),
            Self::Array(items) | Self::Map(items) => sequence('*', items.len(), items),
            Self::Pairs(items) | Self::Streams(items) => {
                sequence('*', items.len() / 2, &[]);
                items.chunks(2).for_each(|pair| sequence('*', 2, pair));
            }
            Self::Ok => out.extend_from_slice(b"+OK\r\n"),
            Self::Nil | Self::NilArray | Self::Blocked(_) if resp3 => out.extend_from_slice(b"_\r\n"),
            Self::Nil => out.extend_from_slice(b"$-1\r\n"),
            Self::NilArray | Self::Blocked(_) => out.extend_from_slice(b"*-1\r\n"),
            Self::Status(text) => _ = write!(out, "+{}\r\n", text.replace(['\r', '\n'], " ")),
            Self::Error(text) => _ = write!(out, "-{}\r\n", text.replace(['\r', '\n'], " ")),
            Self::Integer(number) => _ = write!(out, ":{number}\r\n"),
            Self::Double(number) if resp3 => _ = write!(out, ",{}\r\n", format_double(*number)),
            Self::Double(number) => Self::from(format_double(*number)).encode(out, resp3),
            Self::Decimal(text) if resp3 => _ = write!(out, ",{text}\r\n"),
            Self::Decimal(text) => Self::from(text.clone()).encode(out, resp3),
            Self::Bulk(bytes) => {
                _ = write!(out, "${}\r\n", bytes.len());
                out.extend_from_slice(bytes);
                out.extend_from_slice(b"\r\n");
            }
        }
    }
}

/// The shortest text that parses back to `number`.
pub fn format_double(number: f64) -> String {
    match number.abs() {
        0.0 | 1e-6..1e19 | f64::INFINITY => number.to_string(),
        1.0.. => format!("{number:e}").replace('e', "e+"),
        _ => format!("{number:e}"),
    }
}
