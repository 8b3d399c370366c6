//! Parses nginx's configuration syntax, and inserts included files.

use super::context::{Context, Place, Text, beside};
use crate::Error;
use std::iter::Peekable;
use std::str::Chars;

pub struct Directive {
    pub place: Place,
    pub name: String,
    pub arguments: Vec<String>,
    pub block: Vec<Directive>,
}

impl Directive {
    /// The first argument, or the empty string.
    pub fn value(&self) -> &str {
        self.arguments.first().map_or("", String::as_str)
    }

    pub fn children<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Self> {
        self.block.iter().filter(move |child| child.name == name)
    }
}

struct Parser<'a> {
    text: &'a Text,
    /// The main file, whose directory is the base of relative includes.
    main: &'a str,
    chars: Peekable<Chars<'a>>,
    line: usize,
}

pub fn parse(context: &mut Context, text: &Text) -> Result<Vec<Directive>, Error> {
    Parser::new(text, &text.file).block(context, None, 0)
}

impl<'a> Parser<'a> {
    fn new(text: &'a Text, main: &'a str) -> Self {
        let chars = text.content.chars().peekable();
        Self { text, main, chars, line: 0 }
    }

    fn next(&mut self) -> Option<char> {
        let next = self.chars.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    /// Reads to the end of the block that starts at `opened`, or of the file.
    fn block(
        &mut self,
        context: &mut Context,
        opened: Option<&Place>,
        depth: usize,
    ) -> Result<Vec<Directive>, Error> {
        let (mut directives, mut current) = (Vec::new(), None::<Directive>);
        loop {
            let place = self.text.place(self.line);
            place.check_depth(depth)?;
            match (self.next(), current.take()) {
                (Some(c), directive) if c.is_whitespace() => current = directive,
                (Some('#'), directive) => {
                    while self.chars.next_if(|c| *c != '\n').is_some() {}
                    current = directive;
                }
                (Some(';'), Some(include)) if include.name == "include" => {
                    // MIME types, modules and certbot's ciphers cannot change which files are public.
                    let routine = ["mime.types", "/modules", "options-ssl-nginx.conf"];
                    if context.on_host || !routine.iter().any(|part| include.value().contains(part)) {
                        for text in context.include(&include.place, &beside(self.main, include.value()))? {
                            directives.extend(Parser::new(&text, self.main).block(
                                context,
                                None,
                                depth + 1,
                            )?);
                        }
                    }
                }
                (Some(';'), Some(directive)) => directives.push(directive),
                (Some('{'), Some(mut directive)) => {
                    directive.block = self.block(context, Some(&place), depth + 1)?;
                    directives.push(directive);
                }
                (None | Some('}'), Some(directive)) => {
                    return Err(directive.place.error("the closing ; is missing"));
                }
                (Some('}'), None) if opened.is_some() => return Ok(directives),
                (None, None) => {
                    return opened
                        .map_or(Ok(directives), |start| Err(start.error("the closing } is missing")));
                }
                (Some(c @ (';' | '{' | '}')), None) => {
                    return Err(place.error(format_args!("unexpected {c}")));
                }
                (Some(first), Some(mut directive)) => {
                    directive.arguments.push(self.word(first, &place)?);
                    current = Some(directive);
                }
                (Some(first), None) => {
                    let name = self.word(first, &place)?;
                    current = Some(Directive { place, name, arguments: Vec::new(), block: Vec::new() });
                }
            }
        }
    }

    fn word(&mut self, first: char, place: &Place) -> Result<String, Error> {
        let quote = matches!(first, '"' | '\'').then_some(first);
        let mut word = String::from_iter(quote.is_none().then_some(first));
        loop {
            let ends = |c: &char| c.is_whitespace() || *c == ';' || (*c == '{' && !word.ends_with('$'));
            if quote.is_none() && self.chars.peek().is_none_or(ends) {
                return Ok(word);
            }
            match self.next().ok_or_else(|| place.error("the closing quote is missing"))? {
                c if Some(c) == quote => return Ok(word),
                '\\' => word.push(self.chars.next_if(|c| "\"'\\".contains(*c)).unwrap_or('\\')),
                c => word.push(c),
            }
        }
    }
}
