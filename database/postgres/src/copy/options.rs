//! Parses `COPY`, with both the current and the old option syntax.

use crate::sql::lexer::{Kind, Tokens};
use stead_database::Error;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Format {
    Text,
    Csv,
    Binary,
}

#[derive(Clone, Debug)]
pub struct Options {
    pub format: Format,
    pub delimiter: u8,
    pub quote: u8,
    pub escape: u8,
    pub null: String,
    pub header: bool,
}

pub enum Source {
    /// No columns means all of them.
    Table {
        name: String,
        columns: Vec<String>,
    },
    Query(String),
}

pub struct Copy {
    pub source: Source,
    pub from_client: bool,
    pub options: Options,
}

impl Copy {
    pub fn parse(tokens: &Tokens<'_>) -> Result<Self, Error> {
        let name = |at: usize| match tokens.at(at) {
            token if matches!(token.kind, Kind::Word | Kind::QuotedName) => Ok(token.value()),
            _ => Err(tokens.syntax_error(at)),
        };
        let qualified =
            tokens.at(2).is(".") && matches!(tokens.at(1).lowercase().as_str(), "public" | "main");
        let table = if qualified { 3 } else { 1 };
        let (source, at) = if tokens.at(1).is("(") {
            (Source::Query(tokens.text(tokens.inside(1)).into()), tokens.at(1).partner + 1)
        } else if tokens.at(table + 1).is("(") {
            let column = |item: std::ops::Range<usize>| match item.len() {
                1 => name(item.start),
                _ => Err(tokens.syntax_error(item.start + 1)),
            };
            let columns =
                tokens.items(tokens.inside(table + 1)).into_iter().map(column).collect::<Result<_, _>>()?;
            (Source::Table { name: name(table)?, columns }, tokens.at(table + 1).partner + 1)
        } else {
            (Source::Table { name: name(table)?, columns: Vec::new() }, table + 1)
        };
        let from_client = tokens.at(at).is("from") && matches!(source, Source::Table { .. });
        if !from_client && !tokens.at(at).is("to") {
            return Err(tokens.syntax_error(at));
        }
        if !tokens.at(at + 1).is_any("stdin stdout") {
            return Err(Error::new(
                "0A000",
                "COPY supports only STDIN and STDOUT: use psql's \\copy for a file",
            ));
        }
        Ok(Self { source, from_client, options: Options::parse(tokens, at + 2)? })
    }
}

impl Options {
    fn parse(tokens: &Tokens<'_>, start: usize) -> Result<Self, Error> {
        let indexes = (start..tokens.len()).filter(|&at| !tokens.at(at).is_any("( ) , with as format"));
        let mut words = indexes.map(|at| tokens.at(at)).peekable();
        let (mut format, mut header) = (Format::Text, false);
        let (mut delimiter, mut quote, mut escape, mut null) = (None, None, None, None);
        while let Some(word) = words.next() {
            let name = word.lowercase();
            let mut text = || {
                let value =
                    words.next().filter(|value| value.kind == Kind::String).map(|value| value.value());
                value.ok_or_else(|| Error::new("42601", format!("the COPY option {name} requires a string")))
            };
            let mut character = || match text()?.as_bytes() {
                [byte] if !b"\r\n".contains(byte) && !byte.is_ascii_alphanumeric() => Ok(Some(*byte)),
                _ => Err(Error::invalid(format!("the COPY {name} must be one ASCII symbol, space or tab"))),
            };
            match name.as_str() {
                "text" => format = Format::Text,
                "csv" => format = Format::Csv,
                "binary" => format = Format::Binary,
                "delimiter" => delimiter = character()?,
                "quote" => quote = character()?,
                "escape" => escape = character()?,
                "null" => null = Some(text()?),
                "encoding" if text()?.replace('-', "").eq_ignore_ascii_case("utf8") => {}
                "header" | "freeze" => {
                    let is_flag = |text: &str| {
                        ["true", "on", "1", "false", "off", "0"].iter().position(|flag| *flag == text)
                    };
                    let value = words.next_if(|value| is_flag(&value.lowercase()).is_some());
                    header |=
                        name == "header" && value.is_none_or(|value| is_flag(&value.lowercase()) < Some(3));
                }
                _ => {
                    return Err(Error::new(
                        "0A000",
                        format!("the COPY option \"{name:.40}\" or its value is not supported"),
                    ));
                }
            }
        }
        let csv = format == Format::Csv;
        if !csv && quote.or(escape).is_some()
            || format == Format::Binary && (header || delimiter.is_some() || null.is_some())
        {
            return Err(Error::invalid("a COPY option does not apply to this format"));
        }
        let (delimiter, quote) = (delimiter.unwrap_or(if csv { b',' } else { b'\t' }), quote.unwrap_or(b'"'));
        let null = null.unwrap_or_else(|| if csv { "" } else { "\\N" }.into());
        let reserved = |byte| [delimiter, b'\r', b'\n'].contains(&byte) || csv && byte == quote;
        if delimiter == if csv { quote } else { b'\\' } || null.bytes().any(reserved) {
            return Err(Error::invalid("the COPY delimiter, quote and null string conflict"));
        }
        Ok(Self { format, delimiter, quote, escape: escape.unwrap_or(quote), null, header })
    }
}
